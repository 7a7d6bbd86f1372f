//! TLS to servers of other organisations, such as identity providers.

use crate::{TlsError, pem_file, provider};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::path::Path;
use std::sync::Arc;

/// Creates the configuration of a client that trusts the certificates in a file, as authorities or as a server's own.
/// A system's bundle may have some that cannot be parsed.
///
/// # Errors
/// [`TlsError`] names the file that cannot be used.
pub fn web_client_config(authorities: &Path) -> Result<ClientConfig, TlsError> {
    let verifier = Verifier::new(pem_file::certificates(authorities)?.der);
    let verifier = verifier.ok_or_else(|| TlsError::NoCertificate(authorities.to_owned()))?;
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder.map_err(TlsError::Unusable)?.dangerous();
    Ok(builder.with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
}

/// The library's verifier refuses a server's certificate that is marked as an authority, as `openssl req -x509` does.
#[derive(Debug)]
struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl Verifier {
    /// Returns `None` if no certificate can be parsed.
    fn new(trusted: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let chains = WebPkiServerVerifier::builder_with_provider(roots.into(), provider()).build().ok()?;
        Some(Self { trusted, chains })
    }
}

/// Checks the period and the name of a certificate that is itself trusted.
fn verify_trusted(der: &CertificateDer<'_>, name: &ServerName<'_>, now: UnixTime) -> Result<(), Error> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).map_err(|_bad| CertificateError::BadEncoding)?;
    let (period, now) = (certificate.validity(), i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
    if now < period.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > period.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    // As with OpenSSL, the common name counts if the certificate has no alternative names.
    let mut common_names = certificate.subject().iter_common_name().filter_map(|name| name.as_str().ok());
    if matches!(certificate.subject_alternative_name(), Ok(None))
        && common_names.any(|common| common.eq_ignore_ascii_case(&name.to_str()))
    {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(der)?, name)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.trusted.iter().any(|trusted| trusted == own) {
            return verify_trusted(own, name, now).map(|()| ServerCertVerified::assertion());
        }
        self.chains.verify_server_cert(own, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, date_time_ymd};
    use std::time::Duration;

    /// Valid from 2020 to 2030.
    fn self_signed(names: &[&str]) -> CertificateDer<'static> {
        let mut wanted = CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
        wanted.distinguished_name.push(DnType::CommonName, "common.example");
        wanted.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        (wanted.not_before, wanted.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2030, 1, 1));
        wanted.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    #[test]
    fn a_trusted_certificate_counts_for_its_names_and_its_period_only() {
        let (named, plain, stranger) = (self_signed(&["id.example"]), self_signed(&[]), self_signed(&["id.example"]));
        let verifier = Verifier::new(vec![named.clone(), plain.clone()]).unwrap();
        for (certificate, name, year, is_accepted) in [
            (&named, "id.example", 2025, true),
            (&named, "id.example", 2019, false),
            (&named, "id.example", 2031, false),
            (&named, "common.example", 2025, false),
            (&plain, "common.example", 2025, true),
            (&plain, "id.example", 2025, false),
            (&stranger, "id.example", 2025, false),
        ] {
            let now = UnixTime::since_unix_epoch(Duration::from_hours((year - 1970) * 365 * 24));
            let outcome = verifier.verify_server_cert(certificate, &[], &name.try_into().unwrap(), &[], now);
            assert_eq!(outcome.is_ok(), is_accepted, "{name} in {year}: {outcome:?}");
        }
    }
}
