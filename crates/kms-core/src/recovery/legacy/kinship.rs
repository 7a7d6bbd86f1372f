//! What a restore does if its source and the store may have different replicas of a key.
//!
//! No guess is safe. One would give a successor the policy of a deleted replica, and the other would drop a replica's own
//! later policy, which may be stricter. So the restore asks the operator whenever the answer changes the key.

use super::Answer;
use crate::recovery::backup::KeyBackup;
use crate::recovery::merge::{Cells, Replica};
use crate::recovery::quarantine::is_held;
use crate::recovery::restore::{Consent, Obstacle, Present, Restorer};
use crate::regional::{GrantRange, KeyRecord, KeyStamps, Property, RegionalChange, RegionalState, Stamp};

/// How the replica in a source relates to the one in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::recovery) enum Kinship {
    /// They are one replica, so the later request wins.
    Same,
    /// The earlier one was deleted, so it gives no access to the later one.
    ReplicatedAgain,
}

impl Restorer {
    /// Returns what the stamps show, or else what the operator has decided. `None` if that is open, or the store lacks the key.
    pub(in crate::recovery) fn kinship(
        &self,
        record: &KeyRecord,
        stamps: &KeyStamps,
        store: &RegionalState,
    ) -> Option<Kinship> {
        let stored = store.key(&record.key_id).filter(|it| it.is_multi_region())?;
        let (own, saved) = (Replica::of(stored, &store.stamps(stored)), Replica::of(record, stamps));
        if own.succeeds(saved) || saved.succeeds(own) {
            Some(Kinship::ReplicatedAgain)
        } else if own.is_in_doubt(saved) {
            let answer = self.answer(&record.key_id, [own, saved])?;
            Some(if answer == Answer::SameReplica { Kinship::Same } else { Kinship::ReplicatedAgain })
        } else {
            Some(Kinship::Same)
        }
    }

    /// Returns whether the kinship of a multi-Region key is open, and decides the result of the restore.
    pub(in crate::recovery) fn kinship_matters(
        &self,
        key: &KeyBackup,
        (record, stamps): &(KeyRecord, KeyStamps),
        present: &Present<'_>,
    ) -> bool {
        let (store, key_id) = (present.regional, record.key_id);
        let Some(stored) = store.key(&key_id).filter(|_| self.kinship(record, stamps, store).is_none()) else {
            return false;
        };
        let (own, saved) = (store.stamps(stored), Replica::of(record, stamps));
        let replica = Replica::of(stored, &own);
        let is_held = is_held(&self.region, present.control.key_set(&key_id).map(AsRef::as_ref), stored);
        if let Some(period) = saved.succession(replica).filter(|_| !is_held) {
            // No merge shows this case: the reconciler closes the stored resource once the source has joined.
            let has_lists = store.revocations_of(stored, &(Stamp::UNKNOWN..period.end)).next().is_some();
            return has_lists || saved.closed_stamps(stored, &own).is_some();
        }
        let (cells, _) = self.offered_cells(key, record, stamps, present);
        let [as_one, as_two] = [true, false].map(|is_stored_replica| {
            let mut cells = Cells { is_stored_replica, ..cells.clone() };
            cells.close_former(key_id, replica);
            let mut rows = store.merged_rows(&cells, GrantRange::default()).unwrap_or_default();
            // Stamps count, because they decide what the next source may undo.
            rows.retain(|row| !matches!(row, RegionalChange::PutRemoval(..)));
            rows
        });
        as_one != as_two
    }

    /// Returns the stamps with which a source's replica joins its key set. The reconciler compares them with those of a
    /// resource that is set aside, and must reach the same [`Kinship`] from them alone.
    pub(in crate::recovery) fn joining_stamps(
        &self,
        record: &KeyRecord,
        stamps: &KeyStamps,
        present: &Present<'_>,
    ) -> KeyStamps {
        let (store, mut joining) = (present.regional, stamps.clone());
        let Some(stored) = store.key(&record.key_id) else { return joining };
        let own = store.stamps(stored);
        let replica = Replica::of(stored, &own);
        if self.kinship(record, stamps, store) != Some(Kinship::Same) {
            return replica.closed_stamps(record, stamps).unwrap_or(joining);
        }
        if Replica::new(present.now, stamps.base, stamps.lineage).is_in_doubt(replica) {
            // Only one replica has a given base. Each property keeps its stamp.
            let tags = record.tags.keys().cloned().map(Property::Tag);
            let all = tags.chain([Property::State, Property::Policy, Property::Description]);
            joining.own.extend(all.map(|property| (property.clone(), stamps.of(&property))));
            (joining.base, joining.lineage) = (own.base, stamps.lineage.and(replica.continued_at(present.now)));
        }
        joining
    }
}

/// Returns why a restore cannot replace the stored replica with its successor, if the cells are those of a successor.
pub(in crate::recovery) fn obstacle_to_succession(
    cells: &Cells,
    kinship: Option<Kinship>,
    consent: Consent,
    present: &Present<'_>,
) -> Option<Obstacle> {
    let mut others = cells.keys.values().filter(|_| kinship == Some(Kinship::ReplicatedAgain));
    others.find_map(|key| present.regional.succeeded_by(key))?;
    // Grants that were only added would be revoked later, as those of the stored replica.
    (consent == Consent::NotAsked).then_some(Obstacle::Changed)
}
