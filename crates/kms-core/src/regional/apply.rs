//! Applies regional commands to the state.

mod alias;
mod deletion;
mod grant;
mod import;
mod material;
mod merge;
mod renew;
mod stamps;
mod suspended;

use super::{
    CreateKey, CreateReplica, KeyRecord, KeyStamps, LastUse, Lifecycle, LocalMaterial, RegionalApplied, RegionalBody,
    RegionalChange, RegionalCommand, RegionalOutcome, RegionalRefusal, RegionalState,
};
use crate::disable::DisableOrder;
use crate::state_matrix;
use kms_types::{KeyId, KmsOperation, Origin, Timestamp, limits};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

type Step = Result<Vec<RegionalChange>, RegionalRefusal>;

impl RegionalState {
    /// Applies a command. Total and deterministic. A refusal changes nothing.
    pub fn apply(&mut self, command: &RegionalCommand) -> RegionalApplied {
        let Ok((applied, ())) = self.apply_checked(command, command.at, |_| Ok::<(), Infallible>(()));
        applied
    }

    /// Applies a command if `check` accepts the changed rows, and returns its result too. A request gets its stamp from
    /// `now`; see [`crate::recovery::merge::stamp_time`].
    ///
    /// # Errors
    /// The error of `check`. The state is unchanged then.
    pub fn apply_checked<T, E>(
        &mut self,
        command: &RegionalCommand,
        now: Timestamp,
        check: impl FnOnce(&[RegionalChange]) -> Result<T, E>,
    ) -> Result<(RegionalApplied, T), E> {
        let (outcome, mut changes) = match self.decide(command) {
            Ok(decided) => decided,
            Err(refusal) => (RegionalOutcome::Refused(refusal), Vec::new()),
        };
        if outcome == RegionalOutcome::Done {
            changes.extend(self.stamped(&command.body, &changes, now));
        }
        changes.extend(self.ended_holds(&changes));
        let checked = check(&changes)?;
        for change in &changes {
            self.absorb(change);
        }
        Ok((RegionalApplied { outcome, changes }, checked))
    }

