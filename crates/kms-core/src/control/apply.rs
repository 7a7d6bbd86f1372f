//! Applies control commands to the state. Only these checks count: a proposer checks first just to fail early.

mod disable;
mod failover;
mod identity;
mod import;
mod membership;
mod recovery;
mod residency;
mod restore;
mod witness;

use super::{
    ActivateMaterial, Activation, AddReplica, Applied, ControlBody, ControlChange, ControlCommand, ControlEffect,
    ControlOutcome, ControlState, CreateKeySet, FORMER_SIGNING_KEYS_MAX, Holder, HolderStatus, JOURNAL_MAX,
    JournalEntry, KEYS_PER_COMMAND_MAX, KeptProperties, KeySet, Mark, MaterialVersion, RecentProposals, Refusal,
    RegionEntry, RegionRecovery, RegionRole, RegisterRegion, Rule, SetRotation, SharedChange, StageMaterial,
    UpdatePrimary,
};
use crate::disable::DisableOrder;
use crate::regional::KeyStamps;
use crate::{LogPosition, RotationSchedule};
use kms_types::{KeyId, KeySpec, Origin, RegionName, RotationType, Timestamp, limits};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Longest encoded public signing key, in bytes. A key of ML-DSA-87 fits.
const SIGNING_KEY_BYTES_MAX: usize = 4 * 1024;

type Step = Result<(Vec<ControlChange>, Vec<ControlEffect>), Refusal>;

impl ControlState {
    /// Applies a committed command. Total and deterministic. A refusal changes only the list of recent outcomes.
    pub fn apply(&mut self, position: LogPosition, command: &ControlCommand) -> Applied {
        if let Some(outcome) = self.recent.find(&command.proposal_id) {
            return Applied { outcome: outcome.clone(), changes: Vec::new(), effects: Vec::new() };
        }
        let mark = Mark { index: position.index, at: command.at };
        let (outcome, mut changes, effects) =
            match self.decide(mark, command).and_then(|step| self.within_rules(&command.body, step)) {
                Ok((changes, effects)) => (ControlOutcome::Done, changes, effects),
                Err(refusal) => (ControlOutcome::Refused(refusal), Vec::new(), Vec::new()),
            };
        let histories = self.histories_after(&changes, mark, &command.body);
        changes.extend(histories);
        changes.extend(self.left_regions_after(&changes));
        changes.extend(self.revision_after(&changes, command.at));
        if outcome == ControlOutcome::Done {
            changes.extend(self.journal_changes(position.index, command));
        }
        let sequence = self.recent.next_sequence();
        changes.push(ControlChange::PutRecent {
            slot: RecentProposals::slot(sequence, self.format_level),
            sequence,
            id: command.proposal_id,
            outcome: outcome.clone(),
        });
        for change in &changes {
            self.absorb(change);
        }
        Applied { outcome, changes, effects }
    }

    /// Records a change in the journal. A full journal drops its oldest entry.
    fn journal_changes(&self, index: u64, command: &ControlCommand) -> Vec<ControlChange> {
        let Some(change) = SharedChange::of(&command.body) else { return Vec::new() };
        let full = self.journal.len() >= JOURNAL_MAX;
        let oldest = self.journal.keys().next().filter(|_| full).copied();
        let entry = JournalEntry { index, region: command.region.clone(), change };
        let dropped = oldest.map(ControlChange::DeleteJournal);
        dropped.into_iter().chain([ControlChange::PutJournal(Arc::new(entry))]).collect()
    }

