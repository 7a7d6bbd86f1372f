//! The cluster's certificates: one authority per cluster, one certificate per Region, operator and principal.
//!
//! A certificate names its holder by URI (SPIFFE); [`crate::PeerIdentity`] reads it.

pub mod chain;
mod issuer;

use crate::pem_file::{self, Certificates, PemError};
use chain::ChainFault;
use issuer::Signer;
use kms_files::files;
use kms_types::{ClusterId, OperatorName, RegionName, Rights};
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Why certificates could not be made.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// A name cannot stand in a certificate, or the cryptographic library failed.
    #[error("cannot make a certificate for {subject}")]
    Make {
        /// Holder of the certificate.
        subject: String,
        /// The underlying error.
        #[source]
        source: rcgen::Error,
    },
    /// A file of the authority cannot be read.
    #[error(transparent)]
    Read(#[from] PemError),
    /// The authority's files do not fit together, or not for issuing.
    #[error("the CA in {path} cannot issue certificates: {reason}")]
    Unfit {
        /// The file concerned.
        path: PathBuf,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// A new certificate does not verify under an authority.
    #[error("the new certificate for {subject} {fault} (verified with {authority})")]
    Refused {
        /// Holder of the certificate.
        subject: String,
        /// Why it is refused.
        fault: ChainFault,
        /// File of the authority's certificate.
        authority: PathBuf,
    },
    /// A file could not be written.
    #[error("cannot write {path}")]
    Write {
        /// The file concerned.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: std::io::Error,
    },
}

/// The authority of one cluster, able to issue.
pub struct Authority {
    cluster_id: ClusterId,
    /// The file of its certificates.
    path: PathBuf,
    certificates: Certificates,
    signer: Signer,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority").field("cluster_id", &self.cluster_id).finish_non_exhaustive()
    }
}

/// A certificate with its private key, both PEM.
pub struct Issued {
    subject: String,
    /// The name that clients ask for, if it is a server's.
    server_name: Option<String>,
    /// With the intermediate certificates that it needs.
    certificate_pem: String,
    key_pem: Zeroizing<String>,
}

impl std::fmt::Debug for Issued {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Issued").finish_non_exhaustive()
    }
}

/// Returns the DNS name in a Region's certificate by which clients check that they reached that Region.
pub fn server_name(region: &RegionName) -> String {
    format!("{region}.meridian.internal")
}

/// Returns the URI that names a Region of a cluster.
pub fn region_uri(cluster_id: &ClusterId, region: &RegionName) -> String {
    format!("spiffe://{cluster_id}/region/{region}")
}

/// Returns the URI that names the operators of a cluster.
pub fn operator_uri(cluster_id: &ClusterId) -> String {
    format!("spiffe://{cluster_id}/operator")
}

/// Returns the URI that names a principal of a cluster.
pub fn principal_uri(cluster_id: &ClusterId, name: &str) -> String {
    format!("spiffe://{cluster_id}/principal/{name}")
}

impl Authority {
    /// Makes a new authority and writes `ca.pem` and `ca-key.pem` into `directory`.
    ///
    /// # Errors
    /// [`PkiError`]; existing files are never overwritten.
    pub fn create(cluster_id: &ClusterId, directory: &Path) -> Result<Self, PkiError> {
        let made = |source| make_error("the cluster's CA", source);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(made)?;
        let certificate_pem = authority_params(cluster_id).self_signed(&key).map_err(made)?.pem();
        let key_pem = Zeroizing::new(key.serialize_pem());
        write(&directory.join(CA_KEY), key_pem.as_bytes())?;
        write(&directory.join(CA_CERTIFICATE), certificate_pem.as_bytes())?;
        Self::open(cluster_id, directory)
    }

    /// Opens the authority that [`Authority::create`] wrote, or a company's in the same files, to issue certificates.
    ///
    /// # Errors
    /// [`PkiError`] when the files are missing or not an authority's.
    pub fn open(cluster_id: &ClusterId, directory: &Path) -> Result<Self, PkiError> {
        let path = directory.join(CA_CERTIFICATE);
        let (key, certificates) = (pem_file::private_key(&directory.join(CA_KEY))?, pem_file::certificates(&path)?);
        let unfit = |reason| PkiError::Unfit { path: path.clone(), reason };
        let key = KeyPair::try_from(&key).map_err(|_hidden| unfit("its private key is of an unsupported kind"))?;
        let signer = Signer::new(key, &certificates).map_err(unfit)?;
        Ok(Self { cluster_id: cluster_id.clone(), path, certificates, signer })
    }

