//! What a restore does, summed over the Region's answers: the plan before it and the report after it.

use kms_proto::cluster::v1::{ItemFate, KeyFate, RestoreKeysResponse, RestoredItem, RestoredKey};
use std::collections::{BTreeMap, BTreeSet};

/// Key IDs, or the names of other things.
pub type Names = BTreeSet<String>;

/// The sum of what the Region has answered about a backup.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Keys that return.
    pub returning: Names,
    /// Keys that exist and get what they lack.
    pub completing: Names,
    /// Keys that exist and stay as they are.
    pub existing: Names,
    /// Keys that get later properties, or lose aliases, grants or imported material.
    pub replaced: Names,
    /// Those of them that are enabled again.
    pub enabled: Names,
    /// Those of them that get another policy.
    pub other_policy: Names,
    /// Imported material that is deleted, each as key ID, a slash and material ID.
    pub deleted_materials: Names,
    /// Keys that were destroyed after the backup.
    pub destroyed: Names,
    /// Multi-Region keys that the Region no longer holds.
    pub left: Names,
    /// Keys that were still being created.
    pub without_material: Names,
    /// Keys that get a deletion date, which is held.
    pub scheduled: Names,
    /// Keys that get generated material versions.
    pub with_materials: Names,
    /// Keys that get imported material.
    pub with_imports: Names,
    /// Keys whose imported material was deleted after the backup.
    pub imports_left_out: Names,
    /// Keys with a version that no Region has.
    pub lacking_material: Names,
    /// Keys with a returning version that their other Regions must import too.
    pub others_must_import: Names,
    /// Keys whose aliases and grants are skipped, because the backup is older than the Region's tombstones.
    pub outdated: Names,
    /// Keys that a residency rule keeps away, with the rule.
    pub forbidden: BTreeMap<String, String>,
    /// Keys and shared items that do not return completely, with the reason.
    pub obstacles: BTreeMap<String, String>,
    /// Aliases that return.
    pub aliases: Names,
    /// Aliases that name another key now.
    pub aliases_left_out: Names,
    /// Returning grants, each as key ID, a slash and grant ID.
    pub grants: Names,
    /// Grants whose grantee is no longer the same principal.
    pub grants_left_out: u64,
    /// Aliases that are deleted or moved.
    pub aliases_removed: u64,
    /// Grants that are revoked.
    pub grants_revoked: u64,
    /// Versions of imported material that return.
    pub imports: u64,
    /// Generated versions that existing keys get.
    pub materials: u64,
    /// Users, roles, access keys and residency rules by their fate.
    shared: BTreeMap<ItemFate, Names>,
    /// Whether another cluster's backup has a key, user or role of this one, as a rehearsal's does.
    pub(super) has_own_items: bool,
    /// Keys for which the Region has steps to take, visible or not.
    pub(super) to_send: Names,
    /// Keys that an earlier source returns after a later one was skipped: that one has no material, or has their destruction.
    pub(super) returned_late: Names,
}

impl Findings {
    pub(super) fn add(&mut self, answer: RestoreKeysResponse) {
        self.has_own_items |= answer.has_own_items;
        answer.removed.into_iter().chain(answer.keys).for_each(|key| self.add_key(key));
        answer.shared.into_iter().for_each(|item| self.add_item(item));
    }

    /// Adds the answer about a key, or about a part of one.
    fn add_key(&mut self, mut key: RestoredKey) {
        let (fate, key_id) = (key.fate(), key.key_id);
        if key.has_steps {
            self.to_send.insert(key_id.clone());
        }
        if !key.residency_rule.is_empty() {
            let rule = key.residency_rule;
            self.obstacles.insert(key_id.clone(), format!("the residency rule {rule} does not allow it here"));
            self.forbidden.insert(key_id, rule);
            return;
        }
        if !key.obstacle.is_empty() {
            self.obstacles.insert(key_id.clone(), key.obstacle);
            if !key.has_steps {
                return;
            }
            // Only its material is refused. The operator must see and agree to the rest.
            (key.materials, key.imports, key.imports_left_out, key.others_must_import) = (0, 0, 0, false);
        }
        self.grants_left_out += u64::from(key.grants_left_out);
        self.aliases_removed += u64::from(key.aliases_removed);
        self.grants_revoked += u64::from(key.grants_revoked);
        self.imports += u64::from(key.imports);
        self.materials += u64::from(key.materials);
        self.aliases.extend(key.alias_names);
        self.aliases_left_out.extend(key.aliases_left_out);
        self.grants.extend(key.grant_ids.iter().map(|grant_id| format!("{key_id}/{grant_id}")));
        self.deleted_materials.extend(key.deleted_material_ids.iter().map(|id| format!("{key_id}/{id}")));
        let marks = [
            (matches!(fate, KeyFate::Returns | KeyFate::Completes), &mut self.to_send),
            (key.replaces, &mut self.replaced),
            (key.enables, &mut self.enabled),
            (key.has_other_policy, &mut self.other_policy),
            (key.was_pending_deletion, &mut self.scheduled),
            (key.materials > 0, &mut self.with_materials),
            (key.imports > 0, &mut self.with_imports),
            (key.imports_left_out > 0, &mut self.imports_left_out),
            (key.lacks_material, &mut self.lacking_material),
            (key.others_must_import, &mut self.others_must_import),
            (key.is_outdated, &mut self.outdated),
        ];
        for (_, keys) in marks.into_iter().filter(|(applies, _)| *applies) {
            keys.insert(key_id.clone());
        }
        // This source has the versions that a later one lacks.
        if (key.materials > 0 || key.imports > 0) && !key.lacks_material {
            self.lacking_material.remove(&key_id);
        }
        // Another part or source of the key has had more effect.
        let has_changed = self.returning.contains(&key_id) || self.completing.contains(&key_id);
        match fate {
            KeyFate::Returns => {
                if self.destroyed.remove(&key_id) || self.without_material.contains(&key_id) {
                    self.returned_late.insert(key_id.clone());
                }
                self.returning.insert(key_id)
            }
            _ if has_changed => false,
            KeyFate::Completes => self.existing.remove(&key_id) | self.completing.insert(key_id),
            KeyFate::Exists | KeyFate::Unspecified => self.existing.insert(key_id),
            KeyFate::Destroyed => self.destroyed.insert(key_id),
            // A newer source has had the Region's present replica.
            KeyFate::Left if self.existing.contains(&key_id) => false,
            KeyFate::Left => self.left.insert(key_id),
            KeyFate::NoMaterial => self.without_material.insert(key_id),
        };
    }

