//! Writes the rows of the applied state.
//!
//! A new key changes its row with each of about six entries. So the rows of keys wait, and only their last values are
//! written. A start applies the committed entries after the stored state again, before the node uses it.

use super::{APPLIED, Current, MEMBERSHIP};
use crate::wire;
use kms_core::control::{ControlChange, KeySet};
use kms_proto::control_codec::{Row, split_rows};
use kms_store::WriteBatch;
use kms_types::KeyId;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Most rows that wait; a key set counts once for each version. Bounds the size of a batch, and the entries that a start
/// applies again.
const WAITING_MAX: usize = 512;

/// The difference between the applied state and the store.
#[derive(Debug, Default)]
pub(super) struct Rows {
    /// The last values of changed key sets; `None` for a deleted one.
    key_sets: BTreeMap<KeyId, Option<Arc<KeySet>>>,
    /// The last values of all other changed rows.
    others: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// Entries since the last batch.
    entries: usize,
    /// Whether one of them has changed more than keys. A node reads its members before it applies entries again.
    is_urgent: bool,
    /// The stored key sets whose boxes have rows of their own.
    split: BTreeMap<KeyId, Arc<KeySet>>,
}

impl Rows {
    /// Notes a key set that was loaded from several rows.
    pub(super) fn loaded_split(&mut self, set: &Arc<KeySet>) {
        self.split.insert(set.key_id, Arc::clone(set));
    }

    /// Notes a change of an applied entry, with its encoding as one row.
    pub(super) fn changed(&mut self, change: &ControlChange, row: Row) {
        match change {
            ControlChange::PutKeySet(set) => drop(self.key_sets.insert(set.key_id, Some(Arc::clone(set)))),
            ControlChange::DeleteKeySet(key_id) => drop(self.key_sets.insert(*key_id, None)),
            _ => {
                self.is_urgent |= !accompanies_keys(change);
                self.others.insert(row.key, row.value);
            }
        }
    }

    /// Notes an applied entry. One that is no command belongs to Raft itself.
    pub(super) fn applied(&mut self, is_command: bool) {
        self.entries = self.entries.saturating_add(1);
        self.is_urgent |= !is_command;
    }

    /// Returns whether the rows should be written now. Below the floor no row waits: without stamps, the review after a start takes
    /// the stored state for all that the Region knew, and would apply an older report over a later request.
    pub(super) fn is_due(&self, is_below_floor: bool) -> bool {
        let versions: usize = self.key_sets.values().map(|set| set.as_ref().map_or(1, |set| set.materials.len())).sum();
        let rows = versions.saturating_add(self.others.len());
        self.is_urgent || is_below_floor || rows.max(self.entries) >= WAITING_MAX
    }

    /// Returns the batch that brings the store to the `current` state. It is empty if the store has that state.
    pub(super) fn take(&mut self, current: &Current) -> WriteBatch {
        let mut batch = WriteBatch::new();
        if std::mem::take(&mut self.entries) == 0 {
            return batch;
        }
        self.is_urgent = false;
        let mut rows: Vec<_> =
            std::mem::take(&mut self.others).into_iter().map(|(key, value)| Row { key, value }).collect();
        for (key_id, set) in std::mem::take(&mut self.key_sets) {
            rows.extend(split_rows(&key_id, self.split.remove(&key_id).as_deref(), set.as_deref()));
            self.split.extend(set.map(|set| (key_id, set)));
        }
        for Row { key, value } in rows {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.remove(key),
            }
        }
        put_position(&mut batch, current);
        batch
    }
}

/// Adds the last applied entry and Raft's membership to a batch.
pub(super) fn put_position(batch: &mut WriteBatch, current: &Current) {
    if let Some(last) = &current.last {
        batch.put(APPLIED, wire::log_id_to_pb(last).encode_to_vec());
    }
    batch.put(MEMBERSHIP, wire::stored_membership_to_pb(&current.membership).encode_to_vec());
}

/// Returns whether commands about keys write this kind of row besides the key set.
const fn accompanies_keys(change: &ControlChange) -> bool {
    matches!(
        change,
        ControlChange::PutRecent { .. }
            | ControlChange::PutJournal(_)
            | ControlChange::DeleteJournal(_)
            | ControlChange::PutKeyHistory(_)
            | ControlChange::PutLeftRegions(..)
    )
}
