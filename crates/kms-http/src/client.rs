//! The HTTP/1.1 client of everything except the agent and `bench`, which manage their own connections.
//!
//! It follows no redirect and uses no proxy. Its caller sets the deadline of each request.

use crate::Socket;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

/// A client with a pool of connections, which its clones share. It keeps the `Host` header of a request that has one,
/// because a signature may cover it.
#[derive(Clone, Debug)]
pub struct HttpClient(Arc<Client<Connector, Full<Bytes>>>);

impl HttpClient {
    /// Creates a client. Without `tls` it refuses `https`.
    pub fn new(tls: Option<Arc<ClientConfig>>) -> Self {
        Self::with_connect_timeout(tls, Duration::MAX)
    }

    /// Creates a client that waits at most this long for a TCP connection.
    pub fn with_connect_timeout(tls: Option<Arc<ClientConfig>>, timeout: Duration) -> Self {
        let connector = Connector { tls: tls.map(TlsConnector::from), timeout };
        Self(Arc::new(Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector)))
    }

    /// Sends a request with an absolute URL, and returns as soon as the head of the response is there.
    ///
    /// # Errors
    /// Fails when there is no connection or no response.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response<Incoming>, HttpError> {
        self.0.request(request.map(Full::new)).await.map_err(HttpError::Request)
    }

    /// Sends a request and reads the whole response.
    ///
    /// # Errors
    /// Fails like [`Self::send`], and when the body is incomplete or longer than `body_bytes_max`.
    pub async fn exchange(&self, request: Request<Bytes>, body_bytes_max: usize) -> Result<Response<Bytes>, HttpError> {
        let (head, body) = self.send(request).await?.into_parts();
        let body = Limited::new(body, body_bytes_max).collect().await.map_err(HttpError::Body)?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

/// Why a request has no complete response. Its text and sources are those of the cause.
#[derive(Debug)]
pub enum HttpError {
    /// No response has begun.
    Request(legacy::Error),
    /// The body is incomplete or too long.
    Body(Box<dyn Error + Send + Sync>),
}

impl HttpError {
    /// Returns whether the client could not connect.
    pub fn is_connect(&self) -> bool {
        matches!(self, Self::Request(error) if error.is_connect())
    }

    fn inner(&self) -> &(dyn Error + 'static) {
        match self {
            // The text of hyper's own error is only "client error (Connect)" or the like.
            Self::Request(error) => error.source().unwrap_or(error),
            Self::Body(error) => error.as_ref(),
        }
    }
}

impl fmt::Display for HttpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.inner(), f)
    }
}

impl Error for HttpError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.inner().source()
    }
}

#[derive(Clone)]
struct Connector {
    tls: Option<TlsConnector>,
    timeout: Duration,
}

impl Connector {
    async fn connect(self, uri: Uri) -> io::Result<TokioIo<Stream>> {
        let (tls, usual_port) = match (uri.scheme_str(), self.tls) {
            (Some("http"), _) => (None, 80),
            (Some("https"), Some(tls)) => (Some(tls), 443),
            _ => return Err(io::Error::new(io::ErrorKind::Unsupported, "the scheme of the URL is not supported")),
        };
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);

        let addresses = lookup_host((host, uri.port_u16().unwrap_or(usual_port))).await?;
        let connecting = kms_tls::first_to_answer(addresses, TcpStream::connect);
        let socket = tokio::time::timeout(self.timeout, connecting).await??;
        socket.set_nodelay(true)?;

        let Some(tls) = tls else { return Ok(TokioIo::new(Stream(Box::new(socket)))) };
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(TokioIo::new(Stream(Box::new(tls.connect(name, socket).await?))))
    }
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        self.clone().connect(uri).boxed()
    }
}

/// A connection of either kind, as the type that hyper's pool needs.
struct Stream(Box<dyn Socket>);

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    /// Starts a server that answers each request with the head of that request.
    async fn echo_server() -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        drop(tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(socket.read_u8().await.unwrap().into());
                }
                let answer =
                    format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{head}", head.len());
                socket.write_all(answer.as_bytes()).await.unwrap();
            }
        }));
        address
    }

    fn get(url: String) -> Request<Bytes> {
        Request::get(url).body(Bytes::new()).unwrap()
    }

    #[tokio::test]
    async fn a_request_keeps_its_own_host_and_otherwise_gets_that_of_its_url() {
        let address = echo_server().await;
        let client = HttpClient::new(None);
        let mut request = get(format!("http://{address}/a?b"));

        let plain = client.exchange(request.clone(), 1_000).await.unwrap();
        assert_eq!(plain.body(), &format!("GET /a?b HTTP/1.1\r\nhost: {address}\r\n\r\n"));

        request.headers_mut().insert("host", "kms.example".try_into().unwrap());
        let signed = client.exchange(request, 1_000).await.unwrap();
        assert_eq!(signed.body(), "GET /a?b HTTP/1.1\r\nhost: kms.example\r\n\r\n");
    }

    #[tokio::test]
    async fn a_long_body_is_refused_instead_of_cut() {
        let request = get(format!("http://{}/", echo_server().await));
        let client = HttpClient::new(None);
        let length = client.exchange(request.clone(), 1_000).await.unwrap().body().len();

        client.exchange(request.clone(), length).await.unwrap();
        let error = client.exchange(request, length - 1).await.unwrap_err();
        assert!(!error.is_connect() && error.to_string().contains("limit"), "{error}");
    }

    #[tokio::test]
    async fn https_never_falls_back_to_plain_http() {
        let request = get(format!("https://{}/", echo_server().await));
        let error = HttpClient::new(None).send(request).await.unwrap_err();
        assert!(error.is_connect());
        assert_eq!(error.to_string(), "the scheme of the URL is not supported");
    }
}
