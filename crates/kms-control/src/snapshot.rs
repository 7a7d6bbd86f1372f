//! Snapshots of the control state on their way between members, stored as chunks in a keyspace of their own. A node's
//! own snapshot is the rows of its state, of which only the position is recorded here.
//!
//! A snapshot is complete once its manifest is written, after all of its chunks. While a snapshot is being received,
//! its manifest is stored under another key, so that a restart keeps the chunks. All other chunks are removed when the
//! node starts. A snapshot is kept until the rows are recorded as including it, and then while it is being sent.

mod frames;
mod incoming;
mod stream;
mod writer;

use crate::ControlError;
use crate::log_store::decode;
use crate::types::{LogId, SnapshotMeta};
use crate::wire;
use kms_proto::peer::v1 as pb;
use kms_store::{Keyspace, Store, WriteBatch, scan_prefix};
use prost::Message;
use sha2::{Digest, Sha256};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use frames::frames;
pub(crate) use incoming::Incoming;
pub use incoming::SnapshotProgress;
pub(crate) use stream::{RowReader, encode_row, preamble};
pub(crate) use writer::SnapshotWriter;

/// The format that this program writes and reads.
pub(crate) const FORMAT_VERSION: u32 = 1;
/// Length of every chunk except the last.
pub(crate) const CHUNK_BYTES: usize = 1024 * 1024;

/// First byte of a manifest's key; the snapshot's number follows.
const MANIFEST: u8 = b'm';
/// First byte of a chunk's key; the snapshot's number and the chunk's follow.
const CHUNK: u8 = b'c';
/// First byte of the key of a manifest while its snapshot is being received; the snapshot's number follows.
const RECEIVING: u8 = b'r';
/// Row with the number of the snapshot that is replacing the state. After a crash, the next start finishes that.
const INSTALLING: &[u8] = b"i";
/// Row with a manifest without bytes: the position up to which the rows of the state are known to be durable.
const TAKEN: &[u8] = b"t";

/// A complete snapshot in the store.
#[derive(Debug)]
pub struct StoredSnapshot {
    number: u64,
    store: Arc<dyn Store>,
    pub(crate) manifest: pb::SnapshotManifest,
    pub(crate) meta: SnapshotMeta,
}

impl StoredSnapshot {
    /// Reads a chunk.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails or the chunk is missing.
    pub(crate) fn chunk(&self, index: u32) -> Result<Vec<u8>, ControlError> {
        let chunk = self.store.get(Keyspace::Snapshot, &chunk_key(self.number, index))?;
        chunk.ok_or(ControlError::DamagedSnapshot("a chunk is missing"))
    }

    /// Reads every row, then checks the checksum.
    ///
    /// # Errors
    /// [`ControlError`] when the store or `row` fails, or the bytes are not those of the manifest, possibly after calls
    /// of `row`.
    pub(crate) fn for_each_row(
        &self,
        mut row: impl FnMut(&[u8], &[u8]) -> Result<(), ControlError>,
    ) -> Result<(), ControlError> {
        let mut reader = RowReader::new();
        let mut sha256 = Sha256::new();
        let mut rows = 0_u64;
        for index in 0..self.manifest.chunk_count {
            let chunk = self.chunk(index)?;
            sha256.update(&chunk);
            reader.push(&chunk);
            while let Some((key, value)) = reader.next_row()? {
                rows = rows.saturating_add(1);
                row(&key, &value)?;
            }
        }
        if !reader.is_empty() || rows != self.manifest.row_count {
            return Err(ControlError::DamagedSnapshot("its rows do not add up"));
        }
        if sha256.finalize()[..] != self.manifest.sha256[..] {
            return Err(ControlError::DamagedSnapshot("its checksum is wrong"));
        }
        Ok(())
    }
}

/// The snapshots of this node.
#[derive(Debug)]
pub(crate) struct SnapshotStore {
    store: Arc<dyn Store>,
    kept: Mutex<Kept>,
}

#[derive(Debug)]
struct Kept {
    taken: Option<SnapshotMeta>,
    current: Option<Arc<StoredSnapshot>>,
    retired: Vec<Arc<StoredSnapshot>>,
    incoming: Option<Arc<Incoming>>,
    next_number: u64,
}

impl Kept {
    fn take_number(&mut self) -> u64 {
        let number = self.next_number;
        self.next_number = number.saturating_add(1);
        number
    }
}

