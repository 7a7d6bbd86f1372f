//! What a restore changes in the Region's own rows of a key.

use super::step::Draft;
use super::{Consent, Fate, KeyReport, Obstacle, Offer, Present, Restorer, Step};
use crate::control::identity::{IdentityState, Meant};
use crate::control::{ControlState, FormatLevel, Holding, HoldingEnd, KeptProperties};
use crate::regional::{AliasRecord, GrantRecord, KeyRecord, Lifecycle, LocalMaterial, Restoration, RestoreKey};
use kms_types::{GrantId, KeyId, KeyMaterialId, KeySpec, Origin};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Most grants deleted by one command, whose rows the store writes as one batch.
const GRANTS_PER_COMMAND: usize = 1_000;
/// Most backups on record for a key: the newest one of each store.
const BACKUPS_MAX: usize = 8;

/// How a backup relates to what the Region has of a key.
#[derive(Clone, Copy, Debug)]
struct Age {
    /// The store has missed the backup's state.
    is_missed: bool,
    /// Moreover, neither this backup nor a later one of its store was restored. What the Region lacks was lost.
    is_news: bool,
    /// An earlier call has begun to restore this backup.
    continues: bool,
    /// The backup's properties replace those of the key resource.
    replaces: bool,
    /// Aliases and grants from before the backup that it lacks were deleted.
    prunes: bool,
}

impl Restorer {
    /// Plans the rows of a key. `record` is the key resource as it returns, and `existing` the one in the Region.
    pub(super) fn plan_rows(
        &self,
        offer: &Offer<'_>,
        record: &KeyRecord,
        existing: Option<&Arc<KeyRecord>>,
        present: &Present<'_>,
        report: &mut KeyReport,
    ) -> Option<Step> {
        let (key, regional) = (offer.key, present.regional);
        let before = existing.and_then(|_| regional.restoration(&record.key_id));
        let age = self.age(offer, existing, before, present.control);
        let mut body = RestoreKey::unchanged(existing, before, record);
        let materials = self.add_materials(&mut body, record, age, present.control, report);
        let level = present.control.format_level();
        body.record.settle_state(level);
        let is_skipped =
            |it: &&LocalMaterial| !(materials.contains(&it.material_id) || body.record.has_material(&it.material_id));
        let imports = key.record.materials.iter().filter(|version| version.import.is_some() && version.is_present());
        report.imports_left_out = imports.filter(is_skipped).count();
        let awaited_deletion = key.record.state().is_pending_deletion();
        if let Some(existing) = existing.filter(|_| key.part == 0) {
            self.complete(&mut body.record, existing, record, present.control);
            report.replaces =
                age.replaces && self.replace_properties(&mut body.record, record, awaited_deletion, level);
            let is_deleted =
                |version: &LocalMaterial| !version.is_present() && existing.has_material(&version.material_id);
            report.keeps_deleted_import = age.replaces && key.record.materials.iter().any(is_deleted);
        }
        let was_replaced = report.replaces && !body.record.state().is_pending_deletion();
        report.was_pending_deletion = awaited_deletion && (report.fate == Fate::Returns || was_replaced);
        if age.is_news && !self.terms.keys_only {
            self.add_aliases(&mut body, offer, age, present, report);
            self.add_grants(&mut body, offer, age, present, report);
            report.replaces |= !(body.dropped_aliases.is_empty() && body.dropped_grants.is_empty());
        }
        if report.replaces && offer.consent == Consent::Withheld {
            *report = KeyReport { obstacle: Some(Obstacle::Changed), ..KeyReport::new(record.key_id) };
            return None;
        }
        let keeps_times = level >= FormatLevel::COPIES;
        // Without the record, an older backup could bring back what this one shows as deleted.
        let always_records = keeps_times && !self.terms.is_current;
        if always_records && key.part > 0 && !age.continues {
            // The first part has not returned.
            return None;
        }
        // First and alone, because a named grant that was revoked may be in the way of its successor.
        if !body.dropped_grants.is_empty() {
            let dropped =
                RestoreKey { dropped_grants: body.dropped_grants, ..RestoreKey::unchanged(existing, before, record) };
            return Some(Step(Draft::Rows(Box::new(dropped), Vec::new())));
        }
        let has_changes = report.has_changes() || existing.is_none_or(|existing| **existing != body.record);
        if age.is_news && (has_changes || age.continues || always_records) {
            body.restoration = Some(self.restoration(before, !(key.more || self.terms.keys_only), keeps_times));
            body.last_use.clone_from(&key.last_use);
        }
        (has_changes || body.restoration.as_ref() != before).then(|| Step(Draft::Rows(Box::new(body), materials)))
    }

