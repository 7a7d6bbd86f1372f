//! Seals the changes of each batch of the regional writer and appends them to the open file.

use super::BackupFolder;
use super::changes_file::Appender;
use crate::node::backups::ledger::{batches_key, receipt_row};
use crate::node::process::system::SystemEntropy;
use crate::signatures::RegionSigner;
use kms_backup::FolderFile;
use kms_core::control::ControlChange;
use kms_core::recovery::backup::{KeyBackup, Receipt};
use kms_core::regional::{KeyRecord, RegionalChange, RegionalState};
use kms_crypto::{BackupSealer, KeyMaterial};
use kms_proto::control_codec;
use kms_proto::folder_codec::{FolderChange, encode_change};
use kms_proto::regional_codec::Row;
use kms_service::{Keyring, Service};
use kms_types::{KeyId, KeyMaterialId, Timestamp};
use parking_lot::MutexGuard;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A batch without a change checks the folder if this time has passed since the last append.
const CHECK_AFTER: Duration = Duration::from_millis(400);

/// An open file of changes.
#[derive(Debug)]
pub(super) struct Recorder {
    pub(super) service: Arc<Service>,
    pub(super) keyring: Arc<Keyring>,
    pub(super) signer: Arc<RegionSigner>,
    pub(super) file: FolderFile,
    pub(super) batches: u64,
    pub(super) sealer: BackupSealer,
    pub(super) appender: Appender,
    /// The length of the records of changes.
    pub(super) bytes: u64,
    pub(super) end: Receipt,
    pub(super) last_append: Instant,
}

impl Recorder {
    /// Lengthens the file without a change. A node from an earlier snapshot can then no longer append to it.
    pub(super) fn append_mark(&mut self, at: Timestamp, deadline: Duration) -> anyhow::Result<()> {
        let mut records = Records { recorder: self, at, bytes: Vec::new() };
        records.add(&FolderChange::Probe, &[])?;
        records.append(deadline)
    }
}

/// The folder during one batch of the regional writer.
#[derive(Debug)]
pub(crate) struct Batch<'a> {
    folder: &'a BackupFolder,
    recorder: MutexGuard<'a, Option<Recorder>>,
    is_counted: bool,
}

impl<'a> Batch<'a> {
    pub(super) const fn new(folder: &'a BackupFolder, recorder: MutexGuard<'a, Option<Recorder>>) -> Self {
        Self { folder, recorder, is_counted: false }
    }

    /// Returns whether the folder could be written so far. It is `false` after [`Self::record`] has failed.
    pub(crate) fn is_open(&self) -> bool {
        self.recorder.is_some()
    }

    /// Makes the changes durable in the folder, before the store has them. `state` includes them. Returns the rows that
    /// the store must get together with the changes.
    pub(crate) fn record(
        &mut self,
        at: Timestamp,
        changes: &[RegionalChange],
        state: &RegionalState,
        adds_material: bool,
    ) -> Vec<Row> {
        let unwritten = std::mem::take(&mut *self.folder.unwritten.lock());
        let Some(recorder) = self.recorder.as_mut() else { return Vec::new() };

        let mut records = Records { recorder, at, bytes: Vec::new() };
        let written = records.add_regional(changes, state).and_then(|()| {
            records.add_shared(self.folder, unwritten.shared.into_values())?;
            // A store that lacks any of these records is an older copy.
            self.is_counted = !records.bytes.is_empty();
            for record in unwritten.key_sets.iter().filter_map(|key_id| state.key(key_id)) {
                records.add(&FolderChange::KeySet(records.resource(record, state)), &[])?;
            }
            if adds_material && records.bytes.is_empty() {
                records.add(&FolderChange::Probe, &[])?;
            }
            records.append(self.folder.deadline)
        });
        if let Err(error) = written {
            self.folder.fail(&mut self.recorder, &error);
            return Vec::new();
        }
        if !self.is_counted {
            return Vec::new();
        }

        recorder.batches += 1;
        let counted =
            Row { key: batches_key(recorder.file.generation.id), value: Some(recorder.batches.to_be_bytes().to_vec()) };
        vec![counted, receipt_row(recorder.file, recorder.end)]
    }

    /// Advances the Region's position, after [`Self::record`] of a batch in which a caller has changed something. Returns the
    /// rows that the store must get with it.
    pub(crate) fn note_own_change(&self, at: Timestamp) -> Vec<Row> {
        let reached = &self.folder.reached;
        match self.recorder.as_ref() {
            Some(open) => vec![reached.note_change(open.file.generation.id, open.batches, at)],
            None => reached.note_missed(at),
        }
    }

