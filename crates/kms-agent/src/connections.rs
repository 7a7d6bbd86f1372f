//! HTTP/1.1 connections to one Region. Each carries one request at a time, so a lost answer concerns one call only.

use crate::answer::Answer;
use crate::settings::Endpoint;
use bytes::Bytes;
use futures::FutureExt as _;
use http::Request;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use kms_http::Socket;
use kms_types::with_causes;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

/// Connections that wait for a request.
const IDLE_MAX: usize = 32;
/// Their longest wait; below a node's default `limits.api_idle_timeout_ms`.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);
/// Longest answer. A page of CloudTrail has up to 1 MiB of events, which JSON escapes.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoAnswer {
    /// The Region accepts no connection.
    #[error("{0}")]
    Unreachable(String),
    /// The Region may have received the request.
    #[error("{0}")]
    Lost(String),
}

/// An open connection. Dropping it closes it.
#[derive(Debug)]
pub(crate) struct Connection(http1::SendRequest<Full<Bytes>>);

impl Connection {
    /// Sends a request once. After an error, the Region may have received it.
    pub(crate) async fn exchange(&mut self, request: Request<Bytes>) -> Result<Answer, NoAnswer> {
        let lost = |error: &(dyn std::error::Error + 'static)| {
            NoAnswer::Lost(format!("the answer was lost: {}", with_causes(error)))
        };
        self.0.ready().await.map_err(|error| lost(&error))?;
        let (head, body) =
            self.0.send_request(request.map(Full::new)).await.map_err(|error| lost(&error))?.into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await.map_err(|error| lost(&*error))?;
        Ok(Answer::from_parts(head, body.to_bytes()))
    }
}

#[derive(Debug)]
pub(crate) struct Connections {
    pub(crate) endpoint: Endpoint,
    tls: Mutex<Option<Arc<ClientConfig>>>,
    /// The most recently used one is last.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

impl Connections {
    pub(crate) fn new(endpoint: Endpoint, tls: Option<Arc<ClientConfig>>) -> Self {
        Self { endpoint, tls: Mutex::new(tls), idle: Mutex::default() }
    }

    /// Replaces the trusted authorities, and closes the idle connections that the former ones have verified.
    pub(crate) fn trust(&self, tls: Option<Arc<ClientConfig>>) {
        *self.tls.lock() = tls;
        self.close_idle();
    }

    pub(crate) fn close_idle(&self) {
        self.idle.lock().clear();
    }

    /// Opens a connection, and verifies the Region's certificate. The caller sets the deadline.
    pub(crate) async fn open(&self) -> Result<Connection, NoAnswer> {
        let opened = async {
            let (host, tls) = (self.endpoint.host(), self.tls.lock().clone());
            let addresses = lookup_host((host, self.endpoint.port())).await?;
            let socket = kms_tls::first_to_answer(addresses, TcpStream::connect).await?;
            socket.set_nodelay(true)?;
            let socket: Box<dyn Socket> = match tls {
                Some(tls) => {
                    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
                    Box::new(TlsConnector::from(tls).connect(name, socket).await?)
                }
                None => Box::new(socket),
            };
            let (sender, connection) = http1::handshake(TokioIo::new(socket)).await.map_err(io::Error::other)?;
            // An error of the connection is also the error of its request.
            drop(tokio::spawn(connection.map(drop).boxed()));
            io::Result::Ok(Connection(sender))
        };
        opened
            .boxed()
            .await
            .map_err(|error| NoAnswer::Unreachable(format!("no connection to {}: {error}", self.endpoint.authority)))
    }

    /// Sends a request that may be repeated, on an idle connection if there is one.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Result<Answer, NoAnswer> {
        if let Some(mut connection) = self.take() {
            // The Region may have closed the connection just now, so an error says nothing about the Region yet.
            if let Ok(answer) = connection.exchange(request.clone()).await {
                self.keep(connection);
                return Ok(answer);
            }
        }
        let mut connection = self.open().await?;
        let answer = connection.exchange(request).await?;
        self.keep(connection);
        Ok(answer)
    }

    /// Replaces an idle connection, so that a failover needs no handshake and probes do not fill the pool.
    pub(crate) fn renew(&self, connection: Connection) {
        drop(self.take());
        self.keep(connection);
    }

    /// Takes the idle connection that was used last.
    fn take(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|(connection, since)| !connection.0.is_closed() && since.elapsed() < IDLE_TIMEOUT);
        idle.pop().map(|(connection, _)| connection)
    }

    fn keep(&self, connection: Connection) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push((connection, Instant::now()));
        }
    }
}
