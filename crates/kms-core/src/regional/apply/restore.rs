//! Commands that bring keys back from a backup. [`crate::restore`] decides what returns.

use super::{Step, put};
use crate::regional::{KeyRecord, RegionalChange, RegionalRefusal, RegionalState, RestoreKey};
use kms_types::{KeyId, KeyMaterialId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl RegionalState {
    pub(super) fn restore_key(&self, body: &RestoreKey) -> Step {
        let RestoreKey { record, aliases, grants, last_use, .. } = body;
        let (key_id, account) = (record.key_id, record.account);
        let existing = self.key(&key_id);
        if existing.is_none() && key_id.is_multi_region() {
            return Err(RegionalRefusal::KeyNotFound);
        }
        if (existing, self.restoration(&key_id)) != (body.expected.as_ref(), body.expected_restoration.as_ref()) {
            return Err(RegionalRefusal::KeyExists);
        }
        let mut stored = existing.map(|existing| stored_versions(existing)).unwrap_or_default();
        stored.extend(body.materials.iter().map(|material| material.material_id));
        let is_same_key = existing.is_none_or(|existing| existing.account == account);
        if !is_same_key || stored != stored_versions(record) || record.check_invariants().is_err() {
            return Err(RegionalRefusal::WrongKind);
        }
        let mut changes: Vec<_> =
            body.materials.iter().map(|m| RegionalChange::PutMaterial(key_id, m.clone())).collect();
        if existing.is_none_or(|existing| **existing != *record) {
            changes.push(put(KeyRecord { policy: self.shared_policy(&record.policy), ..record.clone() }));
        }
        let dropped = body.dropped_aliases.iter().filter(|alias| self.alias(&account, &alias.name) == Some(alias));
        let dropped: BTreeSet<_> = dropped.map(|alias| &alias.name).collect();
        changes.extend(dropped.iter().map(|name| RegionalChange::DeleteAlias(account, (*name).clone())));
        let aliases = aliases.iter().filter(|alias| {
            let is_free = self.alias(&account, &alias.name).is_none() || dropped.contains(&alias.name);
            alias.target == key_id && alias.account == account && is_free
        });
        changes.extend(aliases.map(|alias| RegionalChange::PutAlias(Arc::clone(alias))));
        let revoked = body.dropped_grants.iter().filter(|grant_id| self.grant(&key_id, grant_id).is_some());
        changes.extend(revoked.map(|grant_id| RegionalChange::DeleteGrant(key_id, *grant_id)));
        let grants = grants.iter().filter(|grant| {
            let is_known = self.grant(&key_id, &grant.grant_id).is_some() || self.grant_like(grant).is_some();
            grant.key_id == key_id && grant.account == account && !is_known
        });
        changes.extend(grants.map(|grant| RegionalChange::PutGrant(Arc::clone(grant))));
        let last_use = last_use.iter().filter(|used| self.last_use(&key_id).is_none_or(|known| known.at < used.at));
        changes.extend(last_use.map(|last_use| RegionalChange::PutLastUse(key_id, last_use.clone().into())));
        if self.is_unreported(&key_id) {
            changes.push(RegionalChange::DeleteUnreported(key_id));
        }
        changes.extend(body.restoration.clone().map(|restoration| RegionalChange::PutRestoration(key_id, restoration)));
        Ok(changes)
    }

    /// Drops destroyed keys that the control log has on record.
    pub(super) fn forget_destroyed(&self, keys: &BTreeSet<KeyId>) -> Vec<RegionalChange> {
        let reported = keys.iter().filter(|key_id| self.is_unreported(key_id));
        reported.map(|key_id| RegionalChange::DeleteUnreported(*key_id)).collect()
    }
}

fn stored_versions(record: &KeyRecord) -> BTreeSet<KeyMaterialId> {
    record.materials.iter().filter(|version| version.is_present()).map(|version| version.material_id).collect()
}
