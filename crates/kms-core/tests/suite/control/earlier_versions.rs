//! Acts as the released versions did below the floor, to make the data that a migration must handle.

use super::{Log, key};
use kms_core::control::{ControlBody, FormatLevel, KeptProperties, RecoveryBody, ReportDestroyed};
use kms_core::reconcile::{Place, Task};
use kms_core::recovery::backup::KeyBackup;
use kms_core::recovery::behind::Knowledge;
use kms_core::regional::RegionalState;
use kms_types::RegionName;

/// Returns the part of a key's properties that the control log kept at a level.
pub(super) fn kept_at(level: FormatLevel, mut kept: KeptProperties) -> KeptProperties {
    if level < FormatLevel::STAMPS {
        return KeptProperties { awaits_deletion: false, stamps: None, ..kept };
    }
    if let Some(stamps) = kept.stamps.as_mut().filter(|_| level < FormatLevel::EVIDENCE) {
        stamps.lineage = None;
    }
    kept
}

impl Log {
    /// Returns the next task of the version that has this log's level.
    pub(super) fn next_task(&self, place: &Place<'_>) -> Option<Task> {
        if !self.state.is_below_floor() || place.knowledge != Knowledge::Current {
            return place.next_task(&key());
        }

        let task = place.task_when_current(&key())?;
        let Task::Propose(body) = task else { return Some(task) };
        let body = self.as_at_level(body);
        if let ControlBody::Recovery(RecoveryBody::KeepProperties { kept, .. }) = &body
            && self.state.key_set(&key())?.holders[place.region].kept.as_ref() == Some(kept)
        {
            return None;
        }
        Some(Task::Propose(body))
    }

    /// Returns a command as that version has proposed it.
    pub(super) fn as_at_level(&self, body: ControlBody) -> ControlBody {
        let level = self.state.format_level();
        match body {
            ControlBody::Recovery(RecoveryBody::KeepProperties { key_id, added_at, kept }) => {
                ControlBody::Recovery(RecoveryBody::KeepProperties { key_id, added_at, kept: kept_at(level, kept) })
            }
            ControlBody::Recovery(RecoveryBody::ReportDestructions(keys)) if level < FormatLevel::STAMPS => {
                ControlBody::ReportDestroyed(ReportDestroyed(keys.into_keys().collect()))
            }
            other => other,
        }
    }

    /// Returns a Region's keys as that version has backed them up.
    pub(super) fn back_up(&self, region: &RegionName, regional: &RegionalState) -> Vec<KeyBackup> {
        let mut keys = KeyBackup::all(region, regional, &self.state);
        if self.state.format_level() < FormatLevel::STAMPS {
            keys.iter_mut().for_each(|key| key.stamps = None);
        }
        keys
    }
}
