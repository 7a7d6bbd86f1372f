//! Calling another Region: a tonic channel over mutual TLS that reaches that Region and no other.

use super::{PeerIdentity, Presented, Revocable, Revocations, dial};
use crate::pki;
use arc_swap::ArcSwap;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use kms_types::{ClusterId, RegionName};
use rustix::net::sockopt::set_socket_send_buffer_size;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};

/// Longest time for connecting, TLS handshake included, unless the Regions are far apart.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection with unacknowledged data ends after this time, even if TCP would continue to retransmit.
const TCP_USER_TIMEOUT_MS: u32 = 3_000;
/// Time between HTTP/2 pings, also on an idle connection, so that a silent Region is noticed.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Longest wait for the answer to a ping. It must be long, because pings wait behind entries of the control log on a slow
/// link. Each call has a deadline of its own, which notices a silent Region sooner.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(15);

/// Size of the send buffer; the system takes twice as much. Heartbeats and pings wait behind these bytes. On a link of
/// 10 KB/s the answer to a ping still comes in time while many entries of the control log are on their way.
const SEND_BUFFER_BYTES: usize = 64 * 1024;

/// The same for a connection that carries snapshots: a ping waits behind what is on its way over a slow link.
const BULK_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const BULK_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(60);
/// Size of such a connection's send buffer; the system takes twice as much. Answers to the server's pings wait behind
/// these bytes, and so do heartbeats where the link is slow. With a round trip of 200 ms they allow about 1 MB/s.
const BULK_SEND_BUFFER_BYTES: usize = 128 * 1024;

/// Longest time for connecting, and for the answer to a ping, when an operator's command waits.
const PATIENT_TIMEOUT: Duration = Duration::from_secs(20);

/// Time in which calls in progress can end after the server's authority is dropped. A caller cannot notice that the server
/// has a new certificate, so it may use an older connection until then.
const DROPPED_AUTHORITY_GRACE: Duration = Duration::from_secs(5);

/// The certificates with which calls are made. Replacing them concerns later connections.
pub type ClientTls = ArcSwap<ClientConfig>;

/// What a connection carries.
#[derive(Clone, Copy, Debug)]
enum Cargo {
    /// Short messages between Regions; their delay shows that a Region is unreachable.
    Messages,
    /// Snapshots, which fill the link for as long as they take.
    Snapshots,
    /// An operator's command, which has deadlines of its own: on a busy machine a TLS handshake may take seconds.
    Command,
}

/// Returns the `host:port` of a Region. Called for each new connection, because a Region can move.
pub type AddressLookup = Arc<dyn Fn() -> String + Send + Sync>;

/// A connection that carries bytes in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Opens a connection to a Region through a third one.
pub type Tunnel = Arc<dyn Fn() -> BoxFuture<'static, io::Result<Box<dyn Stream>>> + Send + Sync>;

/// How connections reach a Region.
#[derive(Clone)]
enum Route {
    Direct(AddressLookup),
    /// Through a third Region.
    Relayed(Tunnel),
}

/// What a Region's calls to the others have in common.
#[derive(Clone, Debug)]
pub struct PeerCalls {
    /// The cluster in the certificates of both sides.
    pub cluster_id: ClusterId,
    /// The certificates with which calls are made.
    pub tls: Arc<ClientTls>,
    /// Servers with these certificates are refused.
    pub revocations: Revocations,
    /// What the calling program says about itself.
    pub user_agent: String,
    /// Longest time for connecting, which takes two round trips with the TLS handshake.
    pub connect_timeout: Duration,
}

/// Creates a channel to the gRPC services of Region `expected`. It connects on first use and again after a failure, and
/// refuses a server whose certificate is not that Region's. Must be called within the runtime.
///
/// # Errors
/// [`ChannelError`] when the Region's name cannot be a server name.
pub fn channel(address: AddressLookup, expected: &RegionName, calls: &PeerCalls) -> Result<Channel, ChannelError> {
    peer_channel(Cargo::Messages, Route::Direct(address), expected, calls)
}

/// Creates a channel for snapshots, with longer time limits for slow links.
///
/// # Errors
/// As [`channel`].
pub fn snapshot_channel(
    address: AddressLookup,
    expected: &RegionName,
    calls: &PeerCalls,
) -> Result<Channel, ChannelError> {
    peer_channel(Cargo::Snapshots, Route::Direct(address), expected, calls)
}

/// Creates a channel whose connections a third Region relays. Both ends show their own certificates.
///
/// # Errors
/// As [`channel`].
pub fn relayed_channel(tunnel: Tunnel, expected: &RegionName, calls: &PeerCalls) -> Result<Channel, ChannelError> {
    peer_channel(Cargo::Messages, Route::Relayed(tunnel), expected, calls)
}

/// Connects to `host:port` without TLS, to relay the connection of another Region.
pub async fn connect_for_relay(address: String) -> io::Result<TcpStream> {
    let addresses = tokio::net::lookup_host(address).await?;
    dial::first_to_answer(addresses, |address| socket_for(Cargo::Messages, address)).await
}

