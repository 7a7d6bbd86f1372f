//! Health checks and metrics over HTTP. They report the last probes, so a caller without credentials causes no request
//! to a Region.

use crate::PluginError;
use crate::certificate::Certificate;
use crate::plugin::Plugin;
use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

/// Open connections. Further ones are closed at once.
const CONNECTIONS_MAX: usize = 64;
/// Longest life of a connection, which serves one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a failed accept: the usual cause, too many open files, does not pass at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(crate) async fn listen(address: Option<SocketAddr>) -> Result<Option<TcpListener>, PluginError> {
    let Some(address) = address else { return Ok(None) };
    let listener = TcpListener::bind(address).await;
    listener.map(Some).map_err(|error| PluginError::Listener(format!("cannot listen on {address}: {error}")))
}

pub(crate) async fn serve(listener: Option<TcpListener>, plugin: &Plugin, certificate: &Certificate) -> ! {
    let Some(listener) = listener else { std::future::pending::<!>().await };
    let mut server = kms_http::http_server(CONNECTION_TIMEOUT);
    server.http1().keep_alive(false);
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else { continue };
        let (plugin, expires_at) = (plugin.clone(), certificate.expires_at().unwrap_or_default());
        let connection = kms_http::serve_http(&server, Box::new(socket), None, move |request| {
            std::future::ready(answer(request.uri().path(), &plugin, expires_at)).boxed()
        });
        drop(tokio::spawn(tokio::time::timeout(CONNECTION_TIMEOUT, connection).map(|_ended| drop(permit)).boxed()));
    }
}

fn answer(path: &str, plugin: &Plugin, certificate_expires_at: i64) -> Response<Full<Bytes>> {
    let (status, text) = match path {
        "/healthz" => (StatusCode::OK, "ok\n".to_owned()),
        "/readyz" if plugin.is_ready() => (StatusCode::OK, "ready\n".to_owned()),
        "/readyz" => (StatusCode::SERVICE_UNAVAILABLE, "no Region is usable; the log has the reasons\n".to_owned()),
        "/metrics" => {
            let now = UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs());
            (StatusCode::OK, plugin.metrics().text(certificate_expires_at.saturating_sub_unsigned(now)))
        }
        _ => (StatusCode::NOT_FOUND, "the paths are /healthz, /readyz and /metrics\n".to_owned()),
    };
    let mut response = Response::new(Full::from(text));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(prometheus::TEXT_FORMAT));
    response
}