    fn add_item(&mut self, item: RestoredItem) {
        let fate = match item.fate() {
            // The name is free once its former principal is deleted.
            ItemFate::Taken if self.items(ItemFate::Deleted).any(|name| *name == item.item) => ItemFate::Returns,
            fate => fate,
        };
        if item.obstacle.is_empty() {
            self.shared.entry(fate).or_default().insert(item.item);
        } else {
            self.obstacles.insert(item.item, item.obstacle);
        }
    }

    /// Returns whether a key with an obstacle changes nevertheless, as when it gets a revocation but not a refused version.
    pub fn is_restored_in_part(&self, name: &str) -> bool {
        self.to_send.contains(name)
    }

    /// Returns the words for how much of something with an obstacle returns.
    pub fn extent(&self, name: &str) -> &'static str {
        if self.is_restored_in_part(name) { "restored only in part" } else { "not restored" }
    }

    /// Returns the users, roles, access keys and residency rules with this fate.
    pub fn items(&self, fate: ItemFate) -> impl Iterator<Item = &String> {
        self.shared.get(&fate).into_iter().flatten()
    }

    /// Returns whether the Region has answered about a key.
    pub(super) fn mentions(&self, key_id: &str) -> bool {
        let sets =
            [&self.returning, &self.completing, &self.existing, &self.destroyed, &self.left, &self.without_material];
        self.obstacles.contains_key(key_id) || sets.iter().any(|keys| keys.contains(key_id))
    }

    /// Returns whether anything changes that an operator can see.
    pub fn has_work(&self) -> bool {
        let changes = [ItemFate::Returns, ItemFate::Replaced, ItemFate::Deleted];
        [&self.returning, &self.replaced, &self.aliases, &self.grants].iter().any(|names| !names.is_empty())
            || self.imports + self.materials > 0
            || changes.iter().any(|fate| self.shared.contains_key(fate))
    }

    /// Adds to a report what its plan said about the keys that were not sent.
    pub(super) fn complete_from(&mut self, plan: &Self) {
        let is_unsent = |key_id: &&String| !plan.to_send.contains(*key_id);
        for (reported, planned) in [
            (&mut self.existing, &plan.existing),
            (&mut self.destroyed, &plan.destroyed),
            (&mut self.left, &plan.left),
            (&mut self.without_material, &plan.without_material),
            (&mut self.imports_left_out, &plan.imports_left_out),
            (&mut self.lacking_material, &plan.lacking_material),
            (&mut self.outdated, &plan.outdated),
        ] {
            reported.extend(planned.iter().filter(is_unsent).cloned());
        }
        self.aliases_left_out.extend(plan.aliases_left_out.difference(&self.aliases).cloned());
        self.forbidden.extend(plan.forbidden.clone());
        self.obstacles
            .extend(plan.obstacles.iter().filter(|(name, _)| is_unsent(name)).map(|(a, b)| (a.clone(), b.clone())));
        self.grants_left_out = self.grants_left_out.max(plan.grants_left_out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(fates: [KeyFate; 2]) -> Findings {
        let mut findings = Findings::default();
        for fate in fates {
            findings.add_key(RestoredKey { key_id: "key".to_owned(), fate: fate.into(), ..RestoredKey::default() });
        }
        findings
    }

    #[test]
    fn a_plan_shows_the_other_changes_of_a_key_whose_material_is_refused() {
        for has_steps in [true, false] {
            let key = RestoredKey { key_id: "key".to_owned(), obstacle: "refused".to_owned(), ..Default::default() };
            let mut plan = Findings::default();
            plan.add_key(RestoredKey { has_steps, replaces: true, enables: true, materials: 1, ..key });
            assert_eq!((plan.has_work(), plan.enabled.contains("key"), plan.materials), (has_steps, has_steps, 0));
            assert_eq!(plan.extent("key") == "not restored", !has_steps);
        }
    }

    #[test]
    fn a_version_is_not_missing_if_another_source_has_it() {
        let (mut findings, key) = (Findings::default(), RestoredKey { key_id: "key".to_owned(), ..Default::default() });
        for (materials, imports) in [(1, 0), (0, 1)] {
            findings.add_key(RestoredKey { lacks_material: true, ..key.clone() });
            assert!(findings.lacking_material.contains("key"));
            findings.add_key(RestoredKey { materials, imports, ..key.clone() });
            assert!(findings.lacking_material.is_empty());
        }
    }

    #[test]
    fn a_key_needs_another_restore_only_if_it_returns_after_a_source_was_skipped() {
        for skipped in [KeyFate::Destroyed, KeyFate::NoMaterial] {
            assert!(after([skipped, KeyFate::Returns]).returned_late.contains("key"), "{skipped:?}");
            assert!(after([KeyFate::Returns, skipped]).returned_late.is_empty(), "{skipped:?}");
        }
    }
}
