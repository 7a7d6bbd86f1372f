//! What a restore changes in the Region's own rows: it offers the source's cells to the merge, and reports the difference.

use super::own_keys::needs_adoption;
use super::step::Draft;
use super::{Consent, KeyReport, Obstacle, Offer, Present, Restorer, Step};
use crate::control::identity::{IdentityState, Meant};
use crate::recovery::backup::KeyBackup;
use crate::recovery::legacy::{Kinship, obstacle_to_succession};
use crate::recovery::merge::{Cells, KeyCells, Replica};
use crate::regional::{
    AliasRecord, GrantRange, GrantRecord, KeyRecord, KeyStamps, Lifecycle, Merge, Property, RegionalBody,
    RegionalChange, RegionalState, Removal, Stamp,
};
use kms_types::{KeyId, KeyMaterialId, KeySpec, Origin};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Restorer {
    /// Plans tombstones. Returns a report for each key that they change, and the command.
    #[must_use]
    pub fn plan_removals(
        &self,
        removals: &[(Removal, Stamp)],
        regional: &RegionalState,
    ) -> (Vec<KeyReport>, Option<RegionalBody>) {
        let cells = Cells::of_removals(removals.iter().cloned().chain(self.deletions_of(removals)));
        let rows = regional.merged_rows(&cells, GrantRange::default()).unwrap_or_default();
        let mut reports = BTreeMap::new();
        for row in &rows {
            let key_id = match row {
                RegionalChange::PutKey(record) => Some(record.key_id),
                RegionalChange::PutSuspension(date) => Some(date.key_id),
                RegionalChange::DeleteGrant(key_id, _) | RegionalChange::DeleteMaterial(key_id, _) => Some(*key_id),
                RegionalChange::DeleteAlias(account, name) => regional.alias(account, name).map(|alias| alias.target),
                _ => None,
            };
            key_id
                .into_iter()
                .for_each(|it| reports.entry(it).or_insert_with(|| KeyReport::new(it)).add(row, regional));
        }
        reports.values_mut().for_each(KeyReport::settle);
        (reports.into_values().collect(), (!rows.is_empty()).then(|| cells.into()))
    }

    /// Returns a key as it is offered to this cluster: with stamps, and with the epochs that its names have here.
    pub(in crate::recovery) fn translated(&self, key: &KeyBackup, present: &Present<'_>) -> (KeyRecord, KeyStamps) {
        let key_id = key.record.key_id;
        let mut stamps = self.stamps_of(key, present.control);
        // Only here and for a renewed replica does a lineage begin.
        let lineage = Replica::of(&key.record, &stamps).continued_at(present.now);
        stamps.lineage = if key_id.is_multi_region() { lineage } else { None };
        if self.terms.new_cluster && needs_adoption(key, present.control) {
            stamps.mark_adopted();
        }

        let mut record = KeyRecord::clone(&key.record);
        self.follow_departure(&mut record, &mut stamps, present);
        let stored = present.regional.key(&key_id);
        record.policy_names = match stored.filter(|stored| self.terms.new_cluster && stored.policy == record.policy) {
            // The epoch in a new cluster depends on the time of the restore.
            Some(stored) => stored.policy_names,
            None => self.names(record.policy_names, present.control),
        };
        if self.terms.brought_back.contains(&key_id) {
            let (state, destroyed) = (stamps.of(&Property::State), self.destruction(&key_id, present));
            // The operator's request is a later key state than the destruction.
            if stored.is_none_or(|stored| present.regional.stamps(stored).is_destroyed(stored, destroyed)) {
                let last = state.max(destroyed.unwrap_or_default());
                stamps.own.insert(Property::State, last.replaced_at(present.now));
                record.lifecycle =
                    if record.state().is_pending_deletion() { Lifecycle::Disabled } else { record.lifecycle };
            }
        }
        (record, stamps)
    }

    /// Plans the rows of a key. `existing` is the Region's resource, unless that is of an earlier replica.
    pub(in crate::recovery) fn plan_rows(
        &self,
        offer: &Offer<'_>,
        (record, stamps): &(KeyRecord, KeyStamps),
        existing: Option<&Arc<KeyRecord>>,
        present: &Present<'_>,
        report: &mut KeyReport,
    ) -> Option<Step> {
        let (key, regional) = (offer.key, present.regional);
        let is_same = existing.is_some_and(|existing| existing.created_at == record.created_at);
        if is_same && self.is_superseded_by_store(&record.key_id) {
            return None;
        }
        let kinship = self.kinship(record, stamps, regional);
        let (mut cells, grants_left_out) = self.offered_cells(key, record, stamps, present);
        (cells.is_stored_replica, report.grants_left_out) = (kinship == Some(Kinship::Same), grants_left_out);
        if let Some(existing) = existing {
            cells.close_former(record.key_id, Replica::of(existing, &regional.stamps(existing)));
        }
        let question = existing.and_then(|existing| self.unexplained_import((record, stamps), existing, present));
        if let Some(obstacle) = question.or_else(|| obstacle_to_succession(&cells, kinship, offer.consent, present)) {
            report.obstacle = Some(obstacle);
            return None;
        }
        let dropped = regional.removal(&Removal::Tombstones);
        report.is_outdated = dropped.is_some_and(|dropped| dropped.time() >= self.terms.origin.taken_at);
        let lists = !(self.terms.keys_only || report.is_outdated);
        if !lists {
            (cells.aliases, cells.grants) = Default::default();
        }
        let cell = cells.keys.get_mut(&record.key_id)?;
        if !lists || offer.consent == Consent::NotAsked {
            cell.listed = Stamp::UNKNOWN;
        }
        let state_waits = existing.is_some_and(|it| self.settle(cell, (offer, record, stamps), it, present, report));
        if let Some(question) = existing.and_then(|existing| self.settle_dispute(cell, (record, existing), present)) {
            report.obstacle = Some(question);
            return None;
        }
        let until = key.grants.last().map(|grant| grant.grant_id).filter(|_| key.more);
        let grants = GrantRange { after: offer.grants_after, until };
        // A part that follows an unknown one shows no removals.
        if key.part > 0 && grants.after.is_none() || key.more && until.is_none() {
            cell.listed = Stamp::UNKNOWN;
        }
        let Ok(rows) = regional.merged_rows(&cells, grants) else {
            report.obstacle = Some(Obstacle::OtherKey);
            return None;
        };
        rows.iter().for_each(|row| report.add(row, regional));
        let materials: Vec<_> = rows
            .iter()
            .filter_map(|row| match row {
                RegionalChange::PutMaterial(_, material) => Some(material.material_id),
                _ => None,
            })
            .collect();
        count_materials(report, record, existing.or(regional.key(&record.key_id)), &materials);
        let has_other = |alias: &&Arc<AliasRecord>| {
            let is_taken = regional.alias(&alias.account, &alias.name).is_some_and(|it| it.target != alias.target);
            lists && is_taken && !report.aliases.contains(&alias.name)
        };
        report.aliases_left_out = key.aliases.iter().filter(has_other).map(|alias| alias.name.clone()).collect();
        if report.replaces && offer.consent == Consent::Withheld {
            *report = KeyReport::refused(record.key_id, Obstacle::Changed);
            return None;
        }
        if rows.is_empty() {
            return state_waits.then_some(Step(Draft::Reconcile));
        }
        let merge = Merge { cells, grants, materials: Vec::new() };
        Some(Step(Draft::Rows(Box::new(merge), materials.into_iter().map(|id| (record.key_id, id)).collect())))
    }

    /// Returns the cells of a [translated](Self::translated) key, and the number of its grants whose grantee is gone.
    pub(in crate::recovery) fn offered_cells(
        &self,
        key: &KeyBackup,
        record: &KeyRecord,
        stamps: &KeyStamps,
        present: &Present<'_>,
    ) -> (Cells, usize) {
        let grants = key.grants.iter().filter_map(|grant| self.translated_grant(grant, present)).collect();
        let offered = KeyBackup { record: Arc::new(record.clone()), grants, ..key.clone() };
        let mut cells = Cells::of_key(&offered, stamps);
        cells.grants.retain(|(key_id, grant_id), _| !(present.is_revoked)(&Removal::Grant(*key_id, *grant_id)));
        (cells, key.grants.len().saturating_sub(offered.grants.len()))
    }

    /// Plans the aliases that do not return, such as those of a deleted replica. They become tombstones, because they
    /// have left their earlier keys.
    pub(super) fn plan_orphaned_aliases(
        &self,
        offer: &Offer<'_>,
        present: &Present<'_>,
        report: &mut KeyReport,
    ) -> Option<Step> {
        let is_wanted = self.has_tombstones() && !self.terms.keys_only;
        let is_orphaned = |it: &&Arc<AliasRecord>| {
            let known = present.regional.alias(&it.account, &it.name).filter(|known| known.updated_at >= it.updated_at);
            known.is_none() || present.regional.key(&report.key_id).is_none()
        };
        let mut orphaned = offer.key.aliases.iter().filter(is_orphaned).peekable();
        orphaned.peek().filter(|_| is_wanted)?;
        let removal = |it: &Arc<AliasRecord>| (Removal::Alias(it.account, it.name.clone()), Stamp::at(it.updated_at));
        let cells = Cells::of_removals(orphaned.map(removal));
        let rows = present.regional.merged_rows(&cells, GrantRange::default()).ok().filter(|rows| !rows.is_empty())?;
        if offer.consent != Consent::Given && rows.iter().any(|row| matches!(row, RegionalChange::DeleteAlias(..))) {
            report.obstacle =
                report.obstacle.take().or((offer.consent == Consent::Withheld).then_some(Obstacle::Changed));
            return None;
        }
        rows.iter().for_each(|row| report.add(row, present.regional));
        Some(Step(Draft::Rows(Box::new(Merge { cells, ..Merge::default() }), Vec::new())))
    }

    /// Adapts the cells of a source to a key resource that exists. Returns whether its key state must wait for the material.
    fn settle(
        &self,
        cell: &mut KeyCells,
        (offer, record, stamps): (&Offer<'_>, &KeyRecord, &KeyStamps),
        existing: &KeyRecord,
        present: &Present<'_>,
        report: &mut KeyReport,
    ) -> bool {
        let regional = present.regional;
        let own = KeyCells::of(existing, &regional.stamps(existing));
        if offer.consent == Consent::NotAsked {
            cell.take_properties(&own);
        }
        if report.is_outdated {
            cell.keep_removable_of(&own);
        }
        if !record.is_multi_region() && !may_add_versions(offer.key, existing, present) {
            // A refused version keeps no revocation from the key.
            report.obstacle = Some(Obstacle::OtherKey);
            cell.keep_versions_of(&own);
        }
        self.settle_imports(cell, &own, (record, stamps), existing, present);
        let is_later = cell.state.stamp > regional.stamps(existing).of(&Property::State);
        // A resource becomes usable only after its material. The other cells do not wait for that.
        let state_waits = existing.lifecycle == Lifecycle::Creating && is_later && !cell.state.value.is_deletion();
        if state_waits {
            cell.state = own.state;
        }
        state_waits
    }

    /// Returns the latest destruction of a key that the store or the control log has on record.
    pub(super) fn destruction(&self, key_id: &KeyId, present: &Present<'_>) -> Option<Stamp> {
        // The control log keeps the millisecond only.
        let reported = self.destroyed.get(key_id).map(|at| Stamp::end_of(*at));
        present.regional.removal(&Removal::Key(*key_id)).max(reported)
    }

    /// Returns a grant with the epoch that its names have here; `None` if its grantee is no longer the same principal.
    fn translated_grant(&self, grant: &Arc<GrantRecord>, present: &Present<'_>) -> Option<Arc<GrantRecord>> {
        if let Some(stored) = present.regional.grant(&grant.key_id, &grant.grant_id) {
            return Some(Arc::clone(stored));
        }
        let names = self.names(grant.names, present.control);
        let is_same = match grant.grantee.arn().filter(|arn| !(present.in_principals_file)(arn)) {
            None => true,
            // An empty directory lacks exactly the principals that a directory can have.
            Some(arn) if self.terms.new_cluster && self.terms.landmarks.is_none() => {
                !IdentityState::default().lacks(arn)
            }
            Some(arn) => !matches!(present.control.identities().meant(arn, names), Meant::Gone { .. }),
        };
        is_same.then(|| Arc::new(GrantRecord { names, ..GrantRecord::clone(grant) }))
    }
}

/// Returns whether a source may add its versions to a single-Region key. A made-up one could otherwise choose the key's next
/// material.
fn may_add_versions(key: &KeyBackup, existing: &KeyRecord, present: &Present<'_>) -> bool {
    let (is_symmetric, is_imported) = (existing.spec == KeySpec::SymmetricDefault, existing.origin == Origin::External);
    let (versions, is_known) = (&key.record.materials, |id: &KeyMaterialId| existing.material(id).is_some());
    let takes_any = existing.materials.is_empty() || is_symmetric && is_imported;
    let shares_material = versions.iter().any(|it| it.is_present() && is_known(&it.material_id));
    let is_vouched = |id: &KeyMaterialId| is_known(id) || key.has_voucher(id, present.has_signed);
    // No request gives an asymmetric or HMAC key a second version, but two stores can each accept a first import.
    takes_any
        || shares_material && (is_symmetric || is_imported)
        || versions.iter().all(|it| is_vouched(&it.material_id))
}

/// Reports the versions that a merge brings, and the imports of the source that it leaves out.
fn count_materials(
    report: &mut KeyReport,
    record: &KeyRecord,
    existing: Option<&Arc<KeyRecord>>,
    materials: &[KeyMaterialId],
) {
    if record.origin == Origin::External {
        let is_left_out = |id| !(materials.contains(id) || existing.is_some_and(|it| it.has_material(id)));
        let imports = record.materials.iter().filter(|version| version.is_present());
        (report.imports, report.imports_left_out) =
            (materials.len(), imports.filter(|it| is_left_out(&it.material_id)).count());
    } else if existing.is_some() && !record.is_multi_region() {
        report.materials = materials.len();
    }
}
