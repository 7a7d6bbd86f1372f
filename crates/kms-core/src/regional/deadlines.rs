//! Deadlines, in one list for each kind of work, so that no kind delays another.

use super::{KeyRecord, Lifecycle};
use kms_types::{KeyId, KeyMaterialId, Timestamp};
use std::collections::BTreeSet;

/// Deadline of a deletion that has begun, which continues even if the clock is set back.
const BEGUN: Timestamp = Timestamp::from_millis(0);

/// The deadlines of all keys, derived from their records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Deadlines {
    /// Ends of the waiting periods of single-Region keys.
    pub(super) deletions: BTreeSet<(Timestamp, KeyId)>,
    /// Ends of the waiting periods of multi-Region keys.
    pub(super) set_deletions: BTreeSet<(Timestamp, KeyId)>,
    /// Primary keys whose waiting period begins when their replicas are gone.
    pub(super) awaiting_replicas: BTreeSet<KeyId>,
    /// Automatic rotations of Enabled single-Region keys.
    pub(super) rotations: BTreeSet<(Timestamp, KeyId)>,
    /// Expiry of imported material, whatever the key state.
    pub(super) expiries: BTreeSet<(Timestamp, KeyId, KeyMaterialId)>,
}

impl Deadlines {
    pub(super) fn insert(&mut self, record: &KeyRecord) {
        let key_id = record.key_id;
        match record.lifecycle {
            Lifecycle::PendingDeletion { deletion_date, .. } => {
                self.deletions_like(record).insert((deletion_date, key_id));
            }
            Lifecycle::Deleting { .. } => {
                self.set_deletions.insert((BEGUN, key_id));
            }
            Lifecycle::PendingReplicaDeletion { .. } => {
                self.awaiting_replicas.insert(key_id);
            }
            // The key set decides when a multi-Region key rotates.
            Lifecycle::Enabled if record.is_multi_region() => {}
            Lifecycle::Enabled => self.rotations.extend(record.rotation.map(|r| (r.next_at, key_id))),
            Lifecycle::Creating | Lifecycle::Disabled => {}
        }
        self.expiries.extend(expiries(record));
    }

    pub(super) fn remove(&mut self, record: &KeyRecord) {
        let key_id = record.key_id;
        match record.lifecycle {
            Lifecycle::PendingDeletion { deletion_date, .. } => {
                self.deletions_like(record).remove(&(deletion_date, key_id));
            }
            Lifecycle::Deleting { .. } => {
                self.set_deletions.remove(&(BEGUN, key_id));
            }
            Lifecycle::PendingReplicaDeletion { .. } => {
                self.awaiting_replicas.remove(&key_id);
            }
            Lifecycle::Creating | Lifecycle::Enabled | Lifecycle::Disabled => {}
        }
        if let Some(schedule) = record.rotation {
            self.rotations.remove(&(schedule.next_at, key_id));
        }
        for expiry in expiries(record) {
            self.expiries.remove(&expiry);
        }
    }

    fn deletions_like(&mut self, record: &KeyRecord) -> &mut BTreeSet<(Timestamp, KeyId)> {
        if record.is_multi_region() { &mut self.set_deletions } else { &mut self.deletions }
    }
}

fn expiries(record: &KeyRecord) -> impl Iterator<Item = (Timestamp, KeyId, KeyMaterialId)> {
    record.materials.iter().filter_map(|m| Some((m.expires_at()?, record.key_id, m.material_id)))
}
