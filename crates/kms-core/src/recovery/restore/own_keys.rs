//! Keeps the backup of another cluster away from the keys that this cluster has created.
//!
//! Nothing authenticates such a backup. A rehearsal has the same key IDs and material, and a made-up backup can have any stamps.
//! So only this cluster's own state decides.

use crate::control::ControlState;
use crate::recovery::backup::KeyBackup;
use crate::regional::{RegionalState, Removal};
use kms_types::{AccountId, AliasName, KeyId, Timestamp};

/// The keys of a Region that its cluster has created.
#[derive(Clone, Copy)]
pub struct OwnKeys<'a> {
    /// The regional state.
    pub regional: &'a RegionalState,
    /// The control state.
    pub control: &'a ControlState,
    /// Returns whether a key is on record as [adopted](Self::needs_adoption).
    pub is_adopted: &'a dyn Fn(&KeyId) -> bool,
}

impl std::fmt::Debug for OwnKeys<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OwnKeys")
    }
}

impl OwnKeys<'_> {
    /// Returns whether a key exists, is younger than the cluster, and has not come from another cluster's backup.
    #[must_use]
    pub fn has(&self, key_id: &KeyId) -> bool {
        let record = self.regional.key(key_id);
        let Some(set) = self.control.key_set(key_id) else {
            return record.is_some_and(|record| self.is_after_founding(record.created_at))
                && !(self.is_adopted)(key_id);
        };

        // The control log does not say whose backup has returned a key. Only the Regions that hold it know.
        let is_restored = self.control.history(key_id).is_some_and(|history| history.restored);
        let may_be_foreign = is_restored && (record.is_none() || (self.is_adopted)(key_id));
        self.is_after_founding(set.created_at) && !may_be_foreign
    }

    /// Returns whether a key of the backup would count as this cluster's own once it has returned. That happens in a spare
    /// cluster that was installed before the loss. The Region must put such a key on record first.
    #[must_use]
    pub fn needs_adoption(&self, key: &KeyBackup) -> bool {
        let record = &key.record;
        let is_new = self.regional.key(&record.key_id).is_none();
        let created_at = key.set.as_ref().map_or(record.created_at, |set| set.created_at);
        is_new && self.is_after_founding(created_at)
    }

    /// Returns whether a tombstone would take something from one of these keys.
    #[must_use]
    pub fn is_hit_by(&self, removal: &Removal) -> bool {
        match removal {
            Removal::Key(key_id) | Removal::Grant(key_id, _) | Removal::Tag(key_id, _) | Removal::Import(key_id, _) => {
                self.has(key_id)
            }
            Removal::Alias(account, name) => self.has_alias(account, name),
            Removal::Tombstones => false,
        }
    }

    /// Returns whether an alias names one of these keys.
    #[must_use]
    pub fn has_alias(&self, account: &AccountId, name: &AliasName) -> bool {
        self.regional.alias(account, name).is_some_and(|alias| self.has(&alias.target))
    }

    fn is_after_founding(&self, at: Timestamp) -> bool {
        at >= self.control.founded_at()
    }
}