fn peer_channel(cargo: Cargo, route: Route, expected: &RegionName, calls: &PeerCalls) -> Result<Channel, ChannelError> {
    // The connector looks the address up; this name is only the authority in the requests.
    let endpoint = Endpoint::from_shared(format!("http://{}", pki::server_name(expected)))
        .and_then(|endpoint| endpoint.user_agent(calls.user_agent.as_str()))
        .map_err(ChannelError::Address)?
        .connect_timeout(calls.connect_timeout);
    channel_for(cargo, endpoint, route, expected, &calls.cluster_id, &calls.tls, calls.revocations.clone())
}

/// Creates a channel for an operator's command to `address` (`host:port`), with longer time limits for busy machines.
///
/// # Errors
/// [`ChannelError`] when the address or the Region's server name cannot be dialled.
pub fn patient_channel(
    address: &str,
    expected: &RegionName,
    cluster_id: &ClusterId,
    config: &Arc<ClientTls>,
) -> Result<Channel, ChannelError> {
    // The scheme is plain because TLS is the connector's business.
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(ChannelError::Address)?;
    let address = address.to_owned();
    channel_for(
        Cargo::Command,
        endpoint.connect_timeout(PATIENT_TIMEOUT),
        Route::Direct(Arc::new(move || address.clone())),
        expected,
        cluster_id,
        config,
        Revocations::default(),
    )
}

fn channel_for(
    cargo: Cargo,
    endpoint: Endpoint,
    route: Route,
    expected: &RegionName,
    cluster_id: &ClusterId,
    config: &Arc<ClientTls>,
    revocations: Revocations,
) -> Result<Channel, ChannelError> {
    let (interval, timeout) = match cargo {
        Cargo::Messages => (KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT),
        Cargo::Snapshots => (BULK_KEEP_ALIVE_INTERVAL, BULK_KEEP_ALIVE_TIMEOUT),
        Cargo::Command => (KEEP_ALIVE_INTERVAL, PATIENT_TIMEOUT),
    };
    let server_name = ServerName::try_from(pki::server_name(expected)).map_err(ChannelError::ServerName)?;
    let endpoint = endpoint.http2_keep_alive_interval(interval).keep_alive_timeout(timeout).keep_alive_while_idle(true);
    let connector = Connector {
        cargo,
        route,
        server_name,
        expected: PeerIdentity::Region(expected.clone()),
        cluster_id: cluster_id.clone(),
        tls: Arc::clone(config),
        revocations,
    };
    Ok(endpoint.connect_with_connector_lazy(connector))
}

/// Why there can be no channel to an address.
#[derive(Debug, thiserror::Error)]
pub enum ChannelError {
    /// Not `host:port`.
    #[error("the address cannot be dialled")]
    Address(#[source] tonic::transport::Error),
    /// The Region's name cannot be a server name.
    #[error("the Region's name cannot be a server name")]
    ServerName(#[source] rustls::pki_types::InvalidDnsNameError),
}

/// Settings of every connection within the cluster: small messages are sent immediately, unreachable peers are noticed.
pub fn tune(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    kms_platform::limit_unacknowledged(socket, TCP_USER_TIMEOUT_MS)
}

async fn socket_for(cargo: Cargo, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(address).await?;
    match cargo {
        Cargo::Messages | Cargo::Command => {
            tune(&socket)?;
            set_socket_send_buffer_size(&socket, SEND_BUFFER_BYTES)?;
        }
        Cargo::Snapshots => {
            socket.set_nodelay(true)?;
            set_socket_send_buffer_size(&socket, BULK_SEND_BUFFER_BYTES)?;
        }
    }
    Ok(socket)
}

type Connection = TokioIo<Revocable<TlsStream<Box<dyn Stream>>>>;

#[derive(Clone)]
struct Connector {
    cargo: Cargo,
    route: Route,
    server_name: ServerName<'static>,
    expected: PeerIdentity,
    cluster_id: ClusterId,
    tls: Arc<ClientTls>,
    revocations: Revocations,
}

impl Connector {
    async fn connect(self) -> io::Result<Connection> {
        match &self.route {
            Route::Direct(address) => {
                let addresses = tokio::net::lookup_host(address()).await?;
                dial::first_to_answer(addresses, |address| self.connect_to(address)).await
            }
            Route::Relayed(tunnel) => self.handshake(tunnel().await?).await,
        }
    }

    /// Connects, and waits for the TLS handshake too, because an address may accept connections without ever answering.
    async fn connect_to(&self, address: SocketAddr) -> io::Result<Connection> {
        self.handshake(Box::new(socket_for(self.cargo, address).await?)).await
    }

    async fn handshake(&self, socket: Box<dyn Stream>) -> io::Result<Connection> {
        let stream = TlsConnector::from(self.tls.load_full()).connect(self.server_name.clone(), socket).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let certificate = Presented::from_chain(Some(&chain), &self.cluster_id)
            .map_err(|error| io::Error::new(io::ErrorKind::PermissionDenied, error))?;
        if certificate.identity != self.expected {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the server is another Region"));
        }
        let mut stream = Revocable::new(stream, Arc::new(certificate), chain, self.revocations.clone())
            .with_grace(DROPPED_AUTHORITY_GRACE);
        stream.checked()?;
        Ok(TokioIo::new(stream))
    }
}

impl tower::Service<Uri> for Connector {
    type Response = Connection;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut std::task::Context<'_>) -> std::task::Poll<io::Result<()>> {
        std::task::Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().connect())
    }
}
