//! The rules of the backup folder: which commands need it, and which state its files add up to.
//!
//! A folder has one *generation* for each store that has written to it without losing a change. An empty disk or an
//! older copy begins a new one. A generation is a sequence of full backups and changed rows.
//!
//! The first generation counts as it ended. A later one starts from rows that may be outdated, so only its changes
//! count, property by property. The result has every acknowledged change, whichever store acknowledged it.

use crate::backup::KeyBackup;
use crate::control::{ControlBody, ControlChange, ControlState, KeySet, MaterialVersion, SealedBox};
use crate::regional::{Amendment, KeyRecord, Lifecycle, RegionalBody, RegionalChange, RegionalState, RowChange};
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl RegionalBody {
    /// Returns whether the command creates a key or key material that the loss of this Region's disk would destroy.
    /// Installed material is also in the control log, and restored material is in a backup.
    #[must_use]
    pub const fn adds_material(&self) -> bool {
        matches!(
            self,
            Self::AdmitMaterial
                | Self::CreateKey(_)
                | Self::RotateMaterial(_)
                | Self::ImportMaterial(_)
                | Self::RotateToImported { .. }
        )
    }

    /// Returns whether the command takes properties from the control log or a backup, where they may be older than in
    /// the folder. See [`Fold::absorb_correction`].
    #[must_use]
    pub const fn is_correction(&self) -> bool {
        matches!(self, Self::AdoptProperties(_) | Self::WithholdMaterial { .. } | Self::RestoreKey(_))
    }
}

impl ControlBody {
    /// Returns whether the command creates a key or key material in the proposing Region.
    #[must_use]
    pub const fn adds_material(&self) -> bool {
        matches!(self, Self::CreateKeySet(_) | Self::StageMaterial(_) | Self::OfferImportedMaterial(_))
    }
}

/// Adds up the files of a backup folder, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Fold {
    /// The state of the store that wrote the latest generation.
    store: RegionalState,
    /// Whether that generation has had a full backup.
    has_full: bool,
    /// The sum of all generations; `None` while that is the store's state.
    sum: Option<RegionalState>,
    /// Destroyed keys as they were last.
    destroyed: BTreeMap<KeyId, Arc<KeyRecord>>,
    /// Single-Region keys that an older copy has added to the sum. The files with their destruction may be gone.
    from_copy: BTreeSet<KeyId>,
}

impl Fold {
    /// Ends a generation. The following files are from another store.
    pub fn next_generation(&mut self) {
        let ended = std::mem::take(&mut self.store);
        self.sum.get_or_insert(ended);
        self.has_full = false;
    }

    /// Adds a full backup. Its differences from the rows so far are changes that were made while the folder was away.
    pub fn full(&mut self, state: RegionalState) {
        let before = std::mem::replace(&mut self.store, state);
        let had_full = std::mem::replace(&mut self.has_full, true);
        let gone = before.keys_after(None).filter(|it| self.store.key(&it.key_id).is_none() && !is_released(it));
        self.destroyed.extend(gone.map(|record| (record.key_id, Arc::clone(record))));
        let Some(sum) = &mut self.sum else { return };
        if had_full {
            before.amendments_to(&self.store).into_iter().for_each(|amendment| replay(sum, amendment));
            return;
        }
        for record in self.store.keys_after(None) {
            let (is_new, destroyed) = (sum.key(&record.key_id).is_none(), self.destroyed.get(&record.key_id));
            if destroyed.is_some() && (record.is_multi_region() || !is_new) {
                continue;
            }
            replay_key(sum, None, destroyed.and_then(|last| revived(last, None, record)).as_ref().unwrap_or(record));
            if is_new {
                self.from_copy.extend(Some(record.key_id).filter(|key_id| !key_id.is_multi_region()));
                let names = self.store.aliases_of(&record.key_id);
                for alias in names.filter_map(|name| self.store.alias(&record.account, name)) {
                    if sum.alias(&alias.account, &alias.name).is_none() {
                        sum.absorb(&RegionalChange::PutAlias(Arc::clone(alias)));
                    }
                }
                // The grants of a destroyed key have ended, and the copy may have revoked ones.
                let grants = self.store.grants_of(&record.key_id, None).filter(|_| destroyed.is_none());
                grants.for_each(|grant| sum.absorb(&RegionalChange::PutGrant(Arc::clone(grant))));
            }
        }
    }

