//! Backup files and backup folders. Both are elsewhere, so no fault destroys them.

use super::World;
use super::ledger::Version;
use super::losses::versions;
use kms_core::backup::{BackupOrigin, KeyBackup};
use kms_core::backup_folder::{Fold, absorb_key_set};
use kms_core::control::ControlState;
use kms_core::regional::{KeyRecord, Lifecycle, RegionalBody, RegionalChange, RegionalState};
use kms_proto::backup_codec::{decode_key, encode_key};
use kms_types::KeyId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A backup file. It has the material of every version that its key resources have.
#[derive(Clone, Debug)]
pub(crate) struct Backup {
    pub(crate) at: usize,
    pub(super) cluster: u64,
    pub(super) origin: BackupOrigin,
    pub(super) keys: Vec<KeyBackup>,
}

/// The backup folder of a Region. Its files are added up as they are written.
#[derive(Clone, Debug, Default)]
pub(crate) struct Folder {
    /// Whether the node cannot write the folder.
    pub(super) is_away: bool,
    pub(super) fold: Fold,
    /// The last key set of each multi-Region key.
    pub(super) key_sets: ControlState,
    /// The generations before the present one, until they are restored.
    pub(super) unrestored: Option<Unrestored>,
    /// The last write. A disk that has another number has missed it.
    last_write: u64,
    /// The cluster and the store that made that write, and its time.
    writer: Option<(u64, BackupOrigin)>,
    /// Every version that the folder must be able to return.
    pub(super) versions: BTreeSet<Version>,
    /// Keys that clients have changed since the folder went away.
    unwritten: BTreeSet<KeyId>,
    /// Keys with changes that the folder will never have, or cannot tell from outdated rows.
    pub(super) missed: BTreeSet<KeyId>,
}

/// See [`Folder::unrestored`].
#[derive(Clone, Debug)]
pub(super) struct Unrestored {
    /// The cluster of the oldest generation.
    pub(super) cluster: u64,
    /// The end of the newest one.
    pub(super) origin: BackupOrigin,
    /// Their sum.
    pub(super) fold: Fold,
}

/// Returns whether a store has a key resource that is no longer being created.
pub(super) fn is_usable_in(store: &RegionalState, key_id: &KeyId) -> bool {
    store.key(key_id).is_some_and(|record| record.lifecycle != Lifecycle::Creating)
}

/// Returns the versions that a key resource has, except imported material that waits for its rotation. A restore skips
/// that, because it may have been withdrawn.
pub(super) fn settled(record: &KeyRecord) -> impl Iterator<Item = Version> {
    versions(record).filter(|(_, id)| record.material(id).is_some_and(|it| !it.is_pending()))
}

impl World {
    /// `meridian backup`.
    pub(crate) fn back_up(&mut self, at: usize) {
        let (site, taken_at) = (&mut self.sites[at], self.now);
        site.disk.history.backed_up(taken_at);
        let origin = BackupOrigin { taken_at, store_since: site.disk.history.since };
        let keys = KeyBackup::all(&site.disk.regional, &site.view.state);
        let keys = self.written_and_read(keys);
        self.backups.push(Arc::new(Backup { at, cluster: self.cluster, origin, keys }));
    }

    /// Passes keys through the codec of a backup file.
    pub(super) fn written_and_read(&mut self, keys: Vec<KeyBackup>) -> Vec<KeyBackup> {
        let read = keys.into_iter().flat_map(KeyBackup::into_parts).map(|part| decode_key(&encode_key(&part)));
        read.collect::<Result<_, _>>().unwrap_or_else(|error| {
            self.fail(format!("codec: a backup cannot be read: {error}"));
            Vec::new()
        })
    }

    /// Gives every Region a backup folder.
    pub(crate) fn configure_folders(&mut self) {
        for at in 0..self.sites.len() {
            self.sites[at].folder = Some(Box::default());
            self.open_folder(at);
        }
    }

    /// Takes a Region's folder away, or returns it. Returns `false` if the Region has none.
    pub(crate) fn set_folder_away(&mut self, at: usize, is_away: bool) -> bool {
        let Some(folder) = &mut self.sites[at].folder else { return false };
        if std::mem::replace(&mut folder.is_away, is_away) {
            self.open_folder(at);
        }
        true
    }

    /// Writes a full backup, as after a start or a fault of the folder. A store that has missed a write begins a new
    /// generation.
    pub(super) fn open_folder(&mut self, at: usize) {
        let site = &mut self.sites[at];
        let Some(folder) = site.folder.as_mut().filter(|folder| !folder.is_away) else { return };
        let mut unwritten = std::mem::take(&mut folder.unwritten);
        if let Some((cluster, origin)) = folder.writer.filter(|_| folder.last_write != site.disk.last_write) {
            let cluster = folder.unrestored.as_ref().map_or(cluster, |older| older.cluster);
            folder.unrestored = Some(Unrestored { cluster, origin, fold: folder.fold.clone() });
            folder.fold.next_generation();
            folder.missed.append(&mut unwritten);
        }
        // Neither can a restore tell changes from outdated rows in a key that the store has recovered meanwhile.
        let is_recovered = |key_id: &KeyId| folder.unrestored.is_some() && !is_usable_in(folder.fold.store(), key_id);
        folder.missed.extend(unwritten.into_iter().filter(is_recovered).collect::<Vec<_>>());
        folder.fold.full((*site.disk.regional).clone());
        self.note_write(at);
    }

