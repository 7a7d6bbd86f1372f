//! The certificate, key and authority with which a node or an operator takes part in a cluster.

use super::identity::uri_of;
use super::{TlsError, VERSIONS, certificates, own_key, provider, roots};
use crate::pki;
use crate::pki::chain::{self, ChainFault, Validity};
use kms_types::{ClusterId, RegionName};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::path::PathBuf;
use std::sync::Arc;

/// Files for mutual TLS within the cluster.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// PEM file with the certificate of the cluster's authority.
    pub ca: PathBuf,
    /// PEM file with the own certificate.
    pub cert: PathBuf,
    /// PEM file with the own private key.
    pub key: PathBuf,
}

/// A certificate chain with its key, and the authority that it and its counterparts must come from.
#[derive(Debug)]
pub struct Credentials {
    /// Where the credentials were read.
    pub files: TlsFiles,
    authority: Arc<RootCertStore>,
    /// The authority's certificates as they are.
    pub authority_chain: Vec<CertificateDer<'static>>,
    /// The own certificate, then the intermediate ones.
    pub chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Credentials {
    /// Reads the three PEM files.
    ///
    /// # Errors
    /// [`TlsError`] names the file.
    pub fn load(files: &TlsFiles) -> Result<Self, TlsError> {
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
    pub fn check_region(&self, cluster_id: &ClusterId, region: &RegionName) -> Result<(), TlsError> {
        let expected = pki::region_uri(cluster_id, region);
        let own = self.chain.first().ok_or_else(|| TlsError::NoCertificate(self.files.cert.clone()))?;
        let found = uri_of(own).map_err(|error| TlsError::Nameless { path: self.files.cert.clone(), error })?;
        if found != expected {
            return Err(TlsError::Foreign { path: self.files.cert.clone(), found, expected });
        }
        self.verify(None)
    }

    /// Verifies the own chain as a client's, and with `server_name` as a server's too, apart from its dates.
    ///
    /// # Errors
    /// [`TlsError`] names the file and what it lacks.
    pub fn verify(&self, server_name: Option<&str>) -> Result<(), TlsError> {
        let at = self.validity().map_or_else(UnixTime::now, Validity::nearest);
        let path = self.files.cert.clone();
        match chain::verify(&self.chain, &self.authority_chain, server_name, at) {
            Ok(()) | Err(ChainFault::Expired | ChainFault::NotYetValid) => Ok(()),
            Err(ChainFault::Issuer) => Err(TlsError::Issuer { path, authority: self.files.ca.clone() }),
            Err(fault) => Err(TlsError::Refused { path, fault }),
        }
    }

    /// Returns the configuration of the gRPC listener. Clients must have a certificate of the cluster's authority.
    ///
    /// # Errors
    /// [`TlsError`] when certificate and key do not fit together.
    pub fn server_config(&self) -> Result<Arc<ServerConfig>, TlsError> {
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
    pub fn client_config(&self) -> Result<Arc<ClientConfig>, TlsError> {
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

    /// Returns the validity of the own chain.
    pub fn validity(&self) -> Option<Validity> {
        Validity::of(&self.chain, &self.authority_chain)
    }
}