    /// Adds a changed row.
    pub fn absorb(&mut self, change: &RegionalChange) {
        let deleted = if let RegionalChange::DeleteKey(key_id) = change { self.store.key(key_id) } else { None };
        if deleted.is_some_and(|record| is_released(record)) {
            self.sum.get_or_insert_with(|| self.store.clone());
        }
        // A store destroys a key without a waiting period only if the control log has its destruction on record.
        let is_recorded =
            deleted.is_some_and(|it| self.from_copy.remove(&it.key_id) && !it.state().is_pending_deletion());
        match (&mut self.sum, change) {
            (Some(sum), RegionalChange::PutKey(record)) => {
                let from = self.store.key(&record.key_id);
                let revived = self.destroyed.get(&record.key_id).and_then(|last| revived(last, from, record));
                replay_key(sum, from, revived.as_ref().unwrap_or(record));
            }
            (Some(sum), RegionalChange::DeleteKey(_)) if !is_recorded => {
                deleted.iter().for_each(|it| replay_destruction(sum, it))
            }
            (Some(sum), other) => sum.absorb(other),
            (None, _) => {}
        }
        self.destroyed.extend(deleted.filter(|it| !is_released(it)).map(|it| (it.key_id, Arc::clone(it))));
        self.store.absorb(change);
    }

    /// Adds a key resource that no caller has changed. It replaces no property from an earlier generation.
    pub fn absorb_correction(&mut self, record: &Arc<KeyRecord>) {
        let is_destroyed =
            |sum: &RegionalState| sum.key(&record.key_id).is_none() && self.store.key(&record.key_id).is_some();
        if let Some(sum) = self.sum.as_mut().filter(|sum| !is_destroyed(sum)) {
            replay_key(sum, None, record);
        }
        if self.store.key(&record.key_id).is_none() {
            // An operator has brought the key back.
            self.destroyed.remove(&record.key_id);
        }
        self.store.absorb(&RegionalChange::PutKey(Arc::clone(record)));
    }

    /// Returns every key, alias and grant as it was last.
    #[must_use]
    pub fn last(&self) -> &RegionalState {
        self.sum.as_ref().unwrap_or(&self.store)
    }

    /// Returns whether one store has destroyed a missing single-Region key that another one has kept. Such a key stays in
    /// [`Self::last`], and a restore returns it only if an operator names it.
    #[must_use]
    pub fn is_disputed(&self, key_id: &KeyId) -> bool {
        let is_gone = self.destroyed.contains_key(key_id) && self.store.key(key_id).is_none();
        !key_id.is_multi_region() && is_gone && self.last().key(key_id).is_some()
    }

    /// Returns the state of the store that wrote the latest generation.
    #[must_use]
    pub const fn store(&self) -> &RegionalState {
        &self.store
    }

    /// Returns the changes that bring the keys of the latest generation's store to their last state. A restore of
    /// [`Self::last`] must come first: it adds the missing keys, material, aliases and grants.
    #[must_use]
    pub fn amendments(&self) -> Vec<Amendment> {
        let Some(sum) = self.sum.as_ref().filter(|_| self.has_full) else { return Vec::new() };
        let is_usable = |record: &Arc<KeyRecord>| record.lifecycle != Lifecycle::Creating;
        let mut amendments = self.store.amendments_to(sum);
        amendments.retain(|amendment| match amendment {
            Amendment::Key(RowChange { from: Some(from), to: Some(to) }) => {
                is_usable(from) == is_usable(to) && differs_for_callers(from, to)
            }
            Amendment::Key(_) => false,
            Amendment::Alias(change) => change.from.is_some(),
            Amendment::Grant(change) => change.to.is_none(),
        });
        amendments
    }
}

/// Adds a key set from a folder to the last ones. An older copy writes sets that lack later versions, so every version
/// stays that was ever activated.
pub fn absorb_key_set(last: &mut ControlState, mut set: Arc<KeySet>) {
    let earlier = last.key_set(&set.key_id).into_iter().flat_map(|earlier| &earlier.materials);
    for version in earlier.filter(|version| version.activation.is_some()) {
        if set.material(&version.material_id).is_some_and(|known| known.activation.is_some()) {
            continue;
        }
        let set = Arc::make_mut(&mut set);
        let empty = |region: &RegionName| (region.clone(), SealedBox { source: region.clone(), bytes: Vec::new() });
        let boxes = set.holders.keys().filter(|_| !set.is_external()).map(empty).collect();
        set.materials.retain(|known| known.material_id != version.material_id);
        let is_older = |known: &MaterialVersion| known.activation.is_some() && known.created_at <= version.created_at;
        let place = set.materials.iter().rposition(is_older).map_or(0, |older| older.saturating_add(1));
        set.materials.insert(place, MaterialVersion { boxes, imported_by: BTreeSet::new(), ..version.clone() });
    }
    last.absorb(&ControlChange::PutKeySet(set));
}

