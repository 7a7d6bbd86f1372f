//! Builds the regional state from stored rows.

use super::{KeyRows, RegionalState};
use crate::regional::RegionalChange;
use kms_types::KeyId;
use std::sync::Arc;

/// Builds a [`RegionalState`] from the rows of a store. It builds the tree of keys at once, because single insertions
/// need a search each and leave the tree's nodes half empty.
#[derive(Debug, Default)]
pub struct RegionalLoader {
    /// Everything but the keys.
    state: RegionalState,
    keys: Vec<(KeyId, KeyRows)>,
    /// The position in `keys` from which the key of the next last use is sought.
    used: usize,
}

impl RegionalLoader {
    /// Adds the next row. Rows must come in the order of the store: keys by ID, and after them their last uses by ID.
    pub fn add(&mut self, row: RegionalChange) {
        match row {
            RegionalChange::PutKey(mut record) => {
                if let Some(record) = Arc::get_mut(&mut record) {
                    record.policy = self.state.shared_policy(&record.policy);
                }
                self.state.index(&record);
                self.keys.push((record.key_id, KeyRows { record, last_use: None }));
            }
            RegionalChange::PutLastUse(key_id, last_use) => {
                while self.keys.get(self.used).is_some_and(|(other, _)| *other < key_id) {
                    self.used = self.used.saturating_add(1);
                }
                match self.keys.get_mut(self.used) {
                    Some((found, rows)) if *found == key_id => rows.last_use = Some(last_use),
                    Some(_) | None => self.state.has_stray_use = true,
                }
            }
            other => self.state.absorb(&other),
        }
    }

    /// Returns the state. [`RegionalState::check_invariants`] shows whether its rows contradict each other.
    #[must_use]
    pub fn finish(self) -> RegionalState {
        RegionalState { keys: self.keys.into_iter().collect(), ..self.state }
    }
}
