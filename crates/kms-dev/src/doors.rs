//! The ports that clients call: one for each Region, and the front door, which sends each request to the Region named in
//! its credential scope. Requests pass unchanged unless a fault strikes them.
//!
//! Nothing is verified here; the Region does that. The signature covers the `Host` header, so that header is kept.
//!
//! The client's address is not forwarded. The doors listen only on loopback, so client and door have the same address,
//! and a header that Regions trust would let every client choose its `aws:SourceIp`.

mod grpc;

use super::record::{Leg, aws};
use super::scope;
use super::supervisor::{ProcessState, Route};
use super::traffic::{Effect, SILENCE_MAX, ServerError, Traffic};
use bytes::Bytes;
use futures::FutureExt as _;
use http::header::{HOST, HeaderValue};
use http::request::Parts;
use http::{Request, Response, Uri, Version};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kms_aws::WireError;
use kms_http::HeaderNames;
use kms_node::listen::{self, Guarded, ListenerLimits, Timeouts};
use kms_service::RequestId;
use kms_types::RegionName;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Connections at one time.
const CONNECTIONS_MAX: usize = 1024;
/// Largest request body: more than any KMS request has.
const BODY_BYTES_MAX: usize = 1 << 20;
/// Longest wait for a request's body, and the front door's for a Region's response; longer than the Regions' own limit.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Longest wait for a connection to a Region on this machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest time to the head of the first request on a connection.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time between requests on a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const LIMITS: ListenerLimits = ListenerLimits {
    name: "door",
    permits: CONNECTIONS_MAX,
    strangers: CONNECTIONS_MAX,
    timeouts: Timeouts { first: FIRST_REQUEST_TIMEOUT, idle: IDLE_TIMEOUT },
};
/// Headers that apply to one connection only (RFC 9110 §7.6.1).
const HOP_BY_HOP: [&str; 5] = ["connection", "keep-alive", "proxy-connection", "te", "upgrade"];

/// An HTTP client of addresses on this machine.
pub(crate) type Http = Client<HttpConnector, Full<Bytes>>;

/// Creates a client that keeps the `Host` header of a request, because the signature covers it.
pub(crate) fn http_client() -> Http {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).set_host(false).build(connector)
}

/// Sends a request and reads the whole response.
pub(crate) async fn exchange(client: &Http, request: Request<Bytes>) -> anyhow::Result<Response<Bytes>> {
    let (head, body) = client.request(request.map(Full::new)).await?.into_parts();
    Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
}

/// The listening ports; their connections are closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Doors {
    routes: Arc<Routes>,
    /// By Region; the front door has none.
    open: BTreeMap<Option<RegionName>, JoinSet<()>>,
}

/// Where a port leads.
#[derive(Clone, Debug)]
enum Door {
    Front,
    Region(RegionName),
    /// It only records what the agent at this address answers. Faults strike the agent's own calls.
    Agent(SocketAddr),
}

/// The address of each Region's API and the state of its process.
#[derive(Debug)]
pub(crate) struct Routes {
    regions: watch::Receiver<Vec<Route>>,
    traffic: Arc<Traffic>,
    client: Http,
}

impl Doors {
    /// Creates the doors of these Regions, with none open.
    pub(crate) fn new(regions: watch::Receiver<Vec<Route>>, traffic: Arc<Traffic>) -> Self {
        Self { routes: Arc::new(Routes { regions, traffic, client: http_client() }), open: BTreeMap::new() }
    }

    /// Serves a Region on `listener`, or all Regions if none is named.
    ///
    /// # Errors
    /// Fails if the listener cannot be used.
    pub(crate) fn open(&mut self, region: Option<RegionName>, listener: std::net::TcpListener) -> std::io::Result<()> {
        listener.set_nonblocking(true)?;
        let mut task = JoinSet::new();
        let door = region.clone().map_or(Door::Front, Door::Region);
        task.spawn(accept_loop(TcpListener::from_std(listener)?, door, self.routes()).boxed());
        self.open.insert(region, task);
        Ok(())
    }

    /// Returns what further doors need.
    pub(crate) fn routes(&self) -> Arc<Routes> {
        Arc::clone(&self.routes)
    }

    /// Closes the door of a Region.
    pub(crate) fn close(&mut self, region: &RegionName) {
        self.open.remove(&Some(region.clone()));
    }
}

async fn accept_loop(listener: TcpListener, door: Door, routes: Arc<Routes>) {
    // Ends when the door is dropped.
    let never = CancellationToken::new();
    let names = HeaderNames::of_aws().await;
    let connections = listen::accept(listener, LIMITS, &never, |socket, _, usage| {
        let (door, routes, names) = (door.clone(), Arc::clone(&routes), names.clone());
        async move {
            let socket = Box::new(Guarded::new(socket, Arc::clone(&usage)));
            let closed = CancellationToken::new();
            let close = closed.clone();
            let connection = kms_http::serve_http(&kms_http::http_server(SILENCE_MAX), socket, None, move |request| {
                let (door, routes, names) = (door.clone(), Arc::clone(&routes), names.clone());
                let (close, in_use) = (close.clone(), usage.begin());
                Box::pin(async move {
                    let Some(mut answer) = routes.answer(&door, request).await else {
                        close.cancel();
                        return std::future::pending().await;
                    };
                    names.spell(&mut answer);
                    drop(in_use);
                    answer.map(Full::new)
                })
            });
            // An error means that the client has disconnected, which is normal.
            drop(closed.run_until_cancelled(connection).await);
        }
    });
    drop(connections.await);
}

