//! Multi-Region keys and their material that return from a backup.

use super::{ControlState, HoldingEnd, KeptProperties, KeySet, MaterialVersion, MemberStanding, SharedChange};
use kms_types::{KeyId, RegionName};
use std::sync::Arc;

/// A key that the control log has lost or given up, and that returns from a backup. Its only holder is the proposing
/// Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreKeySet(pub Arc<KeySet>);

/// Adds to a key set what the proposing Region's backup has. Needs [`super::FormatLevel::COPIES`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreMaterial {
    /// The key.
    pub key_id: KeyId,
    /// Versions, with boxes for the holders that lack them.
    pub versions: Vec<MaterialVersion>,
    /// The on-demand rotations in the backup.
    pub on_demand_rotations: u32,
    /// The properties with which the proposing Region becomes a holder again.
    pub joins: Option<KeptProperties>,
    /// The epoch in the backup, if the joining Region was the primary then.
    pub primary_epoch: Option<u64>,
}

/// Why the control state no longer has a key set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyEnd {
    /// Its owner deleted it.
    Deleted,
    /// An operator gave it up with its only Region.
    GivenUp,
    /// Either of them. Earlier versions recorded both as a deletion.
    Uncertain,
}

impl ControlState {
    /// Returns why a key set is gone; `None` if it exists or never did.
    #[must_use]
    pub fn key_end(&self, key_id: &KeyId) -> Option<KeyEnd> {
        let history = self.histories.get(key_id).filter(|_| !self.key_sets.contains_key(key_id))?;
        let Some(deleted) = history.deleted else { return Some(KeyEnd::GivenUp) };
        if let Some(entry) = self.journal.get(&deleted.index) {
            return Some(if entry.change == SharedChange::ChangeMembers { KeyEnd::GivenUp } else { KeyEnd::Deleted });
        }
        let last = history.holdings.iter().filter(|holding| holding.ended == Some((deleted, HoldingEnd::KeyDeleted)));
        let last: Vec<&RegionName> = last.map(|holding| &holding.region).collect();
        let mut departed = self.members().filter(|it| it.standing != MemberStanding::Present && it.since >= deleted.at);
        Some(if departed.any(|entry| last.contains(&&entry.node.region)) { KeyEnd::Uncertain } else { KeyEnd::Deleted })
    }

    /// Returns whether a Region may become a holder with its own backup, without the primary's ReplicateKey. Only keys
    /// that returned from a backup allow it, and not for a Region whose replica was removed since. A former holder that
    /// has joined the cluster again may also bring imported material that no holder has: such a key cannot be replicated.
    #[must_use]
    pub fn may_join(&self, key_id: &KeyId, region: &RegionName) -> bool {
        self.histories.get(key_id).is_some_and(|history| {
            let mut ends = history.holdings.iter().filter(|it| it.region == *region).filter_map(|it| it.ended);
            let registered_at = self.region(region).map(|entry| entry.registered_at);
            // A Region also registers again after the loss of its root key, so the time alone proves no departure.
            let has_returned = ends.clone().map(|(mark, _)| mark).max().is_some_and(|last| {
                let is_deleted =
                    self.journal.get(&last.index).is_some_and(|it| it.change == SharedChange::RemoveReplica);
                Some(last.at) < registered_at && !is_deleted
            });
            history.restored && !ends.any(|(_, end)| end == HoldingEnd::ReplicaRemoved)
                || has_returned && self.key_set(key_id).is_some_and(|set| lacks_import_everywhere(set))
        })
    }

    /// Returns whether a Region's backup may have versions that a key set lacks.
    #[must_use]
    pub fn may_add_versions(&self, set: &KeySet, region: &RegionName) -> bool {
        let history = self.histories.get(&set.key_id);
        let has_held = history.is_some_and(|it| it.restored || it.holdings.iter().any(|it| it.region == *region));
        has_held || set.is_held_by(region)
    }
}

fn lacks_import_everywhere(set: &KeySet) -> bool {
    set.is_external() && set.materials.iter().any(|it| it.activation.is_some() && it.imported_by.is_empty())
}
