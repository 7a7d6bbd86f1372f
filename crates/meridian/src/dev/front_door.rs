//! One endpoint for all Regions: sends each request, unchanged, to the Region named in its credential scope.
//!
//! Nothing is verified here; the Region does that. The signature covers the `Host` header, so that header is kept.
//!
//! The client's address is not forwarded. The front door listens only on loopback, so client and front door have the
//! same address, and a header that Regions trust would let every client choose its `aws:SourceIp`.

use super::scope;
use super::supervisor::{ProcessState, Route};
use bytes::Bytes;
use futures::FutureExt as _;
use http::header::{HOST, HeaderValue};
use http::request::Parts;
use http::{Request, Response, Uri, Version};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Body as _, Incoming};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kms_aws::WireError;
use kms_http::HeaderNames;
use kms_node::listen::{self, Guarded, ListenerLimits, Timeouts};
use kms_service::RequestId;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Connections at one time.
const CONNECTIONS_MAX: usize = 1024;
/// Largest request body: more than any KMS request has.
const BODY_BYTES_MAX: usize = 1 << 20;
/// Longest wait for a Region's response; longer than the Regions' own limit.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Longest wait for a connection to a Region on this machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest time to the head of the first request on a connection.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time between requests on a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Headers that apply to one connection only (RFC 9110 §7.6.1).
const HOP_BY_HOP: [&str; 5] = ["connection", "keep-alive", "proxy-connection", "te", "upgrade"];

/// The listening endpoint; closes its connections when dropped.
#[derive(Debug)]
pub(super) struct FrontDoor {
    _tasks: JoinSet<()>,
}

/// The address of each Region's API and the state of its process.
#[derive(Debug)]
struct Routes {
    regions: watch::Receiver<Vec<Route>>,
    client: Client<HttpConnector, Limited<Incoming>>,
}

/// Serves these Regions on `listener`.
///
/// # Errors
/// Fails if the listener cannot be used.
pub(super) fn serve(
    listener: std::net::TcpListener,
    regions: watch::Receiver<Vec<Route>>,
) -> std::io::Result<FrontDoor> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    // The signature covers the request's `Host` header, so the pool must not replace it.
    let client = Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).set_host(false).build(connector);
    let routes = Arc::new(Routes { regions, client });
    let mut tasks = JoinSet::new();
    tasks.spawn(accept_loop(listener, routes).boxed());
    Ok(FrontDoor { _tasks: tasks })
}

async fn accept_loop(listener: TcpListener, routes: Arc<Routes>) {
    let timeouts = Timeouts { first: FIRST_REQUEST_TIMEOUT, idle: IDLE_TIMEOUT };
    let limits = ListenerLimits { name: "front door", permits: CONNECTIONS_MAX, strangers: CONNECTIONS_MAX, timeouts };
    // Ends when the front door is dropped.
    let never = CancellationToken::new();
    let names = HeaderNames::of_aws().await;
    let connections = listen::accept(listener, limits, &never, |socket, _, usage| {
        let (routes, names) = (Arc::clone(&routes), names.clone());
        async move {
            let socket = Box::new(Guarded::new(socket, Arc::clone(&usage)));
            let connection =
                kms_http::serve_http(&kms_http::http_server(ANSWER_TIMEOUT), socket, None, move |request| {
                    let (routes, names, in_use) = (Arc::clone(&routes), names.clone(), usage.begin());
                    Box::pin(async move {
                        let mut answer = routes.answer(request).await;
                        names.spell(&mut answer);
                        drop(in_use);
                        answer.map(Full::new)
                    })
                });
            // An error means that the client has disconnected, which is normal.
            drop(connection.await);
        }
    });
    drop(connections.await);
}

impl Routes {
    /// Answers a request: with the Region's response, or in the form of AWS for a client of that service.
    async fn answer(&self, request: Request<Incoming>) -> Response<Bytes> {
        let (head, body) = request.into_parts();
        match self.forward(&head, body).await {
            Ok(response) => response,
            Err(error) => {
                let request_id = RequestId::from_random(*uuid::Uuid::new_v4().as_bytes());
                kms_aws::refusal(&head, request_id, error)
            }
        }
    }

    async fn forward(&self, head: &Parts, body: Incoming) -> Result<Response<Bytes>, WireError> {
        let unavailable = |text: String| Err(WireError::RegionUnavailable(text));
        let wanted = scope::region_of(&head.headers, head.uri.query());
        let Some(Route { region, api: address, state }) = self.choose(wanted.as_deref()) else {
            return unavailable("No Region is running.".to_owned());
        };
        match state {
            // Requests to a paused Region are forwarded too. A hanging machine also accepts requests without a
            // response.
            ProcessState::Running | ProcessState::Paused => {}
            ProcessState::Killed | ProcessState::Died | ProcessState::Left => {
                return unavailable(format!("Region {region} is down."));
            }
        }
        let declared = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        if declared > BODY_BYTES_MAX {
            return Err(WireError::RequestEntityTooLarge(declared));
        }
        let head = readdress(head.clone(), address).ok_or(WireError::MalformedHttpRequest)?;
        let request = Request::from_parts(head, Limited::new(body, BODY_BYTES_MAX));
        let response = async {
            let (head, body) = self.client.request(request).await?.into_parts();
            anyhow::Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
        };
        match tokio::time::timeout(ANSWER_TIMEOUT, response).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(_error)) => unavailable(format!("Region {region} cannot be reached.")),
            Err(_elapsed) => unavailable(format!("Region {region} did not answer in time.")),
        }
    }

    /// Returns the requested Region. If it does not exist, returns the first running one, which answers with AWS's
    /// error.
    fn choose(&self, wanted: Option<&str>) -> Option<Route> {
        let regions = self.regions.borrow();
        let named = wanted.and_then(|wanted| regions.iter().find(|route| route.region.as_str() == wanted));
        named.or_else(|| regions.iter().find(|route| route.state == ProcessState::Running)).cloned()
    }
}

/// Returns the head of the request for another address. HTTP/2 has no `Host` header; the Region needs it to check the
/// signature.
fn readdress(mut parts: Parts, address: SocketAddr) -> Option<Parts> {
    if !parts.headers.contains_key(HOST) {
        let authority = parts.uri.authority()?;
        parts.headers.insert(HOST, HeaderValue::from_str(authority.as_str()).ok()?);
    }
    let path = parts.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
    parts.uri = format!("http://{address}{path}").parse::<Uri>().ok()?;
    parts.version = Version::HTTP_11;
    for name in HOP_BY_HOP {
        parts.headers.remove(name);
    }
    Some(parts)
}
