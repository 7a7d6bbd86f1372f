//! What a restore reads, and the order in which it returns. The command, the node and the simulation all follow it.

use super::departure::has_departed;
use crate::control::{ControlChange, ControlState, KeySet, MaterialVersion, SealedBox};
use crate::recovery::backup::{KeyBackup, SharedBackup, Vouchers};
use crate::recovery::legacy::{Generation, LostImports};
use crate::recovery::merge::{Cells, KeyCells, Replica, keep_greater};
use crate::regional::{Lifecycle, Property, RegionalChange, RegionalState, Removal, Stamp};
use kms_types::{GrantId, KeyId, KeyMaterialId, RegionName, Timestamp};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most keys, tombstones and shared parts in one batch. Shared parts return one after another.
const KEYS_PER_BATCH: usize = 256;
const REMOVALS_PER_BATCH: usize = 1_000;
const SHARED_PER_BATCH: usize = 5;

/// A backup file, or the merge of a folder's files, without the material.
#[derive(Clone, Debug, Default)]
pub struct Source {
    /// The keys, each with all its grants. If a folder may have different replicas of a key, they follow each other, the
    /// latest first.
    pub keys: Vec<KeyBackup>,
    /// The tombstones.
    pub removals: BTreeMap<Removal, Stamp>,
    /// In a folder without stamps: when a store last began without an import that the store before it had. That explains
    /// why the Region has reported the import as missing.
    pub lost_imports: BTreeMap<KeyMaterialId, Timestamp>,
}

/// What returns together. A batch may begin once the one before it is complete.
#[derive(Clone, Debug)]
pub enum Batch<'a> {
    /// Parts of a state of users, roles and residency rules, which return in order.
    Shared(&'a SharedBackup, Vec<SharedBackup>),
    /// All parts of that state have returned.
    EndOfShared(&'a SharedBackup),
    /// Tombstones.
    Removals(Vec<(Removal, Stamp)>),
    /// Parts of different keys, each with the last grant of the part before it.
    Keys(Vec<(KeyBackup, Option<GrantId>)>),
}

impl Source {
    /// Returns whether the source itself has the destruction of one of its keys.
    #[must_use]
    pub fn has_destroyed(&self, key: &KeyBackup) -> bool {
        let recorded = self.removals.get(&Removal::Key(key.record.key_id)).copied();
        let destroyed = recorded.max(unrecorded_destruction(key));
        key.stamps.as_ref().is_some_and(|stamps| stamps.is_destroyed(&key.record, destroyed))
    }

    /// Returns whether the source itself shows that one of its replicas has left with the Region.
    #[must_use]
    pub fn has_departed(&self, key: &KeyBackup) -> bool {
        let departure = self.removals.get(&Removal::Departure(key.record.key_id));
        departure.is_some_and(|departure| has_departed(&key.record, *departure))
    }

    /// Adds the tombstones of another source.
    pub fn add_removals(&mut self, other: &Self) {
        other.removals.iter().for_each(|(removal, stamp)| keep_greater(&mut self.removals, removal.clone(), *stamp));
    }

    /// Returns the batches of a restore. Principals come first, because they decide whom names mean. Tombstones precede
    /// keys, so that an interrupted restore has granted nothing that the source shows as revoked. Each directory comes
    /// with [`super::Restorer::needs_shared`]; without that need, only its withdrawals are offered. `brought_back` names
    /// the destroyed keys that an operator wants back.
    pub fn batches<'a>(
        &'a self,
        shared: impl IntoIterator<Item = (&'a SharedBackup, bool)>,
        new_cluster: bool,
        brought_back: &BTreeSet<KeyId>,
    ) -> impl Iterator<Item = Batch<'a>> {
        let shared = shared.into_iter().flat_map(move |(state, is_needed)| {
            let stages = match (new_cluster, is_needed) {
                (true, _) => state.stages().into(),
                (false, true) => state.stages_for_own_cluster().into(),
                (false, false) => vec![state.withdrawals()],
            };
            let parts = stages
                .into_iter()
                .flat_map(|stage| stage.chunks(SHARED_PER_BATCH).map(<[_]>::to_vec).collect::<Vec<_>>());
            parts.map(|parts| Batch::Shared(state, parts)).chain(is_needed.then_some(Batch::EndOfShared(state)))
        });
        let is_alive = |key: &&KeyBackup| !self.has_destroyed(key) || brought_back.contains(&key.record.key_id);
        let ids: BTreeSet<KeyId> = self.keys.iter().filter(is_alive).map(|key| key.record.key_id).collect();
        // The aliases of a destroyed key have left their earlier keys.
        let orphaned = self.keys.iter().filter(|key| !is_alive(key)).flat_map(|key| &key.aliases);
        let orphaned = orphaned.map(|it| (Removal::Alias(it.account, it.name.clone()), Stamp::at(it.updated_at)));
        let unrecorded =
            self.keys.iter().filter_map(|key| Some((Removal::Key(key.record.key_id), unrecorded_destruction(key)?)));
        let is_void = |removal: &Removal| matches!(removal, Removal::Key(key_id) if ids.contains(key_id));
        let removals: Vec<_> = self
            .removals
            .iter()
            .map(|(it, at)| (it.clone(), *at))
            .chain(unrecorded)
            .filter(|(it, _)| !is_void(it))
            .chain(orphaned)
            .collect();
        let removals: Vec<_> = removals.chunks(REMOVALS_PER_BATCH).map(|some| Batch::Removals(some.to_vec())).collect();
        // An older copy may still have a destroyed key, and a caller may keep it. It then needs its last properties.
        let distinct = self.keys.chunk_by(|one, next| one.record.key_id != next.record.key_id);
        shared.chain(removals).chain(distinct.flat_map(|keys| keys.chunks(KEYS_PER_BATCH)).flat_map(key_batches))
    }
}