    fn decide(&self, mark: Mark, command: &ControlCommand) -> Step {
        let (region, at) = (&command.region, mark.at);
        self.check_witness(region, &command.body)?;
        match &command.body {
            ControlBody::RegisterRegion(body) => self.register_region(region, at, body),
            ControlBody::CreateKeySet(body) => self.create_key_set(region, at, body),
            ControlBody::AddReplica(body) => self.add_replica(region, at, body),
            ControlBody::ReplicaReady { key_id, added_at } => self.replica_ready(region, key_id, *added_at),
            ControlBody::ReplicasReady(replicas) => self.replicas_ready(region, replicas),
            ControlBody::RemoveReplica { key_id, added_at } => self.remove_replica(region, key_id, *added_at),
            ControlBody::DeleteKeySet { key_id } => self.delete_key_set(region, key_id),
            ControlBody::StageMaterial(body) => self.stage_material(region, at, body),
            ControlBody::ActivateMaterial(body) => self.activate_material(region, at, body),
            ControlBody::SetRotation(body) => self.set_rotation(region, at, body),
            ControlBody::UpdatePrimary(body) if body.is_departure => self.move_and_remember(body),
            ControlBody::UpdatePrimary(body) => self.update_primary(body),
            ControlBody::DisableEverywhere(key_id) => self.disable_everywhere(key_id, at),
            ControlBody::EndDisableOrder(key_id, order) => self.end_disable_order(key_id, *order),
            ControlBody::MovePrimaries(body) => self.move_primaries(body),
            ControlBody::Operators(body) => {
                let operators = self.operators.as_deref().cloned().unwrap_or_default().changed(at, body)?;
                Ok((vec![ControlChange::PutOperators(Arc::new(operators))], Vec::new()))
            }
            ControlBody::OfferImportedMaterial(body) => self.offer_imported_material(region, at, body),
            ControlBody::ReportImport(body) => self.report_import(region, body),
            ControlBody::Identity(body) => self.change_identity(region, mark, body),
            ControlBody::WithdrawImportedMaterial { key_id, expected_epoch, material_id } => {
                self.withdraw_imported_material(region, key_id, *expected_epoch, material_id)
            }
            ControlBody::PutResidencyRules(body) => self.put_residency_rules(region, at, body),
            ControlBody::SignCheckpoint(body) => self.sign_checkpoint(region, body),
            ControlBody::CountersignCheckpoint(body) => self.countersign_checkpoint(region, body),
            ControlBody::Recovery(body) => self.recover(region, at, body),
            ControlBody::DeclareAuditBreak(body) => self.declare_audit_break(region, mark, body),
            ControlBody::RaiseFormat(level) => Ok((self.raise_format(*level), Vec::new())),
            ControlBody::Membership(body) => self.change_members(at, body),
            ControlBody::RestoreKeySet(body) => self.restore_key_set(region, at, body),
            ControlBody::ReportDestroyed(body) => {
                self.report_destroyed(region, &body.0.iter().map(|key_id| (*key_id, at)).collect())
            }
        }
    }

    fn register_region(&self, region: &RegionName, at: Timestamp, body: &RegisterRegion) -> Step {
        let known = self.regions.get(region);
        let (signing_public_key, former_signing_keys) =
            signing_keys(known.map(AsRef::as_ref), &body.signing_public_key);
        // A Region that had left and was added again registers like a new one.
        let old = known.filter(|entry| entry.left_at.is_none());
        if old.is_none() && !self.takes_keys(region) {
            return Err(Refusal::RegionUnknown);
        }
        if let Some(old) = old {
            if old.role != body.role {
                return Err(Refusal::RoleMismatch);
            }
            let same_keys =
                old.sealing_public_key == body.sealing_public_key && old.signing_public_key == signing_public_key;
            if same_keys && old.recovery.unconfirmed.is_none() {
                return Ok((Vec::new(), Vec::new()));
            }
        }
        let too_long = body.signing_public_key.len() > SIGNING_KEY_BYTES_MAX;
        if too_long || (body.role == RegionRole::Witness) != body.sealing_public_key.is_empty() {
            return Err(Refusal::Malformed);
        }
        if let Some(old) = old.filter(|_| self.follows(Rule::ConfirmedSealingKeys)) {
            return self.renew_line(old, at, body);
        }
        // Boxes identify the sealing key by this time, so two keys must not share one.
        let after_former = known.map(|entry| Timestamp::from_millis(entry.registered_at.millis().saturating_add(1)));
        let entry = RegionEntry {
            region: region.clone(),
            sealing_public_key: body.sealing_public_key.clone(),
            role: body.role,
            registered_at: after_former.filter(|_| old.is_none()).map_or(at, |earliest| at.max(earliest)),
            signing_public_key,
            former_signing_keys,
            recovery: known.map_or_else(RegionRecovery::default, |entry| entry.recovery.after_departure()),
            left_at: None,
        };
        Ok((vec![ControlChange::PutRegion(Arc::new(entry))], Vec::new()))
    }