impl SnapshotStore {
    /// Finds the newest complete snapshot and one that was being received, and removes everything else.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails or a manifest cannot be read.
    pub(crate) fn open(store: Arc<dyn Store>) -> Result<Self, ControlError> {
        let mut found: Vec<StoredSnapshot> = Vec::new();
        for (number, manifest) in manifests(&*store, MANIFEST)? {
            check_version(&manifest)?;
            let meta = wire::snapshot_meta(&manifest).map_err(ControlError::row("manifest"))?;
            found.push(StoredSnapshot { number, store: Arc::clone(&store), manifest, meta });
        }
        let mut arriving = manifests(&*store, RECEIVING)?;
        let numbers = found.iter().map(|snapshot| snapshot.number).chain(arriving.iter().map(|(number, _)| *number));
        let next_number = numbers.max().map_or(0, |last| last.saturating_add(1));
        found.sort_by_key(|snapshot| (snapshot.meta.last_log_id, snapshot.number));
        let current = found.pop();
        for old in found {
            remove(&*store, old.number)?;
        }
        let last = current.as_ref().and_then(|snapshot| snapshot.meta.last_log_id);
        let wanted = arriving.pop().filter(|(_, manifest)| manifest.last_log_id.map(wire::log_id_from_pb) > last);
        for (number, _) in arriving {
            remove(&*store, number)?;
        }
        let kept = current.iter().map(|snapshot| snapshot.number).chain(wanted.iter().map(|(number, _)| *number));
        remove_other_chunks(&*store, kept.collect())?;
        let incoming = match wanted {
            Some((number, manifest)) => {
                Some(Arc::new(Incoming::new(manifest, SnapshotWriter::receiving(Arc::clone(&store), number)?)))
            }
            None => None,
        };
        let taken = store.get(Keyspace::Snapshot, TAKEN)?.map(|row| decode(&row)).transpose()?;
        let taken = taken.map(|row| wire::snapshot_meta(&row)).transpose().map_err(ControlError::row("manifest"))?;
        let kept = Kept { taken, current: current.map(Arc::new), retired: Vec::new(), incoming, next_number };
        Ok(Self { store, kept: Mutex::new(kept) })
    }

    /// Returns the newest complete snapshot.
    pub(crate) fn current(&self) -> Option<Arc<StoredSnapshot>> {
        self.lock().current.clone()
    }

    /// Returns the position of the latest snapshot that consists of the rows of the state.
    pub(crate) fn taken(&self) -> Option<SnapshotMeta> {
        self.lock().taken.clone()
    }

    /// Forgets a position that the rows do not reach, because they were replaced with older ones.
    pub(crate) fn forget_taken_after(&self, applied: Option<LogId>) {
        self.lock().taken.take_if(|taken| taken.last_log_id > applied);
    }