/// Returns the tombstone that a store was about to write. The control log had deleted the replica when the backup was made.
fn unrecorded_destruction(key: &KeyBackup) -> Option<Stamp> {
    let mut holders = key.set.iter().flat_map(|set| set.holders.values());
    let is_held = holders.any(|holder| holder.added_at == key.record.created_at);
    if is_held || !matches!(key.record.lifecycle, Lifecycle::Deleting { .. }) || !key.record.is_multi_region() {
        return None;
    }
    Some(key.stamps.as_ref()?.of(&Property::State).next_step())
}

/// Returns the first parts of all keys, then the second ones, and so on.
fn key_batches<'a>(keys: &[KeyBackup]) -> Vec<Batch<'a>> {
    let mut rounds: BTreeMap<u32, Vec<_>> = BTreeMap::new();
    for key in keys {
        let mut after = None;
        for part in key.clone().into_parts() {
            let last = part.grants.last().map(|grant| grant.grant_id);
            rounds.entry(part.part).or_default().push((part, std::mem::replace(&mut after, last)));
        }
    }
    rounds.into_values().map(Batch::Keys).collect()
}

/// Adds a directory to those of a folder, of which the latest of each group stays, oldest first. Without a revision, the one
/// that is added last decides. Disk images can give a group two histories, so the last state of each history stays.
pub fn keep_latest<T>(all: &mut Vec<T>, new: T, state: impl Fn(&T) -> &SharedBackup) {
    all.push(new);
    all.sort_by_key(|it| state(it).directory.revision());
    all.reverse();
    let group = |it: &T| state(it).directory.revision().map(|revision| revision.group_epoch);
    all.dedup_by(|earlier, later| {
        group(earlier) == group(later) && (group(later).is_none() || state(later).may_follow(state(earlier)))
    });
    all.reverse();
}

/// The merge of a folder's files so far.
#[derive(Clone, Debug, Default)]
pub struct FolderMerge {
    cells: Cells,
    /// Keys that may be other replicas than those before them. A restore [asks](super::Kinship) about them.
    apart: Vec<Cells>,
    sets: ControlState,
    vouchers: BTreeMap<KeyId, Vouchers>,
    lost_imports: LostImports,
}

/// A full backup with the changes after it, as the store has applied them.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    rows: RegionalState,
    /// The keys, aliases and grants as they were at their deletion. A restore may return a key with older properties
    /// afterwards.
    deleted: Cells,
}

impl Replay {
    /// Applies a row. Whatever it deletes stays a cell, because only tombstones say what may return. A key whose
    /// destruction becomes void needs the aliases and grants that were deleted with it.
    pub fn absorb(&mut self, change: &RegionalChange) {
        let Self { rows, deleted } = self;
        let listed = |key_id: &KeyId| rows.key(key_id).map_or(Stamp::UNKNOWN, |record| rows.stamps(record).listed);
        match change {
            RegionalChange::DeleteKey(key_id) => {
                rows.key(key_id).into_iter().for_each(|it| deleted.merge_key(KeyCells::of(it, &rows.stamps(it))));
            }
            RegionalChange::DeleteAlias(account, name) => {
                rows.alias(account, name).into_iter().for_each(|it| deleted.add_alias(it, listed(&it.target)));
            }
            RegionalChange::DeleteGrant(key_id, grant_id) => {
                rows.grant(key_id, grant_id).into_iter().for_each(|it| deleted.add_grant(it, listed(key_id)));
            }
            _ => {}
        }
        if !matches!(change, RegionalChange::DeleteKey(_) | RegionalChange::DeleteStamps(_)) {
            rows.absorb(change);
        }
    }

