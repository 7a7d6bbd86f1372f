//! The backup folder of a Region, which no fault destroys. The records are those of
//! `kms-node/src/node/backups/backup_folder/recorder.rs`, and `inspector.rs` beside it has the order of a survey.

use super::backup::{Backup, Signed, settled, vouched};
use super::directory::Saved;
use super::health::{Reached, reach};
use super::ledger::Version;
use super::told::Told;
use super::{Disk, Restoring, SealingKey, World};
use kms_core::control::KeySet;
use kms_core::recovery::backup::{BackupOrigin, KeyBackup, Vouchers};
use kms_core::recovery::behind;
use kms_core::recovery::restore::{FolderMerge, Replay, keep_latest};
use kms_core::regional::RegionalChange;
use kms_proto::folder_codec::{FolderChange, decode_change, encode_change};
use kms_types::{KeyId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// For how many days a file of another store stays after it has been merged.
const MERGED_KEPT_DAYS: u32 = 7;
/// The pause before a Region merges the same files again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A folder, and what the running node knows of it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Folder {
    /// Whether the node cannot reach the folder.
    is_away: bool,
    /// `backup.self_restore`.
    restores_itself: bool,
    /// Oldest first.
    files: Vec<File>,
    /// The files at an earlier time, as a nightly mirror has them.
    mirror: Option<Arc<[File]>>,
    /// The generation of this run's changes that miss the folder.
    missed: Option<u64>,
    /// Whether the node appends to the last file.
    pub(super) is_open: bool,
    /// Whether the node has surveyed the folder since its start.
    pub(super) is_surveyed: bool,
    /// The merge that the node is carrying out.
    merging: Option<Restoring>,
    /// The files of its last merge, whether it was certain, and when it began.
    last_merge: Option<(BTreeMap<u64, usize>, bool, Timestamp)>,
    /// Versions that a complete restore has not returned, although the node then removes their files.
    owed: BTreeSet<Version>,
}

/// A full backup with the changes after it.
#[derive(Clone, Debug)]
struct File {
    id: u64,
    cluster: u64,
    signer: SealingKey,
    origin: BackupOrigin,
    /// The number of batches.
    length: usize,
    replay: Replay,
    /// Every state of a key set that was written.
    sets: Vec<Arc<KeySet>>,
    /// The last of them as the control state has it.
    last_sets: BTreeMap<KeyId, Arc<KeySet>>,
    vouchers: BTreeMap<KeyId, Vouchers>,
    directory: Saved,
    told: Told,
    /// What its full backup covers.
    reached: Reached,
}

/// How much of a file a store has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Share {
    length: usize,
    /// The length at which the store has last held its dates.
    noticed: usize,
    /// `None` if the store has written the file.
    merged_at: Option<Timestamp>,
}

impl File {
    fn is_lacking_in(&self, disk: &Disk) -> bool {
        disk.files.get(&self.id).is_none_or(|share| share.length < self.length)
    }

    fn add_key(&mut self, key: &KeyBackup) {
        self.sets.extend(key.set.clone());
        self.vouchers.entry(key.record.key_id).or_default().extend(key.vouchers.clone());
        key.rows().for_each(|row| self.replay.absorb(&row));
    }
}

impl Folder {
    /// Returns every version that the folder must be able to return.
    pub(super) fn versions(&self) -> impl Iterator<Item = Version> {
        let in_files = self.files.iter().flat_map(|file| {
            let has_set = |key_id: &KeyId| !key_id.is_multi_region() || file.sets.iter().any(|it| it.key_id == *key_id);
            file.replay.state().keys_after(None).filter(move |it| has_set(&it.key_id)).flat_map(|it| settled(it))
        });
        in_files.chain(self.owed.iter().copied())
    }

    /// Forgets what only the running node knew.
    pub(super) fn restart(&mut self) {
        (self.is_open, self.is_surveyed, self.merging, self.last_merge) = (false, false, None, None);
        self.missed = None;
    }

    /// Lets the node number no further batch in a generation.
    pub(super) fn end_generation(&mut self, id: u64) {
        self.is_open &= self.files.last().is_none_or(|file| file.id != id);
        self.missed.take_if(|missed| *missed == id);
    }