    fn create_key_set(&self, region: &RegionName, at: Timestamp, body: &CreateKeySet) -> Step {
        self.check_holds_keys(region)?;
        if !body.key_id.is_multi_region() || body.first.is_some() == (body.origin == Origin::External) {
            return Err(Refusal::Malformed);
        }
        if self.key_sets.contains_key(&body.key_id) {
            return Err(Refusal::KeyExists);
        }
        self.check_residency(&body.account, &body.key_id, &[&body.initial.tags], region)?;
        let first = body.first.iter().map(|(material_id, sealed)| MaterialVersion {
            material_id: *material_id,
            created_at: at,
            rotation_type: None,
            boxes: BTreeMap::from([(region.clone(), sealed.clone())]),
            activation: Some(Activation { at, without: Default::default(), by: None }),
            description: String::new(),
            imported_by: Default::default(),
        });
        let holder = Holder::new(at, body.initial.clone());
        put(KeySet {
            key_id: body.key_id,
            account: body.account,
            spec: body.spec,
            usage: body.usage,
            origin: body.origin,
            created_at: at,
            primary: region.clone(),
            epoch: 1,
            holders: BTreeMap::from([(region.clone(), holder)]),
            rotation: None,
            rotation_set_at: Timestamp::default(),
            disable_order: DisableOrder::NONE,
            primary_claim: None,
            on_demand_rotations: 0,
            materials: first.collect(),
        })
    }

    fn add_replica(&self, region: &RegionName, at: Timestamp, body: &AddReplica) -> Step {
        let mut set = self.set_as_primary(region, &body.key_id, body.expected_epoch)?;
        self.check_holds_keys(&body.replica)?;
        if set.is_held_by(&body.replica) {
            return Err(Refusal::ReplicaExists);
        }
        let tags = [&body.initial.tags, &body.primary_tags];
        self.check_residency(&set.account, &set.key_id, &tags, &body.replica)?;
        let sealed_versions = if set.is_external() { &mut [] } else { set.materials.as_mut_slice() };
        if body.boxes.len() != sealed_versions.len() {
            return Err(Refusal::BoxesMismatch);
        }
        for material in sealed_versions {
            let sealed = body.boxes.get(&material.material_id).ok_or(Refusal::BoxesMismatch)?;
            material.boxes.insert(body.replica.clone(), sealed.clone());
        }
        let holder = Holder { added_after: set.lifted_order(), ..Holder::new(at, body.initial.clone()) };
        set.holders.insert(body.replica.clone(), holder);
        put(set)
    }

    fn replica_ready(&self, region: &RegionName, key_id: &KeyId, added_at: Timestamp) -> Step {
        let mut set = self.set(key_id)?;
        let holder = set.holders.get_mut(region).filter(|h| h.added_at == added_at).ok_or(Refusal::NoReplica)?;
        let before = std::mem::replace(&mut holder.status, HolderStatus::Ready);
        if let (HolderStatus::Creating(properties), true) = (before, self.follows(Rule::KeptProperties)) {
            let is_stamped = self.follows(Rule::Stamps);
            let stamps = is_stamped.then(|| KeyStamps {
                base: self.beginning(key_id, region, holder),
                disable_order: holder.added_after,
                ..KeyStamps::default()
            });
            // A key that returns from a backup has its own already.
            let restored = holder.kept.take().filter(|_| is_stamped);
            holder.kept =
                restored.or(Some(KeptProperties { properties, enabled: true, awaits_deletion: false, stamps }));
        }
        put(set)
    }

    fn replicas_ready(&self, region: &RegionName, replicas: &BTreeMap<KeyId, Timestamp>) -> Step {
        if replicas.len() > KEYS_PER_COMMAND_MAX {
            return Err(Refusal::Malformed);
        }
        let (mut changes, mut effects) = (Vec::new(), Vec::new());
        for (key_id, added_at) in replicas {
            let (changed, caused) = self.replica_ready(region, key_id, *added_at)?;
            changes.extend(changed);
            effects.extend(caused);
        }
        Ok((changes, effects))
    }