    /// Records in the folder that the store has the batch.
    pub(crate) fn stored(&self) {
        if let Some(recorder) = self.recorder.as_ref().filter(|_| self.is_counted) {
            recorder.appender.stored(recorder.batches);
        }
    }
}

/// Wrapped material that the store does not have yet.
type NewMaterial<'a> = BTreeMap<(KeyId, KeyMaterialId), &'a [u8]>;

/// The sealed records of one batch.
struct Records<'a> {
    recorder: &'a mut Recorder,
    at: Timestamp,
    bytes: Vec<u8>,
}

impl Records<'_> {
    fn add_regional(&mut self, changes: &[RegionalChange], state: &RegionalState) -> anyhow::Result<()> {
        let (mut new, mut touched) = (NewMaterial::new(), BTreeSet::new());
        for change in changes {
            match change {
                RegionalChange::PutMaterial(key_id, material) => {
                    new.insert((*key_id, material.material_id), &material.wrapped);
                }
                RegionalChange::PutKey(record) => drop(touched.insert(record.key_id)),
                RegionalChange::PutStamps(key_id, _) => drop(touched.insert(*key_id)),
                RegionalChange::PutRemoval(..)
                | RegionalChange::DeleteKey(_)
                | RegionalChange::PutAlias(_)
                | RegionalChange::DeleteAlias(..)
                | RegionalChange::PutGrant(_)
                | RegionalChange::DeleteGrant(..) => self.add(&FolderChange::Regional(change.clone()), &[])?,
                // Only full backups have last uses, so that cryptography causes no write. The key resource shows deleted
                // material, a later stamp voids a tombstone, and the other rows describe this store.
                RegionalChange::PutLastUse(..)
                | RegionalChange::DeleteLastUse(_)
                | RegionalChange::DeleteMaterial(..)
                | RegionalChange::DeleteStamps(_)
                | RegionalChange::DeleteRemoval(_)
                | RegionalChange::PutUnstampedUntil(_)
                | RegionalChange::PutSuspension(_)
                | RegionalChange::DeleteSuspension(_)
                | RegionalChange::PutUnreported(_)
                | RegionalChange::DeleteUnreported(_) => {}
            }
        }
        // One record has a key and its stamps, so that a torn write cannot separate them.
        for record in touched.iter().filter_map(|key_id| state.key(key_id)) {
            let key = self.recorder.signer.vouch(self.resource(record, state))?;
            self.add(&FolderChange::Key(key), &self.materials(record, &new)?)?;
        }
        Ok(())
    }

    /// Returns all material of a key, so that its record is of use although the folder has missed earlier ones.
    fn materials(&self, record: &KeyRecord, new: &NewMaterial<'_>) -> anyhow::Result<Vec<KeyMaterial>> {
        let (keyring, key_id) = (&self.recorder.keyring, &record.key_id);
        let present = record.materials.iter().filter(|version| version.is_present());
        let materials = present.map(|version| match new.get(&(*key_id, version.material_id)) {
            Some(wrapped) => keyring.unwrap(key_id, &version.material_id, wrapped),
            None => keyring.material(key_id, &version.material_id),
        });
        Ok(materials.collect::<Result<_, _>>()?)
    }

    fn add_shared(
        &mut self,
        folder: &BackupFolder,
        changes: impl Iterator<Item = ControlChange>,
    ) -> anyhow::Result<()> {
        for change in changes {
            let change = self.recorder.service.shared_row_for_backup(change, &folder.recipient)?;
            self.add(&FolderChange::Shared(control_codec::change_to_row(&change)), &[])?;
        }
        Ok(())
    }

    fn resource(&self, record: &Arc<KeyRecord>, state: &RegionalState) -> KeyBackup {
        let published = self.recorder.service.published();
        let set =
            record.is_multi_region().then(|| published.read(|_, control| control.key_set(&record.key_id).cloned()));
        let stamps = Some(state.stamps(record).into_owned());
        KeyBackup::of_resource(record, stamps, set.flatten().as_deref())
    }

    fn add(&mut self, change: &FolderChange, materials: &[KeyMaterial]) -> anyhow::Result<()> {
        self.bytes.extend(self.recorder.sealer.seal(&encode_change(self.at, change), materials, &SystemEntropy)?);
        Ok(())
    }

    fn append(self, deadline: Duration) -> anyhow::Result<()> {
        let Self { recorder, bytes, .. } = self;
        if !bytes.is_empty() || recorder.last_append.elapsed() >= CHECK_AFTER {
            recorder.bytes += bytes.len() as u64;
            recorder.end = recorder.end.after(&bytes);
            recorder.appender.append(bytes, deadline)?;
            recorder.last_append = Instant::now();
        }
        Ok(())
    }
}
