//! Counts the names in the encryption context that a key's grants test, so that a replay need not read every grant.

use kms_core::regional::GrantRecord;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The number of constraints with each name, which is in lower case. Requests don't read this.
#[derive(Default)]
pub(super) struct ContextNames(Mutex<BTreeMap<String, usize>>);

impl ContextNames {
    pub(super) fn add(&self, grant: &GrantRecord) {
        let mut counts = self.0.lock();
        for name in names_of(grant) {
            *counts.entry(name).or_default() += 1;
        }
    }

    pub(super) fn remove(&self, grant: &GrantRecord) {
        let mut counts = self.0.lock();
        for name in names_of(grant) {
            match counts.entry(name) {
                Entry::Occupied(mut count) if *count.get() > 1 => *count.get_mut() -= 1,
                Entry::Occupied(count) => drop(count.remove_entry()),
                Entry::Vacant(_) => {}
            }
        }
    }

    pub(super) fn all(&self) -> Vec<String> {
        self.0.lock().keys().cloned().collect()
    }
}

fn names_of(grant: &GrantRecord) -> impl Iterator<Item = String> {
    let constraints = [grant.constraints.context_equals(), grant.constraints.context_subset()];
    let names = constraints.into_iter().flatten().flat_map(|pairs| pairs.keys());
    names.map(|name| name.chars().flat_map(char::to_lowercase).collect())
}