    /// Drops the certificates that the cluster does not trust, so that a new node gets none of them. Returns how many.
    ///
    /// # Errors
    /// [`PkiError::Unfit`] if the key belongs to a dropped one.
    pub fn keep_only(&mut self, trusted: &[Vec<u8>]) -> Result<usize, PkiError> {
        let Certificates { der, pem } = &self.certificates;
        let all = der.iter().cloned().zip(pem.iter().cloned());
        let (der, pem): (Vec<_>, Vec<_>) = all.filter(|(der, _)| trusted.iter().any(|it| **it == **der)).unzip();
        let dropped = self.certificates.der.len() - der.len();
        self.certificates = Certificates { der, pem };

        if dropped > 0 && self.issue_operator().is_err() {
            let reason = "no Region trusts the CA of the key beside it; the copy may be from before a replacement";
            return Err(PkiError::Unfit { path: self.path.clone(), reason });
        }
        Ok(dropped)
    }

    /// Returns the authority's certificate as PEM.
    #[must_use]
    pub fn certificate_pem(&self) -> String {
        self.certificates.pem.concat()
    }

    /// Checks that the authority's certificate has not expired. Regions ignore its dates, but other clients do not.
    ///
    /// # Errors
    /// [`PkiError::Unfit`].
    pub fn check_dates(&self) -> Result<(), PkiError> {
        if self.signer.ends_at < jiff::Timestamp::now().as_second() {
            return Err(PkiError::Unfit { path: self.path.clone(), reason: "its certificate has expired" });
        }
        Ok(())
    }

    /// Issues the certificate of a Region's node, for serving and for calling other Regions. `hosts` are further names
    /// under which it is reached.
    ///
    /// # Errors
    /// [`PkiError::Make`].
    pub fn issue_region(&self, region: &RegionName, hosts: &[String]) -> Result<Issued, PkiError> {
        let mut names = vec![
            uri(&region_uri(&self.cluster_id, region))?,
            dns(&server_name(region))?,
            dns("localhost")?,
            SanType::IpAddress(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        ];
        for host in hosts {
            let name = host.parse().map_or_else(|_| dns(host), |address| Ok(SanType::IpAddress(address)))?;
            if !names.contains(&name) {
                names.push(name);
            }
        }
        self.issue(&format!("Region {region}"), names, Some(server_name(region)))
    }

    /// Issues an operator's client certificate.
    ///
    /// # Errors
    /// [`PkiError::Make`].
    pub fn issue_operator(&self) -> Result<Issued, PkiError> {
        let names = vec![uri(&operator_uri(&self.cluster_id))?];
        self.issue("operator", names, None)
    }

    /// Issues the client certificate of a named operator. It states the operator's rights.
    ///
    /// # Errors
    /// [`PkiError::Make`].
    pub fn issue_named_operator(&self, name: &OperatorName, rights: Rights) -> Result<Issued, PkiError> {
        let names = vec![uri(&format!("{}/{name}/{rights}", operator_uri(&self.cluster_id)))?];
        self.issue(&format!("operator {name}"), names, None)
    }

    /// Issues a principal's client certificate.
    ///
    /// # Errors
    /// [`PkiError::Make`].
    pub fn issue_principal(&self, name: &str) -> Result<Issued, PkiError> {
        let names = vec![uri(&principal_uri(&self.cluster_id, name))?];
        self.issue(&format!("principal {name}"), names, None)
    }

    /// Issues a client's certificate, which is also a server's if it has a `server_name`, and verifies it.
    fn issue(&self, subject: &str, names: Vec<SanType>, server_name: Option<String>) -> Result<Issued, PkiError> {
        let made = |source| make_error(subject, source);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(made)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = common_name(&format!("Meridian {subject}"));
        params.subject_alt_names = names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let as_server = server_name.is_some().then_some(ExtendedKeyUsagePurpose::ServerAuth);
        params.extended_key_usages = as_server.into_iter().chain([ExtendedKeyUsagePurpose::ClientAuth]).collect();
        params.use_authority_key_identifier_extension = self.signer.has_key_id;
        set_validity(&mut params, LEAF_YEARS);
        let certificate_pem =
            params.signed_by(&key, &self.signer.issuer).map_err(made)?.pem() + &self.signer.intermediates;
        let key_pem = Zeroizing::new(key.serialize_pem());
        let issued = Issued { subject: subject.to_owned(), server_name, certificate_pem, key_pem };
        issued.verify(&self.certificates, &self.path)?;
        Ok(issued)
    }
}

impl Issued {
    /// Checks that a node that trusts the authorities in this file accepts the certificate.
    ///
    /// # Errors
    /// [`PkiError::Read`] or [`PkiError::Refused`].
    pub fn verify_with(&self, authorities: &Path) -> Result<(), PkiError> {
        self.verify(&pem_file::certificates(authorities)?, authorities)
    }

