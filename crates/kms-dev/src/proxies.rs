//! The ports that clients call: one for each Region, and the shared endpoint, which sends each request to the Region named in
//! its credential scope. Requests pass unchanged unless a fault strikes them.
//!
//! Nothing is verified here; the Region does that. The signature covers the `Host` header, so that header is kept.
//!
//! The client's address is not forwarded, because a header that Regions trust would let every client choose its
//! `aws:SourceIp`. Every call comes from 127.0.0.1.

mod control;
mod grpc;
mod hints;

use super::chaos_socket::Call;
use super::gates::Gate;
use super::http_client::{self, RESPONSE_BYTES_MAX};
use super::record::{Leg, aws};
use super::supervisor::{ProcessState, Route};
use super::traffic::{Effect, SILENCE_MAX, Traffic};
use super::{demo, scope};
use bytes::Bytes;
use futures::FutureExt as _;
use hints::Hints;
use http::header::{HOST, HeaderValue, USER_AGENT};
use http::request::Parts;
use http::{Request, Response, Uri, Version};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use kms_aws::WireError;
use kms_http::{HeaderNames, HttpClient, Socket};
use kms_node::listen::{Guarded, ListenerLimits, Timeouts, Usage};
use kms_service::RequestId;
use kms_types::{KmsOperation, RegionName};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;

/// Connections at one time.
const CONNECTIONS_MAX: usize = 1024;
/// Largest request body: more than any KMS request has.
const BODY_BYTES_MAX: usize = 1 << 20;
/// Longest wait for a request's body, and of a request for the cluster's start.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Longest time to the head of the first request on a connection.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time between requests on a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const LIMITS: ListenerLimits = ListenerLimits {
    name: "proxy",
    permits: CONNECTIONS_MAX,
    strangers: CONNECTIONS_MAX,
    timeouts: Timeouts { first: FIRST_REQUEST_TIMEOUT, idle: IDLE_TIMEOUT },
};
/// Headers that apply to one connection only (RFC 9110 §7.6.1).
const HOP_BY_HOP: [&str; 5] = ["connection", "keep-alive", "proxy-connection", "te", "upgrade"];

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// The files of a cluster that serves its APIs with TLS.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tls<'a> {
    pub(crate) authority: &'a Path,
    pub(crate) certificate: &'a Path,
    pub(crate) key: &'a Path,
}

/// The listening ports; their connections are closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Proxies {
    routes: Arc<Routes>,
    /// By Region; the shared endpoint has none.
    open: BTreeMap<Option<RegionName>, JoinSet<()>>,
}

/// Where a port leads.
#[derive(Clone, Debug)]
enum Proxy {
    Shared,
    Region(RegionName),
    /// It only records what the agent at this address answers. Faults strike the agent's own calls.
    Agent(SocketAddr),
}

/// The address of each Region's API and the state of its process.
#[derive(Debug)]
pub(crate) struct Routes {
    regions: watch::Receiver<Vec<Route>>,
    traffic: Arc<Traffic>,
    client: HttpClient,
    tls: Option<Arc<ServerConfig>>,
    pub(crate) hints: Hints,
    /// The agent to which the shared endpoint sends its calls.
    agent: OnceLock<SocketAddr>,
    /// Cancelled when the Regions serve and have the whole seed. Calls wait until then.
    has_started: CancellationToken,
    has_kms_call: AtomicBool,
    /// Where requests for faults go. Set when the cluster is ready.
    control: OnceLock<mpsc::Sender<Call>>,
}

impl Proxies {
    /// Creates the proxies of these Regions, with none open. `note` shows advice to the person who runs the cluster.
    ///
    /// # Errors
    /// Fails if a file for TLS cannot be used.
    pub(crate) fn new(
        regions: watch::Receiver<Vec<Route>>,
        traffic: Arc<Traffic>,
        tls: Option<Tls<'_>>,
        note: fn(String),
    ) -> anyhow::Result<Self> {
        let routes = Routes {
            regions,
            traffic,
            client: http_client::trusting(tls.map(|tls| tls.authority))?,
            tls: tls.map(|tls| kms_tls::api_server_config(tls.certificate, tls.key, None)).transpose()?,
            hints: Hints::new(note, tls.is_some()),
            agent: OnceLock::new(),
            has_started: CancellationToken::new(),
            has_kms_call: AtomicBool::new(false),
            control: OnceLock::new(),
        };
        Ok(Self { routes: Arc::new(routes), open: BTreeMap::new() })
    }

