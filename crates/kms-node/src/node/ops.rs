//! The operations port: `/metrics`, `/healthz`, `/readyz`. Returns no secrets and changes nothing.

use super::handles::Handles;
use super::metrics;
use crate::listen::{self, Guarded, ListenerLimits, OPERATIONS_CONNECTIONS_MAX, Timeouts};
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use kms_core::verdict::{Finding, Impact};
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
        "/readyz" if is_read => readiness(handles, request.uri().query()),
        _ => text(StatusCode::NOT_FOUND, "try /metrics, /healthz or /readyz\n".into()),
    }
}

/// Shows the findings. The query `lease` also fails for an expired lease, and `xks` wherever the external key store does.
fn readiness(handles: &Handles, query: Option<&str>) -> Response<Full<Bytes>> {
    let findings = handles.findings();
    let fails = |it: &&Finding| match query {
        Some("lease") if it.name == Finding::LEASE_EXPIRED => true,
        Some("xks") => it.impact >= Impact::Degraded,
        _ => it.impact == Impact::Unready,
    };
    let line = |it: &Finding| format!("{} {}\n", it.cause, it.next_step);
    if let Some(finding) = findings.iter().find(fails) {
        return text(StatusCode::SERVICE_UNAVAILABLE, line(finding));
    }
    handles.peers.partitions.note_ready();
    let first = if findings.is_empty() { "ready\n" } else { "ready, but not healthy:\n" };
    text(StatusCode::OK, findings.iter().map(line).fold(first.to_owned(), |all, line| all + &line))
}

fn text(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let plain = header::HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, plain);
    response
}
