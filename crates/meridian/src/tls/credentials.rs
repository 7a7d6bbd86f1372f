//! The certificate, key and authority with which a node or an operator takes part in a cluster.

use super::expiry::first_end;
use super::identity::uri_of;
use super::{TlsError, VERSIONS, certificates, own_key, provider, roots};
use crate::config::TlsFiles;
use crate::pki;
use kms_types::{ClusterId, RegionName};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;
use std::time::Duration;

/// A certificate chain with its key, and the authority that it and its counterparts must come from.
#[derive(Debug)]
pub(crate) struct Credentials {
    pub(super) files: TlsFiles,
    pub(super) authority: Arc<RootCertStore>,
    /// The authority's certificates as they are.
    pub(super) authority_chain: Vec<CertificateDer<'static>>,
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
}

impl Credentials {
    /// Reads the three PEM files.
    ///
    /// # Errors
    /// [`TlsError`] names the file.
    pub(crate) fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        let authority_chain = certificates(&files.ca)?;
        let authority = roots(&authority_chain)?;
        let chain = certificates(&files.cert)?;
        let key = own_key(&files.key, &chain, &files.cert)?;
        Ok(Self { files: files.clone(), authority: Arc::new(authority), authority_chain, chain, key })
    }

    /// Checks that these are the credentials of a Region's node: that the certificate names the Region and its cluster, and
    /// that the authority has issued it. Whether a certificate has expired is no part of this: cryptography is local, and a
    /// Region serves it without the others.
    ///
    /// # Errors
    /// [`TlsError`] names the file and what differs.
    pub(crate) fn check_region(&self, cluster_id: &ClusterId, region: &RegionName) -> Result<(), TlsError> {
        let expected = pki::region_uri(cluster_id, region);
        let (own, intermediates) =
            self.chain.split_first().ok_or_else(|| TlsError::NoCertificate(self.files.cert.clone()))?;
        let found = uri_of(own).map_err(|error| TlsError::Nameless { path: self.files.cert.clone(), error })?;
        if found != expected {
            return Err(TlsError::Foreign { path: self.files.cert.clone(), found, expected });
        }
        let verifier = self.client_verifier()?;
        // The authority was valid when it issued the certificate, or has been renewed since.
        let issued =
            x509_parser::parse_x509_certificate(own).map_or(0, |(_, read)| read.validity().not_before.timestamp());
        let issued = UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(issued).unwrap_or_default()));
        let verify = |at| verifier.verify_client_cert(own, intermediates, at);
        match verify(issued).or_else(|_| verify(UnixTime::now())) {
            Ok(_) => Ok(()),
            Err(rustls::Error::InvalidCertificate(
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. },
            )) => Ok(()),
            Err(source) => {
                let (path, authority) = (self.files.cert.clone(), self.files.ca.clone());
                Err(TlsError::Issuer { path, authority, source })
            }
        }
    }

    /// Returns the configuration of the gRPC listener. Clients must have a certificate of the cluster's authority.
    ///
    /// # Errors
    /// [`TlsError`] when certificate and key do not fit together.
    pub(crate) fn server_config(&self) -> Result<Arc<ServerConfig>, TlsError> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(VERSIONS)
            .map_err(TlsError::Unusable)?
            .with_client_cert_verifier(self.client_verifier()?)
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(TlsError::Unusable)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Arc::new(config))
    }

    /// Returns the configuration for calls to gRPC services of the cluster.
    ///
    /// # Errors
    /// [`TlsError`] when certificate and key do not fit together.
    pub(crate) fn client_config(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(VERSIONS)
            .map_err(TlsError::Unusable)?
            .with_root_certificates(Arc::clone(&self.authority))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
            .map_err(TlsError::Unusable)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Arc::new(config))
    }

    fn client_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.authority), provider())
            .build()
            .map_err(TlsError::Verifier)
    }

    /// Returns when the own chain and the authority's certificates expire; see [`first_end`].
    pub(super) fn ends(&self) -> [Option<i64>; 2] {
        [first_end(&self.chain), first_end(&self.authority_chain)]
    }
}
