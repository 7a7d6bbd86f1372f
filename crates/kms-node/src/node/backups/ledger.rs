//! What this store has of the files in its backup folder, by contents and not by names.
//!
//! ```text
//! regional  0x0b GENERATION-ID      batches of a generation that this store has written
//!           0x0d GENERATION-ID      the last of them that it has offered to the control log
//!           0x0e ID NUMBER KIND     the [`Receipt`] of a file that it has written
//! node      backup/merged/FILE      bytes of a file that it has merged, and when; also receipts and positions ([`coverage_codec`])
//!           backup/closed/ID.NUMBER the greatest length that it can have given a file of changes
//!           backup/noticed/GEN      bytes of a generation for which it has held its dates
//!           backup/awaited/GEN      bytes of a generation for which it has begun a wait
//!           backup/second/ID        a generation that another node has begun beside this one
//!           backup/lacks            the start at which it became suspect of lacking changes
//!           backup/last-merge       meridian.cluster.v1.FolderMerge
//!           backup/earlier          empty; an operator has begun to restore a backup that may lack later changes
//!           backup/last-written     ID of the last generation that it has begun
//!           backup/last-ended       ID of the last generation that a clean stop has ended
//! ```
//! Numbers and times in milliseconds have 8 bytes, big endian.

use kms_backup::{FolderFile, Generation, Kind, RegionFiles};
use kms_core::recovery::backup::{Coverage, Reach, Receipt};
use kms_proto::cluster::v1::FolderMerge;
use kms_proto::coverage_codec;
use kms_proto::regional_codec::Row;
use kms_store::{Keyspace, Store, StoreError, WriteBatch};
use kms_types::Timestamp;
use prost::Message as _;
use std::sync::Arc;

/// Below every row kind of the regional codec.
const BATCHES_PREFIX: u8 = 0x0b;
const REPORTED_PREFIX: u8 = 0x0d;
const RECEIPT_PREFIX: u8 = 0x0e;
const MERGED: &[u8] = b"backup/merged/";
const LACKS: &[u8] = b"backup/lacks";
const LAST_MERGE: &[u8] = b"backup/last-merge";
const EARLIER_BACKUP: &[u8] = b"backup/earlier";
const LAST_WRITTEN: &[u8] = b"backup/last-written";
const LAST_ENDED: &[u8] = b"backup/last-ended";
/// Most merged receipts of one name that are read. A file whose receipt is left out is only kept longer.
const RECEIPTS_MAX: usize = 64;

#[derive(Debug)]
pub(crate) struct Ledger(pub(super) Arc<dyn Store>);

/// What a Region does about changes that it lacks.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reaction {
    SuspendDestructions,
    /// The store becomes suspect.
    Wait,
}

/// Returns the key of the row that counts the batches in a generation.
pub(super) fn batches_key(generation: u64) -> Vec<u8> {
    [[BATCHES_PREFIX].as_slice(), &generation.to_be_bytes()].concat()
}

/// Returns the row that says how far a generation has been offered to the control log.
pub(super) fn reported_row(generation: u64, batch: u64) -> Row {
    let key = [[REPORTED_PREFIX].as_slice(), &generation.to_be_bytes()].concat();
    Row { key, value: Some(batch.to_be_bytes().to_vec()) }
}

/// Returns the row of a file's receipt. The store gets it together with the file's changes, so a snapshot takes both back.
pub(super) fn receipt_row(file: FolderFile, receipt: Receipt) -> Row {
    Row { key: receipt_key(file), value: Some([receipt.length.to_be_bytes(), receipt.tail.to_be_bytes()].concat()) }
}

fn receipt_key(file: FolderFile) -> Vec<u8> {
    let mut key = vec![RECEIPT_PREFIX];
    key.extend(file.generation.id.to_be_bytes());
    key.extend(file.number.to_be_bytes());
    key.push(u8::from(file.kind == Kind::Changes));
    key
}

fn merged_key(file: &str) -> Vec<u8> {
    [MERGED, file.as_bytes()].concat()
}

fn closed_key(file: FolderFile) -> Vec<u8> {
    let FolderFile { generation: Generation { id, .. }, number, .. } = file;
    format!("backup/closed/{id:016x}.{number}").into_bytes()
}

fn second_writer_key(generation: u64) -> Vec<u8> {
    format!("backup/second/{generation:016x}").into_bytes()
}

