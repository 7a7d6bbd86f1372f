//! Clients of a foreign authority, which a listener admits by the common name of their certificate.

use crate::{TlsError, certificates, provider, roots};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::path::PathBuf;
use std::sync::Arc;

/// The client certificates that a listener demands.
#[derive(Clone, Debug)]
pub struct NamedClients {
    /// PEM file with the authorities.
    pub authorities: PathBuf,
    /// The common names. A public authority issues certificates to anyone, so the chain alone proves nothing.
    pub names: Vec<String>,
}

impl NamedClients {
    pub(crate) fn verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let roots = Arc::new(roots(&certificates(&self.authorities)?)?);
        let chains =
            WebPkiClientVerifier::builder_with_provider(roots, provider()).build().map_err(TlsError::Verifier)?;
        Ok(Arc::new(Verifier { chains, names: self.names.clone() }))
    }
}

#[derive(Debug)]
struct Verifier {
    chains: Arc<dyn ClientCertVerifier>,
    names: Vec<String>,
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.chains.verify_client_cert(own, intermediates, now)?;
        let (_, own) = x509_parser::parse_x509_certificate(own).map_err(|_bad| CertificateError::BadEncoding)?;
        let is_listed = |name: &str| self.names.iter().any(|listed| listed.eq_ignore_ascii_case(name));
        let is_named = own.subject().iter_common_name().any(|name| name.as_str().is_ok_and(is_listed));
        if is_named { Ok(verified) } else { Err(CertificateError::NotValidForName.into()) }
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