    fn age(
        &self,
        offer: &Offer<'_>,
        existing: Option<&Arc<KeyRecord>>,
        before: Option<&Restoration>,
        control: &ControlState,
    ) -> Age {
        let (origin, saved) = (self.terms.origin, &offer.key.record);
        let is_single = !saved.is_multi_region();
        // A key resource of a key set that has returned is younger than the backup.
        let is_younger = |existing: &Arc<KeyRecord>| !is_single && existing.created_at > saved.created_at;
        let is_missed = self.terms.missed_until.is_some() || existing.is_none_or(is_younger);
        let earlier = before.map_or(&[][..], |before| &before.backups);
        let continues = before.is_some_and(|it| !it.complete && it.backups.last().is_none_or(|last| *last == origin));
        // Earlier versions did not record which backup they restored.
        let is_seen = before.is_some_and(|it| it.backups.is_empty())
            || earlier.iter().any(|it| it.store_since == origin.store_since && it.taken_at >= origin.taken_at);
        let is_newest = earlier.iter().all(|it| it.taken_at <= origin.taken_at);
        // A later store has a single-Region key only after a restore, but multi-Region keys without their aliases and
        // grants. So its backup says nothing about those of an earlier store.
        let is_same_line = is_single || earlier.iter().all(|it| it.store_since == origin.store_since);
        // In a new cluster, a current backup is not compared with the changes that callers have made there.
        let lacks_only_lost = self.terms.is_current && !self.terms.new_cluster;
        let is_news = (is_missed || continues)
            && (continues || lacks_only_lost || (!is_seen && (is_newest || !is_single)))
            && saved.lifecycle != Lifecycle::Creating
            && !self.was_removed(&saved.key_id, control);
        let decides = is_news && is_newest && !self.terms.is_current && offer.consent != Consent::NotAsked;
        Age {
            is_missed,
            is_news,
            continues,
            // In the cluster that made the backup, the control log has later properties of multi-Region keys.
            replaces: decides && !continues && (is_single || self.terms.new_cluster),
            prunes: decides && is_same_line,
        }
    }

    /// Returns the record of the backups that have returned to a key, with this one last.
    fn restoration(&self, before: Option<&Restoration>, complete: bool, keeps_times: bool) -> Restoration {
        if !keeps_times {
            return Restoration { complete, backups: Vec::new() };
        }
        let mut backups = before.map(|before| before.backups.clone()).unwrap_or_default();
        backups.retain(|earlier| earlier.store_since != self.terms.origin.store_since);
        backups.push(self.terms.origin);
        backups.drain(..backups.len().saturating_sub(BACKUPS_MAX));
        Restoration { complete, backups }
    }

    /// Adds the versions that the key resource lacks. Returns those whose material must be stored.
    fn add_materials(
        &self,
        body: &mut RestoreKey,
        saved: &KeyRecord,
        age: Age,
        control: &ControlState,
        report: &mut KeyReport,
    ) -> Vec<KeyMaterialId> {
        let (exists, target) = (body.expected.is_some(), &mut body.record);
        let is_external = saved.origin == Origin::External;
        let offered = || saved.materials.iter().filter(|version| version.is_present());
        let added: Vec<KeyMaterialId> = match (saved.is_multi_region(), exists) {
            // Generated material of a multi-Region key comes from its key set.
            (true, _) if !is_external => return Vec::new(),
            (true, _) => {
                let is_wanted = |id: &KeyMaterialId| {
                    let is_here = exists && target.has_material(id);
                    !is_here && self.is_lost_import(&saved.key_id, id, saved, age, control)
                };
                let wanted: Vec<_> = offered().filter(|version| is_wanted(&version.material_id)).collect();
                wanted.iter().for_each(|version| import_again(target, version));
                wanted.iter().map(|version| version.material_id).collect()
            }
            (false, false) => offered().map(|version| version.material_id).collect(),
            (false, true) => {
                let is_shared = |version: &LocalMaterial| saved.material(&version.material_id).is_some();
                // Only symmetric keys have several versions.
                if saved.spec != KeySpec::SymmetricDefault
                    && !saved.materials.is_empty()
                    && !target.materials.iter().all(is_shared)
                {
                    report.obstacle = Some(Obstacle::OtherKey);
                    return Vec::new();
                }
                target.on_demand_rotations = target.on_demand_rotations.max(saved.on_demand_rotations);
                saved.materials.iter().filter_map(|version| merge_version(target, version, age.is_news)).collect()
            }
        };
        match is_external {
            true => report.imports = added.len(),
            false if exists => report.materials = added.len(),
            false => {}
        }
        // A key that could not stay disabled without its material gets its state back with it.
        let is_reset = (saved.lifecycle, target.lifecycle) == (Lifecycle::Disabled, Lifecycle::Enabled);
        if is_reset && is_external && !added.is_empty() && !target.waits_disabled(control.format_level()) {
            target.lifecycle = Lifecycle::Disabled;
        }
        added
    }

