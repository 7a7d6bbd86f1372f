//! Merges the files that one key has signed, oldest first.

use super::{Content, Opened};
use crate::{Backup, FolderFile, ReadError, Signed};
use kms_core::control::LossRecord;
use kms_core::recovery::backup::{Coverage, KeyBackup, SharedBackup};
use kms_core::recovery::legacy;
use kms_core::recovery::restore::{FolderMerge, Replay, keep_latest};
use kms_core::regional::{RegionalChange, RegionalState};
use kms_crypto::KeyMaterial;
use kms_proto::control_codec::{change_to_row, row_to_change};
use kms_proto::folder_codec::FolderChange;
use kms_types::{KeyId, KeyMaterialId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// Users, roles and residency rules as rows of the control state. A deleted row has no value.
type SharedRows = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

pub(super) struct Sum {
    signed: Signed,
    written_at: Timestamp,
    merge: FolderMerge,
    materials: BTreeMap<(KeyId, KeyMaterialId), KeyMaterial>,
    coverage: Coverage,
    /// See [`Backup::losses`].
    losses: Vec<LossRecord>,
    shared: Vec<SharedBackup>,
    /// The last file, and what has been read of its store.
    open: Option<(FolderFile, Rows)>,
    /// The shared rows of that store; `None` before its first full backup.
    shared_rows: Option<SharedRows>,
    /// See [`Backup::has_unusable_changes`].
    has_unusable_changes: bool,
}

enum Rows {
    /// A full backup, if the flag says so, and the changes after it.
    Stamped(Replay, bool),
    /// All files of a store.
    Unstamped(legacy::Generation),
}

impl Sum {
    pub(super) fn new(signed: Signed) -> Self {
        let (merge, materials, coverage, shared) = Default::default();
        Self {
            signed,
            written_at: Timestamp::default(),
            merge,
            materials,
            coverage,
            shared,
            losses: Vec::new(),
            open: None,
            shared_rows: None,
            has_unusable_changes: false,
        }
    }

    /// Returns whether a file belongs to this sum.
    pub(super) fn takes(&self, other: &Signed) -> bool {
        let identity = |signed: &Signed| (signed.end.signing_key_id, signed.header.signing_key_id.is_some());
        identity(&self.signed) == identity(other)
    }

    /// Adds the next file. `is_first` says that its store has lacked nothing that an earlier one has written.
    pub(super) fn add(
        &mut self,
        Opened { file, signed, content, whole }: Opened,
        is_first: bool,
    ) -> Result<(), ReadError> {
        let (origin, is_stamped) = (signed.header.origin, signed.header.signing_key_id.is_some());
        let last = self.open.as_ref().map(|(last, _)| *last).filter(|last| last.generation == file.generation);
        if last.is_none() {
            self.end_shared()?;
        }
        let continued = self.open.take_if(|_| last.is_some_and(|last| last.number == file.number || !is_stamped));
        self.end_rows();
        let mut rows = match continued {
            Some((_, rows)) => rows,
            None if is_stamped => Rows::Stamped(Replay::default(), false),
            None => Rows::Unstamped(legacy::Generation::new(origin.store_since, is_first)),
        };
        self.written_at = self.written_at.max(origin.taken_at);
        match content {
            Content::Full(backup) => self.full(*backup, &mut rows)?,
            Content::Changes(records) => records.into_iter().for_each(|record| self.change(record, &mut rows)),
        }
        (self.signed, self.open) = (signed, Some((file, rows)));
        self.coverage.add(whole);
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Backup, ReadError> {
        self.end_rows();
        self.end_shared()?;
        let Self { mut signed, written_at, merge, shared, materials, coverage, .. } = self;
        // A backup has what happened before its time.
        signed.header.origin.taken_at = written_at.plus(Duration::from_millis(1));
        let source = merge.finish();
        Ok(Backup {
            signed,
            source,
            shared,
            has_unusable_changes: self.has_unusable_changes,
            losses: self.losses,
            materials,
            coverage,
        })
    }

    fn full(&mut self, mut backup: Backup, rows: &mut Rows) -> Result<(), ReadError> {
        self.end_shared()?;
        let shared = backup.shared.iter().flat_map(SharedBackup::rows).map(|row| change_to_row(&row));
        self.shared_rows = Some(shared.map(|row| (row.key, row.value)).collect());
        self.has_unusable_changes = false;
        self.materials.append(&mut backup.materials);
        self.losses.retain(|earlier| !backup.losses.contains(earlier));
        self.losses.splice(..0, backup.losses);

        let removals =
            backup.source.removals.into_iter().map(|(removal, stamp)| RegionalChange::PutRemoval(removal, stamp));
        let all = backup.source.keys.into_iter().flat_map(|key| self.rows_of(key)).chain(removals);
        match rows {
            Rows::Stamped(replay, has_full) => {
                all.for_each(|row| replay.absorb(&row));
                *has_full = true;
            }
            Rows::Unstamped(generation) => {
                let mut state = RegionalState::default();
                all.for_each(|row| state.absorb(&row));
                generation.full(backup.signed.header.origin.taken_at, &state);
            }
        }
        Ok(())
    }

    fn change(&mut self, (at, change, materials): (Timestamp, FolderChange, Vec<KeyMaterial>), rows: &mut Rows) {
        self.written_at = self.written_at.max(at);
        let is_correction = matches!(change, FolderChange::CorrectedKey(_));
        let changed = match change {
            FolderChange::Probe => return,
            FolderChange::Shared(row) => {
                match &mut self.shared_rows {
                    Some(all) => drop(all.insert(row.key, row.value)),
                    None => self.has_unusable_changes = true,
                }
                return;
            }
            FolderChange::KeySet(key) => return drop(self.rows_of(key)),
            FolderChange::Regional(change) => vec![change],
            FolderChange::Key(key) | FolderChange::CorrectedKey(key) => {
                let key_id = key.record.key_id;
                self.materials.extend(materials.into_iter().map(|it| ((key_id, it.material_id(&key_id)), it)));
                self.rows_of(key)
            }
        };
        for row in &changed {
            match rows {
                Rows::Stamped(replay, _) => replay.absorb(row),
                Rows::Unstamped(generation) => generation.change(at, row, is_correction),
            }
        }
    }

    /// Takes the key set and the vouchers of a key, and returns its other rows.
    fn rows_of(&mut self, key: KeyBackup) -> Vec<RegionalChange> {
        key.set.iter().for_each(|set| self.merge.add_key_set(set.clone()));
        self.merge.add_vouchers(key.record.key_id, &key.vouchers);
        key.rows().collect()
    }

    fn end_rows(&mut self) {
        match self.open.take() {
            Some((_, Rows::Stamped(replay, has_full))) => self.merge.add(replay.cells(has_full)),
            Some((_, Rows::Unstamped(generation))) => self.merge.add_generation(&generation),
            None => {}
        }
    }

    /// Keeps the shared state so far, if it is the latest of its history. Without a revision, the later file decides.
    fn end_shared(&mut self) -> Result<(), ReadError> {
        let Some(rows) = self.shared_rows.take() else { return Ok(()) };
        let rows = rows.iter().filter_map(|(key, value)| Some(row_to_change(key, value.as_ref()?)));
        let state = rows.collect::<Result<_, _>>().map_err(|error| ReadError::Damaged(error.to_string()))?;
        keep_latest(&mut self.shared, state, |state| state);
        Ok(())
    }
}