    /// Shows a node from a snapshot the files as they are now. Its open file fails if the folder has later changes.
    pub(super) fn take_files_of(&mut self, later: Self) {
        let end = |folder: &Self| folder.files.last().map(|file| (file.id, file.length));
        self.is_open &= end(self) == end(&later);
        self.files = later.files;
    }

    /// Notes that the open file has changes, because the store has them.
    pub(super) fn tell(&mut self, changes: &[u64]) {
        self.open_file().into_iter().for_each(|file| file.told.extend(changes));
    }

    fn open_file(&mut self) -> Option<&mut File> {
        self.files.last_mut().filter(|_| self.is_open)
    }

    /// Merges the wanted files as `kms-backup` does.
    fn read(&self, at: usize, is_wanted: impl Fn(&File) -> bool) -> Option<Backup> {
        let wanted: Vec<&File> = self.files.iter().filter(|file| !self.is_away && is_wanted(file)).collect();
        let signed = |files: &[&File]| {
            let (mut merge, mut told, last) = (FolderMerge::default(), Told::new(), files[files.len() - 1]);
            for file in files {
                file.sets.iter().for_each(|set| merge.add_key_set(Arc::clone(set)));
                file.vouchers.iter().for_each(|(key_id, vouchers)| merge.add_vouchers(*key_id, vouchers));
                merge.add(file.replay.cells(true));
                told.extend(&file.told);
            }
            let mut directories = Vec::new();
            files.iter().for_each(|file| keep_latest(&mut directories, file.directory.clone(), |it| &it.state));
            let mut reached = Reached::new();
            files
                .iter()
                .for_each(|it| reach(&mut reached, it.reached.clone().into_iter().chain([(it.id, it.length as u64)])));
            let files = files.iter().map(|file| (file.id, file.length)).collect();
            Signed {
                cluster: last.cluster,
                origin: last.origin,
                source: merge.finish(),
                directories,
                told,
                files,
                reached,
            }
        };
        let parts: Vec<Signed> = wanted.chunk_by(|a, b| a.signer == b.signer).rev().map(signed).collect();
        (!parts.is_empty()).then_some(Backup { at, parts })
    }
}

impl World {
    /// Gives every Region a backup folder.
    pub(crate) fn configure_folders(&mut self, restores_itself: bool) {
        for at in 0..self.sites.len() {
            self.sites[at].folder = Some(Box::new(Folder { restores_itself, ..Folder::default() }));
            self.open_folder(at);
        }
    }

    /// Takes a Region's folder away, or returns it. Returns `false` if the Region has none.
    pub(crate) fn set_folder_away(&mut self, at: usize, is_away: bool) -> bool {
        let Some(folder) = &mut self.sites[at].folder else { return false };
        folder.is_away = is_away;
        folder.is_open &= !is_away;
        true
    }

    /// Copies a Region's folder to its mirror.
    pub(crate) fn mirror_folder(&mut self, at: usize) {
        self.sites[at].folder.iter_mut().for_each(|folder| folder.mirror = Some(folder.files.as_slice().into()));
    }

    /// Replaces a Region's folder with those files of its mirror that have a bit. Returns `false` if it has no mirror.
    pub(super) fn put_folder_back(&mut self, at: usize, bits: u64) -> bool {
        let Some(folder) = &mut self.sites[at].folder else { return false };
        let Some(mirror) = &folder.mirror else { return false };
        let kept = mirror.iter().zip((0..64).cycle()).filter(|(_, bit)| (bits >> bit) & 1 == 1);
        (folder.files, folder.is_open) = (kept.map(|(file, _)| file.clone()).collect(), false);
        true
    }

    /// Returns the generation of a Region's last change, with its batch unless it has missed the folder.
    pub(super) fn generation(&mut self, at: usize) -> Option<(u64, Option<u64>)> {
        let unused = self.sites[at].folder.is_some().then(|| self.draw())?;
        let folder = self.sites[at].folder.as_mut()?;
        let written = folder.open_file().map(|file| (file.id, Some(file.length as u64)));
        Some(written.unwrap_or_else(|| (*folder.missed.get_or_insert(unused), None)))
    }

    /// Does the node's work on its folder. Returns whether there was any.
    pub(super) fn keep_folder(&mut self, at: usize) -> bool {
        self.open_folder(at) | self.restore_itself(at)
    }

