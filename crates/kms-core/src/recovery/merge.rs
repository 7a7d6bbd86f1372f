//! The one merge of everything that has a Region's keys: its store, backup files, folders, older copies, and the
//! control log's copy of properties.
//!
//! Each of them converts to [`Cells`]. [`Cells::merge`] takes the later stamp of each cell and the union of the
//! material, so it is commutative, associative and idempotent. What callers see is derived from the cells afterwards.

mod key;
mod successor;

pub(crate) use key::{Cell, KeyCells};
pub(crate) use successor::{Replica, later_replica};

use crate::control::{ControlState, KeptProperties, KeySet};
use crate::recovery::backup::KeyBackup;
use crate::regional::{
    AliasRecord, GrantRecord, KeyRecord, KeyStamps, LastUse, Property, RegionalState, Removal, Stamp,
};
use kms_types::{AccountId, AliasName, GrantId, KeyId, RegionName, Timestamp};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

/// How far a correct clock can be behind another one. A Region refuses signatures beyond it.
const SKEW_MAX: Duration = Duration::from_secs(5 * 60);

/// What one source knows about some or all keys of a Region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cells {
    pub(crate) keys: BTreeMap<KeyId, KeyCells>,
    pub(crate) aliases: BTreeMap<(AccountId, AliasName), Cell<Listed<AliasRecord>>>,
    pub(crate) grants: BTreeMap<(KeyId, GrantId), Listed<GrantRecord>>,
    pub(crate) last_uses: BTreeMap<KeyId, (Timestamp, LastUse)>,
    pub(crate) removals: BTreeMap<Removal, Stamp>,
    /// Whether an operator has decided that the source and the store have the same replica.
    pub(crate) is_stored_replica: bool,
}

/// An alias or grant, and the latest stamp at which a source had it; see [`KeyStamps::listed`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Listed<T> {
    pub(crate) seen: Stamp,
    pub(crate) row: Arc<T>,
}

impl Cells {
    /// Adds what another source knows.
    pub fn merge(&mut self, other: Self) {
        other.keys.into_values().for_each(|key| self.merge_key(key));
        other.aliases.into_iter().for_each(|(name, cell)| keep_greater(&mut self.aliases, name, cell));
        other.grants.into_iter().for_each(|(id, cell)| keep_greater(&mut self.grants, id, cell));
        other.last_uses.into_iter().for_each(|(key_id, used)| keep_greater(&mut self.last_uses, key_id, used));
        other.removals.into_iter().for_each(|(removal, stamp)| self.remove(removal, stamp));
    }

    /// Returns the cells of a whole state.
    #[must_use]
    pub fn of_state(state: &RegionalState) -> Self {
        let mut cells = Self::of_removals(state.removals().map(|(removal, stamp)| (removal.clone(), stamp)));
        for (record, last_use) in state.keys_with_last_uses() {
            cells.merge_key(KeyCells::of(record, &state.stamps(record).dated(record)));
            cells.last_uses.extend(last_use.map(|used| (record.key_id, (used.at, used.clone()))));
        }
        state.aliases().for_each(|alias| cells.add_alias(alias, cells.listed(&alias.target)));
        state.grants().for_each(|grant| cells.add_grant(grant, cells.listed(&grant.key_id)));
        cells
    }

    /// Returns the cells of a key, or of a part of one.
    #[must_use]
    pub fn of_key(key: &KeyBackup, stamps: &KeyStamps) -> Self {
        let mut cells = Self::default();
        cells.merge_key(KeyCells::of(&key.record, stamps));
        cells.last_uses.extend(key.last_use.iter().map(|used| (key.record.key_id, (used.at, used.clone()))));
        key.aliases.iter().for_each(|alias| cells.add_alias(alias, stamps.listed));
        key.grants.iter().for_each(|grant| cells.add_grant(grant, stamps.listed));
        cells
    }

    /// Returns the cells that the control log keeps of a key resource.
    #[must_use]
    pub fn of_kept(record: &KeyRecord, kept: &KeptProperties, stamps: &KeyStamps) -> Self {
        let mut cells = Self::default();
        cells
            .merge_key(KeyCells::of(&kept.applied_to(record), &KeyStamps { listed: Stamp::UNKNOWN, ..stamps.clone() }));
        cells
    }

    /// Returns the cells of a key resource with the rotation schedule of its key set.
    pub(crate) fn of_schedule(record: &KeyRecord, stamps: &KeyStamps, set: &KeySet) -> Self {
        let (mut cells, mut stamps) = (Self::default(), stamps.clone());
        stamps.own.insert(Property::Rotation, Stamp::at(set.rotation_set_at));
        cells.merge_key(KeyCells::of(&KeyRecord { rotation: set.rotation, ..record.clone() }, &stamps));
        cells
    }

