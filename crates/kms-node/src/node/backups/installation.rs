//! Recognises the backups of this installation, also across a new bootstrap, by the certificate authorities that they name.
//! Their signing keys tell the clusters of an installation apart.

use crate::tls::NodeTls;
use kms_core::control::{CLUSTER_KEYS_MAX, ClusterKeys, ControlState, RegionRole, ShortKeyId};
use kms_crypto::SigningPublicKey;
use kms_proto::backup_codec::BackupHeader;
use kms_types::RegionName;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

/// Returns [`BackupHeader::authorities`] for the authorities in force.
pub(crate) fn authorities(tls: &NodeTls) -> Vec<u64> {
    let hashes = tls.revocations().authorities().into_iter().map(Sha256::digest);
    hashes.filter_map(|hash| hash.first_chunk().copied().map(u64::from_be_bytes)).collect()
}

/// Returns whether a node that trusted one of these authorities has written a file.
pub(crate) fn is_of_installation(header: &BackupHeader, authorities: &[u64]) -> bool {
    header.authorities.iter().any(|it| authorities.contains(it))
}

/// Returns [`BackupHeader::cluster_keys`]. If the cluster has too many, those of its members come first.
pub(crate) fn cluster_keys(control: &ControlState) -> ClusterKeys {
    let (members, departed): (Vec<_>, Vec<_>) = control.regions().partition(|entry| entry.left_at.is_none());
    let present = members.iter().chain(&departed).map(|entry| &entry.signing_public_key);
    let former = members.iter().flat_map(|entry| entry.former_signing_keys.iter().rev());

    let keys = present.chain(former).filter_map(|bytes| SigningPublicKey::from_bytes(bytes).ok());
    ClusterKeys(keys.take(CLUSTER_KEYS_MAX).map(|key| ShortKeyId::of(&key.id())).collect())
}

/// Returns [`BackupHeader::regions`].
pub(crate) fn regions(control: &ControlState) -> BTreeSet<RegionName> {
    let holders = control.regions().filter(|entry| entry.left_at.is_none() && entry.role == RegionRole::Full);
    holders.map(|entry| entry.region.clone()).collect()
}