/// Returns what a restore must add of a key to a store; `None` if the store has all of it. Rows that the store has are
/// left out, so that none returns which a caller deletes in the meantime.
#[must_use]
pub fn missing_in(store: &RegionalState, mut key: KeyBackup) -> Option<KeyBackup> {
    key.aliases.retain(|alias| store.alias(&alias.account, &alias.name).is_none());
    key.grants.retain(|grant| store.grant(&grant.key_id, &grant.grant_id).is_none());
    let stored = store.key(&key.record.key_id).filter(|stored| stored.lifecycle != Lifecycle::Creating);
    let mut present = key.record.materials.iter().filter(|version| version.is_present());
    // A replica that was still being created has no key state, and may have been about to start disabled.
    let is_undecided = key.record.lifecycle == Lifecycle::Creating && present.clone().next().is_some();
    let is_complete = stored.is_some_and(|stored| present.all(|version| stored.has_material(&version.material_id)));
    if is_undecided || !matches!(key.record.lifecycle, Lifecycle::Creating | Lifecycle::Enabled) {
        // An amendment schedules the deletion again.
        let record = Arc::make_mut(&mut key.record);
        record.lifecycle = Lifecycle::Disabled;
        record.settle();
    }
    (!(is_complete && key.aliases.is_empty() && key.grants.is_empty())).then_some(key)
}

/// Returns the amendment for a key that a restore has just returned, if the key was not enabled. A restore itself
/// returns a key whose deletion was scheduled as disabled.
///
/// `existed` says that the restore has only completed the key. It is then at most disabled, because its owner may have
/// cancelled the deletion since.
#[must_use]
pub fn state_after_restore(last: &Arc<KeyRecord>, existed: bool) -> Option<Amendment> {
    let is_withdrawn = !matches!(last.lifecycle, Lifecycle::Creating | Lifecycle::Enabled);
    let lifecycle = if existed { Lifecycle::Disabled } else { last.lifecycle };
    let to = || Some(Arc::new(KeyRecord { lifecycle, ..KeyRecord::clone(last) }));
    is_withdrawn.then(|| Amendment::Key(RowChange { from: None, to: to() }))
}

/// Ignores what a restore of material changes, and when each store has installed a version.
fn differs_for_callers(from: &KeyRecord, to: &KeyRecord) -> bool {
    let imports_differ = from.materials.iter().any(|version| {
        let last = to.material(&version.material_id);
        version.is_present() && last.is_none_or(|last| last.import != version.import)
    });
    let has_same_order = from.is_multi_region()
        || from.materials.iter().map(|it| it.material_id).eq(to.materials.iter().map(|it| it.material_id));
    imports_differ || !has_same_order || *from != KeyRecord { materials: from.materials.clone(), ..to.clone() }
}

fn replay(sum: &mut RegionalState, amendment: Amendment) {
    match amendment {
        Amendment::Key(RowChange { from, to: Some(to) }) => replay_key(sum, from.as_ref(), &to),
        Amendment::Key(RowChange { from, to: None }) => from.iter().for_each(|it| replay_destruction(sum, it)),
        Amendment::Alias(RowChange { to: Some(to), .. }) => sum.absorb(&RegionalChange::PutAlias(to)),
        Amendment::Alias(RowChange { from, to: None }) => {
            from.iter().for_each(|it| sum.absorb(&RegionalChange::DeleteAlias(it.account, it.name.clone())));
        }
        Amendment::Grant(RowChange { to: Some(to), .. }) => sum.absorb(&RegionalChange::PutGrant(to)),
        Amendment::Grant(RowChange { from, to: None }) => {
            from.iter().for_each(|it| sum.absorb(&RegionalChange::DeleteGrant(it.key_id, it.grant_id)));
        }
    }
}

