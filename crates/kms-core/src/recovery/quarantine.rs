//! Multi-Region keys that a Region has lost its right to, although no caller has deleted them.
//!
//! The cause is the removal of the Region, or a control state that was replaced with an older one. Both can be mistakes,
//! and the Region may have the last copy. So the key resource is unusable, and stays in the store for [`DAYS`] days.

use crate::control::{
    Activation, ControlBody, ControlState, Holder, Holding, HoldingEnd, InitialProperties, KeptProperties, KeyEnd,
    KeyHistory, KeySet, Mark, MaterialVersion, MemberStanding, RecoveryBody, RestoreKeySet, SealedBox, SharedChange,
};
use crate::disable::DisableOrder;
use crate::recovery::lost_versions::versions_of;
use crate::recovery::restore::{Addition, Offered};
use crate::regional::{KeyRecord, Lifecycle, LocalMaterial, Property, Removal};
use kms_types::{KeyId, KeyMaterialId, Origin, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Days for which material stays wrapped. It is the shortest waiting period of `ScheduleKeyDeletion`.
pub const DAYS: u32 = 7;

/// Why a key that is set aside cannot return.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// Other Regions hold the key.
    #[error(
        "other Regions hold it; it is restored with its material when its owner replicates it to this Region again"
    )]
    NotHeld,
    /// The key's owner has deleted it in the other Regions.
    #[error("its owner has deleted it")]
    Deleted,
}

/// Returns whether a key resource may be used: it is of a single-Region key, or the one that the key set names.
#[must_use]
pub fn is_held(region: &RegionName, set: Option<&KeySet>, record: &KeyRecord) -> bool {
    let holder = set.and_then(|set| set.holders.get(region));
    !record.is_multi_region() || holder.is_some_and(|holder| holder.added_at == record.created_at)
}

/// Returns whether a key resource is not held, although no caller has deleted it or all of its material. An EXTERNAL key needs
/// no material: its owner can import it, and ciphertexts open only with the same key.
#[must_use]
pub fn is_quarantined(region: &RegionName, control: &ControlState, record: &KeyRecord) -> bool {
    let mut present = record.materials.iter().filter(|version| version.is_present()).peekable();
    let waits_for_import = record.origin == Origin::External && present.peek().is_none();
    !is_held(region, control.key_set(&record.key_id).map(AsRef::as_ref), record)
        && !matches!(record.lifecycle, Lifecycle::Deleting { .. })
        && !was_deleted(region, control, record)
        && (waits_for_import || present.any(|version| !was_import_deleted(region, control, record, version)))
}

/// Returns whether the history shows a caller's deletion of a key resource, which an older copy of the store has missed.
fn was_deleted(region: &RegionName, control: &ControlState, record: &KeyRecord) -> bool {
    let Some(history) = control.history(&record.key_id) else { return false };
    history.ends_in(region).any(|(mark, end)| {
        let is_of_record = mark.at >= record.created_at && !ends_earlier_replica(region, history, mark, record);
        is_of_record && is_deletion(region, control, (mark, end))
    })
}

/// Returns whether an entry has ended a replica that began before a key resource. The entry's own time cannot show that if its
/// clock was ahead. Only generated material arrives with the replica, and so has its creation time.
fn ends_earlier_replica(region: &RegionName, history: &KeyHistory, end: Mark, record: &KeyRecord) -> bool {
    let is_ended = |it: &&Holding| it.region == *region && it.ended.is_some_and(|(mark, _)| mark == end);
    let first = history.holdings.iter().filter(is_ended).min_by_key(|it| it.from.index);
    record.origin != Origin::External && first.is_some_and(|it| it.from.at < record.created_at)
}