    /// Returns whether this Region lacks imported material of a multi-Region key without having deleted it.
    fn is_lost_import(
        &self,
        key_id: &KeyId,
        id: &KeyMaterialId,
        saved: &KeyRecord,
        age: Age,
        control: &ControlState,
    ) -> bool {
        let set = control.key_set(key_id);
        // Staged material that the key set does not have may have been withdrawn.
        if set.is_some_and(|set| set.material(id).is_none())
            && saved.material(id).is_some_and(LocalMaterial::is_pending)
        {
            return false;
        }
        // After several losses, the history cannot tell a lost import from a deleted one. A folder or an operator can.
        if self.terms.brought_back.contains(key_id) || self.terms.is_current && !self.terms.new_cluster {
            return true;
        }
        let last = self.holdings(key_id, control).rfind(|holding| holding.material_id == *id);
        match last.map(|holding| holding.ended) {
            None => age.is_missed,
            Some(None) => age.is_news,
            // A store reports the imports that it lacks after it has taken over.
            Some(Some((mark, HoldingEnd::ImportRemoved))) => {
                let is_loss = self.terms.missed_until.is_some_and(|until| mark.at >= until);
                age.is_news && (is_loss || mark.at < self.terms.origin.taken_at)
            }
            Some(Some((_, HoldingEnd::Withdrawn))) => false,
            Some(Some((_, HoldingEnd::ReplicaRemoved | HoldingEnd::KeyDeleted | HoldingEnd::KeyGivenUp))) => {
                set.is_none_or(|set| self.no_other_has(set, id, control))
            }
        }
    }

    /// Makes a multi-Region key usable whose current material is lost, so that it decrypts with the versions that have
    /// returned and can be rotated.
    fn complete(&self, target: &mut KeyRecord, existing: &KeyRecord, saved: &KeyRecord, control: &ControlState) {
        let Some(set) = control.key_set(&target.key_id).filter(|set| self.is_stuck(existing, set, control)) else {
            return;
        };
        let kept = set.holders.get(&self.region).and_then(|holder| holder.kept.clone());
        let Some(KeptProperties { properties, enabled }) = kept.or_else(|| KeptProperties::of(saved)) else { return };
        // Earlier versions create resources during a replay. Any other difference is a caller's change.
        if control.format_level() < FormatLevel::COPIES {
            (target.policy, target.policy_names) = (properties.policy.into(), properties.policy_names);
            (target.description, target.tags) = (properties.description, properties.tags);
        }
        target.lifecycle = if enabled { Lifecycle::Enabled } else { Lifecycle::Disabled };
    }

    /// Gives a key resource the properties of a newer backup. Returns whether that changes it.
    fn replace_properties(
        &self,
        target: &mut KeyRecord,
        saved: &KeyRecord,
        awaited_deletion: bool,
        level: FormatLevel,
    ) -> bool {
        let before = target.clone();
        // Without landmarks, the epoch in a new cluster depends on the time of the restore.
        if target.policy != saved.policy || !self.terms.new_cluster {
            (target.policy, target.policy_names) = (Arc::clone(&saved.policy), saved.policy_names);
        }
        target.description.clone_from(&saved.description);
        target.tags.clone_from(&saved.tags);
        target.rotation = saved.rotation;
        match target.lifecycle {
            Lifecycle::Creating | Lifecycle::Deleting { .. } => {}
            Lifecycle::PendingDeletion { .. } | Lifecycle::PendingReplicaDeletion { .. } if awaited_deletion => {}
            _ => target.lifecycle = saved.lifecycle,
        }
        for version in saved.materials.iter().filter(|it| it.is_present() && before.has_material(&it.material_id)) {
            import_again(target, version);
        }
        target.settle_state(level);
        *target != before
    }

    fn add_aliases(
        &self,
        body: &mut RestoreKey,
        offer: &Offer<'_>,
        age: Age,
        present: &Present<'_>,
        report: &mut KeyReport,
    ) {
        let (key, regional) = (offer.key, present.regional);
        for alias in &key.aliases {
            match regional.alias(&alias.account, &alias.name) {
                Some(known) if known.target == alias.target => continue,
                Some(known) if age.prunes && known.updated_at < alias.updated_at => {
                    body.dropped_aliases.push(Arc::clone(known))
                }
                Some(_) => {
                    report.aliases_left_out.push(alias.name.clone());
                    continue;
                }
                None => {}
            }
            report.aliases.push(alias.name.clone());
            body.aliases.push(Arc::clone(alias));
        }
        if age.prunes && key.part == 0 {
            let saved: BTreeSet<_> = key.aliases.iter().map(|alias| &alias.name).collect();
            let others = regional.aliases_of(&key.record.key_id).filter(|name| !saved.contains(name));
            let is_older = |alias: &&Arc<AliasRecord>| alias.updated_at < self.terms.origin.taken_at;
            let others = others.filter_map(|name| regional.alias(&key.record.account, name));
            body.dropped_aliases.extend(others.filter(is_older).cloned());
        }
    }

