//! What a backup file, or the files of a folder, add up to.

use crate::ReadError;
use crate::file::{BackupFile, Next, Opening};
use kms_core::control::{LossRecord, LostItems};
use kms_core::recovery::backup::{Coverage, KeyBackup, SharedBackup};
use kms_core::recovery::restore::{LostChanges, Source};
use kms_crypto::KeyMaterial;
use kms_proto::backup_codec::{BackupEnd, BackupHeader, BackupItem};
use kms_proto::coverage_codec;
use kms_types::{KeyId, KeyMaterialId};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;

/// The header of a file, and the Region's signature of the file.
#[derive(Clone, Debug)]
pub struct Signed {
    /// The header.
    pub header: BackupHeader,
    /// SHA-256 of the signed bytes.
    pub digest: [u8; 32],
    /// The signature.
    pub end: BackupEnd,
}

/// A source with its material.
#[derive(Debug)]
pub struct Backup {
    /// The file, or the last file of a folder with the time of the last write to it.
    pub signed: Signed,
    /// The keys and tombstones.
    pub source: Source,
    /// The last users, roles and residency rules of each group and each history of the control log, oldest first.
    pub shared: Vec<SharedBackup>,
    /// Whether a folder has later changes of the users and roles, but not the full backup to which they apply.
    pub has_unusable_changes: bool,
    /// The loss records of its full backups, newest first. A store that has gone back does not know the earlier ones.
    pub losses: Vec<LossRecord>,
    /// The material of the keys.
    pub materials: BTreeMap<(KeyId, KeyMaterialId), KeyMaterial>,
    /// The files of a folder that this has whole, and the positions that it has reached.
    pub coverage: Coverage,
}

impl Backup {
    /// Reads a backup file to its end.
    ///
    /// # Errors
    /// Fails at the first damage.
    pub fn read(input: impl Read, opening: Opening<'_>) -> Result<Self, ReadError> {
        let mut file = BackupFile::open(input, opening)?;
        let (mut source, mut shared) = (Source::default(), SharedBackup::default());
        let (mut materials, mut entries, mut policies) = (BTreeMap::new(), Vec::new(), BTreeSet::<Arc<str>>::new());
        let mut losses = Vec::new();
        let (end, digest) = loop {
            let (item, secrets) = match file.next()? {
                Next::Item(item, secrets) => (*item, secrets),
                Next::End(end, digest) => break (end, digest),
            };
            match item {
                BackupItem::Shared(part) => part.rows().for_each(|row| shared.absorb(&row)),
                BackupItem::Removals(removals) => source.removals.extend(removals),
                BackupItem::Coverage(covered) => entries.extend(covered),
                BackupItem::Losses(record) => losses.push(record),
                BackupItem::Key(mut key) => {
                    let key_id = key.record.key_id;
                    materials.extend(secrets.into_iter().map(|(id, material)| ((key_id, id), material)));
                    // Most keys have the same policy, and it is longer than all their other properties.
                    match policies.get(&key.record.policy) {
                        Some(known) => Arc::make_mut(&mut key.record).policy = Arc::clone(known),
                        None => drop(policies.insert(Arc::clone(&key.record.policy))),
                    }
                    match source.keys.last_mut().filter(|first| key.part > 0 && first.record.key_id == key_id) {
                        Some(first) => first.grants.append(&mut key.grants),
                        None => source.keys.push(KeyBackup { more: false, ..key }),
                    }
                }
            }
        };
        if end.keys != source.keys.len() as u64 {
            return Err(ReadError::Damaged(format!("the file has {} keys instead of {}", source.keys.len(), end.keys)));
        }
        let signed = Signed { header: file.header, digest, end };
        let coverage = coverage_codec::decode(entries);
        Ok(Self { signed, source, shared: vec![shared], has_unusable_changes: false, losses, materials, coverage })
    }

    /// Returns the states that the backup's own cluster compares with its directory. The oldest is first, because a restore
    /// names the lost changes of no state that is older than one which it has finished.
    #[must_use]
    pub fn shared_history(&self) -> Vec<&SharedBackup> {
        let mut all: Vec<_> = self.shared.iter().collect();
        all.sort_by_key(|state| state.directory.revision().map(|revision| revision.at));
        all
    }

    /// Returns the states that a new cluster restores, newest first. One that the lost cluster had skipped matters only for its
    /// withdrawals.
    #[must_use]
    pub fn shared_for_new_cluster(&self) -> Vec<&SharedBackup> {
        let Some(last) = self.shared.last() else { return Vec::new() };
        let is_void =
            |state: &SharedBackup| last.directory.has_skipped(&state.directory) && last.has_withdrawals_of(state);
        self.shared.iter().rev().filter(|state| !is_void(state)).collect()
    }

    /// Returns a record of the changes that the folder's cluster had skipped, if it has any. That cluster may have been lost
    /// before a restore could name them.
    #[must_use]
    pub fn skipped_changes(&self) -> Option<LossRecord> {
        let last = self.shared.last()?;
        let accepted_at = self.losses.iter().filter_map(|record| record.lost_items.accepted_at).max();

        let mut lost_items = LostItems { names: BTreeSet::new(), accepted_at };
        for state in &self.shared {
            let is_accepted = accepted_at > state.directory.revision().map(|revision| revision.at);
            if last.directory.has_skipped(&state.directory) && !is_accepted {
                let lost = LostChanges::in_folder(&self.signed.header.region, state, last);
                lost_items.add(lost.to_repeat.iter().map(ToString::to_string));
            }
        }
        (!lost_items.names.is_empty()).then(|| LossRecord { lost_items, ..LossRecord::default() })
    }

    /// Returns whether the file has stamps of its own; see `kms_core::recovery::legacy`.
    #[must_use]
    pub const fn is_stamped(&self) -> bool {
        self.signed.header.signing_key_id.is_some()
    }
}