/// Applies to the sum what a later generation has changed of a key.
fn replay_key(sum: &mut RegionalState, from: Option<&Arc<KeyRecord>>, to: &Arc<KeyRecord>) {
    // An older copy has changed a destroyed key. Only a restore brings such a key back.
    if from.is_some() && sum.key(&to.key_id).is_none() {
        return;
    }
    let Some(mut known) = sum.key(&to.key_id).map(|known| KeyRecord::clone(known)) else {
        return sum.absorb(&RegionalChange::PutKey(Arc::clone(to)));
    };
    if known.lifecycle == Lifecycle::Creating {
        known.lifecycle = to.lifecycle;
    }
    let record = match from {
        // The Region holds the key again. Only the material of its earlier replica still counts.
        _ if known.created_at < to.created_at => {
            KeyRecord { materials: known.merged(to, to).materials, ..KeyRecord::clone(to) }
        }
        // An older copy has an earlier replica.
        None if known.created_at > to.created_at => return,
        // The key comes from an older copy, the control log or a backup. No caller has changed its properties.
        None => known.merged(to, to),
        Some(from) => {
            let mut base = KeyRecord::clone(from);
            // No caller has chosen the state in which a replica becomes usable.
            if base.lifecycle == Lifecycle::Creating && to.deletion().is_none() {
                base.lifecycle = to.lifecycle;
            }
            let mut merged = KeyRecord { created_at: known.created_at, ..known.merged(&base, to) };
            // DisableKey counts although the outdated row was disabled already.
            if from == to && to.lifecycle == Lifecycle::Disabled && merged.lifecycle == Lifecycle::Enabled {
                merged.lifecycle = Lifecycle::Disabled;
                merged.settle();
            }
            merged
        }
    };
    sum.absorb(&RegionalChange::PutKey(Arc::new(record)));
}

/// Returns how a destroyed key counts that a later store has again: as disabled, and with its last properties. An older
/// copy has such keys, and `recover` can undo the removal of a replica. Returns `None` for any other change.
fn revived(last: &KeyRecord, from: Option<&Arc<KeyRecord>>, to: &KeyRecord) -> Option<Arc<KeyRecord>> {
    let is_new = from.is_none_or(|from| from.lifecycle == Lifecycle::Creating);
    if !(is_new && to.created_at == last.created_at) {
        return None;
    }
    let mut record = to.clone();
    if from.is_none() {
        (record.policy, record.policy_names) = (Arc::clone(&last.policy), last.policy_names);
        (record.description, record.tags) = (last.description.clone(), last.tags.clone());
    }
    if record.lifecycle == Lifecycle::Enabled {
        record.lifecycle = Lifecycle::Disabled;
    }
    Some(Arc::new(record))
}

/// Returns whether a destroyed resource went with its Region, not at a caller's request. A restore can return it.
fn is_released(destroyed: &KeyRecord) -> bool {
    destroyed.is_multi_region() && !destroyed.state().is_pending_deletion()
}

/// Removes a key from the sum, unless it is released, or an older copy has destroyed an earlier replica or has followed a
/// date that was cancelled.
fn replay_destruction(sum: &mut RegionalState, destroyed: &KeyRecord) {
    let stays = |known: &Arc<KeyRecord>| match destroyed.is_multi_region() {
        true => is_released(destroyed) || known.created_at > destroyed.created_at,
        false => matches!(known.lifecycle, Lifecycle::Enabled | Lifecycle::Disabled),
    };
    if !sum.key(&destroyed.key_id).is_some_and(stays) {
        sum.absorb(&RegionalChange::DeleteKey(destroyed.key_id));
    }
}

/// Counts the keys with material that only this Region's disk has. `backed_up` is the time of its last backup.
#[must_use]
pub fn keys_without_backup(regional: &RegionalState, control: &ControlState, backed_up: Option<Timestamp>) -> usize {
    regional.keys_after(None).filter(|record| is_without_backup(record, control, backed_up)).count()
}

/// Returns whether [`keys_without_backup`] counts a key.
#[must_use]
pub fn is_without_backup(record: &KeyRecord, control: &ControlState, backed_up: Option<Timestamp>) -> bool {
    let set = control.key_set(&record.key_id);
    record.materials.iter().any(|version| {
        // The control log has generated material of a multi-Region key, and each Region its own import.
        let is_elsewhere = set
            .and_then(|set| set.material(&version.material_id))
            .is_some_and(|shared| version.import.is_none() || shared.imported_by.len() > 1);
        version.is_present() && !is_elsewhere && backed_up.is_none_or(|at| version.created_at >= at)
    })
}
