//! Which port is for what, and whether all are free.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use tokio::net::TcpSocket;

/// Most Regions of a development cluster: one digit of the port.
pub const REGIONS_MAX: usize = 9;
/// Base port when none is given.
pub const DEFAULT_BASE: u16 = 8700;
/// The environment variable with the base port of the cluster that commands use. Kubernetes sets `MERIDIAN_PORT` for a
/// Service named `meridian`, so that name is not used.
pub const VARIABLE: &str = "MERIDIAN_DEV_PORT";
/// The blocks of ports that `--port 0` chooses from. They are above the range that Linux uses for outgoing connections.
const FREE_FIRST: u16 = 61_000;
const FREE_BLOCKS: u16 = 113;
const BLOCK: u16 = 40;

/// Returns the base port of the cluster that a command without `--port` uses.
#[must_use]
pub fn default_base() -> u16 {
    std::env::var_os(VARIABLE).and_then(|port| port.to_str()?.parse().ok()).unwrap_or(DEFAULT_BASE)
}

/// Returns the base ports to try for a cluster on free ports, from a random one on. Blocks do not overlap, so the front
/// proxy's port keeps other clusters out of a whole block.
pub(crate) fn free_candidates() -> impl Iterator<Item = u16> {
    let [first, ..] = *uuid::Uuid::new_v4().as_bytes();
    (0..FREE_BLOCKS).map(move |index| FREE_FIRST + (index + u16::from(first)) % FREE_BLOCKS * BLOCK)
}

/// Addresses of one Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RegionPorts {
    /// The node's own AWS KMS API, which only its proxies call: base + i.
    pub(crate) node_api: SocketAddr,
    /// The Region's proxy, where clients call the AWS KMS API and faults are injected: base + 10 + i.
    pub(crate) api: SocketAddr,
    /// gRPC services: base + 20 + i.
    pub(crate) grpc: SocketAddr,
    /// Metrics and health: base + 30 + i.
    pub(crate) ops: SocketAddr,
}

/// Returns the ports of a Region; `index` counts from 0, so that i = index + 1.
pub(crate) fn region_ports(base: u16, index: usize) -> Option<RegionPorts> {
    let i = u16::try_from(index).ok()?.checked_add(1)?;
    let at = |offset: u16| Some(loopback(base.checked_add(offset)?.checked_add(i)?));
    Some(RegionPorts { node_api: at(0)?, api: at(10)?, grpc: at(20)?, ops: at(30)? })
}

/// Returns a loopback address.
#[must_use]
pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// All ports of a cluster, held so that no other program takes them before they are used.
#[derive(Debug)]
pub(crate) struct Reservation {
    shared_endpoint: Vec<TcpListener>,
    held: Vec<Held>,
}

/// The ports of one Region.
#[derive(Debug)]
pub(crate) struct Held {
    proxy: Vec<TcpListener>,
    of_node: [(TcpListener, Option<TcpSocket>); 3],
}

impl Held {
    /// Stops listening at the node's ports. Returns the listeners of the Region's proxy, and the reservation of those ports.
    pub(crate) fn into_parts(self) -> (Vec<TcpListener>, NodePorts) {
        let placeholders = self.of_node.into_iter().filter_map(|(_listener, placeholder)| placeholder);
        (self.proxy, NodePorts { _placeholders: placeholders.collect() })
    }
}

/// Sockets that are bound to a node's ports and do not listen. The node can listen beside them. The kernel gives these ports
/// to no outgoing connection and to no server that asks for a free port, and refuses connections while the node is dead.
#[derive(Debug)]
pub(crate) struct NodePorts {
    _placeholders: Vec<TcpSocket>,
}

/// A port that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("port {port} ({purpose}) cannot be used: {reason}")]
pub(crate) struct PortError {
    port: u16,
    purpose: String,
    reason: String,
}

impl Reservation {
    /// Takes the shared endpoint's port and all ports of `regions`. Proxies listen on loopback, and also at `listen`.
    ///
    /// # Errors
    /// [`PortError`] names the first port that is in use.
    pub(crate) fn take(
        base: u16,
        regions: &[(String, RegionPorts)],
        listen: Option<IpAddr>,
    ) -> Result<Self, PortError> {
        let shared_endpoint = bind_proxy(base, listen, "shared endpoint")?;
        let mut held = Vec::new();
        for (region, ports) in regions {
            held.push(hold(region, ports, listen)?);
        }
        Ok(Self { shared_endpoint, held })
    }

    /// Returns the listeners of the shared endpoint, and the ports of each Region.
    pub(crate) fn into_parts(self) -> (Vec<TcpListener>, Vec<Held>) {
        (self.shared_endpoint, self.held)
    }
}

/// Holds the ports of a Region until the answer is dropped.
///
/// # Errors
/// [`PortError`] names the first port that is in use.
pub(crate) fn hold(region: &str, ports: &RegionPorts, listen: Option<IpAddr>) -> Result<Held, PortError> {
    Ok(Held {
        proxy: bind_proxy(ports.api.port(), listen, &format!("API of {region}"))?,
        of_node: [
            hold_for_node(ports.grpc, &format!("gRPC of {region}"))?,
            hold_for_node(ports.ops, &format!("operations of {region}"))?,
            hold_for_node(ports.node_api, &format!("node of {region}"))?,
        ],
    })
}

/// Listens at a node's port until the node starts. The placeholder is absent on macOS, where the node could not listen beside it.
fn hold_for_node(address: SocketAddr, purpose: &str) -> Result<(TcpListener, Option<TcpSocket>), PortError> {
    if let Ok(placeholder) = placeholder(address)
        && let Ok(listener) = TcpListener::bind(address)
    {
        return Ok((listener, Some(placeholder)));
    }
    Ok((bind(address, purpose)?, None))
}

/// Binds a socket that does not listen yet.
pub(crate) fn placeholder(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

fn bind_proxy(port: u16, listen: Option<IpAddr>, purpose: &str) -> Result<Vec<TcpListener>, PortError> {
    let own = loopback(port);
    let addresses = match listen.map(|host| SocketAddr::new(host, port)) {
        Some(wanted) if wanted.ip().is_unspecified() => vec![wanted],
        Some(wanted) if wanted != own => vec![own, wanted],
        Some(_) | None => vec![own],
    };
    addresses.into_iter().map(|address| bind(address, purpose)).collect()
}

fn bind(address: SocketAddr, purpose: &str) -> Result<TcpListener, PortError> {
    TcpListener::bind(address).map_err(|error| PortError {
        port: address.port(),
        purpose: purpose.to_owned(),
        reason: match error.kind() {
            io::ErrorKind::AddrInUse => "another process is using it (choose other ports with --port)".to_owned(),
            io::ErrorKind::AddrNotAvailable => format!("{} is no address of this machine", address.ip()),
            _ => error.to_string(),
        },
    })
}
