//! The operations port: `/metrics`, `/healthz`, `/readyz`. Returns no secrets and changes nothing.

use super::handles::Handles;
use super::identity::lease;
use super::metrics;
use super::process::clock_watch::{self, Doubt};
use crate::listen::{self, Guarded, ListenerLimits, OPERATIONS_CONNECTIONS_MAX, Timeouts};
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// Longest time to the head of the first request.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time between requests; scrapers keep connections for the next scrape.
const IDLE_TIMEOUT: Duration = Duration::from_secs(65);
/// Longest head of a request.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// Serves the operations port until shutdown.
pub(crate) async fn serve(listener: TcpListener, handles: Arc<Handles>, shutdown: CancellationToken) {
    let timeouts = Timeouts { first: FIRST_REQUEST_TIMEOUT, idle: IDLE_TIMEOUT };
    let permits = OPERATIONS_CONNECTIONS_MAX;
    let limits = ListenerLimits { name: "ops", permits, strangers: permits, timeouts };
    let connections = listen::accept(listener, limits, &shutdown, |socket, _, usage| {
        let handles = Arc::clone(&handles);
        async move {
            // Load balancers begin their health checks like their other connections.
            let Some(socket) = kms_http::skip_proxy_header(Guarded::new(socket, Arc::clone(&usage))).await else {
                return;
            };
            let mut server = kms_http::plain_http_server(FIRST_REQUEST_TIMEOUT).http1_only();
            // `Guarded` has the deadline for heads.
            server.http1().header_read_timeout(None).max_buf_size(HEAD_BYTES_MAX);
            let connection = kms_http::serve_http(&server, socket, None, move |request| {
                let _in_use = usage.begin();
                Box::pin(std::future::ready(answer(&handles, &request)))
            });
            if let Err(error) = connection.await {
                tracing::debug!(%error, "an operations connection ended");
            }
        }
    });
    drop(connections.await);
}

fn answer(handles: &Handles, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    // hyper leaves out the body of an answer to HEAD. HAProxy checks with OPTIONS unless it is given a method.
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS);
    match request.uri().path() {
        "/metrics" if is_read => text(StatusCode::OK, metrics::scrape(handles)),
        "/healthz" if is_read => text(StatusCode::OK, "ok\n".into()),
        "/readyz" if is_read => {
            let ready = match (handles.not_ready(), clock_watch::doubt(&handles.control.status())) {
                (Some(reason), _) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
                (None, Some(Doubt::Outvoted(reason))) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
                (None, Some(Doubt::Unclear(reason))) => (StatusCode::OK, format!("ready, but {reason}\n")),
                (None, None) => (StatusCode::OK, handles.ready_text()),
            };
            // A witness serves no principals.
            let (status, body) = if handles.is_witness() {
                ready
            } else {
                lease::report(&handles.identity.known, request.uri().query(), ready)
            };
            text(status, body)
        }
        _ => text(StatusCode::NOT_FOUND, "try /metrics, /healthz or /readyz\n".into()),
    }
}

fn text(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let plain = header::HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, plain);
    response
}