    /// Removes the proposing Region's replica. A proposer repeats a proposal with an unknown outcome, and the
    /// repetition may arrive after the Region was added again. `added_at` then shows that the command means the earlier
    /// replica.
    fn remove_replica(&self, region: &RegionName, key_id: &KeyId, added_at: Timestamp) -> Step {
        let mut set = self.set(key_id)?;
        if set.primary == *region {
            return Err(Refusal::AlreadyPrimary);
        }
        let removed = set.holders.remove(region).ok_or(Refusal::NoReplica)?;
        if removed.added_at != added_at {
            return Err(Refusal::NoReplica);
        }
        set.release(region);
        put(set)
    }

    fn delete_key_set(&self, region: &RegionName, key_id: &KeyId) -> Step {
        let set = self.set(key_id)?;
        if set.primary != *region {
            return Err(Refusal::NotPrimary { primary: set.primary });
        }
        if set.replicas().next().is_some() {
            return Err(Refusal::ReplicasRemain);
        }
        Ok((vec![ControlChange::DeleteKeySet(*key_id)], vec![ControlEffect::Reconcile(*key_id)]))
    }

    fn stage_material(&self, region: &RegionName, at: Timestamp, body: &StageMaterial) -> Step {
        let mut set = self.set_as_primary(region, &body.key_id, body.expected_epoch)?;
        check_rotatable(&set)?;
        if set.staged().is_some() {
            return Err(Refusal::RotationInProgress);
        }
        let due = set.rotation.is_some_and(|schedule| schedule.next_at <= at);
        if body.rotation_type == RotationType::Automatic && !due {
            return Err(Refusal::NotDue);
        }
        if !body.boxes.keys().eq(set.holders.keys()) || set.material(&body.material_id).is_some() {
            return Err(Refusal::BoxesMismatch);
        }
        set.holders.keys().try_for_each(|holder| self.check_holder(&set, holder))?;
        if body.rotation_type == RotationType::OnDemand {
            count_on_demand(&mut set, body.on_demand_limit)?;
        }
        if let (Some(schedule), Some(next_at)) = (&mut set.rotation, body.next_rotation_at) {
            schedule.next_at = next_at;
        }
        set.materials.push(MaterialVersion {
            material_id: body.material_id,
            created_at: at,
            rotation_type: Some(body.rotation_type),
            boxes: body.boxes.clone(),
            activation: None,
            description: String::new(),
            imported_by: Default::default(),
        });
        put(set)
    }

    fn activate_material(&self, region: &RegionName, at: Timestamp, body: &ActivateMaterial) -> Step {
        let mut set = self.set_as_primary(region, &body.key_id, body.expected_epoch)?;
        if body.without.contains(region) {
            return Err(Refusal::Malformed);
        }
        if !body.without.iter().all(|r| set.is_held_by(r)) {
            return Err(Refusal::NoReplica);
        }
        let staged = set.staged().filter(|m| m.material_id == body.material_id).ok_or(Refusal::NotStaged)?;
        if set.is_external() {
            if !set.lacking_import(staged).all(|r| body.without.contains(r)) {
                return Err(Refusal::ImportMissing);
            }
            count_on_demand(&mut set, body.on_demand_limit)?;
        }
        if let Some(last) = set.materials.last_mut() {
            last.activation = Some(Activation { at, without: body.without.clone(), by: Some(region.clone()) });
        }
        put(set)
    }

    fn set_rotation(&self, region: &RegionName, at: Timestamp, body: &SetRotation) -> Step {
        let mut set = self.set_as_primary(region, &body.key_id, body.expected_epoch)?;
        check_schedule(&set, body.schedule)?;
        set.rotation = body.schedule;
        if self.follows(Rule::Stamps) {
            set.rotation_set_at = at.max(set.rotation_set_at.plus(Duration::from_millis(1)));
        }
        put(set)
    }

