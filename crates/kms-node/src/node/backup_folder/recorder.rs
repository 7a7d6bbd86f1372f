//! Seals the changes of each batch of the regional writer and appends them to the open file.

use super::changes_file::Appender;
use super::files::Generation;
use super::{BackupFolder, Unwritten};
use crate::node::system::SystemEntropy;
use kms_core::backup::KeyBackup;
use kms_core::control::FormatLevel;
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

/// First byte of the row that counts the batches in a generation. Below every row kind of the regional codec.
const BATCHES_PREFIX: u8 = 0x0b;
/// A batch without a change checks the folder if this time has passed since the last append.
const CHECK_AFTER: Duration = Duration::from_millis(400);

/// An open file of changes.
#[derive(Debug)]
pub(super) struct Recorder {
    pub(super) service: Arc<Service>,
    pub(super) keyring: Arc<Keyring>,
    pub(super) generation: Generation,
    pub(super) batches: u64,
    pub(super) sealer: BackupSealer,
    pub(super) appender: Appender,
    pub(super) bytes: u64,
    pub(super) last_append: Instant,
}

/// Returns the key of the row that counts the batches in a generation.
pub(super) fn batches_key(generation: Generation) -> Vec<u8> {
    [[BATCHES_PREFIX].as_slice(), &generation.id.to_be_bytes()].concat()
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

    /// Makes the changes durable in the folder, before the store has them. `state` includes them, and
    /// `corrections` has the positions of those that no caller has made. Returns a row that the
    /// store must get together with the changes.
    pub(crate) fn record(
        &mut self,
        at: Timestamp,
        changes: &[RegionalChange],
        corrections: &BTreeSet<usize>,
        state: &RegionalState,
        adds_material: bool,
    ) -> Option<Row> {
        let unwritten = std::mem::take(&mut *self.folder.unwritten.lock());
        let recorder = self.recorder.as_mut()?;
        let mut records = Records { recorder, at, bytes: Vec::new() };
        let written = records.add_regional(changes, corrections).and_then(|()| {
            self.is_counted = !records.bytes.is_empty();
            records.add_control(self.folder, unwritten, state)?;
            if adds_material && records.bytes.is_empty() {
                records.add(&FolderChange::Probe, &[])?;
            }
            records.append(self.folder.deadline)
        });
        if let Err(error) = written {
            self.folder.fail(&mut self.recorder, format!("{error:#}"));
            return None;
        }
        self.is_counted.then(|| {
            recorder.batches += 1;
            Row { key: batches_key(recorder.generation), value: Some(recorder.batches.to_be_bytes().to_vec()) }
        })
    }

    /// Records in the folder that the store has the batch.
    pub(crate) fn stored(&self) {
        if let Some(recorder) = self.recorder.as_ref().filter(|_| self.is_counted) {
            recorder.appender.stored(recorder.batches);
        }
    }
}

/// The sealed records of one batch.
struct Records<'a> {
    recorder: &'a mut Recorder,
    at: Timestamp,
    bytes: Vec<u8>,
}

impl Records<'_> {
    fn add_regional(&mut self, changes: &[RegionalChange], corrections: &BTreeSet<usize>) -> anyhow::Result<()> {
        // Material that the store does not have yet.
        let mut new: BTreeMap<(KeyId, KeyMaterialId), &[u8]> = BTreeMap::new();
        for (position, change) in changes.iter().enumerate() {
            match change {
                RegionalChange::PutMaterial(key_id, material) => {
                    new.insert((*key_id, material.material_id), &material.wrapped);
                }
                // With all its material, so that the record is of use although the folder has missed earlier ones.
                RegionalChange::PutKey(record) => {
                    let (keyring, key_id) = (&self.recorder.keyring, &record.key_id);
                    let present = record.materials.iter().filter(|version| version.is_present());
                    let materials = present.map(|version| match new.get(&(*key_id, version.material_id)) {
                        Some(wrapped) => keyring.unwrap(key_id, &version.material_id, wrapped),
                        None => keyring.material(key_id, &version.material_id),
                    });
                    let materials = materials.collect::<Result<Vec<_>, _>>()?;
                    let kind =
                        if corrections.contains(&position) { FolderChange::CorrectedKey } else { FolderChange::Key };
                    self.add(&kind(self.with_key_set(record)), &materials)?;
                }
                RegionalChange::DeleteKey(_)
                | RegionalChange::PutAlias(_)
                | RegionalChange::DeleteAlias(..)
                | RegionalChange::PutGrant(_)
                | RegionalChange::DeleteGrant(..) => self.add(&FolderChange::Regional(change.clone()), &[])?,
                // Only full backups have last uses, so that cryptography causes no write. The key resource shows deleted
                // material, and the other rows describe this store.
                RegionalChange::PutLastUse(..)
                | RegionalChange::DeleteLastUse(_)
                | RegionalChange::DeleteMaterial(..)
                | RegionalChange::PutRestoration(..)
                | RegionalChange::DeleteRestoration(_)
                | RegionalChange::PutHeldDate(_)
                | RegionalChange::DeleteHeldDate(_)
                | RegionalChange::PutUnreported(_)
                | RegionalChange::DeleteUnreported(_) => {}
            }
        }
        Ok(())
    }

    fn add_control(
        &mut self,
        folder: &BackupFolder,
        unwritten: Unwritten,
        state: &RegionalState,
    ) -> anyhow::Result<()> {
        for record in unwritten.key_sets.iter().filter_map(|key_id| state.key(key_id)) {
            self.add(&FolderChange::KeySet(self.with_key_set(record)), &[])?;
        }
        // Below this level full backups have no shared rows, and single ones would be taken for all.
        let level = || self.recorder.service.published().read(|_, control| control.format_level());
        if unwritten.shared.is_empty() || level() < FormatLevel::COPIES {
            return Ok(());
        }
        for change in unwritten.shared.into_values() {
            let change = self.recorder.service.shared_row_for_backup(change, &folder.recipient)?;
            self.add(&FolderChange::Shared(control_codec::change_to_row(&change)), &[])?;
        }
        Ok(())
    }

    fn with_key_set(&self, record: &Arc<KeyRecord>) -> KeyBackup {
        let published = self.recorder.service.published();
        let set =
            record.is_multi_region().then(|| published.read(|_, control| control.key_set(&record.key_id).cloned()));
        KeyBackup::of_resource(record, set.flatten().as_deref())
    }

    fn add(&mut self, change: &FolderChange, materials: &[KeyMaterial]) -> anyhow::Result<()> {
        self.bytes.extend(self.recorder.sealer.seal(&encode_change(self.at, change), materials, &SystemEntropy)?);
        Ok(())
    }

    fn append(self, deadline: Duration) -> anyhow::Result<()> {
        let Self { recorder, bytes, .. } = self;
        if !bytes.is_empty() || recorder.last_append.elapsed() >= CHECK_AFTER {
            recorder.bytes += bytes.len() as u64;
            recorder.appender.append(bytes, deadline)?;
            recorder.last_append = Instant::now();
        }
        Ok(())
    }
}
