//! Decides whether the members of a cluster accept a certificate chain, and which certificates it depends on.

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, RootCertStore};
use std::sync::Arc;
use std::time::Duration;
use x509_parser::certificate::X509Certificate;

/// Why the other end of a connection refuses a certificate. The text follows "the certificate".
#[derive(Debug, thiserror::Error)]
pub enum ChainFault {
    /// Its validity has ended.
    #[error("has expired")]
    Expired,
    /// Its validity has not begun.
    #[error("is not valid yet; compare the clocks")]
    NotYetValid,
    /// It lacks the name that clients ask for.
    #[error("lacks the DNS name {0}")]
    Name(String),
    /// It is not meant for this side of a connection.
    #[error("lacks the extended key usage {0}")]
    Usage(&'static str),
    /// Its chain does not lead to a trusted authority.
    #[error("was not issued by the CA")]
    Issuer,
    /// Any other refusal of the TLS library.
    #[error("is refused by TLS: {0}")]
    Other(String),
}

/// Verifies a chain at a time, as TLS does: as a client's, and with `server_name` as a server's too.
///
/// # Errors
/// The first [`ChainFault`].
pub fn verify(
    chain: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
    server_name: Option<&str>,
    at: UnixTime,
) -> Result<(), ChainFault> {
    let other = |error: &dyn std::error::Error| ChainFault::Other(error.to_string());
    let (own, intermediates) = chain.split_first().ok_or(ChainFault::Issuer)?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    let (roots, provider) = (Arc::new(roots), Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let of_clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider)).build();
    let as_client = of_clients.map_err(|error| other(&error))?.verify_client_cert(own, intermediates, at);
    as_client.map_err(|error| fault_of(&error, "clientAuth", ""))?;
    let Some(name) = server_name else { return Ok(()) };
    let of_servers = WebPkiServerVerifier::builder_with_provider(roots, provider).build();
    let asked = ServerName::try_from(name).map_err(|error| other(&error))?;
    let as_server = of_servers.map_err(|error| other(&error))?.verify_server_cert(own, intermediates, &asked, &[], at);
    as_server.map(drop).map_err(|error| fault_of(&error, "serverAuth", name))
}

/// Returns whether the first certificate of a chain is valid for a DNS name or an IP address.
#[must_use]
pub fn has_name(chain: &[CertificateDer<'_>], host: &str) -> bool {
    let Some(Ok(own)) = chain.first().map(ParsedCertificate::try_from) else { return false };
    ServerName::try_from(host).is_ok_and(|name| rustls::client::verify_server_name(&own, &name).is_ok())
}

fn fault_of(error: &rustls::Error, usage: &'static str, name: &str) -> ChainFault {
    use CertificateError as E;
    match error {
        rustls::Error::InvalidCertificate(fault) => match fault {
            E::Expired | E::ExpiredContext { .. } => ChainFault::Expired,
            E::NotValidYet | E::NotValidYetContext { .. } => ChainFault::NotYetValid,
            E::NotValidForName | E::NotValidForNameContext { .. } => ChainFault::Name(name.to_owned()),
            E::InvalidPurpose | E::InvalidPurposeContext { .. } => ChainFault::Usage(usage),
            E::UnknownIssuer | E::BadSignature => ChainFault::Issuer,
            other => ChainFault::Other(other.to_string()),
        },
        other => ChainFault::Other(other.to_string()),
    }
}

/// Parses the certificates that can be parsed. TLS refuses the others.
pub fn parsed<'a>(certificates: &'a [CertificateDer<'_>]) -> impl Iterator<Item = X509Certificate<'a>> {
    certificates.iter().filter_map(|der| x509_parser::parse_x509_certificate(der).ok().map(|(_, read)| read))
}

/// Returns whether a certificate is that of a root authority.
pub(super) fn is_root(certificate: &X509Certificate<'_>) -> bool {
    certificate.subject().as_raw() == certificate.issuer().as_raw()
}

/// The time in which a certificate and the intermediate ones that it needs are all valid, in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// First valid second.
    pub from: i64,
    /// Last valid second.
    pub until: i64,
}

impl Validity {
    /// Follows the issuers from the first certificate of a chain up to a root or one of `authorities`. Spare certificates
    /// do not count, and of two for one issuer only the one that lasts longer.
    pub fn of(chain: &[CertificateDer<'_>], authorities: &[CertificateDer<'_>]) -> Option<Self> {
        let mut rest: Vec<_> = parsed(chain.get(1..)?).filter(|certificate| !is_root(certificate)).collect();
        rest.sort_by_key(|certificate| certificate.validity().not_after.timestamp());
        let (mut next, mut validity) = (parsed(chain).next()?, Self { from: i64::MIN, until: i64::MAX });
        loop {
            validity.from = validity.from.max(next.validity().not_before.timestamp());
            validity.until = validity.until.min(next.validity().not_after.timestamp());
            let has_issued = |issuer: &X509Certificate<'_>| issuer.subject().as_raw() == next.issuer().as_raw();
            match rest.iter().rposition(has_issued) {
                Some(place) if !parsed(authorities).any(|authority| has_issued(&authority)) => {
                    next = rest.remove(place)
                }
                _ => return Some(validity),
            }
        }
    }

    /// Returns the time in it that is nearest to now, at which a chain shows its faults other than its dates.
    pub fn nearest(self) -> UnixTime {
        let seconds = jiff::Timestamp::now().as_second().min(self.until).max(self.from);
        UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or_default()))
    }
}

/// Returns an authority that has issued a chain, whatever the chain's dates are.
pub fn issuer<'a, 'b>(
    chain: &[CertificateDer<'_>],
    authorities: &'a [CertificateDer<'b>],
) -> Option<&'a CertificateDer<'b>> {
    authorities.iter().find(|authority| has_issued(std::slice::from_ref(*authority), chain))
}

fn has_issued(authority: &[CertificateDer<'_>], chain: &[CertificateDer<'_>]) -> bool {
    Validity::of(chain, authority).is_some_and(|validity| verify(chain, authority, None, validity.nearest()).is_ok())
}

/// Returns until when an authority that has issued a chain is valid, in seconds since the Unix epoch. Other authorities in
/// the list do not count.
pub fn authority_end(chain: &[CertificateDer<'_>], authorities: &[CertificateDer<'_>]) -> Option<i64> {
    let issuers = authorities.chunks(1).filter(|authority| has_issued(authority, chain));
    issuers.filter_map(|authority| Some(parsed(authority).next()?.validity().not_after.timestamp())).max()
}