    /// Surveys the folder and writes a full backup, as after a start or a fault of the folder. The control log must have
    /// the key that signs it.
    pub(super) fn open_folder(&mut self, at: usize) -> bool {
        let site = &self.sites[at];
        if site.witness || !site.has_own_keys() || site.folder.as_ref().is_none_or(|it| it.is_open || it.is_away) {
            return false;
        }
        self.survey_folder(at);
        let (id, cluster, origin, source) = (self.draw(), self.cluster, self.origin(at), self.full_backup(at));
        let (told, reached) = (self.sites[at].disk.told.clone(), self.sites[at].disk.reached.clone());
        let (site, (replay, sets, last_sets, vouchers)) = (&mut self.sites[at], Default::default());
        let (signer, directory) = (site.disk.sealing, Saved::of(&site.view));
        let mut file = File {
            id,
            cluster,
            signer,
            origin,
            length: 1,
            replay,
            sets,
            last_sets,
            vouchers,
            directory,
            told,
            reached,
        };
        source.keys.iter().for_each(|key| file.add_key(key));
        source.removals.into_iter().for_each(|(it, stamp)| file.replay.absorb(&RegionalChange::PutRemoval(it, stamp)));
        let (folder, disk) = (site.folder.as_mut().unwrap(), &mut site.disk);
        let is_written = |file: &&File| !file.is_lacking_in(disk) && disk.files[&file.id].merged_at.is_none();
        // One earlier full backup stays.
        if let Some(kept) = folder.files.iter().rfind(is_written).map(|file| file.id) {
            let is_recent = |since: Timestamp| self.now.since(since) < Self::day().days(MERGED_KEPT_DAYS);
            let stays = |file: &File| disk.files[&file.id].merged_at.map_or(file.id == kept, is_recent);
            folder.files.retain(|file| file.is_lacking_in(disk) || stays(file));
        }
        disk.files.insert(id, Share { length: 1, ..Share::default() });
        disk.begun.insert(id, Default::default());
        folder.files.push(file);
        folder.is_open = true;
        true
    }

    /// Holds all dates if the folder has changes of this cluster that the store lacks and has not noticed before.
    fn survey_folder(&mut self, at: usize) {
        let site = &mut self.sites[at];
        let (folder, mut is_ahead) = (site.folder.as_mut().unwrap(), false);
        for file in folder.files.iter().filter(|file| file.cluster == self.cluster) {
            let share = site.disk.files.entry(file.id).or_default();
            is_ahead |= share.length.max(std::mem::replace(&mut share.noticed, file.length)) < file.length;
        }
        folder.is_surveyed = true;
        if is_ahead {
            for body in behind::hold(&site.disk.regional, site.disk.regional.dates()) {
                self.submit(at, body);
            }
        }
    }

    /// Writes the changes of a command to the folder.
    pub(super) fn record(&mut self, at: usize, changes: &[RegionalChange]) {
        let (origin, site) = (self.origin(at), &mut self.sites[at]);
        let Some(file) = site.folder.as_mut().and_then(|folder| folder.open_file()) else { return };
        let (mut records, mut touched, store) = (Vec::new(), BTreeSet::new(), &site.disk.regional);
        for change in changes {
            match change {
                RegionalChange::PutKey(record) => touched.extend([record.key_id]),
                RegionalChange::PutStamps(key_id, _) => touched.extend([*key_id]),
                RegionalChange::PutRemoval(..)
                | RegionalChange::DeleteKey(_)
                | RegionalChange::PutAlias(_)
                | RegionalChange::DeleteAlias(..)
                | RegionalChange::PutGrant(_)
                | RegionalChange::DeleteGrant(..) => records.push(FolderChange::Regional(change.clone())),
                _ => {}
            }
        }
        records.extend(touched.iter().filter_map(|key_id| store.key(key_id)).map(|record| {
            let set = site.view.state.key_set(&record.key_id).map(AsRef::as_ref);
            let key = KeyBackup::of_resource(record, Some(store.stamps(record).into_owned()), set);
            FolderChange::Key(vouched(key, file.cluster))
        }));
        (file.origin, file.length) = (origin, file.length + usize::from(!records.is_empty()));
        site.disk.files.entry(file.id).or_default().length = file.length;
        for record in &records {
            match decode_change(&encode_change(origin.taken_at, record)) {
                Ok((_, FolderChange::Key(key))) => file.add_key(&key),
                Ok((_, FolderChange::Regional(change))) => file.replay.absorb(&change),
                other => return self.fail(format!("codec: the folder has {other:?} for {record:?}")),
            }
        }
    }