    fn decide(&self, command: &RegionalCommand) -> Result<(RegionalOutcome, Vec<RegionalChange>), RegionalRefusal> {
        use KmsOperation as Op;
        let at = command.at;
        let step = match &command.body {
            RegionalBody::CreateKey(body) => self.create_key(at, body),
            RegionalBody::CreateReplica(body) => self.create_replica(body),
            RegionalBody::InstallMaterial(body) => self.install_material(at, body),
            RegionalBody::RotateMaterial(body) => self.rotate_material(at, body),
            RegionalBody::ImportMaterial(body) => self.import_material(at, body),
            RegionalBody::RotateToImported { key_id, on_demand_limit } => {
                self.rotate_to_imported(at, key_id, *on_demand_limit)
            }
            RegionalBody::DeleteImportedMaterial { key_id, material_id } => {
                self.delete_imported_material(key_id, material_id.as_ref())
            }
            RegionalBody::RewrapMaterial(materials) => Ok(self.rewrap_material(materials)),
            RegionalBody::ExpireMaterial { key_id, material_id } => self.expire_material(at, key_id, material_id),
            RegionalBody::ExpectMaterial(body) => self.expect_material(body),
            RegionalBody::SettleMaterial { key_id, material_id } => self.settle_material(key_id, material_id),
            RegionalBody::ForgetMaterial { key_id, material_id, created_at, .. } => {
                self.forget_material(key_id, material_id, *created_at)
            }
            RegionalBody::EnableKey(key_id) => self.edit(key_id, Op::EnableKey, |r| r.lifecycle = Lifecycle::Enabled),
            RegionalBody::DisableKey(key_id) => {
                self.edit(key_id, Op::DisableKey, |r| r.lifecycle = Lifecycle::Disabled)
            }
            RegionalBody::ApplyDisableOrder(key_id, order) => self.apply_disable_order(key_id, *order),
            RegionalBody::SetDescription(key_id, text) => {
                self.edit(key_id, Op::UpdateKeyDescription, |r| r.description.clone_from(text))
            }
            RegionalBody::PutKeyPolicy(key_id, policy, names) => self.edit(key_id, Op::PutKeyPolicy, |record| {
                record.policy = self.shared_policy(policy);
                record.policy_names = *names;
            }),
            RegionalBody::Tag(key_id, tags) => self.tag(key_id, tags),
            RegionalBody::Untag(key_id, keys) => self.untag(key_id, keys),
            RegionalBody::CreateAlias(body) => self.create_alias(at, body),
            RegionalBody::UpdateAlias(body) => self.update_alias(at, body),
            RegionalBody::DeleteAlias(account, name) => self.delete_alias(*account, name),
            RegionalBody::CreateGrant(body) => return self.create_grant(at, body),
            RegionalBody::DeleteGrant { key_id, grant_id } => self.delete_grant(key_id, grant_id),
            RegionalBody::RecordUse(uses) => Ok(self.record_use(at, uses)),
            RegionalBody::SetRotation(key_id, schedule) => self.set_rotation(key_id, *schedule),
            RegionalBody::ScheduleDeletion(body) => self.schedule_deletion(*body),
            RegionalBody::StartDeletionClock { key_id, deletion_date } => self.start_clock(key_id, *deletion_date),
            RegionalBody::AwaitReplicaDeletion(key_id) => self.await_replicas(key_id),
            RegionalBody::CancelDeletion(key_id) => self.cancel_deletion(at, key_id),
            RegionalBody::BeginDeletion(key_id) => self.begin_deletion(at, key_id),
            RegionalBody::DestroyKey(key_id) => self.destroy_key(at, key_id),
            RegionalBody::DestroyReplica { key_id, created_at } => self.destroy_replica(key_id, *created_at),
            RegionalBody::RenewReplica { created_at, new } => self.renew_replica(*created_at, new),
            RegionalBody::DestroyRecorded(key_id) => self.destroy_recorded(key_id),
            RegionalBody::SuspendDestructions(dates) => Ok(self.suspend_destructions(dates)),
            RegionalBody::ResolveSuspensions(dates, resolution) => self.resolve_suspensions(dates, *resolution),
            RegionalBody::Merge(body) => self.merge(body),
            RegionalBody::DropTombstones(before, _) => Ok(self.drop_tombstones(*before)),
            RegionalBody::AdmitMaterial => Ok(Vec::new()),
            RegionalBody::ForgetDestroyed(keys) => Ok(self.forget_destroyed(keys)),
        };
        step.map(|changes| (RegionalOutcome::Done, changes))
    }

    fn create_key(&self, at: Timestamp, body: &CreateKey) -> Step {
        let waits_for_import = body.origin == Origin::External;
        if body.key_id.is_multi_region() || body.material.is_some() == waits_for_import {
            return Err(RegionalRefusal::WrongKind);
        }
        if self.key(&body.key_id).is_some() {
            return Err(RegionalRefusal::KeyExists);
        }
        let made_here = |material_id| LocalMaterial { material_id, created_at: at, rotation: None, import: None };
        let record = KeyRecord {
            key_id: body.key_id,
            account: body.account,
            spec: body.spec,
            usage: body.usage,
            origin: body.origin,
            created_at: at,
            description: body.description.clone(),
            policy: self.shared_policy(&body.policy),
            policy_names: body.policy_names,
            tags: body.tags.clone(),
            lifecycle: Lifecycle::Enabled,
            materials: body.material.iter().map(|m| made_here(m.material_id)).collect(),
            rotation: None,
            on_demand_rotations: 0,
        };
        let wrapped = body.material.iter().map(|m| RegionalChange::PutMaterial(body.key_id, m.clone()));
        Ok(wrapped.chain([put(record)]).collect())
    }

    fn create_replica(&self, body: &CreateReplica) -> Step {
        if !body.key_id.is_multi_region() {
            return Err(RegionalRefusal::WrongKind);
        }
        let old = self.key(&body.key_id);
        // After a lost disk, the resource may have been created before its properties were known.
        if old.is_some_and(|old| old.lifecycle != Lifecycle::Creating || old.created_at != body.created_at) {
            return Err(RegionalRefusal::KeyExists);
        }
        let record = KeyRecord {
            key_id: body.key_id,
            account: body.account,
            spec: body.spec,
            usage: body.usage,
            origin: body.origin,
            created_at: body.created_at,
            description: body.description.clone(),
            policy: self.shared_policy(&body.policy),
            policy_names: body.policy_names,
            tags: body.tags.clone(),
            // A key that waits for an import needs no material from the key set, so it is ready at once.
            lifecycle: match (body.origin == Origin::External, body.disabled) {
                (true, true) => Lifecycle::Disabled,
                (true, false) => Lifecycle::Enabled,
                (false, _) => Lifecycle::Creating,
            },
            materials: old.map(|old| old.materials.clone()).unwrap_or_default(),
            rotation: None,
            on_demand_rotations: 0,
        };
        let stamps = self.put_stamps(&record, body.stamps.clone());
        Ok([put(record)].into_iter().chain(stamps).collect())
    }