    /// Returns the cells of a new replica, for a store that still has the `former` one. They replace everything from before
    /// the new replica began. Imported material from that time stays only if the store `keeps_imports`.
    pub(crate) fn of_successor(
        former: &KeyRecord,
        kept: &KeptProperties,
        stamps: &KeyStamps,
        keeps_imports: bool,
    ) -> Self {
        let mut stamps = KeyStamps { base: stamps.base.max(stamps.listed), ..stamps.clone() };
        for version in former.materials.iter().filter(|it| !keeps_imports && it.import.is_some() && it.is_present()) {
            stamps.own.entry(Property::Import(version.material_id)).or_insert(stamps.listed);
        }
        let mut cells = Self::default();
        cells.merge_key(KeyCells::of(&kept.applied_to(former), &stamps));
        cells
    }

    /// Returns cells that are tombstones only.
    #[must_use]
    pub fn of_removals(removals: impl IntoIterator<Item = (Removal, Stamp)>) -> Self {
        let mut cells = Self::default();
        removals.into_iter().for_each(|(removal, stamp)| cells.remove(removal, stamp));
        cells
    }

    /// Returns the keys as a backup has them, with the key sets in `sets`, and the tombstones. It includes destroyed
    /// keys, which an operator can bring back.
    #[must_use]
    pub fn into_rows(self, sets: &ControlState) -> (Vec<KeyBackup>, BTreeMap<Removal, Stamp>) {
        let (mut keys, mut removals) = (BTreeMap::new(), self.removals.clone());
        for (key_id, cells) in &self.keys {
            let (record, mut stamps) = cells.with_tombstones(|it| self.removals.get(it).copied()).rows(None);
            removals.extend(stamps.take_oldest_tombstones(&record));
            let key = KeyBackup {
                last_use: self.last_uses.get(key_id).map(|(_, used)| used.clone()),
                set: sets.key_set(key_id).cloned(),
                ..KeyBackup::of_resource(&Arc::new(record), Some(stamps), None)
            };
            keys.insert(*key_id, key);
        }
        for cell in self.aliases.values() {
            let alias = &cell.value.row;
            match keys.get_mut(&alias.target).filter(|_| self.has_alias(cell)) {
                Some(key) => key.aliases.push(Arc::clone(alias)),
                None => keep_greater(&mut removals, Removal::Alias(alias.account, alias.name.clone()), cell.stamp),
            }
        }
        for grant in self.grants.values().filter(|grant| self.has_grant(grant)) {
            keys.entry(grant.row.key_id).and_modify(|key| key.grants.push(Arc::clone(&grant.row)));
        }
        (keys.into_values().collect(), removals)
    }

    pub(crate) fn merge_key(&mut self, key: KeyCells) {
        match self.keys.entry(key.key_id()) {
            Entry::Vacant(place) => drop(place.insert(key)),
            Entry::Occupied(mut known) => known.get_mut().merge(key),
        }
    }

    pub(crate) fn add_alias(&mut self, alias: &Arc<AliasRecord>, listed: Stamp) {
        let stamp = Stamp::at(alias.updated_at);
        let value = Listed { seen: stamp.max(listed), row: Arc::clone(alias) };
        keep_greater(&mut self.aliases, (alias.account, alias.name.clone()), Cell { stamp, value });
    }

    pub(crate) fn add_grant(&mut self, grant: &Arc<GrantRecord>, listed: Stamp) {
        let value = Listed { seen: Stamp::at(grant.created_at).max(listed), row: Arc::clone(grant) };
        keep_greater(&mut self.grants, (grant.key_id, grant.grant_id), value);
    }

    pub(crate) fn remove(&mut self, removal: Removal, stamp: Stamp) {
        keep_greater(&mut self.removals, removal, stamp);
    }

    pub(crate) fn has_alias(&self, cell: &Cell<Listed<AliasRecord>>) -> bool {
        let alias = &cell.value.row;
        let removed = self.removals.get(&Removal::Alias(alias.account, alias.name.clone()));
        removed.is_none_or(|removed| *removed <= cell.stamp) && cell.value.seen >= self.listed(&alias.target)
    }

    pub(crate) fn has_grant(&self, grant: &Listed<GrantRecord>) -> bool {
        let GrantRecord { key_id, grant_id, .. } = *grant.row;
        !self.removals.contains_key(&Removal::Grant(key_id, grant_id)) && grant.seen >= self.listed(&key_id)
    }

    pub(crate) fn listed(&self, key_id: &KeyId) -> Stamp {
        self.keys.get(key_id).map_or(Stamp::UNKNOWN, |key| key.listed)
    }
}

/// Returns the time for the stamps of a request. It is not before the last time that the control log has from this
/// Region, so that a new machine with a slow clock does not lose against the store that it replaces.
#[must_use]
pub fn stamp_time(now: Timestamp, region: &RegionName, control: &ControlState) -> Timestamp {
    let signed = control.checkpoints(region).last().map(|checkpoint| checkpoint.signature.at);
    // A time further ahead is from a clock that had leapt, under which the Region accepted no request.
    signed.filter(|at| *at <= now.plus(SKEW_MAX)).map_or(now, |at| at.max(now))
}

pub(crate) fn keep_greater<K: Ord, V: Ord>(map: &mut BTreeMap<K, V>, key: K, value: V) {
    match map.entry(key) {
        Entry::Vacant(place) => drop(place.insert(value)),
        Entry::Occupied(mut known) if *known.get() < value => drop(known.insert(value)),
        Entry::Occupied(_) => {}
    }
}