/// Returns the same of an imported version. The last holding decides, because a caller may have imported it again.
fn was_import_deleted(
    region: &RegionName,
    control: &ControlState,
    record: &KeyRecord,
    version: &LocalMaterial,
) -> bool {
    let mut holdings = control.history(&record.key_id).into_iter().flat_map(|history| &history.holdings);
    let last = holdings.rfind(|it| it.region == *region && it.material_id == version.material_id);
    let Some((mark, end)) = last.and_then(|it| it.ended).filter(|(mark, _)| mark.at >= record.created_at) else {
        return false;
    };
    // A Region also reports an import as removed after the loss of its disk. Only a caller leaves a tombstone.
    let holder = control.key_set(&record.key_id).and_then(|set| set.holders.get(region));
    let stamps = holder.filter(|it| it.added_at <= mark.at).and_then(|it| it.kept.as_ref()?.stamps.as_ref());
    let is_loss = stamps.is_some_and(|it| !it.own.contains_key(&Property::Import(version.material_id)));
    end == HoldingEnd::Withdrawn || end == HoldingEnd::ImportRemoved && !is_loss
}

/// Returns the tombstones of the multi-Region keys that a Region no longer holds, each with its time. A key that was given up
/// with the Region has none, because only that Region's backups can return it.
pub(crate) fn ended_in(region: &RegionName, control: &ControlState) -> impl Iterator<Item = (Removal, Timestamp)> {
    control.histories().filter_map(move |history| {
        let (mark, end) = history.ends_in(region).max_by_key(|(mark, _)| *mark)?;
        if control.key_set(&history.key_id).is_some_and(|set| set.is_held_by(region)) {
            return None;
        }

        if is_deletion(region, control, (mark, end)) {
            Some((Removal::Key(history.key_id), mark.at))
        } else if end == HoldingEnd::ReplicaRemoved {
            Some((Removal::Departure(history.key_id), mark.at))
        } else {
            None
        }
    })
}

/// Returns whether a caller has deleted the last replica of a key that a Region had before its present one.
pub(crate) fn follows_deletion(region: &RegionName, control: &ControlState, key_id: &KeyId) -> bool {
    let ends = control.history(key_id).into_iter().flat_map(|history| history.ends_in(region));
    let ends = ends.filter(|(_, end)| !matches!(end, HoldingEnd::ImportRemoved | HoldingEnd::Withdrawn));
    let last = ends.max_by_key(|(mark, _)| *mark);
    last.is_some_and(|(mark, end)| end == HoldingEnd::ReplicaRemoved && is_request(region, control, mark))
}

fn is_deletion(region: &RegionName, control: &ControlState, (mark, end): (Mark, HoldingEnd)) -> bool {
    matches!(end, HoldingEnd::ReplicaRemoved | HoldingEnd::KeyDeleted) && is_request(region, control, mark)
}

/// Returns whether the entry that ended a Region's key resource carried out `ScheduleKeyDeletion`. The journal has neither
/// old entries nor the leader's release of replicas, which happens only during a removal. Clocks decide only for
/// old entries.
fn is_request(region: &RegionName, control: &ControlState, mark: Mark) -> bool {
    let entry = control.journal_after(mark.index.saturating_sub(1)).next().filter(|entry| entry.index == mark.index);
    let mut nodes = control.members().filter(|entry| entry.node.region == *region);
    match entry {
        Some(entry) => entry.change != SharedChange::ChangeMembers,
        None if control.journal_covers(mark.index) => false,
        None => !nodes.any(|it| it.standing == MemberStanding::Leaving || it.since >= mark.at),
    }
}

/// Returns whether the control log has never known a key, because it went back to a time before its creation. No operator
/// has given such a key up, so it returns without a command.
#[must_use]
pub fn returns_automatically(control: &ControlState, record: &KeyRecord) -> bool {
    control.key_set(&record.key_id).is_none() && control.history(&record.key_id).is_none()
}

/// Generated material by version, and by the Region to which it is sealed.
pub type Boxes = BTreeMap<KeyMaterialId, BTreeMap<RegionName, SealedBox>>;