    /// Writes the changes of a command to the folder.
    pub(super) fn record(&mut self, at: usize, body: &RegionalBody, changes: &[RegionalChange]) {
        let Some(folder) = &mut self.sites[at].folder else { return };
        let is_adoption = matches!(body, RegionalBody::AdoptProperties(_));
        for change in changes {
            match (change, folder.is_away) {
                // The next full backup shows it like a caller's change, which replaces that of an earlier generation.
                (RegionalChange::PutKey(record), true) if is_adoption && folder.unrestored.is_some() => {
                    folder.missed.insert(record.key_id);
                }
                (RegionalChange::PutKey(record), true) => drop(folder.unwritten.insert(record.key_id)),
                (RegionalChange::DeleteGrant(key_id, _), true) => drop(folder.unwritten.insert(*key_id)),
                (RegionalChange::PutAlias(_) | RegionalChange::DeleteAlias(..), true) => {
                    folder.unwritten.extend(&self.keys)
                }
                (RegionalChange::DeleteKey(key_id), true) if folder.unwritten.contains(key_id) => {
                    folder.missed.insert(*key_id);
                }
                (_, true) => {}
                (RegionalChange::PutKey(record), false) if body.is_correction() => {
                    folder.fold.absorb_correction(record)
                }
                (
                    RegionalChange::PutKey(_)
                    | RegionalChange::DeleteKey(_)
                    | RegionalChange::PutAlias(_)
                    | RegionalChange::DeleteAlias(..)
                    | RegionalChange::PutGrant(_)
                    | RegionalChange::DeleteGrant(..),
                    false,
                ) => folder.fold.absorb(change),
                (_, false) => {}
            }
        }
        self.note_write(at);
    }

    /// Records that the folder cannot see a client's change, because the outdated row had the new value already.
    pub(super) fn note_invisible_change(&mut self, at: usize, key_id: KeyId) {
        if let Some(folder) = self.sites[at].folder.as_mut().filter(|folder| folder.unrestored.is_some()) {
            folder.missed.insert(key_id);
        }
    }

    /// Records that the changes are lost which a store has made while its folder was away.
    pub(super) fn lose_unwritten_changes(&mut self, at: usize) {
        if let Some(folder) = &mut self.sites[at].folder {
            folder.missed.append(&mut folder.unwritten);
        }
    }

    /// Adds the key sets to the folder, and numbers the write.
    fn note_write(&mut self, at: usize) {
        let (number, site) = (self.draw(), &mut self.sites[at]);
        let Some(folder) = site.folder.as_mut().filter(|folder| !folder.is_away) else { return };
        (folder.last_write, site.disk.last_write) = (number, number);
        // A backup has what happened before its time.
        let taken_at = self.now.plus(Duration::from_millis(1));
        folder.writer = Some((self.cluster, BackupOrigin { taken_at, store_since: site.disk.history.since }));
        folder.versions.extend(site.disk.regional.keys_after(None).flat_map(|record| settled(record)));
        self.record_key_sets(at);
    }

    /// Writes the key sets of a Region's keys to its folder.
    pub(super) fn record_key_sets(&mut self, at: usize) {
        let site = &mut self.sites[at];
        let Some(folder) = site.folder.as_mut().filter(|folder| !folder.is_away) else { return };
        for set in site.disk.regional.multi_region_keys().filter_map(|key_id| site.view.state.key_set(key_id)) {
            if !folder.key_sets.key_set(&set.key_id).is_some_and(|last| Arc::ptr_eq(last, set)) {
                absorb_key_set(&mut folder.key_sets, Arc::clone(set));
            }
        }
    }

    /// Returns the versions that a site's backups must be able to return: those whose deletion no client has requested
    /// there.
    pub(super) fn backed_up(&self, at: usize) -> impl Iterator<Item = Version> {
        let files = self.backups.iter().filter(move |backup| backup.at == at).flat_map(|backup| &backup.keys);
        // A restore skips a key that had been given up when the backup was made.
        let files = files.filter(|key| key.set.is_some() || !key.record.is_multi_region());
        let folder = self.sites[at].folder.iter().flat_map(|folder| folder.versions.iter().copied());
        // A restore from the folder is for a store that is gone.
        let is_interrupted = self.takes_part(at) && self.ledger.decided.contains_key(&self.sites[at].node_id);
        let folder = folder.filter(move |version| !(is_interrupted && self.ledger.given_up.contains(&version.0)));
        files.flat_map(|key| settled(&key.record)).chain(folder).filter(move |version| {
            let (ledger, key_id) = (&self.ledger, version.0);
            let set = self.latest.state.key_set(&key_id).filter(|set| !set.is_held_by(&self.sites[at].region));
            // The backup of a Region that has left returns nothing that the holders have deleted.
            let is_destroyed =
                |site: usize| (site == at || set.is_some()) && ledger.destroyed.contains(&(site, *version));
            !((0..self.sites.len()).any(is_destroyed)
                || ledger.deletions.contains_key(&(at, key_id))
                || ledger.deleted.contains(&key_id)
                || ledger.diverged.contains(&key_id))
        })
    }
}