impl Routes {
    /// Serves a door to an agent among `tasks`, and returns its address.
    pub(crate) async fn open_for_agent(
        self: &Arc<Self>,
        agent: SocketAddr,
        tasks: &mut JoinSet<()>,
    ) -> std::io::Result<SocketAddr> {
        let listener = TcpListener::bind(crate::ports::loopback(0)).await?;
        let address = listener.local_addr()?;
        tasks.spawn(accept_loop(listener, Door::Agent(agent), Arc::clone(self)).boxed());
        Ok(address)
    }

    /// Returns the Regions whose processes run.
    pub(crate) fn running(&self) -> Vec<Route> {
        self.regions.borrow().iter().filter(|route| route.state == ProcessState::Running).cloned().collect()
    }

    /// Answers a request: with the Region's response, or in the form of AWS for a client of that service. `None` closes
    /// the connection without an answer.
    async fn answer(&self, door: &Door, request: Request<Incoming>) -> Option<Response<Bytes>> {
        let (mut head, body) = request.into_parts();
        let body = match read(body).await {
            Ok(body) => body,
            Err(error) => return Some(refusal(&head, error)),
        };
        let Some(route) = self.choose(door, &head) else {
            let error = WireError::RegionUnavailable("No Region is running.".to_owned());
            return matches!(door, Door::Front).then(|| refusal(&head, error));
        };

        let record = &self.traffic.record;
        let leg = match door {
            Door::Front => Leg::ToFrontDoor,
            Door::Region(_) => Leg::ToRegion,
            Door::Agent(agent) => {
                let entry = record.begin(&route.region, false, || aws::arrival(Leg::ToAgent, &head, &body));
                if let Some(index) = entry.index {
                    head.headers.insert(aws::CALL_HEADER, index.into());
                }
                let answer = self.forward(door, &Route { api: *agent, ..route }, &head, body).await;
                entry.answer(answer.as_ref());
                return answer;
            }
        };

        let strikes = self.traffic.strike(&route.region, aws::operation_of(&head, &body));
        let entry = record.begin(&route.region, !strikes.is_empty(), || aws::arrival(leg, &head, &body));
        let answer = match strikes.wait().await {
            None | Some(Effect::Delay { .. }) => self.forward(door, &route, &head, body).await,
            Some(Effect::Throttle) => Some(refusal(&head, WireError::Throttled)),
            Some(Effect::Fail { error: ServerError::Internal }) => Some(refusal(&head, WireError::InternalFailure)),
            Some(Effect::Fail { error: ServerError::Unavailable }) => {
                Some(refusal(&head, WireError::ServiceUnavailable))
            }
            Some(Effect::Silence) => None,
            Some(Effect::LoseAnswers) => {
                self.forward(door, &route, &head, body).await;
                None
            }
        };
        entry.answer(answer.as_ref());
        answer
    }

    /// Sends a request to its Region. If that is down or silent, a Region's own door behaves like the Region, and the
    /// front door like a load balancer.
    async fn forward(
        &self,
        door: &Door,
        Route { region, api, state }: &Route,
        head: &Parts,
        body: Bytes,
    ) -> Option<Response<Bytes>> {
        let Some(readdressed) = readdress(head.clone(), *api) else {
            return Some(refusal(head, WireError::MalformedHttpRequest));
        };
        let response = exchange(&self.client, Request::from_parts(readdressed, body));
        if !matches!(door, Door::Front) {
            return timeout(SILENCE_MAX, response).await.ok()?.ok();
        }
        let problem = match state {
            // Requests to a paused Region are forwarded too. A hanging machine also accepts requests without a
            // response.
            ProcessState::Running | ProcessState::Paused => match timeout(ANSWER_TIMEOUT, response).await {
                Ok(Ok(response)) => return Some(response),
                Ok(Err(_error)) => "cannot be reached",
                Err(_elapsed) => "did not answer in time",
            },
            ProcessState::Killed | ProcessState::Died | ProcessState::Left => "is down",
        };
        Some(refusal(head, WireError::RegionUnavailable(format!("Region {region} {problem}."))))
    }

    /// Returns the Region of the door. At the front door, returns the requested Region, or if that does not exist the
    /// first running one, which answers with AWS's error.
    fn choose(&self, door: &Door, head: &Parts) -> Option<Route> {
        let regions = self.regions.borrow();
        let named = |wanted: &str| regions.iter().find(|route| route.region.as_str() == wanted);
        if let Door::Region(door) = door {
            return named(door.as_str()).cloned();
        }
        let requested = scope::region_of(&head.headers, head.uri.query()).and_then(|wanted| named(&wanted));
        requested.or_else(|| regions.iter().find(|route| route.state == ProcessState::Running)).cloned()
    }
}

/// Reads the body of a request. hyper notices that a client has given up only after that.
async fn read(body: Incoming) -> Result<Bytes, WireError> {
    let declared = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if declared > BODY_BYTES_MAX {
        return Err(WireError::RequestEntityTooLarge(declared));
    }
    match timeout(ANSWER_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(WireError::RequestEntityTooLarge(BODY_BYTES_MAX + 1)),
        Ok(Err(_broken)) => Err(WireError::MalformedHttpRequest),
        Err(_elapsed) => Err(WireError::RequestTimeout),
    }
}

fn refusal(head: &Parts, error: WireError) -> Response<Bytes> {
    kms_aws::refusal(head, RequestId::from_random(*uuid::Uuid::new_v4().as_bytes()), error)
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
