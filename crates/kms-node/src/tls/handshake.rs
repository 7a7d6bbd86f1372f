//! The server's side of TLS handshakes, with the certificates in force at that moment.

use super::refusals::Refusals;
use crate::listen::{Guarded, Usage};
use arc_swap::ArcSwap;
use rustls::ServerConfig;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The certificates of a listener. Replacing them concerns later handshakes; open connections stay as they are.
pub type ServerTls = ArcSwap<ServerConfig>;

/// Where TLS connections come in, and what became of those that were refused.
#[derive(Debug)]
pub(crate) struct TlsListener {
    config: Arc<ServerTls>,
    refusals: Refusals,
}

impl TlsListener {
    /// Creates the handshakes of a listener. `listener` is its name in logs and metrics.
    pub(crate) fn new(listener: &'static str, config: Arc<ServerTls>) -> Self {
        Self { config, refusals: Refusals::new(listener) }
    }

    /// Makes the handshake; `None` when it was refused, which has been logged and counted then. `usage` has its
    /// deadline.
    pub(crate) async fn handshake(
        &self,
        socket: Guarded<TcpStream>,
        peer: IpAddr,
        usage: &Usage,
    ) -> Option<TlsStream<Guarded<TcpStream>>> {
        match TlsAcceptor::from(self.config.load_full()).accept(socket).await {
            Ok(stream) => Some(stream),
            Err(error) => {
                self.refuse(peer, if usage.is_over() { "timeout" } else { reason(&error) }, &error);
                None
            }
        }
    }

    /// Logs and counts a connection that was refused.
    pub(super) fn refuse(&self, peer: IpAddr, reason: &'static str, error: &dyn std::error::Error) {
        self.refusals.add(peer, reason, error);
    }
}

/// Returns the reason of a failed handshake, from a fixed list that does not depend on the client's data.
fn reason(error: &io::Error) -> &'static str {
    use rustls::{CertificateError as C, Error as E};
    let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref::<E>()) else {
        return super::refusals::CLOSED;
    };
    match error {
        E::NoCertificatesPresented => "no_certificate",
        E::InvalidCertificate(C::Expired | C::ExpiredContext { .. }) => "expired_certificate",
        E::InvalidCertificate(C::UnknownIssuer) => "unknown_issuer",
        E::InvalidCertificate(_) => "invalid_certificate",
        E::PeerIncompatible(_) => "incompatible",
        E::AlertReceived(_) => "refused_by_client",
        E::InvalidMessage(_) | E::InappropriateMessage { .. } | E::InappropriateHandshakeMessage { .. } => "not_tls",
        _ => "other",
    }
}
