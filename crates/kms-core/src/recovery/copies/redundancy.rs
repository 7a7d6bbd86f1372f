//! How many Regions the multi-Region keys can still lose.

use super::{Absence, Availability, Copies, Report, activated};
use crate::control::KeySet;
use kms_types::{KeyId, KeyMaterialId};
use std::sync::Arc;

/// The usable copies of all multi-Region keys. Keys whose deletion is scheduled in all their Regions do not count, nor
/// do keys that never had material, or whose first material their primary Region is still storing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Redundancy {
    /// The lowest number of usable copies of any version of any key. `None` if no key counts.
    pub least_copies: Option<usize>,
    /// Keys with a version that no Region has a usable copy of.
    pub without_copy: Vec<KeyId>,
    /// The other keys with a version that only Regions can have which do not answer.
    pub unknown: Vec<KeyId>,
}

impl Copies<'_> {
    /// Counts the usable copies of all multi-Region keys.
    #[must_use]
    pub fn redundancy(&self) -> Redundancy {
        let mut found = Redundancy::default();
        for set in self.counted_keys() {
            let counts = activated(set).map(|material_id| self.count(set, material_id));
            let Some((usable, unknown)) = counts.min() else { continue };
            found.least_copies = Some(found.least_copies.map_or(usable, |least| least.min(usable)));
            match (usable, unknown) {
                (0, 0) => found.without_copy.push(set.key_id),
                (0, _) => found.unknown.push(set.key_id),
                _ => {}
            }
        }
        found
    }

    pub(super) fn counted_keys(&self) -> impl Iterator<Item = &Arc<KeySet>> {
        self.control.key_sets().filter(|set| !self.is_being_created(set) && !self.is_being_deleted(set))
    }

    /// Returns whether a key's first material is in the control log, but not yet in the store of its primary Region.
    /// Material whose box does not open there will never be.
    fn is_being_created(&self, set: &KeySet) -> bool {
        let is_new = self.control.history(&set.key_id).is_some_and(|history| history.has_no_installation());
        if !is_new || set.holders.values().any(|holder| !holder.unopened.is_empty()) {
            return false;
        }
        activated(set).any(|id| self.of(set, id, &set.primary) == Availability::Absent(Absence::NoMaterial))
    }

    pub(super) fn is_being_deleted(&self, set: &KeySet) -> bool {
        set.holders.keys().all(|region| self.report(set, None, region) == Report::AwaitsDeletion)
    }

    /// Returns the numbers of usable and of unknown copies of a version.
    fn count(&self, set: &KeySet, material_id: &KeyMaterialId) -> (usize, usize) {
        let with = |wanted| set.holders.keys().filter(|it| self.of(set, material_id, it) == wanted).count();
        (with(Availability::Usable), with(Availability::Unknown))
    }
}
