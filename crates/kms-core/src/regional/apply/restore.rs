//! Commands that bring keys back from a backup. What exists is never changed.

use super::{Step, put};
use crate::regional::{
    KeyRecord, Lifecycle, LocalMaterial, RegionalChange, RegionalRefusal, RegionalState, Restoration, RestoreKey,
};
use kms_types::KeyId;
use std::collections::BTreeSet;
use std::sync::Arc;

impl RegionalState {
    pub(super) fn restore_key(&self, body: &RestoreKey) -> Step {
        let RestoreKey { record, aliases, grants, last_use, .. } = body;
        let (key_id, account) = (record.key_id, record.account);
        let mut changes = match (self.key(&key_id), self.restoration(&key_id)) {
            (None, _) if key_id.is_multi_region() => return Err(RegionalRefusal::KeyNotFound),
            (None, _) => returned(body)?,
            (Some(_), Some(Restoration::Complete)) => return Err(RegionalRefusal::KeyExists),
            (Some(present), _) if present.is_multi_region() => imported_again(present, body),
            (Some(_), Some(Restoration::Begun)) => Vec::new(),
            (Some(_), None) => return Err(RegionalRefusal::KeyExists),
        };
        let aliases = aliases.iter().filter(|alias| {
            alias.target == key_id && alias.account == account && self.alias(&account, &alias.name).is_none()
        });
        changes.extend(aliases.map(|alias| RegionalChange::PutAlias(Arc::clone(alias))));
        let grants = grants.iter().filter(|grant| {
            let is_known = self.grant(&key_id, &grant.grant_id).is_some() || self.grant_like(grant).is_some();
            grant.key_id == key_id && grant.account == account && !is_known
        });
        changes.extend(grants.map(|grant| RegionalChange::PutGrant(Arc::clone(grant))));
        let last_use = last_use.iter().filter(|_| self.last_use(&key_id).is_none());
        changes.extend(last_use.map(|last_use| RegionalChange::PutLastUse(key_id, last_use.clone().into())));
        if self.is_unreported(&key_id) {
            changes.push(RegionalChange::DeleteUnreported(key_id));
        }
        let restoration = if body.complete { Restoration::Complete } else { Restoration::Begun };
        changes.push(RegionalChange::PutRestoration(key_id, restoration));
        Ok(changes)
    }

    /// Drops destroyed keys that the control log has on record.
    pub(super) fn forget_destroyed(&self, keys: &BTreeSet<KeyId>) -> Vec<RegionalChange> {
        let reported = keys.iter().filter(|key_id| self.is_unreported(key_id));
        reported.map(|key_id| RegionalChange::DeleteUnreported(*key_id)).collect()
    }
}

/// Returns the rows of a single-Region key that does not exist any more.
fn returned(body: &RestoreKey) -> Result<Vec<RegionalChange>, RegionalRefusal> {
    let record = &body.record;
    let present = record.materials.iter().filter(|version| version.is_present()).map(|version| version.material_id);
    let has_all = present.eq(body.materials.iter().map(|material| material.material_id));
    let is_settled = matches!(record.lifecycle, Lifecycle::Enabled | Lifecycle::Disabled);
    if !(has_all && is_settled && record.check_invariants().is_ok()) {
        return Err(RegionalRefusal::WrongKind);
    }
    let materials = body.materials.iter().map(|m| RegionalChange::PutMaterial(record.key_id, m.clone()));
    Ok(materials.chain([put(record.clone())]).collect())
}

/// Returns the rows of imported material that a multi-Region key lacks here. A key that was disabled at the time of the
/// backup is disabled again with its material.
fn imported_again(present: &KeyRecord, body: &RestoreKey) -> Vec<RegionalChange> {
    let mut record = present.clone();
    let mut changes = Vec::new();
    for material in &body.materials {
        let before = body.record.material(&material.material_id).and_then(|version| version.import.as_ref());
        let is_missing =
            |version: &&mut LocalMaterial| version.material_id == material.material_id && !version.is_present();
        let version = record.materials.iter_mut().find(is_missing);
        if let (Some(before), Some(import)) = (before, version.and_then(|version| version.import.as_mut())) {
            import.present = true;
            import.expires_at = before.expires_at;
            import.description.clone_from(&before.description);
            changes.push(RegionalChange::PutMaterial(record.key_id, material.clone()));
        }
    }
    if changes.is_empty() {
        return changes;
    }
    let was_disabled = body.record.lifecycle == Lifecycle::Disabled;
    if was_disabled && record.lifecycle == Lifecycle::Enabled && !record.lacks_import() {
        record.lifecycle = Lifecycle::Disabled;
    }
    changes.push(put(record));
    changes
}
