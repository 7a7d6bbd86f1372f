//! The command that brings an existing key, alias or grant to its last state in the backup folder.

use super::{Step, import, put};
use crate::StateFault;
use crate::regional::{
    AliasRecord, Amend, Amendment, GrantRecord, KeyRecord, Lifecycle, LocalMaterial, RegionalChange, RegionalRefusal,
    RegionalState, RowChange,
};
use std::sync::Arc;

impl RegionalState {
    pub(super) fn amend(&self, body: &Amend) -> Step {
        match &body.amendment {
            Amendment::Key(change) => self.amend_key(change, body),
            Amendment::Alias(change) => Ok(self.amend_alias(change).into_iter().collect()),
            Amendment::Grant(change) => Ok(self.amend_grant(change).into_iter().collect()),
        }
    }

    fn amend_key(&self, change: &RowChange<KeyRecord>, body: &Amend) -> Step {
        // Only the end of a waiting period destroys a key.
        let Some(to) = &change.to else { return Ok(Vec::new()) };
        let Some(present) = self.key(&to.key_id) else { return Ok(Vec::new()) };
        let mut record = match &change.from {
            Some(from) => to.merged(from, present),
            // Without the earlier row, a later change cannot be told from an outdated one. Access is only withdrawn.
            None if to.lifecycle == Lifecycle::Enabled || is_scheduled(present.lifecycle) => return Ok(Vec::new()),
            None => KeyRecord { lifecycle: to.lifecycle, ..KeyRecord::clone(present) },
        };
        match present.lifecycle {
            Lifecycle::Creating if to.lifecycle != Lifecycle::Creating => {
                return Err(RegionalRefusal::State(StateFault::Creating));
            }
            Lifecycle::Deleting { .. } => return Ok(Vec::new()),
            _ if record.lifecycle == present.lifecycle => {}
            _ => record.lifecycle = resumed(record.lifecycle, body).unwrap_or(present.lifecycle),
        }
        record.policy = self.shared_policy(&record.policy);
        record.materials = stored_versions(present, &record);
        record.settle();
        // Only the recovery from a lost disk lets a multi-Region key wait for an import while it is disabled.
        if !(present.lifecycle == Lifecycle::Disabled && present.lacks_import()) {
            import::forget_switch(&mut record);
        }
        record.check_invariants().map_err(|_broken| RegionalRefusal::WrongKind)?;
        if record == **present {
            return Ok(Vec::new());
        }
        let deleted = present.materials.iter().filter(|old| old.is_present() && !record.has_material(&old.material_id));
        let mut changes: Vec<_> =
            deleted.map(|old| RegionalChange::DeleteMaterial(present.key_id, old.material_id)).collect();
        changes.push(put(record));
        Ok(changes)
    }

    fn amend_alias(&self, change: &RowChange<AliasRecord>) -> Option<RegionalChange> {
        let from = change.from.as_ref()?;
        self.alias(&from.account, &from.name).filter(|present| *present == from)?;
        let has_target =
            |alias: &&Arc<AliasRecord>| self.key(&alias.target).is_some_and(|key| key.account == alias.account);
        match change.to.as_ref().filter(has_target) {
            Some(alias) => Some(RegionalChange::PutAlias(Arc::clone(alias))),
            None => Some(RegionalChange::DeleteAlias(from.account, from.name.clone())),
        }
    }

    fn amend_grant(&self, change: &RowChange<GrantRecord>) -> Option<RegionalChange> {
        // No operation changes a grant, and the restore itself adds the missing ones.
        let revoked = change.from.as_ref().filter(|_| change.to.is_none())?;
        let (key_id, grant_id) = (revoked.key_id, revoked.grant_id);
        self.grant(&key_id, &grant_id).map(|_| RegionalChange::DeleteGrant(key_id, grant_id))
    }
}

const fn is_scheduled(lifecycle: Lifecycle) -> bool {
    !matches!(lifecycle, Lifecycle::Creating | Lifecycle::Enabled | Lifecycle::Disabled)
}

/// Returns the key state in which a key continues; `None` for a state that a key cannot enter again.
fn resumed(lifecycle: Lifecycle, body: &Amend) -> Option<Lifecycle> {
    match lifecycle {
        Lifecycle::Creating => None,
        Lifecycle::PendingDeletion { deletion_date, .. } if deletion_date > body.now => Some(lifecycle),
        Lifecycle::PendingDeletion { window_days, .. } | Lifecycle::Deleting { window_days, .. } => {
            let deletion_date = body.now.plus(body.day_length.days(window_days));
            Some(Lifecycle::PendingDeletion { deletion_date, window_days })
        }
        Lifecycle::Enabled | Lifecycle::Disabled | Lifecycle::PendingReplicaDeletion { .. } => Some(lifecycle),
    }
}

/// Returns the versions of `wanted` as far as the store can have them. An amendment carries no material, and the key
/// set determines the versions of a multi-Region key.
fn stored_versions(present: &KeyRecord, wanted: &KeyRecord) -> Vec<LocalMaterial> {
    let amended = |stored: &LocalMaterial, wanted: &LocalMaterial| match (&stored.import, &wanted.import) {
        (Some(import), Some(wanted_import)) if import.present && present.is_multi_region() => {
            let mut version = LocalMaterial { import: Some(wanted_import.clone()), ..stored.clone() };
            version.import.iter_mut().for_each(|amended| amended.pending = import.pending);
            version
        }
        (Some(import), Some(_)) if import.present => wanted.clone(),
        _ => stored.clone(),
    };
    if present.is_multi_region() {
        let one = |stored: &LocalMaterial| {
            wanted.material(&stored.material_id).map_or_else(|| stored.clone(), |version| amended(stored, version))
        };
        return present.materials.iter().map(one).collect();
    }
    let one = |version: &LocalMaterial| match present.material(&version.material_id) {
        Some(stored) => Some(amended(stored, version)),
        None => Some(version.clone()).filter(|version| !version.is_present()),
    };
    wanted.materials.iter().filter_map(one).collect()
}
