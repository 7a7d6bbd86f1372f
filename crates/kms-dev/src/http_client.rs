//! An HTTP client of addresses on this machine, with TLS for a cluster that has it.

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::uri::Scheme;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use kms_http::Socket;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Longest wait for a connection on this machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The client. It keeps the `Host` header of a request, because the signature covers it.
#[derive(Clone, Debug)]
pub(crate) struct Http(Client<Connector, Full<Bytes>>);

impl Http {
    /// Creates a client. It can call `https` only if it has an `authority`.
    ///
    /// # Errors
    /// Fails when the authority's file cannot be used.
    pub(crate) fn new(authority: Option<&Path>) -> anyhow::Result<Self> {
        let tls = authority.map(kms_tls::api_client_config).transpose()?.map(|config| Arc::new(config).into());
        let mut builder = Client::builder(TokioExecutor::new());
        Ok(Self(builder.pool_timer(TokioTimer::new()).set_host(false).build(Connector(tls))))
    }

    /// Sends a request and reads the whole response. The caller sets the deadline.
    pub(crate) async fn exchange(&self, request: Request<Bytes>) -> anyhow::Result<Response<Bytes>> {
        let (head, body) = self.0.request(request.map(Full::new)).await?.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }
}

#[derive(Clone)]
struct Connector(Option<TlsConnector>);

impl Connector {
    async fn connect(self, uri: Uri) -> io::Result<TokioIo<Stream>> {
        let address = uri.authority().and_then(|authority| authority.as_str().parse().ok());
        let address: SocketAddr = address.ok_or(io::ErrorKind::InvalidInput)?;
        let socket = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
        socket.set_nodelay(true)?;

        if uri.scheme() != Some(&Scheme::HTTPS) {
            return Ok(TokioIo::new(Stream(Box::new(socket))));
        }
        let tls = self.0.ok_or(io::ErrorKind::Unsupported)?;
        Ok(TokioIo::new(Stream(Box::new(tls.connect(address.ip().into(), socket).await?))))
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