impl Ledger {
    /// Returns how many batches of a generation this store has; `None` if another store has begun it.
    pub(super) fn batches(&self, generation: u64) -> Result<Option<u64>, StoreError> {
        Ok(self.numbers(Keyspace::Regional, &batches_key(generation))?.map(|[batches]| batches))
    }

    pub(super) fn set_batches(&self, generation: Generation, batches: u64) -> Result<(), StoreError> {
        self.0.put_durably(Keyspace::Regional, &batches_key(generation.id), &batches.to_be_bytes())
    }

    /// Writes rows of the regional keyspace together; durable afterwards.
    pub(super) fn write(&self, rows: impl IntoIterator<Item = Row>) -> Result<(), StoreError> {
        let mut batch = WriteBatch::new();
        for row in rows {
            match row.value {
                Some(value) => batch.put(row.key, value),
                None => batch.remove(row.key),
            }
        }
        self.0.write_durably(Keyspace::Regional, batch)
    }

    /// Returns the last batch of a generation that this store has offered to the control log. `None` if another store has begun
    /// the generation, or a version before 0.6, or if its files have no stamps. Only the others have receipts.
    pub(super) fn reported(&self, generation: u64) -> Result<Option<u64>, StoreError> {
        Ok(self.numbers(Keyspace::Regional, &reported_row(generation, 0).key)?.map(|[batch]| batch))
    }

    pub(super) fn receipt(&self, file: FolderFile) -> Result<Option<Receipt>, StoreError> {
        let row = self.numbers(Keyspace::Regional, &receipt_key(file))?;
        Ok(row.map(|[length, tail]| Receipt { length, tail }))
    }

    /// Returns the greatest length that this store can have given a file of changes. `None` if the node has stopped with it open.
    pub(super) fn closed_length(&self, file: FolderFile) -> Result<Option<u64>, StoreError> {
        Ok(self.numbers(Keyspace::Node, &closed_key(file))?.map(|[length]| length))
    }

    pub(super) fn set_closed_length(&self, file: FolderFile, length: u64) -> Result<(), StoreError> {
        self.0.put_durably(Keyspace::Node, &closed_key(file), &length.to_be_bytes())
    }

    pub(super) fn last_ended(&self) -> Result<Option<u64>, StoreError> {
        Ok(self.numbers(Keyspace::Node, LAST_ENDED)?.map(|[id]| id))
    }

    pub(super) fn set_last_ended(&self, generation: Generation) -> Result<(), StoreError> {
        self.0.put_durably(Keyspace::Node, LAST_ENDED, &generation.id.to_be_bytes())
    }

    pub(super) fn last_written(&self) -> Result<Option<u64>, StoreError> {
        Ok(self.numbers(Keyspace::Node, LAST_WRITTEN)?.map(|[id]| id))
    }

    pub(super) fn set_last_written(&self, generation: Generation) -> Result<(), StoreError> {
        self.0.put_durably(Keyspace::Node, LAST_WRITTEN, &generation.id.to_be_bytes())
    }

    /// Returns when this store has merged a file, if it has merged this many bytes of it.
    pub(super) fn merged_at(&self, file: &str, bytes: u64) -> Result<Option<Timestamp>, StoreError> {
        let row = self.numbers(Keyspace::Node, &merged_key(file))?;
        Ok(row.filter(|[merged, _]| *merged >= bytes).map(|[_, at]| Timestamp::from_millis(at)))
    }

    /// Returns the receipts of everything that this store has written or merged under a file's name.
    pub(super) fn receipts(&self, files: &RegionFiles, file: FolderFile) -> Result<Vec<Receipt>, StoreError> {
        let start = merged_key(&coverage_codec::receipt_prefix(&files.name(file)));
        let end = [start.as_slice(), &[u8::MAX]].concat();
        let rows = self.0.range(Keyspace::Node, &start, Some(&end), RECEIPTS_MAX)?;

        let entries = rows.iter().filter_map(|(key, value)| {
            let name = str::from_utf8(key.strip_prefix(MERGED)?).ok()?;
            Some((name.to_owned(), u64::from_be_bytes(*value.first_chunk()?)))
        });
        let merged = coverage_codec::decode(entries).receipts.into_iter().map(|(_, receipt)| receipt);
        Ok(merged.chain(self.receipt(file)?).collect())
    }

