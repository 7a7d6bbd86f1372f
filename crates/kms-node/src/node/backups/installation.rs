//! Recognises the backups of this installation, also across a new founding, by the certificate authorities that they name.

use crate::tls::NodeTls;
use kms_proto::backup_codec::BackupHeader;
use sha2::{Digest as _, Sha256};

/// Returns [`BackupHeader::authorities`] for the authorities in force.
pub(crate) fn authorities(tls: &NodeTls) -> Vec<u64> {
    let hashes = tls.revocations().authorities().into_iter().map(Sha256::digest);
    hashes.filter_map(|hash| hash.first_chunk().copied().map(u64::from_be_bytes)).collect()
}

/// Returns whether a node that trusted one of these authorities has written a file.
pub(crate) fn is_of_installation(header: &BackupHeader, authorities: &[u64]) -> bool {
    header.authorities.iter().any(|it| authorities.contains(it))
}
