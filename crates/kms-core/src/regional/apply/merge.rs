//! The command that merges a source into the store. Its rows are the difference between the store and the merge, and a
//! plan shows the same rows.

use super::{Step, put};
use crate::recovery::merge::{Cell, Cells, KeyCells, Replica, keep_greater};
use crate::regional::{
    GrantRange, GrantRecord, KeyRecord, Lifecycle, Merge, NewMaterial, Property, RegionalChange, RegionalRefusal,
    RegionalState, Removal, Stamp,
};
use kms_types::{KeyId, limits};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// Most grants deleted by one command, whose rows the store writes as one batch.
const GRANTS_PER_COMMAND: usize = 1_000;

impl RegionalState {
    pub(super) fn merge(&self, body: &Merge) -> Step {
        let mut changes = self.merged_rows(&body.cells, body.grants)?;
        // Only its key set creates the resource of a multi-Region key.
        if body.cells.keys.keys().any(|key_id| key_id.is_multi_region() && self.key(key_id).is_none()) {
            return Err(RegionalRefusal::KeyNotFound);
        }
        for change in &mut changes {
            if let RegionalChange::PutMaterial(key_id, wanted) = change {
                let given = body.materials.iter().find(|it| it.0 == *key_id && it.1.material_id == wanted.material_id);
                wanted.clone_from(&given.ok_or(RegionalRefusal::MaterialNotFound)?.1);
            }
        }
        Ok(changes)
    }

    /// Returns the rows that a merge changes. Wrapped material is empty in them.
    pub(crate) fn merged_rows(&self, offer: &Cells, range: GrantRange) -> Step {
        let mut offer = offer.clone();
        let others = offer.keys.values().filter(|key| key.key_id().is_multi_region() && !offer.is_stored_replica);
        let succeeded: Vec<_> = others.filter_map(|key| self.succeeded_by(key)).collect();
        for (record, period) in &succeeded {
            // Earlier aliases and grants need no tombstones, unless the store has listed them since the successor began.
            // They also need them if further parts follow, which no longer show the succession.
            offer.keys.entry(record.key_id).and_modify(|key| key.listed = key.listed.max(key.replica().lineage.began));
            let revokes_all = period.contains(&self.stamps(record).listed) || range.until.is_some();
            let start = if revokes_all { Stamp::UNKNOWN } else { period.start };
            self.revocations_of(record, &(start..period.end)).for_each(|(removal, stamp)| offer.remove(removal, stamp));
        }
        let mut merged = self.cells_beside(&offer, range)?;
        for (record, period) in &succeeded {
            merged.keys.entry(record.key_id).and_modify(|key| key.drop_access_in(period));
        }
        merged.merge(offer);
        let revoked = merged
            .grants
            .iter()
            .filter(|((key_id, grant_id), grant)| self.grant(key_id, grant_id).is_some() && !merged.has_grant(grant));
        let revoked = revoked.map(|((key_id, grant_id), _)| RegionalChange::DeleteGrant(*key_id, *grant_id));
        let mut changes: Vec<_> = revoked.take(GRANTS_PER_COMMAND.saturating_add(1)).collect();
        if changes.len() > GRANTS_PER_COMMAND {
            return Ok(changes);
        }
        let (mut created, mut removals) = (BTreeSet::new(), merged.removals.clone());
        for key in merged.keys.values() {
            let rows = self.key_rows(key, &mut removals, range)?;
            if !rows.is_empty() {
                created.insert(key.key_id());
            }
            changes.extend(rows);
        }
        let exists = |key_id: &KeyId| self.key(key_id).is_some() || created.contains(key_id);
        for ((account, name), cell) in &merged.aliases {
            let (alias, stored) = (&cell.value.row, self.alias(account, name));
            if merged.has_alias(cell) && exists(&alias.target) {
                changes.extend((stored != Some(alias)).then(|| RegionalChange::PutAlias(Arc::clone(alias))));
            } else if stored.is_some() {
                changes.push(RegionalChange::DeleteAlias(*account, name.clone()));
                keep_greater(&mut removals, Removal::Alias(*account, name.clone()), cell.stamp);
            }
        }
        for ((key_id, grant_id), grant) in &merged.grants {
            if self.grant(key_id, grant_id).is_none() && merged.has_grant(grant) && exists(key_id) {
                changes.push(RegionalChange::PutGrant(Arc::clone(&grant.row)));
            }
        }
        for (key_id, (at, used)) in &merged.last_uses {
            if exists(key_id) && self.last_use(key_id).is_none_or(|known| known.at < *at) {
                changes.push(RegionalChange::PutLastUse(*key_id, Arc::new(used.clone())));
            }
        }
        let later = removals.into_iter().filter(|(removal, stamp)| self.removal(removal) < Some(*stamp));
        changes.extend(later.map(|(removal, stamp)| RegionalChange::PutRemoval(removal, stamp)));
        Ok(changes)
    }

