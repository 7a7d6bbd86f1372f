//! The listeners of the AWS KMS API and of the external key store: HTTP/1.1 and HTTP/2, with TLS or on loopback.

mod body;
mod other_region;
mod xks;

use super::handles::Handles;
use super::metrics::CallMetrics;
use super::peers::forwarding::Forwarder;
use super::traces::{RequestSpan, Traces};
use crate::config::{Limits, NodeConfig};
use crate::listen::{self, Guarded, ListenerLimits, Proxies, Stopping, Timeouts, Usage};
use crate::tls::{ServerTls, TlsListener};
use bytes::Bytes;
use futures::future::Either;
use http::header::{CONNECTION, HeaderValue};
use http::request::Parts;
use http::{Request, Response, Version};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::server::graceful::GracefulShutdown;
use kms_aws::{Api, ApiOperation, Outcome, RequestKind};
use kms_http::{Allowance, Bodies, HeaderNames, Socket};
use kms_service::{Origin, TlsConnection};
use opentelemetry::trace::FutureExt as _;
use rustls::ProtocolVersion;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

/// What answers requests and what counts them.
#[derive(Debug)]
pub(crate) struct Front {
    pub(crate) api: Api,
    pub(crate) metrics: CallMetrics,
    xks: kms_aws::Xks,
    pub(crate) xks_metrics: CallMetrics,
    /// Absent when traces are off.
    pub(crate) traces: Option<Arc<Traces>>,
    pub(crate) stopping: Arc<Stopping>,
    pub(crate) forwarder: Forwarder,
    /// The node whose verdict the external key store shows. It is built after its API.
    node: OnceLock<Weak<Handles>>,
    /// The URL for clients.
    pub(crate) url: String,
}

impl Front {
    /// Creates the front of an API. A process can create one.
    pub(crate) fn new(config: &NodeConfig, api: Api, forwarder: Forwarder, traces: Option<Arc<Traces>>) -> Self {
        let (xks, xks_metrics) = (api.xks(), CallMetrics::of_xks());
        Self {
            api,
            metrics: CallMetrics::of_api(),
            xks,
            xks_metrics,
            traces,
            stopping: Arc::default(),
            forwarder,
            node: OnceLock::new(),
            url: config.endpoint(),
        }
    }

    /// Names the node of this API. Called once, before requests are served.
    pub(crate) fn attach(&self, node: &Arc<Handles>) {
        self.node.get_or_init(|| Arc::downgrade(node));
    }

    fn serves_everyone(&self) -> bool {
        self.node.get().and_then(Weak::upgrade).is_some_and(|node| node.serves_everyone())
    }

    /// Begins the span of a request, if traces are on.
    fn span(&self, head: &Parts) -> Option<RequestSpan> {
        let traces = self.traces.as_ref()?;
        Some(traces.request(head.headers.get("traceparent").and_then(|parent| parent.to_str().ok())))
    }
}

/// What a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Serves {
    Aws,
    Xks,
}

/// Serves a protocol on `listener` until shutdown, then lets requests in progress finish within the grace period.
pub(crate) async fn serve(
    (listener, serves): (TcpListener, Serves),
    tls: Option<Arc<ServerTls>>,
    proxies: Proxies,
    api: Arc<Front>,
    limits: Limits,
    shutdown: CancellationToken,
) {
    let graceful = GracefulShutdown::new();
    let (name, body_bytes_max) = match serves {
        Serves::Aws => ("api", limits.api_body_bytes_max),
        Serves::Xks => ("xks", kms_aws::XKS_BODY_BYTES_MAX),
    };
    let tls = tls.map(|config| Arc::new(TlsListener::new(name, config)));
    let (names, proxies) = (HeaderNames::of_aws().await, Arc::new(proxies));
    let bodies = Bodies::new(limits.api_bodies_bytes_max, body_bytes_max);
    let timeouts = Timeouts { first: limits.api_first_request_timeout, idle: limits.api_idle_timeout };
    let listener_limits =
        ListenerLimits { name, permits: limits.api_connections_max, strangers: limits.api_connections_max, timeouts };
    let connections = listen::accept(listener, listener_limits, &shutdown, |socket, peer, usage| {
        let (api, room, names) = (Arc::clone(&api), bodies.connection(), names.clone());
        let client = Client { serves, api, limits, usage, room, names, origin: Origin::default() };
        let (tls, proxies, watcher) = (tls.clone(), Arc::clone(&proxies), graceful.watcher());
        async move {
            if let Err(error) = connection(socket, peer, tls, &proxies, client, watcher).await {
                tracing::debug!(%error, "an API connection ended");
            }
        }
    });
    let connections = connections.await;
    let finished = async {
        connections.settle().await;
        graceful.shutdown().await;
    };
    if tokio::time::timeout(limits.shutdown_grace, finished).await.is_err() {
        tracing::warn!("requests in progress were cut off at shutdown");
    }
    drop(connections);
}