    /// Makes the rows of the state durable and records their position, after which entries up to it may be purged.
    /// Removes the chunks that the rows include. No snapshot up to that position may be replacing the rows.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub(crate) fn record_taken(&self, meta: &SnapshotMeta) -> Result<(), ControlError> {
        self.store.barrier()?;
        {
            let mut kept = self.lock();
            // An installation may have overtaken the caller.
            let later = kept.taken.take().filter(|taken| taken.last_log_id > meta.last_log_id);
            let mut batch = WriteBatch::new();
            batch.put(
                TAKEN,
                manifest_without_bytes(kept.taken.insert(later.unwrap_or_else(|| meta.clone()))).encode_to_vec(),
            );
            let included = kept.current.take_if(|current| current.meta.last_log_id <= meta.last_log_id);
            kept.retired.extend(included);
            // Their chunks may still be read. A start must not find a snapshot that is older than the purged entries.
            kept.retired.iter().for_each(|old| batch.remove(manifest_key(old.number)));
            self.store.write(Keyspace::Snapshot, batch)?;
        }
        self.store.barrier()?;
        self.clear()
    }

    /// Begins a snapshot that is built here. The writer's calls block for the store.
    pub(crate) fn writer(&self) -> SnapshotWriter {
        SnapshotWriter::new(Arc::clone(&self.store), self.lock().take_number())
    }

    /// Returns the snapshot that has arrived in part.
    pub(crate) fn incoming(&self) -> Option<Arc<Incoming>> {
        self.lock().incoming.clone().filter(|incoming| incoming.is_open())
    }

    /// Returns how many bytes of a snapshot have arrived.
    pub(crate) fn received(&self, manifest: &pb::SnapshotManifest) -> u64 {
        let incoming = self.incoming().filter(|incoming| incoming.manifest() == manifest);
        incoming.map_or(0, |incoming| incoming.progress().received)
    }

    /// Begins to receive a snapshot, or continues at `offset`, the number of bytes that have arrived. Blocks for the
    /// store.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails, this version does not read the snapshot, or other bytes are missing.
    pub(crate) fn receive(&self, manifest: pb::SnapshotManifest, offset: u64) -> Result<Arc<Incoming>, ControlError> {
        check_version(&manifest)?;
        let known = self.incoming().filter(|known| *known.manifest() == manifest);
        if let Some(known) = known.filter(|known| known.progress().received == offset) {
            return Ok(known);
        }
        if offset != 0 {
            return Err(ControlError::DamagedSnapshot("its sender continues where its receiver did not stop"));
        }
        let (number, replaced) = {
            let mut kept = self.lock();
            (kept.take_number(), kept.incoming.take())
        };
        replaced.map_or(Ok(()), |replaced| replaced.discard())?;
        let mut batch = WriteBatch::new();
        batch.put(receiving_key(number), manifest.encode_to_vec());
        self.store.write(Keyspace::Snapshot, batch)?;
        let writer = SnapshotWriter::receiving(Arc::clone(&self.store), number)?;
        let incoming = Arc::new(Incoming::new(manifest, writer));
        self.lock().incoming = Some(Arc::clone(&incoming));
        Ok(incoming)
    }

    /// Makes a snapshot the current one unless a newer one is. Does not use the store.
    pub(crate) fn adopt(&self, snapshot: Arc<StoredSnapshot>) {
        let mut kept = self.lock();
        if kept.current.as_ref().is_some_and(|old| old.number == snapshot.number) {
            return;
        }
        let newer = kept.current.as_ref().is_none_or(|old| old.meta.last_log_id <= snapshot.meta.last_log_id);
        let retired = if newer { kept.current.replace(snapshot) } else { Some(snapshot) };
        kept.retired.extend(retired);
    }

    /// Makes a snapshot the current one and removes all other complete ones, also those of later entries.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub(crate) fn keep_only(&self, snapshot: &Arc<StoredSnapshot>) -> Result<(), ControlError> {
        {
            let mut kept = self.lock();
            (kept.current, kept.taken) = (Some(Arc::clone(snapshot)), None);
        }
        let mut batch = WriteBatch::new();
        batch.remove(TAKEN);
        self.store.write(Keyspace::Snapshot, batch)?;
        let others = manifests(&*self.store, MANIFEST)?.into_iter().filter(|(number, _)| *number != snapshot.number);
        others.into_iter().try_for_each(|(number, _)| remove(&*self.store, number))
    }

    /// Removes replaced snapshots that are not being sent, and a partly received one that a newer one includes.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub(crate) fn clear(&self) -> Result<(), ControlError> {
        let (gone, outdated) = {
            let mut kept = self.lock();
            let (gone, still_read): (Vec<_>, _) =
                std::mem::take(&mut kept.retired).into_iter().partition(|old| Arc::strong_count(old) == 1);
            kept.retired = still_read;
            let last = kept.current.as_ref().and_then(|current| current.meta.last_log_id);
            let last = last.max(kept.taken.as_ref().and_then(|taken| taken.last_log_id));
            (gone, kept.incoming.take_if(|incoming| incoming.last_log_id() <= last))
        };
        outdated.map_or(Ok(()), |outdated| outdated.discard())?;
        gone.iter().try_for_each(|old| remove(&*self.store, old.number))
    }

    /// Removes a received snapshot that was not installed.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub(crate) fn discard_unless_current(&self, snapshot: &StoredSnapshot) -> Result<(), ControlError> {
        let kept = self.lock();
        let known = kept.current.iter().chain(&kept.retired).any(|kept| kept.number == snapshot.number);
        drop(kept);
        if known { Ok(()) } else { remove(&*self.store, snapshot.number) }
    }

    /// Records durably that a snapshot is replacing the state, or with `None` that this is done.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub(crate) fn note_installing(&self, snapshot: Option<&StoredSnapshot>) -> Result<(), ControlError> {
        let mut batch = WriteBatch::new();
        match snapshot {
            Some(snapshot) => batch.put(INSTALLING, snapshot.number.to_be_bytes()),
            None => batch.remove(INSTALLING),
        }
        Ok(self.store.write_durably(Keyspace::Snapshot, batch)?)
    }

    /// Returns the snapshot that must replace the state because a crash interrupted that. A later one may have been
    /// built from the new state before the crash.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails or the snapshot is missing.
    pub(crate) fn interrupted_install(&self) -> Result<Option<Arc<StoredSnapshot>>, ControlError> {
        let Some(number) = self.store.get(Keyspace::Snapshot, INSTALLING)? else { return Ok(None) };
        match self.current() {
            Some(current) if current.number.to_be_bytes()[..] >= number[..] => Ok(Some(current)),
            Some(_) | None => Err(ControlError::DamagedSnapshot("the one being installed is missing")),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes all complete snapshots of a store that is not open, unless one is replacing the state.
///
/// # Errors
/// [`ControlError`] when the store fails.
pub(crate) fn remove_unless_installing(store: &dyn Store) -> Result<(), ControlError> {
    if store.get(Keyspace::Snapshot, INSTALLING)?.is_some() {
        return Ok(());
    }
    manifests(store, MANIFEST)?.into_iter().try_for_each(|(number, _)| remove(store, number))
}

/// Reads the manifests under a kind of key with the numbers of their snapshots, in the order of the numbers.
fn manifests(store: &dyn Store, kind: u8) -> Result<Vec<(u64, pb::SnapshotManifest)>, ControlError> {
    let rows = scan_prefix(store, Keyspace::Snapshot, &[kind]).map(|row| {
        let (key, value) = row?;
        let number = key.get(1..).and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes);
        Ok((number.ok_or(ControlError::DamagedSnapshot("a manifest has no number"))?, decode(&value)?))
    });
    rows.collect()
}

/// Removes all chunks except those of the snapshots with these numbers.
fn remove_other_chunks(store: &dyn Store, mut kept: Vec<u64>) -> Result<(), ControlError> {
    kept.sort_unstable();
    let mut from = vec![CHUNK];
    for number in kept {
        store.remove_range(Keyspace::Snapshot, &from, Some(&chunk_key(number, 0)))?;
        from = chunk_key(number.saturating_add(1), 0);
    }
    Ok(store.remove_range(Keyspace::Snapshot, &from, Some(&[CHUNK + 1]))?)
}

fn remove(store: &dyn Store, number: u64) -> Result<(), ControlError> {
    let mut batch = WriteBatch::new();
    batch.remove(manifest_key(number));
    batch.remove(receiving_key(number));
    store.write(Keyspace::Snapshot, batch)?;
    let (start, end) = (chunk_key(number, 0), chunk_key(number.saturating_add(1), 0));
    Ok(store.remove_range(Keyspace::Snapshot, &start, Some(&end))?)
}

/// # Errors
/// [`ControlError::DamagedSnapshot`] for a format that this program does not read.
pub(crate) fn check_version(manifest: &pb::SnapshotManifest) -> Result<(), ControlError> {
    if manifest.format_version == FORMAT_VERSION {
        Ok(())
    } else {
        Err(ControlError::DamagedSnapshot("its format is of another version"))
    }
}

/// Returns a manifest that only states a position.
pub(crate) fn manifest_without_bytes(meta: &SnapshotMeta) -> pb::SnapshotManifest {
    pb::SnapshotManifest {
        format_version: FORMAT_VERSION,
        last_log_id: meta.last_log_id.as_ref().map(wire::log_id_to_pb),
        last_membership: Some(wire::stored_membership_to_pb(&meta.last_membership)),
        ..pb::SnapshotManifest::default()
    }
}

fn manifest_key(number: u64) -> Vec<u8> {
    [&[MANIFEST][..], &number.to_be_bytes()].concat()
}

fn receiving_key(number: u64) -> Vec<u8> {
    [&[RECEIVING][..], &number.to_be_bytes()].concat()
}

fn chunk_key(number: u64, index: u32) -> Vec<u8> {
    [&[CHUNK][..], &number.to_be_bytes(), &index.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{StoredMembership, log_id};
    use kms_store::MemoryStore;
    use std::assert_matches;

    const LENGTH: usize = 3 * CHUNK_BYTES + 1_000;

    fn bytes() -> Vec<u8> {
        (0..=250).cycle().take(LENGTH).collect()
    }

    fn built(index: u64) -> pb::SnapshotManifest {
        let mut writer = SnapshotStore::open(Arc::new(MemoryStore::new())).unwrap().writer();
        writer.push(&bytes()).unwrap();
        let meta =
            SnapshotMeta { last_log_id: Some(log_id(1, 1, index)), last_membership: StoredMembership::default() };
        writer.finish(meta, 0).unwrap().manifest.clone()
    }

    fn rows(store: &MemoryStore) -> usize {
        store.range(Keyspace::Snapshot, &[], None, usize::MAX).unwrap().len()
    }

    #[test]
    fn a_snapshot_that_arrives_is_continued_after_a_break_and_after_a_restart() {
        let (store, bytes, manifest) = (Arc::new(MemoryStore::new()), bytes(), built(5));
        let snapshots = SnapshotStore::open(Arc::clone(&store) as _).unwrap();
        assert_eq!(snapshots.received(&manifest), 0);
        let first = snapshots.receive(manifest.clone(), 0).unwrap();
        first.push(0, &bytes[..CHUNK_BYTES + 10]).unwrap();
        first.push(0, &bytes[..10]).unwrap_err();
        drop(first);
        let stopped = snapshots.received(&manifest);
        assert_eq!(stopped, CHUNK_BYTES as u64 + 10);
        let second = snapshots.receive(manifest.clone(), stopped).unwrap();
        second.push(stopped, &bytes[CHUNK_BYTES + 10..2 * CHUNK_BYTES + 20]).unwrap();
        drop((second, snapshots));

        let snapshots = SnapshotStore::open(Arc::clone(&store) as _).unwrap();
        let stopped = snapshots.received(&manifest);
        assert_eq!(stopped, 2 * CHUNK_BYTES as u64, "whole chunks are kept");
        snapshots.receive(manifest.clone(), stopped + 1).unwrap_err();
        let third = snapshots.receive(manifest.clone(), stopped).unwrap();
        third.push(stopped, &bytes[2 * CHUNK_BYTES..]).unwrap();
        let snapshot = third.finish().unwrap();
        assert_eq!(snapshot.manifest, manifest);
        assert_eq!(snapshot.chunk(3).unwrap(), bytes[3 * CHUNK_BYTES..]);
        assert!(snapshots.incoming().is_none());
        let after = SnapshotStore::open(Arc::clone(&store) as _).unwrap();
        assert_eq!(after.current().unwrap().manifest, manifest);
        assert_eq!(rows(&store), 5, "four chunks and their manifest");
    }

    #[test]
    fn what_is_given_up_leaves_nothing() {
        let (store, bytes) = (Arc::new(MemoryStore::new()), bytes());
        let snapshots = SnapshotStore::open(Arc::clone(&store) as _).unwrap();
        let old = snapshots.receive(built(5), 0).unwrap();
        old.push(0, &bytes[..2 * CHUNK_BYTES]).unwrap();
        // Another leader's snapshot takes its place.
        let new = snapshots.receive(built(6), 0).unwrap();
        old.push(2 * CHUNK_BYTES as u64, &bytes[2 * CHUNK_BYTES..]).unwrap_err();
        assert_eq!(rows(&store), 1, "the manifest of the new one");
        let mut damaged = bytes.clone();
        damaged[7] ^= 1;
        new.push(0, &damaged).unwrap();
        assert_matches!(new.finish(), Err(ControlError::DamagedSnapshot("its checksum is wrong")));
        assert_eq!(rows(&store), 0);
        // This node has caught up by the log, and its own snapshot includes the one that was arriving.
        snapshots.receive(built(7), 0).unwrap().push(0, &bytes[..CHUNK_BYTES]).unwrap();
        let mut writer = snapshots.writer();
        writer.push(b"state").unwrap();
        let meta = SnapshotMeta { last_log_id: Some(log_id(1, 1, 8)), last_membership: StoredMembership::default() };
        snapshots.adopt(writer.finish(meta, 0).unwrap());
        snapshots.clear().unwrap();
        assert!(snapshots.incoming().is_none());
        assert_eq!(rows(&store), 2);
    }
}