    fn add_grants(
        &self,
        body: &mut RestoreKey,
        offer: &Offer<'_>,
        age: Age,
        present: &Present<'_>,
        report: &mut KeyReport,
    ) {
        let (key, regional) = (offer.key, present.regional);
        // The parts have the grants in the order of their IDs.
        if age.prunes && (key.part == 0 || offer.grants_after.is_some()) {
            let saved: BTreeSet<GrantId> = key.grants.iter().map(|grant| grant.grant_id).collect();
            let is_in_part =
                |grant: &&Arc<GrantRecord>| !key.more || saved.last().is_some_and(|last| grant.grant_id <= *last);
            let known = regional.grants_of(&key.record.key_id, offer.grants_after).take_while(is_in_part);
            let revoked =
                known.filter(|it| it.created_at < self.terms.origin.taken_at && !saved.contains(&it.grant_id));
            body.dropped_grants = revoked.take(GRANTS_PER_COMMAND).map(|grant| grant.grant_id).collect();
        }
        for grant in key.grants.iter().filter(|grant| regional.grant(&grant.key_id, &grant.grant_id).is_none()) {
            let grant = GrantRecord { names: self.names(grant.names, present.control), ..GrantRecord::clone(grant) };
            if !self.is_same_grantee(&grant, present) {
                report.grants_left_out = report.grants_left_out.saturating_add(1);
            } else if regional.grant_like(&grant).is_none_or(|like| body.dropped_grants.contains(&like.grant_id)) {
                report.grants.push(grant.grant_id);
                body.grants.push(Arc::new(grant));
            }
        }
    }

    /// Returns whether the grantee is the principal that it was when the backup was made.
    fn is_same_grantee(&self, grant: &GrantRecord, present: &Present<'_>) -> bool {
        let Some(arn) = grant.grantee.arn().filter(|arn| !(present.in_principals_file)(arn)) else { return true };
        if self.terms.new_cluster && self.terms.landmarks.is_none() {
            // An empty directory lacks exactly the principals that a directory can have.
            return !IdentityState::default().lacks(arn);
        }
        !matches!(present.control.identities().meant(arn, grant.names), Meant::Gone { .. })
    }

    /// Returns whether the Region's replica was removed after the backup. One that was added again is a new one.
    fn was_removed(&self, key_id: &KeyId, control: &ControlState) -> bool {
        let mut ends = self.holdings(key_id, control).filter_map(|holding| holding.ended);
        ends.any(|(mark, end)| end == HoldingEnd::ReplicaRemoved && mark.at >= self.terms.origin.taken_at)
    }

    fn holdings<'a>(
        &'a self,
        key_id: &KeyId,
        control: &'a ControlState,
    ) -> impl DoubleEndedIterator<Item = &'a Holding> {
        let all = control.history(key_id).into_iter().flat_map(|history| &history.holdings);
        all.filter(|holding| holding.region == self.region)
    }
}

/// Marks imported material as present with the expiry and description of the backup.
fn import_again(target: &mut KeyRecord, saved: &LocalMaterial) {
    let version = target.materials.iter_mut().find(|version| version.material_id == saved.material_id);
    if let Some((import, saved)) = version.and_then(|version| version.import.as_mut()).zip(saved.import.as_ref()) {
        (import.present, import.expires_at) = (true, saved.expires_at);
        import.description.clone_from(&saved.description);
    }
}

/// Adds a version of the backup to a single-Region key. Returns its ID if its material must be stored.
fn merge_version(target: &mut KeyRecord, saved: &LocalMaterial, is_news: bool) -> Option<KeyMaterialId> {
    let Some(known) = target.materials.iter_mut().find(|version| version.material_id == saved.material_id) else {
        // Only a pending version can be deleted, so any other was lost.
        let place = if saved.is_pending() {
            let has_room = target.pending_material().is_none() && !target.materials.is_empty();
            (is_news && has_room).then_some(target.materials.len())?
        } else {
            let is_older = |version: &LocalMaterial| !version.is_pending() && version.created_at <= saved.created_at;
            let place = target.materials.iter().rposition(is_older).map_or(0, |older| older.saturating_add(1));
            (is_news || saved.is_present()).then_some(place)?
        };
        target.materials.insert(place, saved.clone());
        return saved.is_present().then_some(saved.material_id);
    };
    if let Some(import) = known.import.as_mut().filter(|import| import.pending && !saved.is_pending()) {
        import.pending = false;
        known.rotation = saved.rotation;
    }
    let returns = is_news && saved.is_present() && !known.is_present();
    if returns {
        import_again(target, saved);
    }
    returns.then_some(saved.material_id)
}
