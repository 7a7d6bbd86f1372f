//! Connections in memory. Tokio would advance a paused clock while bytes are still in a socket of the kernel.

use hyper_util::rt::TokioIo;
use std::io;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tonic::transport::{Channel, Endpoint};

/// Bytes that a connection holds in each direction.
const BUFFER_BYTES: usize = 64 * 1024;
/// Connections that a listener has not accepted yet.
const BACKLOG: usize = 64;

/// The address of a listener.
#[derive(Clone, Debug)]
pub struct Address(mpsc::Sender<DuplexStream>);

impl PartialEq for Address {
    fn eq(&self, other: &Self) -> bool {
        self.0.same_channel(&other.0)
    }
}

/// Returns a new address, and the connections to it.
pub fn listen() -> (Address, mpsc::Receiver<DuplexStream>) {
    let (sender, connections) = mpsc::channel(BACKLOG);
    (Address(sender), connections)
}

impl Address {
    pub fn connect(&self) -> io::Result<DuplexStream> {
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        self.0.try_send(far).or(Err(io::ErrorKind::ConnectionRefused))?;
        Ok(near)
    }

    /// Returns a gRPC channel that connects on demand.
    pub fn channel(&self) -> Channel {
        let address = self.clone();
        let connector = tower::service_fn(move |_| std::future::ready(address.connect().map(TokioIo::new)));
        Endpoint::from_static("http://memory").connect_with_connector_lazy(connector)
    }
}
