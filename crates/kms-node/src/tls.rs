//! The node's side of TLS: the certificates in force, and the handshakes of its listeners.

mod clients;
mod handshake;
mod in_force;
mod incoming;
mod refusals;
mod review;

#[cfg(test)]
mod tests;

pub use handshake::ServerTls;
pub(crate) use handshake::TlsListener;
pub(crate) use in_force::NodeTls;
pub use incoming::{Incoming, IncomingSettings, Peer, TlsConnection, incoming};
pub(crate) use incoming::{PortRuntimes, incoming_apart};
