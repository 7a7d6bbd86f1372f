//! Mutual TLS within the cluster: TLS 1.3 only, every certificate issued by the cluster's own authority.
//! The AWS API has a certificate of any authority, and accepts TLS 1.2 too.

pub mod pem_file;
pub mod pki;

mod channel;
mod credentials;
mod dial;
mod file_versions;
mod identity;
mod named_clients;
mod revocation;
mod web;

use pem_file::PemError;
use pki::chain::ChainFault;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use channel::{
    AddressLookup, CONNECT_TIMEOUT, ChannelError, ClientTls, PeerCalls, Stream, Tunnel, channel, connect_for_relay,
    patient_channel, relayed_channel, snapshot_channel, tune,
};
pub use credentials::{Credentials, TlsFiles};
pub use dial::first_to_answer;
pub use file_versions::FileVersions;
pub use identity::{IdentityError, PeerIdentity, Presented};
pub use named_clients::NamedClients;
pub use revocation::{Revocable, Revocations};
pub use web::web_client_config;

/// Why TLS could not be set up from its files.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A PEM file is missing or holds something else.
    #[error(transparent)]
    Pem(#[from] PemError),
    /// A section of a PEM file that holds no whole certificate.
    #[error("certificate {number} in {path} is damaged")]
    Damaged {
        /// File of the certificate.
        path: PathBuf,
        /// Its place in the file, from 1.
        number: usize,
    },
    /// A file with no certificate in it.
    #[error("no certificate in {0}")]
    NoCertificate(PathBuf),
    /// The certificate and key do not fit together, or the library refuses them.
    #[error("the certificates cannot be used")]
    Unusable(#[source] rustls::Error),
    /// A private key that is not the certificate's.
    #[error("the private key in {key} cannot be used with the certificate in {certificate}")]
    Key {
        /// File of the key.
        key: PathBuf,
        /// File of the certificate.
        certificate: PathBuf,
        /// The error of the TLS library.
        #[source]
        source: rustls::Error,
    },
    /// A certificate that names no member of a cluster.
    #[error("the certificate in {path} is not that of a cluster's node: {error}")]
    Nameless {
        /// File of the certificate.
        path: PathBuf,
        /// What its name lacks.
        error: IdentityError,
    },
    /// A certificate of another Region or cluster.
    #[error("the certificate in {path} is that of {found}, and by node.toml this node is {expected}")]
    Foreign {
        /// File of the certificate.
        path: PathBuf,
        /// The name in it.
        found: String,
        /// The name of this node.
        expected: String,
    },
    /// A certificate that the cluster's authority has not issued.
    #[error("the certificate in {path} was not issued by the CA in {authority}")]
    Issuer {
        /// File of the certificate.
        path: PathBuf,
        /// File of the authority's certificate.
        authority: PathBuf,
    },
    /// A certificate that the other end of a connection refuses.
    #[error("the certificate in {path} {fault}")]
    Refused {
        /// File of the certificate.
        path: PathBuf,
        /// Why it is refused.
        fault: ChainFault,
    },
    /// The authority's certificate cannot verify clients.
    #[error("the CA's certificate cannot be used")]
    Verifier(#[source] rustls::server::VerifierBuilderError),
}

/// Creates the configuration of the AWS KMS API's listener. Callers authenticate by signature, so it requests a client
/// certificate only with `clients`.
///
/// # Errors
/// [`TlsError`] names the file that cannot be used.
pub fn api_server_config(
    certificate: &Path,
    key: &Path,
    clients: Option<&NamedClients>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let clients =
        clients.map_or_else(|| Ok(rustls::server::WebPkiClientVerifier::no_client_auth()), NamedClients::verifier)?;
    let chain = certificates(certificate)?;
    let key = own_key(key, &chain, certificate)?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(API_VERSIONS)
        .map_err(TlsError::Unusable)?
        .with_client_cert_verifier(clients)
        .with_single_cert(chain, key)
        .map_err(TlsError::Unusable)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // Each resumed connection gets a new ticket, so a second one only costs time and a place in the cache.
    config.send_tls13_tickets = 1;
    Ok(Arc::new(config))
}

/// Creates the configuration of a client of the AWS KMS API that trusts the authorities in a file.
///
/// # Errors
/// [`TlsError`] names the file that cannot be used.
pub fn api_client_config(authority: &Path) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider()).with_protocol_versions(VERSIONS);
    Ok(builder
        .map_err(TlsError::Unusable)?
        .with_root_certificates(roots(&certificates(authority)?)?)
        .with_no_client_auth())
}

fn roots(certificates: &[CertificateDer<'static>]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots.add(certificate.clone()).map_err(TlsError::Unusable)?;
    }
    Ok(roots)
}

static VERSIONS: &[&rustls::SupportedProtocolVersion] = &[&rustls::version::TLS13];
/// AWS accepts TLS 1.2 too. rustls has only its suites with forward secrecy (ECDHE) and authenticated encryption.
static API_VERSIONS: &[&rustls::SupportedProtocolVersion] = &[&rustls::version::TLS13, &rustls::version::TLS12];

/// Returns our provider of cryptography. The process-wide default is not used, because other libraries can change it.
fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// Reads the certificates in a PEM file.
///
/// # Errors
/// [`TlsError`] if the file or one of its certificates is damaged.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found = pem_file::certificates(path)?.der;
    match found.iter().position(|der| x509_parser::parse_x509_certificate(der).is_err()) {
        Some(place) => Err(TlsError::Damaged { path: path.to_owned(), number: place + 1 }),
        None => Ok(found),
    }
}

/// Reads the private key of a certificate chain.
fn own_key(
    path: &Path,
    chain: &[CertificateDer<'static>],
    certificate: &Path,
) -> Result<PrivateKeyDer<'static>, TlsError> {
    let key = pem_file::private_key(path)?;
    let mismatch = |source| TlsError::Key { key: path.to_owned(), certificate: certificate.to_owned(), source };
    CertifiedKey::from_der(chain.to_vec(), key.clone_key(), &provider()).map_err(mismatch)?;
    Ok(key)
}
