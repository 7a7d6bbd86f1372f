//! Key sets and material versions that return from a backup.

use super::{Step, check_schedule, put};
use crate::control::{
    Activation, ControlState, Holder, HolderStatus, KeptProperties, KeyEnd, KeySet, MaterialVersion, Refusal,
    RestoreKeySet, RestoreMaterial, Rule, SealedBox,
};
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;

impl ControlState {
    /// Creates a key again that was lost or given up. A key that was deleted on purpose stays deleted.
    pub(super) fn restore_key_set(&self, region: &RegionName, at: Timestamp, body: &RestoreKeySet) -> Step {
        let mut set = KeySet::clone(&body.0);
        self.check_holds_keys(region)?;
        if self.key_sets.contains_key(&set.key_id) {
            return Err(Refusal::KeyExists);
        }
        let end = self.key_end(&set.key_id);
        if end == Some(KeyEnd::Deleted) || (end.is_some() && !self.follows(Rule::ReturnOfGivenUpKeys)) {
            return Err(Refusal::KeyWasDestroyed);
        }
        let Some(holder) = set.holders.get_mut(region) else { return Err(Refusal::Malformed) };
        let HolderStatus::Creating(initial) = &holder.status else { return Err(Refusal::Malformed) };
        // No rule keeps a key's only copy from returning.
        if !self.follows(Rule::ResidencyOfResults) {
            self.check_residency(&set.account, &set.key_id, &[&initial.tags], region)?;
        }
        // A Region that still has its key resource names the time of that, so that the resource stays as it is.
        if !self.follows(Rule::ReturnAsItWas) || holder.added_at.millis() == 0 {
            holder.added_at = at;
        }
        let alone = set.holders.len() == 1 && set.primary == *region;
        if !alone || !set.key_id.is_multi_region() {
            return Err(Refusal::Malformed);
        }
        if self.follows(Rule::ReturnAsItWas) {
            // An empty box names a version that the backup lacks. Only the history keeps it.
            set.materials.retain(|version| version.boxes.values().all(|sealed| !sealed.bytes.is_empty()));
        } else {
            set.rotation_set_at = Timestamp::default();
        }
        put(set)
    }

    pub(super) fn restore_material(&self, proposer: &RegionName, at: Timestamp, body: &RestoreMaterial) -> Step {
        let region = body.on_behalf_of.as_ref().unwrap_or(proposer);
        self.check_holds_keys(region)?;
        let mut set = self.set(&body.key_id)?;
        let is_confirmed = match body.on_behalf_of {
            Some(_) if set.is_held_by(proposer) => true,
            Some(_) => return Err(Refusal::NotConfirmed),
            None => self.confirming_holders(&set, region).is_empty(),
        };
        if !is_confirmed && body.extends(&set) {
            return Err(Refusal::NotConfirmed);
        }
        let may_add = is_confirmed && self.may_add_versions(&set, region);
        if let Some(kept) = &body.joins {
            self.join(&mut set, region, at, kept)?;
        }
        if set.is_held_by(region) {
            if let Some(epoch) = body.primary_epoch.and_then(|saved| set.epoch_after_backup(region, saved)) {
                (set.primary, set.epoch) = (region.clone(), epoch);
                set.primary_claim = set.primary_claim.and(body.primary_epoch);
            }
            if let Some((schedule, set_at)) = body.rotation.filter(|(_, set_at)| *set_at > set.rotation_set_at) {
                check_schedule(&set, schedule)?;
                (set.rotation, set.rotation_set_at) = (schedule, set_at);
            }
        }
        // The key keeps the versions, and a holder that a rule forbids lacks them until the rule allows it.
        let (account, tags) = (set.account, Vec::from_iter(body.joins.iter().map(|kept| &kept.properties.tags)));
        let is_forbidden = |holder: &RegionName| {
            self.binds_whole_keys() && self.check_residency(&account, &body.key_id, &tags, holder).is_err()
        };
        let (staged, count) = (set.staged().map(|version| version.material_id), set.materials.len());
        for version in &body.versions {
            let mut version = version.clone();
            version.boxes.retain(|holder, _| !is_forbidden(holder));
            if set.material(&version.material_id).is_some() || self.may_return(&set, &version) {
                merge(&mut set, &version, may_add)?;
            }
        }
        if (set.materials.len() > count || set.staged().is_none()) && self.follows(Rule::OvertakenRotations) {
            set.settle_overtaken(staged);
        }
        if may_add {
            set.on_demand_rotations = set.on_demand_rotations.max(body.on_demand_rotations);
        }
        ask_for_missing_boxes(&mut set, region);
        if !set.has_room_for(set.materials.len(), self.format_level) {
            return Err(Refusal::Malformed);
        }
        put(set)
    }

    fn join(&self, set: &mut KeySet, region: &RegionName, at: Timestamp, kept: &KeptProperties) -> Result<(), Refusal> {
        if set.is_held_by(region) {
            return Err(Refusal::ReplicaExists);
        }
        if !self.may_join(&set.key_id, region) {
            return Err(Refusal::NoReplica);
        }
        self.check_residency(&set.account, &set.key_id, &[&kept.properties.tags], region)?;
        let holder = Holder { kept: Some(kept.clone()), ..Holder::new(at, kept.properties.clone()) };
        set.holders.insert(region.clone(), holder);
        Ok(())
    }
}

/// Adds a version in the order of creation, or the boxes that holders lack of a known one.
fn merge(set: &mut KeySet, offered: &MaterialVersion, may_add: bool) -> Result<(), Refusal> {
    let id = offered.material_id;
    if let Some(known) = set.materials.iter_mut().find(|version| version.material_id == id) {
        for (region, sealed) in &offered.boxes {
            let holder = set.holders.get_mut(region);
            if holder.is_some_and(|holder| holder.unopened.remove(&id) || !known.boxes.contains_key(region)) {
                known.boxes.insert(region.clone(), sealed.clone());
            }
        }
        if may_add && known.activation.is_none() {
            known.activation.clone_from(&offered.activation);
        }
        return Ok(());
    }
    if !may_add {
        return Err(Refusal::NoReplica);
    }
    let mut version = MaterialVersion { imported_by: BTreeSet::new(), ..offered.clone() };
    version.boxes.retain(|region, _| set.is_held_by(region));
    if !set.can_stage(&version) {
        version.activation.get_or_insert(Activation { at: offered.created_at, without: BTreeSet::new(), by: None });
    }
    set.insert(version);
    Ok(())
}

/// Records a missing box as one that does not open, so that a holder with the material seals it.
fn ask_for_missing_boxes(set: &mut KeySet, proposer: &RegionName) {
    if set.is_external() {
        return;
    }
    for version in &mut set.materials {
        for (region, holder) in &mut set.holders {
            version.boxes.entry(region.clone()).or_insert_with(|| {
                holder.unopened.insert(version.material_id);
                SealedBox { source: proposer.clone(), bytes: Vec::new() }
            });
        }
    }
}