    /// Returns a resource that has returned as a deleted replica, if these are the cells of its successor, and the period of
    /// that succession. The control log decides about the replicas since the resource's creation.
    pub(crate) fn succeeded_by(&self, offered: &KeyCells) -> Option<(&KeyRecord, Range<Stamp>)> {
        let record = self.key(&offered.key_id())?;
        let period = offered.replica().succession(Replica::of(record, &self.stamps(record)))?;
        (period.end <= Stamp::at(record.created_at)).then_some((record, period))
    }

    /// Returns the store's cells that an offer can change.
    fn cells_beside(&self, offer: &Cells, range: GrantRange) -> Result<Cells, RegionalRefusal> {
        let mut own = Cells::default();
        let listed = |key_id: &KeyId| self.key(key_id).map_or(Stamp::UNKNOWN, |record| self.stamps(record).listed);
        let named = offer.keys.values().flat_map(|key| key.removals().chain([Removal::Key(key.key_id())]));
        let named = named.chain(offer.aliases.keys().map(|(account, name)| Removal::Alias(*account, name.clone())));
        let named = named.chain(offer.grants.keys().map(|(key_id, grant_id)| Removal::Grant(*key_id, *grant_id)));
        for item in named.chain(offer.removals.keys().cloned()) {
            match &item {
                Removal::Key(key_id) | Removal::Tag(key_id, _) | Removal::Import(key_id, _) => {
                    let stored = self.key(key_id).filter(|_| !own.keys.contains_key(key_id));
                    stored.into_iter().for_each(|it| own.merge_key(KeyCells::of(it, &self.stamps(it))));
                }
                Removal::Alias(account, name) => {
                    self.alias(account, name).into_iter().for_each(|it| own.add_alias(it, listed(&it.target)));
                }
                Removal::Grant(key_id, grant_id) => {
                    self.grant(key_id, grant_id).into_iter().for_each(|it| own.add_grant(it, listed(key_id)));
                }
                Removal::Tombstones | Removal::Departure(_) => {}
            }
            self.removal(&item).into_iter().for_each(|stamp| own.remove(item.clone(), stamp));
        }
        for (key_id, offered) in &offer.keys {
            if own.keys.get(key_id).is_some_and(|stored| !stored.is_like(offered)) {
                return Err(RegionalRefusal::WrongKind);
            }
            // A source that lists more shows what was removed without a tombstone.
            let Some(record) = self.key(key_id).filter(|_| offered.listed > listed(key_id)) else { continue };
            let aliases = self.aliases_of(key_id).filter(|_| range.after.is_none());
            aliases.filter_map(|it| self.alias(&record.account, it)).for_each(|it| own.add_alias(it, listed(key_id)));
            let is_in_range = |grant: &&Arc<GrantRecord>| range.until.is_none_or(|last| grant.grant_id <= last);
            self.grants_of(key_id, range.after)
                .take_while(is_in_range)
                .for_each(|it| own.add_grant(it, listed(key_id)));
        }
        Ok(own)
    }