    /// Serves a Region on `listeners`, or all Regions if none is named.
    ///
    /// # Errors
    /// Fails if a listener cannot be used.
    pub(crate) fn open(
        &mut self,
        region: Option<&RegionName>,
        listeners: Vec<std::net::TcpListener>,
    ) -> std::io::Result<()> {
        let proxy = region.cloned().map_or(Proxy::Shared, Proxy::Region);
        let mut tasks = JoinSet::new();
        for listener in listeners {
            listener.set_nonblocking(true)?;
            let gate = self.routes.traffic.gates.add(region);
            tasks.spawn(accept_loop(TcpListener::from_std(listener)?, gate, proxy.clone(), self.routes()).boxed());
        }
        self.open.insert(region.cloned(), tasks);
        Ok(())
    }

    /// Returns what further proxies need.
    pub(crate) fn routes(&self) -> Arc<Routes> {
        Arc::clone(&self.routes)
    }

    /// Closes the proxy of a Region.
    pub(crate) fn close(&mut self, region: &RegionName) {
        self.open.remove(&Some(region.clone()));
    }
}

async fn accept_loop(listener: TcpListener, gate: Gate, proxy: Proxy, routes: Arc<Routes>) {
    let names = HeaderNames::of_aws().await;
    let connections = gate.accept(listener, LIMITS, |socket, _, usage| {
        let (proxy, routes, names) = (proxy.clone(), Arc::clone(&routes), names.clone());
        async move {
            let Ok(Some((socket, is_tls))) = timeout(FIRST_REQUEST_TIMEOUT, routes.greet(socket, &usage)).await else {
                return;
            };
            let closed = CancellationToken::new();
            let close = closed.clone();
            let connection = kms_http::serve_http(&kms_http::http_server(SILENCE_MAX), socket, None, move |request| {
                let (proxy, routes, names) = (proxy.clone(), Arc::clone(&routes), names.clone());
                let (close, in_use) = (close.clone(), usage.begin());
                Box::pin(async move {
                    let Some(mut answer) = routes.answer(&proxy, request, is_tls).await else {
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
    connections.await;
}

impl Routes {
    /// Serves a proxy to an agent among `tasks`, and returns its address.
    pub(crate) async fn open_for_agent(
        self: &Arc<Self>,
        agent: SocketAddr,
        tasks: &mut JoinSet<()>,
    ) -> std::io::Result<SocketAddr> {
        let listener = TcpListener::bind(crate::ports::loopback(0)).await?;
        let address = listener.local_addr()?;
        let gate = self.traffic.gates.add(None);
        tasks.spawn(accept_loop(listener, gate, Proxy::Agent(agent), Arc::clone(self)).boxed());
        Ok(address)
    }

    /// Passes calls on from now on, including those that have waited for the start.
    pub(crate) fn admit_calls(&self) {
        self.has_started.cancel();
    }

    /// Returns whether a program has called KMS.
    pub(crate) fn has_kms_call(&self) -> bool {
        self.has_kms_call.load(Ordering::Relaxed)
    }

    /// Sends the calls at the shared endpoint through an agent from now on.
    pub(crate) fn put_in_front(&self, agent: SocketAddr) {
        self.agent.get_or_init(|| agent);
    }

    /// Reports the cluster as ready, and accepts requests for faults.
    pub(crate) fn set_ready(&self, control: mpsc::Sender<Call>) {
        self.control.get_or_init(|| control);
    }

    /// Completes the handshake of a client that begins one. Returns the connection, and whether it has TLS.
    async fn greet(&self, socket: TcpStream, usage: &Arc<Usage>) -> Option<(Box<dyn Socket>, bool)> {
        let mut first = [0];
        if self.tls.is_some() {
            socket.peek(&mut first).await.ok()?;
        }

        let socket = Guarded::new(socket, Arc::clone(usage));
        match self.tls.as_ref().filter(|_| first == [TLS_HANDSHAKE]) {
            Some(tls) => Some((Box::new(TlsAcceptor::from(Arc::clone(tls)).accept(socket).await.ok()?), true)),
            None => Some((Box::new(socket), false)),
        }
    }

    /// Returns the Regions whose processes run.
    pub(crate) fn running(&self) -> Vec<Route> {
        self.regions.borrow().iter().filter(|route| route.state == ProcessState::Running).cloned().collect()
    }

    /// Answers a request: with the Region's response, or in the form of AWS for a client of that service. `None` closes
    /// the connection without an answer.
    async fn answer(&self, proxy: &Proxy, request: Request<Incoming>, is_tls: bool) -> Option<Response<Bytes>> {
        let (mut head, body) = request.into_parts();
        let body = match read(body).await {
            Ok(body) => body,
            Err(error) => return Some(refusal(&head, error)),
        };
        if !matches!(proxy, Proxy::Region(_)) && control::is_for_control(&head) {
            return Some(self.control(&head, &body).boxed().await);
        }
        if self.tls.is_some() && !is_tls {
            return Some(refusal(
                &head,
                WireError::Serialization("This cluster runs with --tls: use https://.".into()),
            ));
        }

        if timeout(ANSWER_TIMEOUT, self.has_started.cancelled()).await.is_err() {
            return Some(refusal(&head, WireError::RegionUnavailable("The cluster is starting.".to_owned())));
        }
        let is_of_demo = head.headers.get(USER_AGENT).is_some_and(|agent| agent == demo::USER_AGENT);
        if !aws::is_check(&head) && !is_of_demo && KmsOperation::parse(aws::operation_of(&head, &body)).is_some() {
            self.has_kms_call.store(true, Ordering::Relaxed);
        }

        let through_agent =
            self.agent.get().filter(|_| matches!(proxy, Proxy::Shared)).map(|agent| Proxy::Agent(*agent));
        let answer = self.pass_on(through_agent.as_ref().unwrap_or(proxy), &mut head, body.clone()).await?;
        self.hints.look_at(&head, &body, &answer, &self.regions.borrow());
        Some(answer)
    }

    /// Sends a call of the AWS API to its Region or to the agent, unless a fault strikes it.
    async fn pass_on(&self, proxy: &Proxy, head: &mut Parts, body: Bytes) -> Option<Response<Bytes>> {
        let route = self.choose(proxy, head)?;

        let record = &self.traffic.record;
        let leg = match proxy {
            Proxy::Shared => Leg::ToSharedEndpoint,
            Proxy::Region(_) => Leg::ToRegion,
            Proxy::Agent(agent) => {
                let entry = record.begin(&route.region, false, || aws::arrival(Leg::ToAgent, head, &body));
                if let Some(index) = entry.index {
                    head.headers.insert(aws::CALL_HEADER, index.into());
                }
                let answer = self.forward(proxy, *agent, head, body).await;
                entry.answer(answer.as_ref());
                return answer;
            }
        };

        let strikes = self.traffic.strike(&route.region, aws::operation_of(head, &body));
        let entry = record.begin(&route.region, !strikes.is_empty(), || aws::arrival(leg, head, &body));
        let answer = match strikes.wait().await {
            None | Some(Effect::Delay { .. }) => self.forward(proxy, route.api, head, body).await,
            Some(Effect::Throttle) => Some(refusal(head, WireError::Throttled)),
            Some(Effect::Fail { error }) => Some(error.response(head)),
            Some(Effect::Silence) => None,
            Some(Effect::LoseAnswers) => {
                self.forward(proxy, route.api, head, body).await;
                None
            }
        };
        entry.answer(answer.as_ref());
        answer
    }

    /// Sends a request to a node or the agent. A dead node gives no answer, and a frozen one lets the request wait.
    async fn forward(&self, proxy: &Proxy, address: SocketAddr, head: &Parts, body: Bytes) -> Option<Response<Bytes>> {
        let scheme = if self.tls.is_some() && !matches!(proxy, Proxy::Agent(_)) { "https" } else { "http" };
        let Some(readdressed) = readdress(head.clone(), scheme, address) else {
            return Some(refusal(head, WireError::MalformedHttpRequest));
        };

        let response = self.client.exchange(Request::from_parts(readdressed, body), RESPONSE_BYTES_MAX);
        timeout(SILENCE_MAX, response).await.ok()?.ok()
    }

    /// Returns the Region of the proxy. At the shared endpoint, returns the requested Region, or if that does not exist the
    /// first running one, which answers with AWS's error.
    fn choose(&self, proxy: &Proxy, head: &Parts) -> Option<Route> {
        let regions = self.regions.borrow();
        let named = |wanted: &str| regions.iter().find(|route| route.region.as_str() == wanted);
        if let Proxy::Region(proxy) = proxy {
            return named(proxy.as_str()).cloned();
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

pub(crate) fn refusal(head: &Parts, error: WireError) -> Response<Bytes> {
    kms_aws::refusal(head, RequestId::from_random(*uuid::Uuid::new_v4().as_bytes()), error)
}

/// Returns the head of the request for another address. HTTP/2 has no `Host` header; the Region needs it to check the
/// signature.
fn readdress(mut parts: Parts, scheme: &str, address: SocketAddr) -> Option<Parts> {
    if !parts.headers.contains_key(HOST) {
        let authority = parts.uri.authority()?;
        parts.headers.insert(HOST, HeaderValue::from_str(authority.as_str()).ok()?);
    }
    let path = parts.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
    parts.uri = format!("{scheme}://{address}{path}").parse::<Uri>().ok()?;
    parts.version = Version::HTTP_11;
    for name in HOP_BY_HOP {
        parts.headers.remove(name);
    }
    Some(parts)
}
