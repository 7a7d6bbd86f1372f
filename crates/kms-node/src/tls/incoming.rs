//! Accepting TLS connections for tonic: bounded handshakes with a deadline, then a stream that knows its peer.

use super::clients::{Clients, Seen};
use super::handshake::{ServerTls, TlsListener};
use crate::listen::{self, Guarded, ListenerLimits, Timeouts, Usage};
use futures::FutureExt as _;
use kms_tls::{PeerIdentity, Presented, Revocable, Revocations};
use kms_types::ClusterId;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

/// How connections are accepted.
#[derive(Clone, Debug)]
pub struct IncomingSettings {
    /// The cluster that peers must belong to.
    pub cluster_id: ClusterId,
    /// Connections end when their certificate is revoked.
    pub(crate) revocations: Revocations,
    /// Records the operators and principals that connect.
    pub(crate) clients: Arc<Clients>,
    /// Handshakes at one time that take longer than a second.
    pub(crate) handshakes_max: usize,
    pub(crate) connections_max: usize,
    pub(crate) handshake_timeout: Duration,
    /// Longest time between two calls of a principal.
    pub(crate) idle_timeout: Duration,
}

/// Connections of verified peers, for `serve_with_incoming`. Ends when the token is cancelled.
#[derive(Debug)]
pub struct Incoming {
    connections: mpsc::Receiver<TlsConnection>,
    // Dropping the set ends the accept loop and every handshake in progress.
    _tasks: JoinSet<()>,
}

/// Who a connection is from, and from where.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its certificate.
    pub certificate: Arc<Presented>,
    /// Its address, if the system still knows it.
    pub address: Option<IpAddr>,
    /// How much its connection is used.
    pub usage: Arc<Usage>,
}

/// A connection whose peer is known. Implements tonic's [`Connected`] with [`Peer`], so that handlers find it in the
/// request's extensions.
#[derive(Debug)]
pub struct TlsConnection {
    stream: Revocable<TlsStream<Guarded<TcpStream>>>,
    certificate: Arc<Presented>,
    usage: Arc<Usage>,
    _permit: Option<OwnedSemaphorePermit>,
    _seen: Option<Arc<Seen>>,
    // Dropped with the connection, which frees its permit.
    _open: oneshot::Sender<()>,
}

/// Accepts connections on `listener` until `shutdown` is cancelled.
pub fn incoming(
    listener: TcpListener,
    config: Arc<ServerTls>,
    settings: IncomingSettings,
    shutdown: CancellationToken,
) -> Incoming {
    let (sender, connections) = mpsc::channel(READY_MAX);
    let mut tasks = JoinSet::new();
    tasks.spawn(accept(listener, config, settings, sender, shutdown).boxed());
    Incoming { connections, _tasks: tasks }
}

/// Connections that have finished their handshake and wait for the server: it takes them at once.
const READY_MAX: usize = 16;
/// Time in which the holder of a revoked certificate can learn that. A Region would otherwise keep the connection, and never
/// show its new certificate.
const REVOKED_CONNECTION_TIME: Duration = Duration::from_secs(3);

async fn accept(
    listener: TcpListener,
    config: Arc<ServerTls>,
    settings: IncomingSettings,
    ready: mpsc::Sender<TlsConnection>,
    shutdown: CancellationToken,
) {
    let timeouts = Timeouts { first: settings.handshake_timeout, idle: settings.idle_timeout };
    let (permits, strangers) = (settings.connections_max, settings.handshakes_max);
    // The rest is for other Regions and operators.
    let principals = Arc::new(Semaphore::new(permits - permits / 4));
    let reception = Arc::new(Reception {
        listener: TlsListener::new("grpc", config),
        cluster_id: settings.cluster_id,
        revocations: settings.revocations,
        clients: settings.clients,
        principals,
    });
    let connections = listen::accept(
        listener,
        ListenerLimits { name: "grpc", permits, strangers, timeouts },
        &shutdown,
        |socket, peer, usage| {
            let (reception, ready) = (Arc::clone(&reception), ready.clone());
            async move {
                let received = reception.receive(socket, peer.ip(), Arc::clone(&usage)).await;
                let Some((connection, mut closed, is_revoked)) = received else { return };
                // Fails only when the server has ended; the connection is closed then.
                let sent = ready.send(connection).await;
                drop((sent, ready));
                if is_revoked {
                    if tokio::time::timeout(REVOKED_CONNECTION_TIME, &mut closed).await.is_ok() {
                        return;
                    }
                    usage.end();
                }
                // The permit is taken as long as this task runs.
                let _dropped = closed.await;
            }
        },
    );
    drop(connections.await);
}

/// What new connections are checked with.
struct Reception {
    listener: TlsListener,
    cluster_id: ClusterId,
    revocations: Revocations,
    clients: Arc<Clients>,
    principals: Arc<Semaphore>,
}

impl Reception {
    /// Makes the handshake and finds out who the peer is. The second value ends with the connection, and the third
    /// is whether its certificate is revoked.
    async fn receive(
        &self,
        socket: TcpStream,
        peer: IpAddr,
        usage: Arc<Usage>,
    ) -> Option<(TlsConnection, oneshot::Receiver<()>, bool)> {
        if let Err(error) = kms_tls::tune(&socket) {
            tracing::debug!(%error, "a gRPC connection ended before its handshake");
            return None;
        }
        let stream = self.listener.handshake(Guarded::new(socket, Arc::clone(&usage)), peer, &usage).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let certificate = match Presented::from_chain(Some(&chain), &self.cluster_id) {
            Ok(certificate) => Arc::new(certificate),
            Err(error) => {
                self.listener.refuse(peer, "foreign_certificate", &error);
                return None;
            }
        };
        // With a certificate that is revoked already, each call is refused with the reason. Its connection is a stranger's.
        let is_revoked = self.revocations.cover(&certificate);
        let revocations = if is_revoked { Revocations::default() } else { self.revocations.clone() };
        let seen = self.clients.record(&certificate, &chain, &revocations);
        let stream = Revocable::new(stream, Arc::clone(&certificate), chain, revocations);
        let permit = match certificate.identity {
            _ if is_revoked => None,
            PeerIdentity::Region(_) | PeerIdentity::Operator(..) => {
                usage.keep();
                None
            }
            PeerIdentity::Principal(_) => {
                usage.trust();
                match Arc::clone(&self.principals).try_acquire_owned() {
                    Ok(permit) => Some(permit),
                    Err(error) => {
                        self.listener.refuse(peer, "too_many_principals", &error);
                        return None;
                    }
                }
            }
        };
        let (open, closed) = oneshot::channel();
        Some((
            TlsConnection { stream, certificate, usage, _permit: permit, _seen: seen, _open: open },
            closed,
            is_revoked,
        ))
    }
}

impl futures::Stream for Incoming {
    type Item = io::Result<TlsConnection>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.connections.poll_recv(context).map(|connection| connection.map(Ok))
    }
}

impl Connected for TlsConnection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        let address =
            self.stream.get_ref().get_ref().0.get_ref().peer_addr().ok().map(|address| address.ip().to_canonical());
        Peer { certificate: Arc::clone(&self.certificate), address, usage: Arc::clone(&self.usage) }
    }
}

impl AsyncRead for TlsConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for TlsConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
