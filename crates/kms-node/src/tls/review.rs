//! What others hold against the certificates of a node. None of it stops a start, because a Region serves cryptography
//! without the others.

use crate::config::ApiTls;
use kms_files::files::too_open;
use kms_tls::pki::chain::{self, ChainFault, Validity};
use kms_tls::pki::server_name;
use kms_tls::{Credentials, TlsError};
use kms_types::RegionName;
use rustls::pki_types::CertificateDer;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The findings about one certificate and its key.
#[derive(Clone, Debug, Default)]
pub(super) struct Review {
    /// The certificate, then the intermediate ones.
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// When the certificate ends, or an intermediate one that it needs, in seconds since the Unix epoch.
    pub(super) ends_at: Option<i64>,
    /// How long it is valid in all, in seconds.
    pub(super) lifetime: Option<i64>,
    /// The end of the cluster's authority that has issued it.
    pub(super) authority_ends_at: Option<i64>,
    /// Each fault with its consequence.
    pub(super) faults: Vec<String>,
}

impl Review {
    /// Reviews the certificate with which a Region's node takes part in its cluster.
    pub(super) fn of_node(credentials: &Credentials, region: &RegionName) -> Self {
        let Credentials { files, chain, authority_chain, .. } = credentials;
        let as_server = credentials.verify(Some(&server_name(region))).err();
        let review =
            Self::new(&files.cert, &files.key, credentials.validity(), as_server, "other Regions and operators");
        Self { chain: chain.clone(), authority_ends_at: chain::authority_end(chain, authority_chain), ..review }
    }

    /// Reviews the certificate of the AWS KMS API. The names that clients use and their authorities are not known.
    pub(super) fn of_api(files: &ApiTls, chain: &[CertificateDer<'static>]) -> Self {
        let own = chain::parsed(chain).next();
        let usages = own.as_ref().and_then(|own| own.extended_key_usage().ok().flatten());
        let is_for_others = usages.is_some_and(|usages| !usages.value.server_auth && !usages.value.any);
        let fault = TlsError::Refused { path: files.cert.clone(), fault: ChainFault::Usage("serverAuth") };
        let validity = Validity::of(chain, &[]);
        let review =
            Self::new(&files.cert, &files.key, validity, is_for_others.then_some(fault), "clients of the AWS KMS API");
        Self { chain: chain.to_vec(), ..review }
    }

    fn new(certificate: &Path, key: &Path, validity: Option<Validity>, fault: Option<TlsError>, peers: &str) -> Self {
        let now = jiff::Timestamp::now().as_second();
        let of_dates = match validity {
            Some(validity) if validity.until < now => Some(ChainFault::Expired),
            Some(validity) if now < validity.from => Some(ChainFault::NotYetValid),
            _ => None,
        };
        let of_dates = of_dates.map(|fault| TlsError::Refused { path: certificate.to_owned(), fault });
        let mut faults: Vec<_> =
            fault.iter().chain(&of_dates).map(|fault| format!("{fault}: {peers} refuse it")).collect();
        // A group such as `ssl-cert` may read keys of TLS.
        let mode = std::fs::metadata(key).map(|metadata| metadata.mode()).ok().filter(|mode| mode & 0o026 != 0);
        faults.extend(mode.map(|mode| format!("the private key in {} {}", key.display(), too_open(mode))));
        let lifetime = validity.map(|validity| validity.until.saturating_sub(validity.from));
        Self { ends_at: validity.map(|validity| validity.until), lifetime, faults, ..Self::default() }
    }
}
