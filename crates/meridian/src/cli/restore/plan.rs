//! What a restore does, summed over the Region's answers: the plan before it and the report after it.

mod show;

use super::folder::FolderReport;
use crate::exit::Failure;
use kms_core::restore::Fate;
use kms_proto::cluster::v1::{ItemFate, KeyFate, RestoreKeysResponse, RestoredItem, RestoredKey};
use kms_types::KeyId;
use std::collections::{BTreeMap, BTreeSet};

type Names = BTreeSet<String>;

/// The sum of what the Region answered about a backup. Keys are named by their IDs.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Keys that return.
    pub(super) returning: Names,
    /// Keys that exist and get what they lack.
    pub(super) completing: Names,
    /// Keys for which the Region has steps to take, visible or not.
    pub(super) to_send: Names,
    /// Keys whose properties, aliases or grants the backup replaces.
    pub(super) replaced: Names,
    existing: Names,
    destroyed: Names,
    left: Names,
    without_material: Names,
    /// Returning keys whose deletion was scheduled.
    scheduled: Names,
    /// Keys that get generated material versions.
    with_materials: Names,
    with_imports: Names,
    imports_left_out: Names,
    keep_deleted_imports: Names,
    lacking_material: Names,
    others_must_import: Names,
    /// Keys that a residency rule keeps away, with the rule.
    forbidden: BTreeMap<String, String>,
    /// Keys and shared items that do not return although the backup has them, with the reason.
    obstacles: BTreeMap<String, String>,
    alias_names: Names,
    aliases_left_out: Names,
    /// Returning grants, each as key ID, a slash and grant ID.
    grant_ids: Names,
    /// Users, roles, access keys and residency rules by their fate.
    shared: BTreeMap<ItemFate, Names>,
    aliases: u64,
    grants: u64,
    pub(super) grants_left_out: u64,
    imports: u64,
    materials: u64,
    /// Whether the Region runs a version that adds no material to existing keys.
    from_earlier_version: bool,
    /// What a restore from a backup folder does besides.
    pub(super) folder: Option<FolderReport>,
}

impl Plan {
    /// Adds one answer.
    pub(super) fn add(&mut self, answer: RestoreKeysResponse) {
        self.from_earlier_version |= !answer.compares_material;
        answer.keys.into_iter().for_each(|key| self.add_key(key));
        answer.shared.into_iter().for_each(|item| self.add_item(item));
    }

    /// Adds the answer about a key, or about a part of one.
    fn add_key(&mut self, key: RestoredKey) {
        let (fate, key_id) = (key.fate(), key.key_id);
        if !key.residency_rule.is_empty() {
            let rule = key.residency_rule;
            self.obstacles.insert(key_id.clone(), format!("the residency rule {rule} does not allow it here"));
            self.forbidden.insert(key_id, rule);
            return;
        }
        if key.has_steps {
            self.to_send.insert(key_id.clone());
        }
        if !key.obstacle.is_empty() {
            self.obstacles.insert(key_id, key.obstacle);
            return;
        }
        self.aliases += u64::from(key.aliases);
        self.grants += u64::from(key.grants);
        self.grants_left_out += u64::from(key.grants_left_out);
        self.imports += u64::from(key.imports);
        self.materials += u64::from(key.materials);
        self.alias_names.extend(key.alias_names);
        self.aliases_left_out.extend(key.aliases_left_out);
        self.grant_ids.extend(key.grant_ids.iter().map(|grant_id| format!("{key_id}/{grant_id}")));
        let marks = [
            (matches!(fate, KeyFate::Returns | KeyFate::Completes), &mut self.to_send),
            (key.replaces, &mut self.replaced),
            (key.was_pending_deletion, &mut self.scheduled),
            (key.materials > 0, &mut self.with_materials),
            (key.imports > 0, &mut self.with_imports),
            (key.imports_left_out > 0, &mut self.imports_left_out),
            (key.keeps_deleted_import, &mut self.keep_deleted_imports),
            (key.lacks_material, &mut self.lacking_material),
            (key.others_must_import, &mut self.others_must_import),
        ];
        for (_, keys) in marks.into_iter().filter(|(applies, _)| *applies) {
            keys.insert(key_id.clone());
        }
        match fate {
            KeyFate::Returns => self.returning.insert(key_id),
            // An earlier part of the key has had more effect.
            KeyFate::Completes | KeyFate::Exists
                if self.returning.contains(&key_id) || self.completing.contains(&key_id) =>
            {
                false
            }
            KeyFate::Completes => self.existing.remove(&key_id) | self.completing.insert(key_id),
            KeyFate::Exists | KeyFate::Unspecified => self.existing.insert(key_id),
            KeyFate::Destroyed => self.destroyed.insert(key_id),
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
            self.add_obstacle(item.item, item.obstacle);
        }
    }