/// Returns the Regions to which a returning Region seals a version: itself, and the holders that must confirm the return
/// if the key has had that version.
#[must_use]
pub fn receivers<'a>(
    region: &'a RegionName,
    control: &'a ControlState,
    key_id: &KeyId,
    material_id: &KeyMaterialId,
) -> Vec<&'a RegionName> {
    let set =
        control.key_set(key_id).filter(|set| control.may_join(key_id, region) && control.has_had(set, material_id));
    set.into_iter().flat_map(|set| control.confirming_holders(set, region)).chain([region]).collect()
}

/// Returns the command that makes the Region a holder again. `boxes` has its material, sealed to the [`receivers`].
///
/// # Errors
/// Why the control log would refuse it.
pub fn return_command(
    region: &RegionName,
    control: &ControlState,
    record: &KeyRecord,
    boxes: &Boxes,
) -> Result<ControlBody, Obstacle> {
    // A store does not know which Region was the primary one.
    let primary_claim = Some(0);
    let (key_id, set) = (record.key_id, KeySet { primary_claim, ..key_set_of(region, record, boxes) });
    match control.key_set(&key_id) {
        None if control.key_end(&key_id) == Some(KeyEnd::Deleted) => Err(Obstacle::Deleted),
        None => Ok(ControlBody::RestoreKeySet(RestoreKeySet(Arc::new(set)))),
        // Another Region has returned the key before.
        Some(present) if control.may_join(&key_id, region) => {
            let offered = Offered { versions: set.materials, joins: Some(properties(record)), ..Offered::default() };
            let addition = Addition { region, control, set: present, may_hold: &|_| false };
            let mut body = addition.command(offered).ok_or(Obstacle::NotHeld)?;
            for version in body.versions.iter_mut().filter(|_| !present.is_external()) {
                version.boxes.extend(boxes.get(&version.material_id).cloned().unwrap_or_default());
            }
            Ok(ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(body))))
        }
        Some(_) => Err(Obstacle::NotHeld),
    }
}

/// Returns the key set that a key resource implies, with the Region as its only holder. Reconciliation adds its schedule.
/// Versions without an entry in `boxes` get an empty box, as in a backup.
#[must_use]
pub(crate) fn key_set_of(region: &RegionName, record: &KeyRecord, boxes: &Boxes) -> KeySet {
    let version = |mut version: MaterialVersion| {
        let empty = || BTreeMap::from([(region.clone(), SealedBox { source: region.clone(), bytes: Vec::new() })]);
        if record.origin != Origin::External {
            version.boxes = boxes.get(&version.material_id).cloned().unwrap_or_else(empty);
        }
        let may_wait = version.rotation_type.is_some()
            && record.materials.last().is_some_and(|last| last.material_id == version.material_id);
        if !may_wait {
            version.activation.get_or_insert(Activation { at: version.created_at, without: BTreeSet::new(), by: None });
        }
        version
    };
    let holder =
        Holder { kept: Some(properties(record)), ..Holder::new(record.created_at, InitialProperties::of(record)) };
    KeySet {
        key_id: record.key_id,
        account: record.account,
        spec: record.spec,
        usage: record.usage,
        origin: record.origin,
        created_at: record.created_at,
        primary: region.clone(),
        epoch: 1,
        holders: BTreeMap::from([(region.clone(), holder)]),
        rotation: None,
        rotation_set_at: Timestamp::default(),
        disable_order: DisableOrder::NONE,
        primary_claim: None,
        on_demand_rotations: 0,
        materials: versions_of(record).map(version).collect(),
    }
}

fn properties(record: &KeyRecord) -> KeptProperties {
    let enabled = matches!(record.lifecycle, Lifecycle::Enabled | Lifecycle::Creating);
    KeptProperties { properties: InitialProperties::of(record), enabled, awaits_deletion: false, stamps: None }
}
