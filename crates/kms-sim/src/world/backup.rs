//! The sources that operators keep: backup files, and copies of backup folders. No fault destroys them.

use super::World;
use super::directory::Saved;
use super::health::Reached;
use super::ledger::Version;
use super::losses::versions;
use super::told::Told;
use kms_core::control::HoldingEnd;
use kms_core::recovery::backup::{BackupOrigin, KeyBackup};
use kms_core::recovery::restore::Source;
use kms_core::regional::KeyRecord;
use kms_proto::backup_codec::{decode_key, decode_removals, encode_key, encode_removals};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

/// A backup file or a folder, as a restore reads it. It has the material of every version that its key resources have.
#[derive(Clone, Debug)]
pub(crate) struct Backup {
    pub(crate) at: usize,
    /// One for each signing key, newest first.
    pub(super) parts: Vec<Signed>,
}

/// What one key has signed.
#[derive(Clone, Debug)]
pub(super) struct Signed {
    pub(super) cluster: u64,
    pub(super) origin: BackupOrigin,
    pub(super) source: Source,
    /// The last directory of each group of the control log, oldest first.
    pub(super) directories: Vec<Saved>,
    /// The changes that its stores had.
    pub(super) told: Told,
    /// The files of a folder that it was read from, with their lengths.
    pub(super) files: BTreeMap<u64, usize>,
    /// The positions that those files cover.
    pub(super) reached: Reached,
}

/// Returns the versions that a key resource has, except imported material that waits for its rotation. That has
/// encrypted nothing.
pub(super) fn settled(record: &KeyRecord) -> impl Iterator<Item = Version> {
    versions(record).filter(|(_, id)| record.material(id).is_some_and(|it| !it.is_pending()))
}

/// Returns a signature that only this cluster accepts.
pub(super) fn signature(cluster: u64, bytes: &[u8]) -> Vec<u8> {
    [&cluster.to_be_bytes(), bytes].concat()
}

/// Adds the vouchers of a Region in this cluster.
pub(super) fn vouched(key: KeyBackup, cluster: u64) -> KeyBackup {
    let Ok(key) = key.vouched(|bytes| Ok::<_, Infallible>(signature(cluster, bytes)));
    key
}

impl Signed {
    /// Returns the versions that a restore must be able to return.
    pub(super) fn versions(&self) -> impl Iterator<Item = Version> {
        // Without its key set, the key had been deleted when the backup was made.
        let keys = self.source.keys.iter().filter(|key| key.set.is_some() || !key.record.is_multi_region());
        keys.flat_map(|key| settled(&key.record))
    }
}

impl World {
    /// `meridian backup`.
    pub(crate) fn back_up(&mut self, at: usize) {
        let (cluster, origin, source) = (self.cluster, self.origin(at), self.full_backup(at));
        let (directories, told) = (vec![Saved::of(&self.sites[at].view)], self.sites[at].disk.told.clone());
        let signed =
            Signed { cluster, origin, source, directories, told, files: BTreeMap::new(), reached: Reached::new() };
        self.backups.push(Arc::new(Backup { at, parts: vec![signed] }));
    }

    pub(super) fn origin(&self, at: usize) -> BackupOrigin {
        BackupOrigin { taken_at: self.now, store_since: self.sites[at].disk.since }
    }

    /// Returns a Region's keys and tombstones after they have passed the codec of a backup file.
    pub(super) fn full_backup(&mut self, at: usize) -> Source {
        let (regional, control) = (&self.sites[at].disk.regional, &self.sites[at].view.state);
        let parts = KeyBackup::all(&self.sites[at].region, regional, control)
            .into_iter()
            .flat_map(|key| vouched(key, self.cluster).into_parts());
        let keys: Result<_, _> = parts.map(|part| decode_key(&encode_key(&part))).collect();
        let removals: Vec<_> = regional.removals().map(|(removal, stamp)| (removal.clone(), stamp)).collect();
        match (keys, decode_removals(&encode_removals(&removals))) {
            (Ok(keys), Ok(removals)) => Source { keys, removals: removals.into_iter().collect(), ..Source::default() },
            (Err(error), _) | (_, Err(error)) => {
                self.fail(format!("codec: a backup cannot be read: {error}"));
                Source::default()
            }
        }
    }

    /// Returns whether only sources of a lost cluster have a version, and none shares one with the key in the cluster.
    pub(super) fn is_unproven(&self, version: Version) -> bool {
        let shared = self.latest.state.key_set(&version.0).into_iter().flat_map(|set| &set.materials);
        let own = self.sites.iter().filter_map(|site| site.disk.regional.key(&version.0));
        let own = own.filter(|record| !record.is_multi_region()).flat_map(|record| &record.materials);
        let known: Vec<_> = shared.map(|it| it.material_id).chain(own.map(|it| it.material_id)).collect();
        let folders: Vec<_> = (0..self.sites.len()).filter_map(|at| self.read_folder(at)).collect();
        let sources = self.backups.iter().chain(&folders).flat_map(|backup| &backup.parts);
        let having: Vec<&Signed> = sources.filter(|signed| signed.versions().any(|it| it == version)).collect();
        let is_shared = |(key_id, id): Version| key_id == version.0 && known.contains(&id);
        !(known.is_empty() || having.is_empty())
            && having.iter().all(|signed| signed.cluster != self.cluster && !signed.versions().any(is_shared))
    }

    /// Returns the versions that a site's backups must be able to return: those whose deletion no client has requested
    /// there.
    pub(super) fn backed_up(&self, at: usize) -> impl Iterator<Item = Version> {
        let kept = self.backups.iter().filter(move |backup| backup.at == at).flat_map(|backup| &backup.parts);
        let folder = self.sites[at].folder.iter().flat_map(|folder| folder.versions());
        let store = self.sites[at].disk.regional.keys_after(None).flat_map(|record| settled(record));
        kept.flat_map(Signed::versions).chain(folder).chain(store).filter(move |version| {
            let (ledger, key_id) = (&self.ledger, version.0);
            let (state, region) = (&self.latest.state, &self.sites[at].region);
            let mut holdings = state.history(&key_id).into_iter().flat_map(|history| &history.holdings);
            let has_left =
                holdings.any(|it| it.region == *region && matches!(it.ended, Some((_, HoldingEnd::ReplicaRemoved))));
            let set = state.key_set(&key_id).filter(|set| has_left || !set.is_held_by(region));
            // The backup of a Region that has left returns nothing that the holders have deleted.
            let is_destroyed =
                |site: usize| (site == at || set.is_some()) && ledger.destroyed.contains(&(site, *version));
            !((0..self.sites.len()).any(is_destroyed)
                || ledger.deletions.contains_key(&(at, key_id))
                || ledger.deleted.contains(&key_id))
        })
    }
}