    /// Returns the rows.
    #[must_use]
    pub const fn state(&self) -> &RegionalState {
        &self.rows
    }

    /// Returns the cells. Without the full backup, the changes list only some aliases and grants of each key.
    #[must_use]
    pub fn cells(&self, has_full: bool) -> Cells {
        let (mut cells, mut deleted) = (Cells::of_state(&self.rows), self.deleted.clone());
        // Only `listed` keeps the aliases and grants of a former replica from a new one, and it may be reset below.
        deleted.aliases.retain(|_, alias| alias.value.seen >= cells.listed(&alias.value.row.target));
        deleted.grants.retain(|(key_id, _), grant| grant.seen >= cells.listed(key_id));
        cells.merge(deleted);
        cells.keys.values_mut().filter(|_| !has_full).for_each(|key| key.listed = Stamp::UNKNOWN);
        cells
    }
}

impl FolderMerge {
    /// Adds what some files know.
    pub fn add(&mut self, cells: Cells) {
        let left = self.cells.merge_replicas(cells);
        let left = self.apart.iter_mut().fold(left, |left, known| known.merge_replicas(left));
        self.apart.extend(Some(left).filter(|left| !left.keys.is_empty()));
    }

    /// Adds the next generation without stamps.
    pub fn add_generation(&mut self, generation: &Generation) {
        self.lost_imports.add(generation);
        self.add(generation.cells());
    }

    /// Adds the vouchers of a key.
    pub fn add_vouchers(&mut self, key_id: KeyId, vouchers: &Vouchers) {
        if !vouchers.is_empty() {
            self.vouchers.entry(key_id).or_default().extend(vouchers.clone());
        }
    }

    /// Adds a state of a key set. An older copy writes sets that lack later versions, so every version stays that was
    /// ever activated, and so does the later rotation schedule.
    pub fn add_key_set(&mut self, set: Arc<KeySet>) {
        let activated = |set: &KeySet| set.materials.iter().filter(|it| it.activation.is_some()).count();
        let progress = |set: &KeySet| (set.epoch, activated(set), set.current().map(|it| it.created_at));
        let (mut set, other) = match self.sets.key_set(&set.key_id).cloned() {
            Some(known) if progress(&known) > progress(&set) => (known, set),
            Some(known) => (set, known),
            None => (Arc::clone(&set), set),
        };
        if other.disable_order > set.disable_order {
            Arc::make_mut(&mut set).disable_order = other.disable_order;
        }
        if other.rotation_set_at > set.rotation_set_at {
            let set = Arc::make_mut(&mut set);
            (set.rotation, set.rotation_set_at) = (other.rotation, other.rotation_set_at);
        }
        for version in other.materials.iter().filter(|version| version.activation.is_some()) {
            if set.material(&version.material_id).is_some_and(|known| known.activation.is_some()) {
                continue;
            }
            let set = Arc::make_mut(&mut set);
            let empty = |region: &RegionName| (region.clone(), SealedBox { source: region.clone(), bytes: Vec::new() });
            let boxes = set.holders.keys().filter(|_| !set.is_external()).map(empty).collect();
            set.materials.retain(|known| known.material_id != version.material_id);
            set.insert(MaterialVersion { boxes, imported_by: BTreeSet::new(), ..version.clone() });
            set.settle_overtaken(set.staged().map(|it| it.material_id));
        }
        self.sets.absorb(&ControlChange::PutKeySet(set));
    }

    /// Returns the source.
    #[must_use]
    pub fn finish(self) -> Source {
        let (mut keys, mut removals) = self.cells.into_rows(&self.sets);
        for mut cells in self.apart {
            cells.merge(Cells::of_removals(removals));
            let more;
            (more, removals) = cells.into_rows(&self.sets);
            keys.extend(more);
            let began = |key: &KeyBackup| {
                let stamps = key.stamps.as_ref().filter(|it| it.base != Stamp::UNKNOWN)?;
                Some(Replica::of(&key.record, stamps).lineage.began)
            };
            keys.sort_by_key(|key| (key.record.key_id, Reverse(began(key))));
        }
        for key in &mut keys {
            key.vouchers = self.vouchers.get(&key.record.key_id).cloned().unwrap_or_default();
        }
        Source { keys, removals, lost_imports: self.lost_imports.times }
    }
}
