//! The operators and principals that have connected since the start, so that a change of the authority can wait for them.

use kms_proto::cluster::v1::describe_certificates_response::Client;
use kms_tls::pki::chain;
use kms_tls::{PeerIdentity, Presented, Revocations};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use std::collections::VecDeque;
use std::sync::Arc;

/// Most certificates that are recorded.
const CLIENTS_MAX: usize = 1024;

/// The certificates of clients, the latest caller last.
#[derive(Debug, Default)]
pub(crate) struct Clients(Mutex<VecDeque<Arc<Seen>>>);

/// A client's certificate. Each open connection with it holds a reference.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Seen {
    certificate: Presented,
    authority: CertificateDer<'static>,
}

impl Clients {
    /// Records the client of a new connection. When the table is full, it replaces the earliest one without a connection.
    pub(super) fn record(
        &self,
        certificate: &Presented,
        chain: &[CertificateDer<'_>],
        in_force: &Revocations,
    ) -> Option<Arc<Seen>> {
        if matches!(certificate.identity, PeerIdentity::Region(_)) {
            return None;
        }
        let authority = chain::issuer(chain, &in_force.authorities())?.clone();
        let (new, mut all) = (Seen { certificate: certificate.clone(), authority }, self.0.lock());
        let known = all.iter().rposition(|seen| **seen == new).and_then(|place| all.remove(place));
        if all.len() >= CLIENTS_MAX {
            let unused = all.iter().position(|seen| Arc::strong_count(seen) == 1)?;
            all.remove(unused);
        }
        let seen = known.unwrap_or_else(|| Arc::new(new));
        all.push_back(Arc::clone(&seen));
        Some(seen)
    }

    /// Returns the clients whose certificates are still accepted.
    pub(super) fn admitted(&self, in_force: &Revocations) -> Vec<Client> {
        let (authorities, all) = (in_force.authorities(), self.0.lock());
        let admitted =
            all.iter().filter(|seen| authorities.contains(&seen.authority) && !in_force.cover(&seen.certificate));
        let client = |seen: &Arc<Seen>| Client {
            name: seen.certificate.identity.to_string(),
            authority: seen.authority.to_vec(),
            connected: Arc::strong_count(seen) > 1,
        };
        admitted.map(client).collect()
    }
}