    /// Writes the directory and the key sets of a Region's keys to its folder.
    pub(super) fn record_shared(&mut self, at: usize) {
        let site = &mut self.sites[at];
        let Some(file) = site.folder.as_mut().and_then(|folder| folder.open_file()) else { return };
        if file.directory.state.directory.revision() != site.view.state.identities().revision() {
            (file.directory, file.length) = (Saved::of(&site.view), file.length + 1);
            site.disk.files.entry(file.id).or_default().length = file.length;
        }
        for set in site.disk.regional.multi_region_keys().filter_map(|key_id| site.view.state.key_set(key_id)) {
            if !file.last_sets.insert(set.key_id, Arc::clone(set)).is_some_and(|last| Arc::ptr_eq(&last, set)) {
                file.sets
                    .extend(KeyBackup::of_resource(site.disk.regional.key(&set.key_id).unwrap(), None, Some(set)).set);
            }
        }
    }

    /// Reads a Region's folder. Returns `None` if it is away or empty.
    pub(crate) fn read_folder(&self, at: usize) -> Option<Arc<Backup>> {
        self.sites[at].folder.as_ref()?.read(at, |_| true).map(Arc::new)
    }

    /// Returns whether `status` asks for a restore of a Region's folder.
    pub(crate) fn lacks_files(&self, at: usize) -> bool {
        let site = &self.sites[at];
        site.folder.iter().flat_map(|folder| &folder.files).any(|file| file.is_lacking_in(&site.disk))
    }

    /// Returns whether a Region's folder has something for an operator: files that the store lacks, or keys that a
    /// removal has given up.
    pub(crate) fn needs_restore(&self, at: usize) -> bool {
        self.lacks_files(at) || self.ledger.decided.contains_key(&self.sites[at].node_id)
    }

    /// Reads the files that a Region must merge without an operator.
    pub(crate) fn read_own_files(&self, at: usize) -> Option<Backup> {
        let (disk, folder) = (&self.sites[at].disk, self.sites[at].folder.as_ref()?);
        folder.read(at, |file| folder.restores_itself && file.signer == disk.sealing && file.is_lacking_in(disk))
    }

    /// Takes the next step of the node's own merge. Returns whether there was one.
    fn restore_itself(&mut self, at: usize) -> bool {
        let site = &mut self.sites[at];
        let Some(folder) = site.folder.as_mut().filter(|it| it.is_open && it.restores_itself) else { return false };
        if let Some(mut merging) = folder.merging.take() {
            let continues = self.restore_next(&mut merging);
            self.sites[at].folder.as_mut().unwrap().merging = continues.then_some(merging);
            return true;
        }
        let lacking = folder.files.iter().filter(|it| it.signer == site.disk.sealing && it.is_lacking_in(&site.disk));
        let (files, is_certain) = (lacking.map(|it| (it.id, it.length)).collect(), site.baseline.is_none());
        let last = folder.last_merge.as_ref().filter(|last| (&last.0, last.1) == (&files, is_certain));
        if last.is_some_and(|last| !is_certain || self.now.since(last.2) < RETRY_PAUSE) {
            return false;
        }
        folder.last_merge = Some((files, is_certain, self.now));
        let Some(backup) = self.read_own_files(at) else { return false };
        self.self_restores += 1;
        self.sites[at].folder.as_mut().unwrap().merging = Some(self.restoring_itself(backup, is_certain));
        true
    }

    /// Records that a store has the contents of files.
    pub(super) fn note_merged(&mut self, at: usize, signed: &Signed) {
        let in_cluster = self.material_of_the_cluster();
        let site = &mut self.sites[at];
        let Some(folder) = site.folder.as_mut().filter(|_| !signed.files.is_empty()) else { return };
        reach(&mut site.disk.reached, signed.reached.clone());
        folder.owed.extend(signed.versions());
        folder.owed.retain(|version| !in_cluster.contains(version));
        for (id, length) in &signed.files {
            let share = site.disk.files.entry(*id).or_default();
            if share.length < *length {
                (share.length, share.merged_at) = (*length, Some(self.now));
            }
        }
    }
}