/// What the requests of one connection share.
struct Client {
    serves: Serves,
    api: Arc<Front>,
    limits: Limits,
    usage: Arc<Usage>,
    room: Allowance,
    names: HeaderNames,
    origin: Origin,
}

async fn connection(
    socket: TcpStream,
    peer: SocketAddr,
    tls: Option<Arc<TlsListener>>,
    proxies: &Proxies,
    client: Client,
    watcher: hyper_util::server::graceful::Watcher,
) -> anyhow::Result<()> {
    let mut socket = Guarded::new(socket, Arc::clone(&client.usage));
    let Some(source_ip) = proxies.client(&mut socket, peer.ip()).await else { return Ok(()) };
    let (socket, tls): (Box<dyn Socket>, _) = match tls {
        Some(tls) => {
            let Some(stream) = tls.handshake(socket, source_ip, &client.usage).await else { return Ok(()) };
            let negotiated = negotiated(stream.get_ref().1);
            (Box::new(stream), Some(Arc::new(negotiated)))
        }
        None => (Box::new(socket), None),
    };
    let origin = Origin { source_ip: Some(source_ip), secure_transport: tls.is_some(), tls, ..Origin::default() };
    let server = kms_http::http_server(client.limits.api_request_timeout);
    let client = Arc::new(Client { origin, ..client });
    let connection = kms_http::serve_http(&server, socket, Some(watcher), move |request| {
        Box::pin(answer(Arc::clone(&client), request))
    });
    connection.await.map_err(|error| anyhow::anyhow!("{error}"))
}

/// Returns the result of the handshake. The names of rustls differ from IANA's only for TLS 1.3.
fn negotiated(connection: &rustls::ServerConnection) -> TlsConnection {
    let version = match connection.protocol_version() {
        Some(ProtocolVersion::TLSv1_2) => "TLSv1.2",
        Some(ProtocolVersion::TLSv1_3) => "TLSv1.3",
        Some(_) | None => "unknown",
    };
    let suite = connection.negotiated_cipher_suite().and_then(|suite| suite.suite().as_str()).unwrap_or("unknown");
    let cipher_suite = suite.strip_prefix("TLS13_").map_or_else(|| suite.into(), |rest| format!("TLS_{rest}").into());
    TlsConnection { version, cipher_suite }
}

/// Answers or forwards a request.
async fn answer(client: Arc<Client>, request: Request<Incoming>) -> Response<Full<Bytes>> {
    let started = Instant::now();
    let Client { api, usage, names, .. } = &*client;
    let _in_use = usage.begin();
    let (head, body) = request.into_parts();
    let (kind, is_http_1) = (RequestKind::of(&head), head.version < Version::HTTP_2);
    let mut response = if client.serves == Serves::Xks {
        Box::pin(xks::answer(&client, &head, body)).await
    } else if let Some(link) = api.api.other_region(&head).and_then(|region| api.forwarder.link(&region)) {
        Box::pin(other_region::forward(&client, &link, kind, head, body)).await
    } else {
        let (response, outcome) = work(&client, kind, head, body).await;
        api.metrics.record_outcome(&outcome, started.elapsed());
        usage.hold_back(outcome.delay).await;
        response
    };
    if api.stopping.is_announced() && is_http_1 {
        // The client then sends no request that would cross the end of the connection. HTTP/2 has GOAWAY for this.
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    names.spell(&mut response);
    response.map(Full::new)
}

/// Reads the body within its bounds and hands the request over. Each has the whole request timeout, so that a slow client
/// doesn't shorten the time for the answer.
async fn work(client: &Client, kind: RequestKind, head: Parts, body: Incoming) -> (Response<Bytes>, Outcome) {
    let Client { api, limits, usage, room, origin, .. } = client;
    let request_id = api.api.request_id();
    let span = api.span(&head);
    let answer = match body::read(&|| api.api.screen(&head), body, room, usage, limits.api_request_timeout).await {
        Ok(mut body) => {
            let handled = api.api.handle(request_id, kind, origin.clone(), Request::from_parts(head, body.take()));
            let handled = match &span {
                Some(span) => Either::Left(handled.with_context(span.context().clone())),
                None => Either::Right(handled),
            };
            match tokio::time::timeout(limits.api_request_timeout, handled).await {
                Ok(answer) => answer,
                Err(_elapsed) => api.api.given_up(request_id, kind.protocol),
            }
        }
        Err(error) => Box::pin(api.api.refuse(request_id, &head, origin.clone(), error)).await,
    };
    let outcome = &answer.1;
    if outcome.principal.is_some() {
        usage.trust();
    }
    if let Some(span) = &span {
        let operation = outcome.operation.map_or("Unknown", ApiOperation::name);
        span.answered(operation, outcome.request_id, outcome.code);
    }
    answer
}
