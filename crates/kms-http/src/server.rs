//! The HTTP server of all listeners. Sockets and handlers are trait objects, so that hyper is compiled once.

use crate::StreamExecutor;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, NeverError};
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::Watcher;
use std::convert::Infallible;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// Longest head of an HTTP/1 request, and the read buffer of a connection. hyper limits HTTP/2 heads to 16 KiB.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Bytes that one HTTP/2 connection may send ahead of what is read.
const HTTP2_CONNECTION_WINDOW: u32 = 256 << 10;
/// Bytes that one HTTP/2 stream may send ahead of what is read.
const HTTP2_STREAM_WINDOW: u32 = 64 << 10;
/// Requests in progress on one HTTP/2 connection.
const HTTP2_STREAMS_MAX: u32 = 256;

/// Time between HTTP/2 pings; a client that is gone does not respond to them.
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// Time for sending a response over HTTP/2, in addition to that for the request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// Creates an HTTP/1 and HTTP/2 server. Requests must end within `request_timeout`. The socket must limit the time
/// for the head of a request.
pub fn http_server(request_timeout: Duration) -> auto::Builder<StreamExecutor> {
    let mut server = plain_http_server(request_timeout);
    server.http1().header_read_timeout(None).max_buf_size(HEAD_BYTES_MAX).title_case_headers(true);
    server
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .initial_connection_window_size(HTTP2_CONNECTION_WINDOW)
        .initial_stream_window_size(HTTP2_STREAM_WINDOW)
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE);
    server
}

/// Creates a server with hyper's defaults. Requests must end within `request_timeout`.
pub fn plain_http_server(request_timeout: Duration) -> auto::Builder<StreamExecutor> {
    auto::Builder::new(StreamExecutor(request_timeout + ANSWER_TIMEOUT))
}

/// A connection, with or without TLS.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

type Answer = BoxFuture<'static, Response<Full<Bytes>>>;

/// Answers the requests of one connection.
struct Handler(Box<dyn Fn(Request<Incoming>) -> Answer + Send>);

impl hyper::service::Service<Request<Incoming>> for Handler {
    type Response = Response<Full<Bytes>>;
    type Error = Infallible;
    type Future = NeverError<Answer>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        (self.0)(request).never_error()
    }
}

/// Returns a future that serves one connection until it ends. With `shutdown`, it also ends after the requests that are
/// in progress when the listener shuts down.
pub fn serve_http(
    server: &auto::Builder<StreamExecutor>,
    socket: Box<dyn Socket>,
    shutdown: Option<Watcher>,
    answer: impl Fn(Request<Incoming>) -> Answer + Send + 'static,
) -> BoxFuture<'static, Result<(), tower::BoxError>> {
    let connection = server.serve_connection(TokioIo::new(socket), Handler(Box::new(answer))).into_owned();
    match shutdown {
        Some(watcher) => watcher.watch(connection).boxed(),
        None => connection.boxed(),
    }
}
