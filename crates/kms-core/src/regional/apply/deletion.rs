//! Commands about the deletion of a key: the waiting period, its cancellation, and the destruction.

use super::{Step, import, put};
use crate::StateFault;
use crate::regional::{KeyRecord, Lifecycle, RegionalChange, RegionalRefusal, RegionalState, ScheduleDeletion};
use kms_types::{KeyId, KmsOperation, Timestamp};
use std::collections::BTreeSet;

/// Most grants deleted by one command, whose rows the store writes as one batch.
const GRANTS_PER_COMMAND: usize = 1_000;

const NOT_PENDING: RegionalRefusal = RegionalRefusal::State(StateFault::NotPendingDeletion);

impl RegionalState {
    pub(super) fn schedule_deletion(&self, body: ScheduleDeletion) -> Step {
        let window_days = body.window_days;
        self.edit(&body.key_id, KmsOperation::ScheduleKeyDeletion, |r| {
            r.lifecycle = match body.deletion_date {
                Some(deletion_date) => Lifecycle::PendingDeletion { deletion_date, window_days },
                None => Lifecycle::PendingReplicaDeletion { window_days },
            };
        })
    }

    pub(super) fn start_clock(&self, key_id: &KeyId, deletion_date: Timestamp) -> Step {
        let mut record = self.unless_held(key_id)?;
        let Lifecycle::PendingReplicaDeletion { window_days } = record.lifecycle else {
            return Err(NOT_PENDING);
        };
        record.lifecycle = Lifecycle::PendingDeletion { deletion_date, window_days };
        Ok(vec![put(record)])
    }

    /// Makes the key wait for its replicas again. Refused once the deletion has begun: a proposal to the control log
    /// may be on its way, so the key must not become cancellable again.
    pub(super) fn await_replicas(&self, key_id: &KeyId) -> Step {
        let mut record = self.unless_held(key_id)?;
        let Lifecycle::PendingDeletion { window_days, .. } = record.lifecycle else {
            return Err(NOT_PENDING);
        };
        record.lifecycle = Lifecycle::PendingReplicaDeletion { window_days };
        Ok(vec![put(record)])
    }

    /// Cancels a deletion. Refused after the waiting period, unless its date is held. A key whose deletion has begun is
    /// reported as missing.
    pub(super) fn cancel_deletion(&self, at: Timestamp, key_id: &KeyId) -> Step {
        let mut record = self.record_for(key_id, KmsOperation::CancelKeyDeletion)?;
        if matches!(record.lifecycle, Lifecycle::Deleting { .. }) {
            return Err(RegionalRefusal::KeyNotFound);
        }
        if waiting_period_is_over(&record, at) && !self.is_deletion_held(&record) {
            return Err(NOT_PENDING);
        }
        record.lifecycle = Lifecycle::Disabled;
        import::forget_switch(&mut record);
        Ok(vec![put(record)])
    }

    /// Decides that a multi-Region key leaves this Region. Only then is the removal proposed to the control log, so an
    /// earlier acknowledged cancellation keeps the key. Repeating the command changes nothing.
    pub(super) fn begin_deletion(&self, at: Timestamp, key_id: &KeyId) -> Step {
        let mut record = self.unless_held(key_id)?;
        if !record.is_multi_region() {
            return Err(RegionalRefusal::WrongKind);
        }
        match record.lifecycle {
            Lifecycle::Deleting { .. } => Ok(Vec::new()),
            Lifecycle::PendingDeletion { deletion_date, window_days } if deletion_date <= at => {
                record.lifecycle = Lifecycle::Deleting { deletion_date, window_days };
                Ok(vec![put(record)])
            }
            _ => Err(NOT_PENDING),
        }
    }

    /// Destroys a single-Region key after its waiting period. It is then reported to the control log, so that no backup
    /// brings it back unnoticed.
    pub(super) fn destroy_key(&self, at: Timestamp, key_id: &KeyId) -> Step {
        let record = self.unless_held(key_id)?;
        if record.is_multi_region() {
            return Err(RegionalRefusal::WrongKind);
        }
        if !waiting_period_is_over(&record, at) {
            return Err(NOT_PENDING);
        }
        let mut changes = self.rows_to_delete(&record);
        if changes.last() == Some(&RegionalChange::DeleteKey(*key_id)) {
            changes.push(RegionalChange::PutUnreported(*key_id));
        }
        Ok(changes)
    }

    /// Destroys the resource of a multi-Region key that the key set no longer includes. A late command does not affect
    /// a resource that was created since, which has another creation time.
    pub(super) fn destroy_replica(&self, key_id: &KeyId, created_at: Timestamp) -> Step {
        let record = self.record(key_id)?;
        if !record.is_multi_region() {
            return Err(RegionalRefusal::WrongKind);
        }
        if record.created_at != created_at {
            return Err(RegionalRefusal::KeyNotFound);
        }
        Ok(self.rows_to_delete(&record))
    }

    pub(super) fn destroy_recorded(&self, key_id: &KeyId) -> Step {
        let record = self.record(key_id)?;
        if record.is_multi_region() { Err(RegionalRefusal::WrongKind) } else { Ok(self.rows_to_delete(&record)) }
    }

    /// Drops destroyed keys that the control log has on record.
    pub(super) fn forget_destroyed(&self, keys: &BTreeSet<KeyId>) -> Vec<RegionalChange> {
        let reported = keys.iter().filter(|key_id| self.is_unreported(key_id));
        reported.map(|key_id| RegionalChange::DeleteUnreported(*key_id)).collect()
    }

    /// Returns a key unless its deletion is held.
    fn unless_held(&self, key_id: &KeyId) -> Result<KeyRecord, RegionalRefusal> {
        Some(self.record(key_id)?).filter(|record| !self.is_deletion_held(record)).ok_or(NOT_PENDING)
    }

    /// Returns the rows to delete for a key. If it has very many grants, returns only some of these; the key stays due
    /// until the last of them are deleted with it.
    fn rows_to_delete(&self, record: &KeyRecord) -> Vec<RegionalChange> {
        let key_id = &record.key_id;
        let grants = self.grants_of(key_id, None).map(|g| RegionalChange::DeleteGrant(*key_id, g.grant_id));
        if self.grant_count_of(key_id) > GRANTS_PER_COMMAND {
            return grants.take(GRANTS_PER_COMMAND).collect();
        }
        let present = record.materials.iter().filter(|m| m.is_present());
        let materials = present.map(|m| RegionalChange::DeleteMaterial(*key_id, m.material_id));
        let aliases = self.aliases_of(key_id).map(|name| RegionalChange::DeleteAlias(record.account, name.clone()));
        let last_use = self.last_use(key_id).map(|_| RegionalChange::DeleteLastUse(*key_id));
        let key = [RegionalChange::DeleteKey(*key_id)];
        materials.chain(aliases).chain(grants).chain(last_use).chain(key).collect()
    }
}

fn waiting_period_is_over(record: &KeyRecord, at: Timestamp) -> bool {
    matches!(record.lifecycle, Lifecycle::PendingDeletion { deletion_date, .. } if deletion_date <= at)
}
