//! Keys that return from a backup.

use super::{AliasRecord, GrantRecord, KeyRecord, LastUse, Lifecycle, NewMaterial};
use crate::backup::BackupOrigin;
use crate::control::FormatLevel;
use kms_types::{GrantId, NameEpoch, Timestamp};
use std::sync::Arc;

/// Which backups have returned to a key. It is kept until the key is deleted, so that no later restore brings back
/// aliases and grants that were deleted in the meantime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restoration {
    /// Whether all aliases and grants of the last backup have returned.
    pub complete: bool,
    /// The newest backup of each store, in the order of their restores. Empty below [`FormatLevel::COPIES`].
    pub backups: Vec<BackupOrigin>,
}

/// See [`super::RegionalBody::RestoreKey`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreKey {
    /// The key resource from which the command was planned. The command is refused if it has changed since.
    pub expected: Option<Arc<KeyRecord>>,
    /// The same for the record of earlier restores.
    pub expected_restoration: Option<Restoration>,
    /// The key resource afterwards.
    pub record: KeyRecord,
    /// The material that the store lacks for it.
    pub materials: Vec<NewMaterial>,
    /// Aliases to delete first. Those that have changed since stay.
    pub dropped_aliases: Vec<Arc<AliasRecord>>,
    /// Aliases. Those whose name is in use are skipped.
    pub aliases: Vec<Arc<AliasRecord>>,
    /// Grants to delete.
    pub dropped_grants: Vec<GrantId>,
    /// Grants. Those that exist are skipped.
    pub grants: Vec<Arc<GrantRecord>>,
    /// The last use in the backup.
    pub last_use: Option<LastUse>,
    /// The record of restores afterwards.
    pub restoration: Option<Restoration>,
}

impl RestoreKey {
    /// Returns a command that changes nothing of an existing key, or adds only the resource of a missing one.
    #[must_use]
    pub fn unchanged(existing: Option<&Arc<KeyRecord>>, restoration: Option<&Restoration>, saved: &KeyRecord) -> Self {
        Self {
            expected: existing.cloned(),
            expected_restoration: restoration.cloned(),
            record: existing.map_or(saved, AsRef::as_ref).clone(),
            materials: Vec::new(),
            dropped_aliases: Vec::new(),
            aliases: Vec::new(),
            dropped_grants: Vec::new(),
            grants: Vec::new(),
            last_use: None,
            restoration: restoration.cloned(),
        }
    }
}

impl KeyRecord {
    /// Returns the key resource as it returns from a backup: without imported material that has expired since, and
    /// disabled if its deletion was scheduled, as after `CancelKeyDeletion`. `names` replaces the meaning of the names
    /// in the key policy.
    #[must_use]
    pub fn returning(&self, now: Timestamp, names: NameEpoch, level: FormatLevel) -> Self {
        let mut record = self.clone();
        record.policy_names = names;
        let has_expired = |at: Option<Timestamp>| at.is_some_and(|at| at <= now);
        record.materials.retain(|version| !(version.is_pending() && has_expired(version.expires_at())));
        for import in record.materials.iter_mut().filter_map(|version| version.import.as_mut()) {
            if has_expired(import.expires_at) {
                import.present = false;
                import.expires_at = None;
            }
        }
        // Only a replica can be `Creating`, and it would have become usable.
        let is_enabled = matches!(self.lifecycle, Lifecycle::Enabled | Lifecycle::Creating);
        record.lifecycle = if is_enabled { Lifecycle::Enabled } else { Lifecycle::Disabled };
        record.settle_state(level);
        record
    }

    /// Returns whether the key can be disabled while it waits for an import.
    pub(crate) fn waits_disabled(&self, level: FormatLevel) -> bool {
        self.is_multi_region() && level >= FormatLevel::COPIES
    }

    /// Enables a key that waits for an import and cannot be disabled meanwhile.
    pub(crate) fn settle_state(&mut self, level: FormatLevel) {
        if self.lifecycle == Lifecycle::Disabled && self.lacks_import() && !self.waits_disabled(level) {
            self.lifecycle = Lifecycle::Enabled;
        }
    }
}