    /// Records something that does not return.
    pub(super) fn add_obstacle(&mut self, name: String, reason: String) {
        self.obstacles.insert(name, reason);
    }

    /// Returns the users, roles, access keys and residency rules with this fate.
    pub(super) fn items(&self, fate: ItemFate) -> impl Iterator<Item = &String> {
        self.shared.get(&fate).into_iter().flatten()
    }

    /// Returns whether the Region has answered about a key.
    pub(super) fn mentions(&self, key_id: &str) -> bool {
        let sets =
            [&self.returning, &self.completing, &self.existing, &self.destroyed, &self.left, &self.without_material];
        self.obstacles.contains_key(key_id) || sets.iter().any(|keys| keys.contains(key_id))
    }

    /// Returns whether a key stays destroyed.
    pub(super) fn is_destroyed(&self, key_id: &str) -> bool {
        self.destroyed.contains(key_id)
    }

    /// Returns whether anything changes that an operator can see.
    pub(super) fn has_work(&self) -> bool {
        let changes_items =
            [ItemFate::Returns, ItemFate::Replaced, ItemFate::Deleted].map(|it| self.shared.contains_key(&it));
        !(self.returning.is_empty() && self.replaced.is_empty())
            || self.aliases + self.grants + self.imports + self.materials > 0
            || changes_items.contains(&true)
            || self.folder.as_ref().is_some_and(FolderReport::has_work)
    }

    /// Returns whether a key returns, or gets what it lacks or the backup's properties. `None` if it stays as it is.
    pub(super) fn changes(&self, key_id: &KeyId) -> Option<Fate> {
        let all =
            [(&self.returning, Fate::Returns), (&self.completing, Fate::Completes), (&self.replaced, Fate::Completes)];
        all.into_iter().find(|(keys, _)| keys.contains(key_id.as_str())).map(|(_, fate)| fate)
    }

    /// Returns whether everything returns that could.
    pub(super) fn is_complete(&self) -> bool {
        self.obstacles.is_empty()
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
            (&mut self.keep_deleted_imports, &plan.keep_deleted_imports),
            (&mut self.lacking_material, &plan.lacking_material),
        ] {
            reported.extend(planned.iter().filter(is_unsent).cloned());
        }
        self.aliases_left_out.extend(plan.aliases_left_out.difference(&self.alias_names).cloned());
        self.forbidden.extend(plan.forbidden.clone());
        self.obstacles
            .extend(plan.obstacles.iter().filter(|(name, _)| is_unsent(name)).map(|(a, b)| (a.clone(), b.clone())));
        self.grants_left_out = self.grants_left_out.max(plan.grants_left_out);
        self.from_earlier_version |= plan.from_earlier_version;
    }

    /// Returns the outcome of the command.
    ///
    /// # Errors
    /// Fails if something has not returned that the backup has and the cluster lacks.
    pub(super) fn outcome(&self) -> Result<(), Failure> {
        let Some((name, reason)) = self.obstacles.first_key_value() else { return Ok(()) };
        let others = match self.obstacles.len() - 1 {
            0 => String::new(),
            more => format!(" (and {more} more)"),
        };
        Err(Failure::failed(format!("the restore is incomplete: {name} has not returned: {reason}{others}")))
    }
}