    fn verify(&self, authorities: &Certificates, path: &Path) -> Result<(), PkiError> {
        let own: Vec<_> = CertificateDer::pem_slice_iter(self.certificate_pem.as_bytes()).flatten().collect();
        let verified = chain::verify(&own, &authorities.der, self.server_name.as_deref(), UnixTime::now());
        verified.map_err(|fault| PkiError::Refused { subject: self.subject.clone(), fault, authority: path.to_owned() })
    }

    /// Writes `<name>.pem` and `<name>-key.pem` into `directory`, the key readable by its owner alone.
    ///
    /// # Errors
    /// [`PkiError::Write`]; existing files are never overwritten.
    pub fn write(&self, directory: &Path, name: &str) -> Result<(), PkiError> {
        write(&directory.join(format!("{name}-key.pem")), self.key_pem.as_bytes())?;
        write(&directory.join(format!("{name}.pem")), self.certificate_pem.as_bytes())
    }

    /// Writes the same files in place of existing ones.
    ///
    /// # Errors
    /// [`PkiError::Write`].
    pub fn replace(&self, directory: &Path, name: &str) -> Result<(), PkiError> {
        let replace = |path: PathBuf, contents: &str| {
            files::replace(&path, contents.as_bytes(), 0o600).map_err(|source| PkiError::Write { path, source })
        };
        replace(directory.join(format!("{name}-key.pem")), &self.key_pem)?;
        replace(directory.join(format!("{name}.pem")), &self.certificate_pem)
    }
}

/// File of the authority's certificate.
pub const CA_CERTIFICATE: &str = "ca.pem";
/// File of the authority's private key. Nodes never need it.
pub const CA_KEY: &str = "ca-key.pem";

/// Validity of the authority's certificate.
const CA_YEARS: i32 = 20;
/// Validity of issued certificates.
const LEAF_YEARS: i32 = 5;

/// Returns the parameters of a new authority's certificate.
fn authority_params(cluster_id: &ClusterId) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(&format!("Meridian cluster {cluster_id}"));
    // Some clients find an issuer by its name alone, and have two of a cluster while its authority is replaced.
    params.distinguished_name.push(DnType::OrganizationalUnitName, format!("since {:.3}", jiff::Timestamp::now()));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, CA_YEARS);
    params
}

/// Sets the validity to a number of years. It begins a day ago, because clocks can differ.
fn set_validity(params: &mut CertificateParams, years: i32) {
    let today = jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).date();
    let start = today.yesterday().unwrap_or(today);
    let month = u8::try_from(start.month()).unwrap_or(1);
    // Not later than the 28th: every year has that day.
    let day = u8::try_from(start.day()).unwrap_or(1).min(28);
    params.not_before = rcgen::date_time_ymd(i32::from(start.year()), month, day);
    params.not_after = rcgen::date_time_ymd(i32::from(start.year()) + years, month, day);
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished_name = DistinguishedName::new();
    distinguished_name.push(DnType::CommonName, name);
    distinguished_name
}

fn uri(value: &str) -> Result<SanType, PkiError> {
    Ok(SanType::URI(ia5(value)?))
}

fn dns(value: &str) -> Result<SanType, PkiError> {
    Ok(SanType::DnsName(ia5(value)?))
}

fn ia5(value: &str) -> Result<Ia5String, PkiError> {
    Ia5String::try_from(value).map_err(|source| make_error(value, source))
}

fn make_error(subject: &str, source: rcgen::Error) -> PkiError {
    PkiError::Make { subject: subject.to_owned(), source }
}

fn write(path: &Path, contents: &[u8]) -> Result<(), PkiError> {
    files::create_private(path, contents).map_err(|source| PkiError::Write { path: path.to_owned(), source })
}
