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
use tokio::runtime::Handle;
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

/// The runtimes among which a node divides the work of its gRPC port.
#[derive(Clone, Debug)]
pub(crate) struct PortRuntimes {
    /// Makes the handshakes.
    pub(crate) handshakes: Handle,
    /// Serves Regions and operators.
    pub(crate) cluster: Handle,
    /// Serves principals.
    pub(crate) callers: Handle,
}

/// A server, and the runtime on which it runs.
#[derive(Clone)]
struct Destination {
    runtime: Handle,
    ready: mpsc::Sender<TlsConnection>,
}

/// The servers for the two kinds of peer.
struct Destinations {
    cluster: Destination,
    callers: Destination,
}

/// Accepts connections on `listener` until `shutdown` is cancelled. All work stays on the current runtime.
pub fn incoming(
    listener: TcpListener,
    config: Arc<ServerTls>,
    settings: IncomingSettings,
    shutdown: CancellationToken,
) -> Incoming {
    let (ready, connections) = mpsc::channel(READY_MAX);
    let only = Destination { runtime: Handle::current(), ready };
    let destinations = Destinations { cluster: only.clone(), callers: only };

    let mut tasks = JoinSet::new();
    tasks.spawn(accept(listener, config, settings, destinations, shutdown).boxed());
    Incoming { connections, _tasks: tasks }
}

/// Accepts connections like [`incoming`]. Returns those of Regions and operators, and those of principals.
pub(crate) fn incoming_apart(
    listener: TcpListener,
    config: Arc<ServerTls>,
    settings: IncomingSettings,
    runtimes: &PortRuntimes,
    shutdown: CancellationToken,
) -> (Incoming, Incoming) {
    let (to_cluster, of_cluster) = mpsc::channel(READY_MAX);
    let (to_callers, of_callers) = mpsc::channel(READY_MAX);
    let destinations = Destinations {
        cluster: Destination { runtime: runtimes.cluster.clone(), ready: to_cluster },
        callers: Destination { runtime: runtimes.callers.clone(), ready: to_callers },
    };

    let mut tasks = JoinSet::new();
    tasks.spawn_on(accept(listener, config, settings, destinations, shutdown).boxed(), &runtimes.handshakes);
    (Incoming { connections: of_cluster, _tasks: tasks }, Incoming { connections: of_callers, _tasks: JoinSet::new() })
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
    destinations: Destinations,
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
        destinations,
    });
    let connections = listen::accept(
        listener,
        ListenerLimits { name: "grpc", permits, strangers, timeouts },
        &shutdown,
        |socket, peer, usage| {
            let reception = Arc::clone(&reception);
            async move {
                let received = reception.receive(socket, peer.ip(), Arc::clone(&usage)).await;
                let Some((connection, mut closed, is_revoked)) = received else { return };
                let ready = reception.destination(&connection.certificate).ready.clone();
                // Fails only when the server has ended; the connection is closed then.
                let sent = ready.send(connection).await;
                drop((sent, ready, reception));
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
    destinations: Destinations,
}

impl Reception {
    fn destination(&self, certificate: &Presented) -> &Destination {
        match certificate.identity {
            PeerIdentity::Region(_) | PeerIdentity::Operator(..) => &self.destinations.cluster,
            PeerIdentity::Principal(_) => &self.destinations.callers,
        }
    }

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
        let mut stream = self.listener.handshake(Guarded::new(socket, Arc::clone(&usage)), peer, &usage).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let certificate = match Presented::from_chain(Some(&chain), &self.cluster_id) {
            Ok(certificate) => Arc::new(certificate),
            Err(error) => {
                self.listener.refuse(peer, "foreign_certificate", &error);
                return None;
            }
        };
        if let Err(error) = stream.get_mut().0.move_to(&self.destination(&certificate).runtime) {
            self.listener.refuse(peer, "other", &error);
            return None;
        }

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
