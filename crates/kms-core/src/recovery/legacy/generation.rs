//! Reads the files that one store has written to a backup folder without stamps. Each record has its time, which becomes
//! the stamp of what the record changes.

use super::unstamped::{differences, is_recovered};
use crate::recovery::merge::Cells;
use crate::regional::{KeyRecord, KeyStamps, Lifecycle, Property, RegionalChange, RegionalState, Removal, Stamp};
use kms_types::{KeyId, KeyMaterialId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The files of one store so far.
#[derive(Clone, Debug)]
pub struct Generation {
    state: RegionalState,
    store_since: Timestamp,
    /// Whether no earlier store has written to the folder. Any later one may have begun with outdated rows.
    is_first: bool,
    /// The time of the first full backup, and its imports.
    start: Option<(Timestamp, BTreeSet<KeyMaterialId>)>,
}

impl Generation {
    /// Begins the generation of a store that exists since a time.
    #[must_use]
    pub fn new(store_since: Timestamp, is_first: bool) -> Self {
        Self { state: RegionalState::default(), store_since, is_first, start: None }
    }

    /// Adds a full backup. Its differences from the rows so far were made while the folder was away.
    pub fn full(&mut self, at: Timestamp, full: &RegionalState) {
        let is_start = self.start.is_none();
        self.start.get_or_insert_with(|| (at, imports(full)));
        // A missing key may be one whose creation the store has missed in a crash, so it leaves no tombstone.
        let exists = |key_id| full.key(key_id).is_some();
        let aliases =
            self.state.aliases().filter(|it| exists(&it.target) && full.alias(&it.account, &it.name).is_none());
        let aliases = aliases.map(|alias| RegionalChange::DeleteAlias(alias.account, alias.name.clone()));
        let grants =
            self.state.grants().filter(|it| exists(&it.key_id) && full.grant(&it.key_id, &it.grant_id).is_none());
        let grants = grants.map(|grant| RegionalChange::DeleteGrant(grant.key_id, grant.grant_id));
        let removed: Vec<_> = aliases.chain(grants).collect();
        for change in removed {
            self.change(at, &change, false);
        }
        full.rows().for_each(|row| self.change(at, &row, false));
        let is_first = is_start && self.is_first;
        for record in full.keys_after(None).filter(|_| is_first) {
            let stamps = super::stamps(record, at, self.store_since);
            self.put_stamps(record.key_id, stamps);
        }
    }

    /// Adds a changed row. `is_correction` says that it comes from the control log or a backup, and not from a caller.
    pub fn change(&mut self, at: Timestamp, change: &RegionalChange, is_correction: bool) {
        let tombstone = match change {
            RegionalChange::PutKey(record) => {
                let stamps = self.stamps_after(at, record, is_correction);
                self.put_stamps(record.key_id, stamps);
                None
            }
            // The key stays, so that an operator can bring it back.
            RegionalChange::DeleteKey(key_id) => return self.destroy(key_id),
            RegionalChange::PutAlias(alias) => {
                // A restore may delete an alias and then return it with its earlier time.
                let removal = Removal::Alias(alias.account, alias.name.clone());
                if let Some(removed) = self.state.removal(&removal) {
                    self.state.absorb(&RegionalChange::PutRemoval(removal, removed.min(Stamp::at(alias.updated_at))));
                }
                None
            }
            RegionalChange::DeleteAlias(account, name) => Some((Removal::Alias(*account, name.clone()), Stamp::at(at))),
            // The grant may have ended with its replica. The step keeps other Regions from taking that for a revocation.
            RegionalChange::DeleteGrant(key_id, grant_id) => {
                Some((Removal::Grant(*key_id, *grant_id), Stamp::at(at).next_step()))
            }
            _ => None,
        };
        if let Some((removal, stamp)) = tombstone {
            self.state.absorb(&RegionalChange::PutRemoval(removal, stamp));
        }
        self.state.absorb(change);
    }

    /// Returns what the files add up to.
    #[must_use]
    pub fn cells(&self) -> Cells {
        Cells::of_state(&self.state)
    }

    fn stamps_after(&self, at: Timestamp, record: &KeyRecord, is_correction: bool) -> KeyStamps {
        let Some(old) = self.state.key(&record.key_id).filter(|old| old.created_at == record.created_at) else {
            if !is_recovered(record, self.store_since) {
                return KeyStamps::since(Stamp::at(record.created_at));
            }
            let mut stamps = KeyStamps::default();
            stamps.outrank_deleted_replica(record.created_at);
            return stamps;
        };
        let mut stamps = self.state.stamps(old).into_owned();
        // No caller has chosen the state in which a replica becomes usable.
        let is_completed = old.lifecycle == Lifecycle::Creating && record.deletion().is_none();
        let is_automatic = |property: &Property| *property == Property::State && is_completed;
        for property in differences(old, record).into_iter().filter(|it| !is_correction && !is_automatic(it)) {
            let stamp = stamps.of(&property).replaced_at(at);
            stamps.own.insert(property, stamp);
        }
        // Only an operator brings a single-Region key back to the store that has destroyed it.
        let destroyed = self.state.removal(&Removal::Key(record.key_id)).filter(|_| !record.is_multi_region());
        if let Some(destroyed) = destroyed.filter(|destroyed| *destroyed >= stamps.of(&Property::State)) {
            stamps.own.insert(Property::State, destroyed.replaced_at(at));
        }
        stamps
    }

    /// Records a destruction that was due. Any other one went with its Region, or is on record in the control log.
    fn destroy(&mut self, key_id: &KeyId) {
        let Some(record) = self.state.key(key_id).filter(|record| record.state().is_pending_deletion()) else { return };
        let stamp = self.state.stamps(record).of(&Property::State).next_step();
        self.state.absorb(&RegionalChange::PutRemoval(Removal::Key(*key_id), stamp));
    }

    fn put_stamps(&mut self, key_id: KeyId, stamps: KeyStamps) {
        self.state.absorb(&RegionalChange::PutStamps(key_id, Arc::new(stamps)));
    }
}

/// The imports of multi-Region keys that a folder shows as lost: one store had them, and the next one began without them.
#[derive(Clone, Debug, Default)]
pub(crate) struct LostImports {
    /// When a store last began without each of them.
    pub(crate) times: BTreeMap<KeyMaterialId, Timestamp>,
    held: BTreeSet<KeyMaterialId>,
    newest_store: Timestamp,
}

impl LostImports {
    /// Adds the next generation.
    pub(crate) fn add(&mut self, generation: &Generation) {
        let Some((opened_at, first)) = &generation.start else { return };
        // A new store can report a missing import before it opens the folder.
        let began = if generation.store_since > self.newest_store { generation.store_since } else { *opened_at };
        self.times.extend(self.held.difference(first).map(|id| (*id, began)));
        self.held = imports(&generation.state);
        self.newest_store = self.newest_store.max(generation.store_since);
    }
}

/// Returns the imports that a store reports to the control log.
fn imports(state: &RegionalState) -> BTreeSet<KeyMaterialId> {
    let versions = state.multi_region_keys().filter_map(|key_id| state.key(key_id)).flat_map(|it| &it.materials);
    versions.filter(|it| it.import.is_some() && it.is_surely_present()).map(|it| it.material_id).collect()
}
