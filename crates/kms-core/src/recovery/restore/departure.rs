//! Replicas that had left a lost cluster with their Region, which was then added again.
//!
//! A new cluster has no history of that, only the Region's [`Removal::Departure`]. It also cannot know whether a later restore
//! brings the key. So such a replica returns only with material that the cluster lacks, and then it is pending deletion.

use super::{Present, Restorer};
use crate::control::KeySet;
use crate::regional::{KeyRecord, KeyStamps, Lifecycle, Property, Removal, Stamp};
use kms_types::{KeyId, KeyMaterialId, limits};

/// Returns whether a key resource is from before its Region's departure.
pub(super) fn has_departed(record: &KeyRecord, departure: Stamp) -> bool {
    record.created_at <= departure.time()
}

impl Restorer {
    /// Returns when a key's replica has left the lost cluster. In its own cluster, the control log decides instead.
    fn departure(&self, key_id: KeyId, present: &Present<'_>) -> Option<Stamp> {
        if !self.terms.new_cluster {
            return None;
        }
        present.regional.removal(&Removal::Departure(key_id)).max(self.terms.departures.get(&key_id).copied())
    }

    /// Returns the deletions that departures amount to in a new cluster. They stop a replica that an earlier source has returned.
    pub(super) fn deletions_of(&self, removals: &[(Removal, Stamp)]) -> Vec<(Removal, Stamp)> {
        let deletions = removals.iter().filter_map(|(removal, stamp)| match removal {
            Removal::Departure(key_id) if self.terms.new_cluster => Some((Removal::Key(*key_id), *stamp)),
            _ => None,
        });
        deletions.collect()
    }

    /// Gives a source's replica a key state that outranks that deletion, so that no material is lost.
    pub(super) fn follow_departure(&self, record: &mut KeyRecord, stamps: &mut KeyStamps, present: &Present<'_>) {
        let Some(departure) = self.departure(record.key_id, present) else { return };
        if has_departed(record, departure) {
            let window_days = *limits::DELETION_WINDOW_DAYS.start();
            record.lifecycle = Lifecycle::PendingDeletion { deletion_date: departure.time(), window_days };
            // The leader's clock gave the departure its time, and may have been behind the Region's.
            let last = departure.max(stamps.of(&Property::State));
            stamps.own.insert(Property::State, last.next_step());
        } else if stamps.is_destroyed(record, Some(departure)) {
            // The lost cluster has rescued this replica afterwards, with the key state from before.
            stamps.own.insert(Property::State, departure.next_step().next_step());
        }
    }

    /// Returns whether a source's replica has departed, and the cluster has all its material.
    pub(super) fn stays_departed(&self, record: &KeyRecord, present: &Present<'_>) -> bool {
        let departure = self.departure(record.key_id, present).filter(|departure| has_departed(record, *departure));
        let (Some(departure), Some(set)) = (departure, present.control.key_set(&record.key_id)) else { return false };

        // A caller may keep a replica that has returned. It then needs its last properties.
        let stamps = set.holders.get(&self.region).and_then(|holder| holder.kept.as_ref()?.stamps.as_ref());
        let has_returned = stamps.and_then(|stamps| stamps.lineage).is_some_and(|lineage| lineage.began <= departure);
        let mut versions = record.materials.iter().filter(|version| version.is_present());
        !has_returned && versions.all(|version| self.is_in_cluster(set, &version.material_id, present))
    }

    fn is_in_cluster(&self, set: &KeySet, id: &KeyMaterialId, present: &Present<'_>) -> bool {
        let is_here = present.regional.key(&set.key_id).is_some_and(|stored| stored.has_material(id));
        is_here || set.material(id).is_some() && !self.no_other_has(set, id, present.control)
    }
}