    fn update_primary(&self, body: &UpdatePrimary) -> Step {
        let mut set = self.set(&body.key_id)?;
        if set.epoch != body.expected_epoch {
            return Err(Refusal::WrongEpoch { current: set.epoch });
        }
        if set.primary != body.from {
            return Err(Refusal::NotPrimary { primary: set.primary });
        }
        if set.primary == body.to {
            return Err(Refusal::AlreadyPrimary);
        }
        if !self.takes_keys(&body.to) {
            return Err(Refusal::RegionUnknown);
        }
        match set.holders.get(&body.to) {
            Some(holder) if holder.status == HolderStatus::Ready => {}
            _ => return Err(Refusal::NoReplica),
        }
        self.check_holder(&set, &body.to)?;
        set.epoch = set.epoch.saturating_add(1);
        (set.primary, set.primary_claim) = (body.to.clone(), None);
        let moved = ControlEffect::PrimaryMoved {
            key_id: set.key_id,
            from: body.from.clone(),
            to: body.to.clone(),
            epoch: set.epoch,
        };
        let (changes, mut effects) = put(set)?;
        effects.push(moved);
        Ok((changes, effects))
    }

    fn set(&self, key_id: &KeyId) -> Result<KeySet, Refusal> {
        self.key_sets.get(key_id).map(|set| KeySet::clone(set)).ok_or(Refusal::KeyNotFound)
    }

    fn set_as_primary(&self, region: &RegionName, key_id: &KeyId, epoch: u64) -> Result<KeySet, Refusal> {
        let set = self.set(key_id)?;
        if set.primary != *region {
            return Err(Refusal::NotPrimary { primary: set.primary });
        }
        if set.epoch != epoch {
            return Err(Refusal::WrongEpoch { current: set.epoch });
        }
        Ok(set)
    }

    fn check_holds_keys(&self, region: &RegionName) -> Result<(), Refusal> {
        match self.region(region) {
            Some(entry) if entry.role == RegionRole::Full && self.takes_keys(region) => Ok(()),
            _ => Err(Refusal::RegionUnknown),
        }
    }
}

/// Returns a Region's signing key after it was given a new one, and its former ones. Without a new one the present one
/// stays.
fn signing_keys(old: Option<&RegionEntry>, new: &[u8]) -> (Vec<u8>, Vec<Vec<u8>>) {
    let Some(old) = old else { return (new.to_vec(), Vec::new()) };
    let mut former = old.former_signing_keys.clone();
    if new.is_empty() || new == old.signing_public_key {
        return (old.signing_public_key.clone(), former);
    }
    if !old.signing_public_key.is_empty() {
        former.push(old.signing_public_key.clone());
        let surplus = former.len().saturating_sub(FORMER_SIGNING_KEYS_MAX);
        former.drain(..surplus);
    }
    (new.to_vec(), former)
}

fn check_rotatable(set: &KeySet) -> Result<(), Refusal> {
    if set.spec == KeySpec::SymmetricDefault && set.origin == Origin::AwsKms {
        Ok(())
    } else {
        Err(Refusal::NotRotatable)
    }
}

fn check_schedule(set: &KeySet, schedule: Option<RotationSchedule>) -> Result<(), Refusal> {
    check_rotatable(set)?;
    let is_allowed = schedule.is_none_or(|it| limits::ROTATION_PERIOD_DAYS.contains(&it.period_days));
    if is_allowed { Ok(()) } else { Err(Refusal::Malformed) }
}

fn count_on_demand(set: &mut KeySet, limit: u32) -> Result<(), Refusal> {
    if set.on_demand_rotations >= limit {
        return Err(Refusal::RotationLimit);
    }
    set.on_demand_rotations = set.on_demand_rotations.saturating_add(1);
    Ok(())
}

/// Stores a key set. Refuses one that breaks its invariants, because no node could load its row again.
fn put(set: KeySet) -> Step {
    set.check_invariants().map_err(|_broken| Refusal::Malformed)?;
    let key_id = set.key_id;
    Ok((vec![ControlChange::PutKeySet(Arc::new(set))], vec![ControlEffect::Reconcile(key_id)]))
}
