//! `KeyMetadata`: the description of a key in the responses of DescribeKey, CreateKey and ReplicateKey.

use crate::KeyEntry;
use kms_core::regional::{Lifecycle, LocalMaterial};
use kms_types::{
    AccountId, ExpirationModel, KeyArn, KeyMaterialId, KeySpec, KeyState, KeyUsage, Origin, RegionName, Timestamp,
};

/// The members of the API's `KeyMetadata`, except those that Meridian's keys never have.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct KeyMetadata {
    pub arn: KeyArn,
    pub account: AccountId,
    pub creation_date: Timestamp,
    pub description: String,
    pub key_usage: KeyUsage,
    pub key_state: KeyState,
    pub key_spec: KeySpec,
    pub origin: Origin,
    pub deletion_date: Option<Timestamp>,
    pub pending_deletion_window_in_days: Option<u32>,
    /// For symmetric keys, once they have had material.
    pub current_key_material_id: Option<KeyMaterialId>,
    /// For keys with imported material, while the material is present.
    pub expiration_model: Option<ExpirationModel>,
    /// When the first of the key's imported materials expires.
    pub valid_to: Option<Timestamp>,
    pub multi_region: Option<MultiRegionConfiguration>,
}

/// The API's `MultiRegionConfiguration`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MultiRegionConfiguration {
    /// Whether the described key is the primary.
    pub is_primary: bool,
    /// The primary's Region.
    pub primary: RegionName,
    /// The replicas' Regions, in order.
    pub replicas: Vec<RegionName>,
}

impl KeyMetadata {
    /// Describes a key of this Region.
    #[must_use]
    pub fn of(entry: &KeyEntry) -> Self {
        let record = &entry.record;
        let (deletion_date, pending_deletion_window_in_days) = match record.lifecycle {
            Lifecycle::PendingDeletion { deletion_date, .. } | Lifecycle::Deleting { deletion_date, .. } => {
                (Some(deletion_date), None)
            }
            Lifecycle::PendingReplicaDeletion { window_days } => (None, Some(window_days)),
            Lifecycle::Creating | Lifecycle::Enabled | Lifecycle::Disabled => (None, None),
        };
        let (expiration_model, valid_to) = expiration(entry);
        Self {
            arn: entry.arn(),
            account: record.account,
            creation_date: record.created_at,
            description: record.description.clone(),
            key_usage: record.usage,
            key_state: entry.state(),
            key_spec: record.spec,
            origin: record.origin,
            deletion_date,
            pending_deletion_window_in_days,
            current_key_material_id: entry.current().filter(|_| record.spec == KeySpec::SymmetricDefault),
            expiration_model,
            valid_to,
            multi_region: entry.set.as_ref().map(|set| MultiRegionConfiguration {
                is_primary: set.primary == entry.arn().region,
                primary: set.primary.clone(),
                replicas: set.replicas().cloned().collect(),
            }),
        }
    }
}

/// Returns whether and when imported material expires. AWS returns this while the material is present. For keys with
/// several materials of which some are missing AWS's behaviour is not verified; Meridian answers as if all were.
fn expiration(entry: &KeyEntry) -> (Option<ExpirationModel>, Option<Timestamp>) {
    let record = &entry.record;
    let permanent = record.materials.iter().filter(|material| !material.is_pending());
    let has_expired = permanent.clone().any(|material| entry.has_expired(material));
    if record.origin != Origin::External || record.lacks_import() || has_expired {
        return (None, None);
    }

    match permanent.filter_map(LocalMaterial::expires_at).min() {
        Some(earliest) => (Some(ExpirationModel::KeyMaterialExpires), Some(earliest)),
        None => (Some(ExpirationModel::KeyMaterialDoesNotExpire), None),
    }
}