    /// Returns how far this store has merged a generation.
    pub(super) fn merged_reach(&self, generation: u64) -> Result<Reach, StoreError> {
        let [batch, time] = coverage_codec::position_names(generation).map(|name| {
            Ok::<_, StoreError>(self.numbers(Keyspace::Node, &merged_key(&name))?.map_or(0, |[number, _]| number))
        });
        Ok(Reach { batch: batch?, at: Timestamp::from_millis(time?) })
    }

    /// Returns whether another node has begun a generation while this store was writing the folder.
    pub(super) fn is_of_second_writer(&self, generation: u64) -> Result<bool, StoreError> {
        Ok(self.0.get(Keyspace::Node, &second_writer_key(generation))?.is_some())
    }

    pub(super) fn note_second_writer(&self, generation: u64) -> Result<(), StoreError> {
        self.0.put_durably(Keyspace::Node, &second_writer_key(generation), &[])
    }

    /// Records that this store has everything that a source covers.
    pub(super) fn add_merged(&self, merged: &Coverage, at: Timestamp) -> Result<(), StoreError> {
        let mut batch = WriteBatch::new();
        let mut files = coverage_codec::encode(merged);
        // Several files name the same position, and the furthest one must be written last.
        files.sort();
        for (file, bytes) in &files {
            if self.merged_at(file, *bytes)?.is_none() {
                batch.put(merged_key(file), [bytes.to_be_bytes(), at.millis().to_be_bytes()].concat());
            }
        }
        self.0.write_durably(Keyspace::Node, batch)
    }

    /// Records a reaction to the bytes of a generation that this store lacks. Calls `first` before, unless that is on
    /// record: an operator may have undone the reaction since.
    pub(super) fn react_once(
        &self,
        reaction: Reaction,
        generation: Generation,
        bytes: u64,
        first: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let key = match reaction {
            Reaction::SuspendDestructions => format!("backup/noticed/{generation}").into_bytes(),
            Reaction::Wait => format!("backup/awaited/{generation}").into_bytes(),
        };
        if self.numbers(Keyspace::Node, &key)?.is_none_or(|[noticed]| noticed < bytes) {
            first()?;
            self.0.put_durably(Keyspace::Node, &key, &bytes.to_be_bytes())?;
        }
        Ok(())
    }

    /// See [`kms_core::recovery::backup_folder::Evidence::is_suspect`].
    pub(super) fn suspect_since(&self) -> Result<Option<Timestamp>, StoreError> {
        let millis = self.0.get(Keyspace::Node, LACKS)?.map(|row| row.try_into().map_or(0, u64::from_be_bytes));
        Ok(millis.map(Timestamp::from_millis))
    }

    pub(super) fn set_suspect_since(&self, since: Option<Timestamp>) -> Result<(), StoreError> {
        let mut batch = WriteBatch::new();
        match since {
            Some(since) => batch.put(LACKS, since.millis().to_be_bytes()),
            None => batch.remove(LACKS),
        }
        self.0.write_durably(Keyspace::Node, batch)
    }

    pub(super) fn last_merge(&self) -> Result<Option<FolderMerge>, StoreError> {
        Ok(self.0.get(Keyspace::Node, LAST_MERGE)?.and_then(|row| FolderMerge::decode(row.as_slice()).ok()))
    }

    pub(super) fn set_last_merge(&self, merge: &FolderMerge) -> Result<(), StoreError> {
        self.0.put_durably(Keyspace::Node, LAST_MERGE, &merge.encode_to_vec())
    }

    /// See [`kms_core::recovery::stale::Provenance::has_restored`].
    pub(super) fn has_restored(&self) -> Result<bool, StoreError> {
        Ok(self.last_merge()?.is_some() || self.0.get(Keyspace::Node, EARLIER_BACKUP)?.is_some())
    }

    pub(super) fn set_earlier_backup(&self) -> Result<(), StoreError> {
        self.0.put_durably(Keyspace::Node, EARLIER_BACKUP, &[])
    }

    /// A damaged row counts as absent, so that the store claims less than it has.
    fn numbers<const N: usize>(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<[u64; N]>, StoreError> {
        let row = self.0.get(keyspace, key)?.unwrap_or_default();
        Ok(<[[u8; 8]; N]>::try_from(row.as_chunks().0).ok().map(|numbers| numbers.map(u64::from_be_bytes)))
    }
}