    /// Returns the rows that bring a key resource to its merged cells. Adds the tombstones that leave its stamps to `removals`.
    fn key_rows(&self, key: &KeyCells, removals: &mut BTreeMap<Removal, Stamp>, range: GrantRange) -> Step {
        let (key_id, mut key) = (key.key_id(), key.with_tombstones(|it| removals.get(it).copied()));
        let stored = self.key(&key_id).map(AsRef::as_ref);
        let destroyed = removals
            .get(&Removal::Key(key_id))
            .copied()
            .filter(|it| key.replica().is_destroyed(key.state.stamp, Some(*it)));
        if stored.is_none() && destroyed.is_some() {
            return Ok(Vec::new());
        }
        let own = stored.map(|it| Cell { stamp: self.stamps(it).of(&Property::State), value: it.lifecycle });
        key.state = merged_state(key.state, own, destroyed);
        if let (Some(stored), Lifecycle::Creating | Lifecycle::Deleting { .. }) = (stored, key.state.value) {
            // The store has kept its own key state.
            key.disable_order = self.stamps(stored).disable_order;
        }
        if range.until.is_some() {
            // Grants beyond the range are not compared yet.
            key.listed = stored.map_or(key.listed, |stored| self.stamps(stored).listed.min(key.listed));
        }
        let (mut record, mut stamps) = key.rows(stored);
        removals.extend(stamps.take_oldest_tombstones(&record));
        record.check_invariants().map_err(|_broken| RegionalRefusal::WrongKind)?;
        record.policy = self.shared_policy(&record.policy);
        let present = |record: &KeyRecord| -> BTreeSet<_> {
            record.materials.iter().filter(|it| it.is_present()).map(|it| it.material_id).collect()
        };
        let (before, after) = (stored.map(present).unwrap_or_default(), present(&record));
        let wanted =
            |id: &_| RegionalChange::PutMaterial(key_id, NewMaterial { material_id: *id, wrapped: Vec::new() });
        let mut rows: Vec<_> = after.difference(&before).map(wanted).collect();
        rows.extend(before.difference(&after).map(|id| RegionalChange::DeleteMaterial(key_id, *id)));
        // Another source may have a later request that lifts the date.
        let brought = record.dates().filter(|date| !self.has_date(date));
        rows.extend(brought.map(RegionalChange::PutSuspension));
        rows.extend(self.put_stamps(&record, stamps));
        rows.extend(
            (stored.is_none() && self.is_unreported(&key_id)).then_some(RegionalChange::DeleteUnreported(key_id)),
        );
        rows.extend((stored != Some(&record)).then(|| put(record)));
        Ok(rows)
    }
}

/// Returns the key state that the store gets. A merge begins no deletion and destroys no key: it gives the key a date,
/// which is then held.
fn merged_state(merged: Cell<Lifecycle>, stored: Option<Cell<Lifecycle>>, destroyed: Option<Stamp>) -> Cell<Lifecycle> {
    let value = match (stored, merged.value) {
        // The control log may have a proposal to remove the replica.
        (Some(fixed @ Cell { value: Lifecycle::Deleting { .. }, .. }), _) => return fixed,
        // Until a replica has its material, only its deletion can be scheduled.
        (Some(fixed @ Cell { value: Lifecycle::Creating, .. }), state)
            if !state.is_deletion() || merged.stamp < fixed.stamp =>
        {
            return fixed;
        }
        (_, Lifecycle::Deleting { deletion_date, window_days }) => {
            Lifecycle::PendingDeletion { deletion_date, window_days }
        }
        (_, Lifecycle::Enabled | Lifecycle::Disabled) if let Some(stamp) = destroyed => {
            let window_days = *limits::DELETION_WINDOW_DAYS.start();
            return Cell { stamp, value: Lifecycle::PendingDeletion { deletion_date: stamp.time(), window_days } };
        }
        (_, other) => other,
    };
    Cell { value, ..merged }
}