    /// Disables a key without a new stamp, so that a later request which this store has missed still wins a merge. With
    /// equal stamps the disabled state wins.
    fn apply_disable_order(&self, key_id: &KeyId, order: DisableOrder) -> Step {
        let mut record = self.record(key_id)?;
        let stamps = self.stamps(&record).into_owned();
        // A replica gets its key state together with its material. The order stays pending until then.
        if stamps.disable_order >= order || record.lifecycle == Lifecycle::Creating {
            return Ok(Vec::new());
        }

        // A single-Region key that waits for an import is disabled only in its stamps.
        let is_enabled = record.lifecycle == Lifecycle::Enabled;
        let waits_disabled = is_enabled && record.lacks_import() && !record.is_multi_region();
        if is_enabled && !waits_disabled {
            record.lifecycle = Lifecycle::Disabled;
        }
        let stamps = KeyStamps { disable_order: order, waits_disabled, ..stamps };
        Ok(vec![put(record), RegionalChange::PutStamps(*key_id, Arc::new(stamps))])
    }

    fn tag(&self, key_id: &KeyId, tags: &BTreeMap<String, String>) -> Step {
        let mut record = self.record_for(key_id, KmsOperation::TagResource)?;
        // A merge can leave more tags than the limit. Callers must still be able to change their values.
        let most = record.tags.len().max(limits::TAGS_PER_KEY_MAX);
        record.tags.extend(tags.iter().map(|(k, v)| (k.clone(), v.clone())));
        if record.tags.len() > most {
            return Err(RegionalRefusal::TooManyTags);
        }
        Ok(vec![put(record)])
    }

    fn untag(&self, key_id: &KeyId, keys: &BTreeSet<String>) -> Step {
        self.edit(key_id, KmsOperation::UntagResource, |r| r.tags.retain(|k, _| !keys.contains(k)))
    }

    /// Records uses that are later than the recorded one. A recorded use in the future comes from a wrong clock, and
    /// any other replaces it.
    fn record_use(&self, now: Timestamp, uses: &[(KeyId, LastUse)]) -> Vec<RegionalChange> {
        let mut latest: BTreeMap<KeyId, &LastUse> = BTreeMap::new();
        for (key_id, last_use) in uses.iter().filter(|(key_id, _)| self.key(key_id).is_some()) {
            let known = latest.get(key_id).copied().or(self.last_use(key_id));
            if known.is_none_or(|known| known.at < last_use.at || now < known.at) {
                latest.insert(*key_id, last_use);
            }
        }
        latest
            .into_iter()
            .map(|(key_id, last_use)| RegionalChange::PutLastUse(key_id, last_use.clone().into()))
            .collect()
    }

    fn edit(&self, key_id: &KeyId, operation: KmsOperation, change: impl FnOnce(&mut KeyRecord)) -> Step {
        let mut record = self.record_for(key_id, operation)?;
        change(&mut record);
        Ok(vec![put(record)])
    }

    fn record(&self, key_id: &KeyId) -> Result<KeyRecord, RegionalRefusal> {
        self.key(key_id).map(|r| KeyRecord::clone(r)).ok_or(RegionalRefusal::KeyNotFound)
    }

    fn record_for(&self, key_id: &KeyId, operation: KmsOperation) -> Result<KeyRecord, RegionalRefusal> {
        let record = self.record(key_id)?;
        self.stamps(&record).disable_order.check(operation).map_err(RegionalRefusal::State)?;
        state_matrix::check(operation, record.state()).map_err(RegionalRefusal::State)?;
        Ok(record)
    }
}

fn put(record: KeyRecord) -> RegionalChange {
    RegionalChange::PutKey(Arc::new(record))
}
