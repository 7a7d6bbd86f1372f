//! What is due: deletions, automatic rotations and the end of imported material, as a function of the states and the
//! time.
//!
//! `now` must be a time that has certainly passed: most of what is due can't be undone. The answer is a proposal, no
//! decision: the states may have changed by the time it is carried out, so the log that owns the property decides again.

use crate::control::{ControlState, KeySet};
use crate::recovery::behind::Knowledge;
use crate::recovery::quarantine::is_quarantined;
use crate::regional::{KeyRecord, Lifecycle, RegionalState};
use kms_types::{KeyId, KeyMaterialId, KeyState, RegionName, Timestamp};

/// Something whose time has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Due {
    /// The waiting period of a single-Region key is over.
    DestroyKey(KeyId),
    /// The waiting period of a multi-Region key is over and no key set includes this resource: destroy it once that is
    /// certain.
    DestroyReplica(KeyId),
    /// The waiting period of a replica is over: begin the deletion, then leave the key set.
    RemoveReplica {
        /// The key.
        key_id: KeyId,
        /// When the Region was added, which distinguishes this replica from an earlier one in the same Region.
        added_at: Timestamp,
    },
    /// The waiting period of a primary without replicas is over: begin the deletion, then delete the key set.
    DeleteKeySet(KeyId),
    /// A primary's waiting period is over but replicas have appeared: wait for them.
    AwaitReplicaDeletion(KeyId),
    /// A single-Region key is due for automatic rotation.
    RotateKey(KeyId),
    /// A multi-Region key whose primary is here is due for automatic rotation.
    RotateKeySet(KeyId),
    /// Imported material has expired.
    ExpireMaterial {
        /// The key.
        key_id: KeyId,
        /// The version.
        material_id: KeyMaterialId,
    },
}

/// Returns what is due in this Region, at most `limit` items. The kinds of work take turns, each with its earliest
/// items first: work that cannot be done now, as that which needs a majority, keeps no other kind waiting. A
/// Region that may be behind only rotates its single-Region keys, which destroys nothing.
#[must_use]
pub fn due(
    region: &RegionName,
    regional: &RegionalState,
    control: &ControlState,
    knowledge: Knowledge,
    now: Timestamp,
    limit: usize,
) -> Vec<Due> {
    if control.is_below_floor() {
        return Vec::new();
    }

    let rotations = regional.rotations_due(now).map(|record| Due::RotateKey(record.key_id));
    if knowledge == Knowledge::MayBeBehind {
        return rotations.take(limit).collect();
    }
    let deletions = regional.deletions_due(now).map(|record| Due::DestroyKey(record.key_id));
    let set_deletions = regional.set_deletions_due(now).filter(|record| !is_quarantined(region, control, record));
    let set_deletions =
        set_deletions.filter_map(|record| leave(region, record, control.key_set(&record.key_id).map(AsRef::as_ref)));
    let expiries = regional.expiries_due(now).map(|(key_id, material_id)| Due::ExpireMaterial { key_id, material_id });
    let rotatable = |set: &&KeySet| {
        let enabled = regional.key(&set.key_id).is_some_and(|r| r.state() == KeyState::Enabled);
        // A key that violates a residency rule stays due, and must not take the place of others.
        set.primary == *region && enabled && set.holders.keys().all(|it| control.forbidding_set(set, it).is_none())
    };
    let set_rotations = control.rotations_due(now).filter(rotatable).map(|set| Due::RotateKeySet(set.key_id));
    in_turn(
        [
            deletions.take(limit).collect(),
            set_deletions.take(limit).collect(),
            expiries.take(limit).collect(),
            rotations.take(limit).collect(),
            set_rotations.take(limit).collect(),
        ],
        limit,
    )
}

/// Returns what the end of the waiting period of a multi-Region key requires.
///
/// A Region can become the primary after it began to delete its replica. Nothing is due then until the other replicas
/// are gone or the primary moves away, because a deletion that has begun can't become a waiting one again.
///
/// After an older copy of its disk was put back, a Region can have the resource of an earlier replica. Its deletion says
/// nothing about the key that the Region holds now.
fn leave(region: &RegionName, record: &KeyRecord, set: Option<&KeySet>) -> Option<Due> {
    let key_id = record.key_id;
    let includes = |set: &&KeySet| set.holders.get(region).is_some_and(|holder| holder.added_at == record.created_at);
    match set.filter(includes) {
        Some(set) if set.primary != *region => Some(Due::RemoveReplica { key_id, added_at: record.created_at }),
        Some(set) if set.replicas().next().is_some() => {
            let begun = matches!(record.lifecycle, Lifecycle::Deleting { .. });
            (!begun).then_some(Due::AwaitReplicaDeletion(key_id))
        }
        Some(_) => Some(Due::DeleteKeySet(key_id)),
        None => Some(Due::DestroyReplica(key_id)),
    }
}

/// Returns one of each list, then the next of each, until `limit`.
fn in_turn<const LISTS: usize>(lists: [Vec<Due>; LISTS], limit: usize) -> Vec<Due> {
    let longest = lists.iter().map(Vec::len).max().unwrap_or_default();
    let mut lists = lists.map(Vec::into_iter);
    let rounds = (0..longest).flat_map(|_| lists.iter_mut().filter_map(Iterator::next).collect::<Vec<_>>());
    rounds.take(limit).collect()
}
