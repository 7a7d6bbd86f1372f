//! Keeps the backup of another cluster away from the keys that this cluster has created.
//!
//! Nothing authenticates such a backup. A rehearsal has the same key IDs and material, and a made-up backup can have any stamps.
//! So only this cluster's own state decides.

use crate::control::ControlState;
use crate::recovery::backup::KeyBackup;
use crate::regional::{KeyStamps, RegionalState, Removal};
use kms_types::{AccountId, AliasName, KeyId, Timestamp};

/// The keys of a Region that its cluster has created.
#[derive(Clone, Copy, Debug)]
pub struct OwnKeys<'a> {
    /// The regional state.
    pub regional: &'a RegionalState,
    /// The control state.
    pub control: &'a ControlState,
}

impl OwnKeys<'_> {
    /// Returns whether a key exists, is younger than the cluster, and has not come from another cluster's backup.
    #[must_use]
    pub fn has(&self, key_id: &KeyId) -> bool {
        let record = self.regional.key(key_id);
        if record.is_some_and(|record| self.regional.stamps(record).is_adopted()) {
            return false;
        }
        let Some(set) = self.control.key_set(key_id) else {
            return record.is_some_and(|record| is_after_bootstrap(self.control, record.created_at));
        };

        let mut copies = set.holders.values().filter_map(|holder| holder.kept.as_ref()?.stamps.as_ref());
        is_after_bootstrap(self.control, set.created_at) && !copies.any(KeyStamps::is_adopted)
    }

    /// Returns whether a tombstone would take something from one of these keys.
    #[must_use]
    pub fn is_hit_by(&self, removal: &Removal) -> bool {
        match removal {
            Removal::Key(key_id)
            | Removal::Departure(key_id)
            | Removal::Grant(key_id, _)
            | Removal::Tag(key_id, _)
            | Removal::Import(key_id, _) => self.has(key_id),
            Removal::Alias(account, name) => self.has_alias(account, name),
            Removal::Tombstones => false,
        }
    }

    /// Returns whether an alias names one of these keys.
    #[must_use]
    pub fn has_alias(&self, account: &AccountId, name: &AliasName) -> bool {
        self.regional.alias(account, name).is_some_and(|alias| self.has(&alias.target))
    }
}

/// Returns whether the age of another cluster's key would make it count as this cluster's own. That happens in a spare cluster
/// that was installed before the loss.
pub(super) fn needs_adoption(key: &KeyBackup, control: &ControlState) -> bool {
    is_after_bootstrap(control, key.set.as_ref().map_or(key.record.created_at, |set| set.created_at))
}

fn is_after_bootstrap(control: &ControlState, at: Timestamp) -> bool {
    at >= control.bootstrapped_at()
}
