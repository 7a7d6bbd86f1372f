//! What a store has: everything that it has acknowledged or merged, nothing that no client has sent, and the same after a restart.

use super::losses::versions;
use super::{Excuse, World};
use crate::rows;
use kms_core::regional::{KeyRecord, RegionalBody};
use kms_proto::regional_codec::{MATERIAL_PREFIX, material_key};
use kms_types::{AliasName, GrantId, KeyId, KeyMaterialId, Origin};

/// Something that a client has added to a key in one Region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Addition {
    Grant(GrantId),
    Alias(AliasName),
    Import(KeyMaterialId),
}

impl World {
    /// Records what an acknowledged request adds to a key, or removes from it. The grants and aliases of a former replica
    /// bind no store.
    pub(super) fn note_additions(&mut self, at: usize, key_id: KeyId, body: &RegionalBody, is_former: bool) {
        let (addition, is_added) = match body {
            RegionalBody::CreateGrant(grant) => (Addition::Grant(grant.grant_id), true),
            RegionalBody::DeleteGrant { grant_id, .. } => (Addition::Grant(*grant_id), false),
            RegionalBody::CreateAlias(alias) | RegionalBody::UpdateAlias(alias) => {
                (Addition::Alias(alias.name.clone()), true)
            }
            RegionalBody::DeleteAlias(_, name) => (Addition::Alias(name.clone()), false),
            RegionalBody::ImportMaterial(import) => (Addition::Import(import.material.material_id), true),
            RegionalBody::DeleteImportedMaterial { material_id: Some(id), .. } => (Addition::Import(*id), false),
            _ => return,
        };
        self.ledger().additions.remove(&(at, addition.clone()));
        if !is_added {
            return;
        }
        self.ledger().added.insert((at, key_id, addition.clone()));
        if is_former && !matches!(addition, Addition::Import(_)) {
            return;
        }
        let number = self.draw();
        self.ledger().additions.insert((at, addition), (key_id, number));
        self.tell(at, key_id, &[number]);
    }

    /// Releases a store from the additions to a key resource that it has destroyed. If the key returns, a source that has
    /// its aliases and grants binds the store again.
    pub(super) fn forget_additions(&mut self, at: usize, key_id: KeyId) {
        let all = self.ledger.additions.iter().filter(|((site, _), (key, _))| (*site, *key) == (at, key_id));
        for (_, (_, number)) in all {
            self.sites[at].disk.told.remove(number);
        }
        let is_import = |addition: &Addition| matches!(addition, Addition::Import(_));
        self.ledger().additions.retain(|(site, it), (key, _)| (*site, *key) != (at, key_id) || !is_import(it));
    }

    /// Releases a store from a pending import that the key set no longer has. A source that returns it binds the store again.
    pub(super) fn forget_import(&mut self, at: usize, material_id: KeyMaterialId) {
        if let Some((_, number)) = self.ledger.additions.get(&(at, Addition::Import(material_id))) {
            self.sites[at].disk.told.remove(number);
        }
    }

    /// Checks that a key has every addition that binds its store, and none that no client has made in this Region.
    pub(super) fn check_additions(&self, at: usize, record: &KeyRecord) -> Result<(), String> {
        let (key_id, store) = (record.key_id, &self.sites[at].disk.regional);
        let grants = store.grants_of(&key_id, None).map(|grant| Addition::Grant(grant.grant_id));
        let aliases = store.aliases_of(&key_id).cloned().map(Addition::Alias);
        let imports = versions(record).filter(|_| record.origin == Origin::External).map(|it| Addition::Import(it.1));
        let found: Vec<Addition> = grants.chain(aliases).chain(imports).collect();
        if let Some(stray) = found.iter().find(|it| !self.ledger.added.contains(&(at, key_id, (*it).clone()))) {
            return Err(format!("store: no client has added {stray:?}"));
        }
        let is_needed = |addition: &&Addition| match addition {
            Addition::Grant(_) | Addition::Alias(_) => true,
            Addition::Import(id) => !self.has_ended(at, (key_id, *id)) && self.is_version(&key_id, id),
        };
        let binds = |key: &KeyId, number| *key == key_id && self.sites[at].disk.told.contains(number);
        let binding =
            self.ledger.additions.iter().filter(|((site, _), (key, number))| *site == at && binds(key, number));
        let is_refused = |addition: &Addition| matches!(addition, Addition::Import(id) if self.excuse(Excuse::NoSharedVersion, self.is_unproven((key_id, *id))));
        match binding
            .map(|((_, addition), _)| addition)
            .filter(is_needed)
            .find(|it| !found.contains(it) && !is_refused(it))
        {
            Some(lost) => Err(format!("store: {lost:?} is gone, and no client has removed it")),
            None => Ok(()),
        }
    }

    /// Returns whether the control log has this version of a multi-Region key. It may have been withdrawn, or lost
    /// with the majority.
    pub(super) fn is_version(&self, key_id: &KeyId, material_id: &KeyMaterialId) -> bool {
        let set = self.latest.state.key_set(key_id);
        !key_id.is_multi_region() || set.is_some_and(|set| set.material(material_id).is_some())
    }

    /// Checks in a healed cluster that a key set has the import that waits in a holder's source, unless a client has ended
    /// that import or another version has taken its place.
    pub(crate) fn check_pending_imports(&self) -> Result<(), String> {
        for backup in &self.backups {
            let keys = backup.parts.iter().flat_map(|signed| &signed.source.keys);
            for record in keys.map(|key| &key.record).filter(|it| self.resource(backup.at, &it.key_id).is_some()) {
                let Some(set) = self.latest.state.key_set(&record.key_id) else { continue };
                for local in record.materials.iter().filter(|it| it.is_pending() && it.is_present()) {
                    let version = (set.key_id, local.material_id);
                    let is_ended = self.ledger.withdrawn.contains(&version)
                        || self.ledger.destroyed.contains(&(backup.at, version))
                        || set.current().is_none();
                    let is_displaced =
                        set.staged().is_some() || set.current().is_some_and(|it| it.created_at > local.created_at);
                    if !(self.is_version(&set.key_id, &local.material_id)
                        || is_ended
                        || self.excuse(Excuse::SecondPendingImport, is_displaced))
                    {
                        return Err(format!("store: the import {} of {} has not returned", version.1, version.0));
                    }
                }
            }
        }
        Ok(())
    }

    /// Checks that a Region's rows give the state that it has in memory, with exactly the material that its keys list.
    pub(super) fn check_rows(&self, at: usize) -> Result<(), String> {
        let (region, disk) = (&self.sites[at].region, &self.sites[at].disk);
        if rows::load_regional(&disk.rows) != *disk.regional {
            return Err(format!("store: {region} has another state after a restart"));
        }
        let listed = disk.regional.keys_after(None).flat_map(|record| versions(record));
        let mut listed: Vec<_> = listed.map(|(key_id, material_id)| material_key(&key_id, &material_id)).collect();
        listed.sort();
        if !disk.rows.keys().filter(|key| key.first() == Some(&MATERIAL_PREFIX)).eq(&listed) {
            return Err(format!("store: {region} has other wrapped material than its keys list"));
        }
        Ok(())
    }

    /// Checks that a Region which loads the control state from a snapshot or from its disk gets the same state.
    pub(super) fn check_snapshot(&self) -> Result<(), String> {
        if rows::load_control(&rows::of_control(&self.latest.state)) != *self.latest.state {
            return Err("store: a snapshot of the control state gives another state".to_owned());
        }
        Ok(())
    }
}
