//! Raft's log on `kms-store`: entries in their own keyspace, vote and bounds among the node's rows.
//!
//! Entries and votes are acknowledged only after the store's barrier: `append` reports completion from the committer
//! thread, `save_vote` waits. Other calls of the store take microseconds and run on the calling task.

mod diverged;
mod given_up;
mod position;
mod purge;

use crate::ControlError;
use crate::error::storage;
use crate::types::{Entry, LogId, TypeConfig, Vote};
use crate::wire;
use kms_proto::control_codec::decode_committed;
use kms_proto::{FormatError, peer::v1 as pb};
use kms_store::{Keyspace, Store, StoreError, WriteBatch};
use kms_types::Timestamp;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend};
use prost::Message;
use sha2::{Digest as _, Sha256};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use tokio::sync::oneshot;

pub(crate) use position::{Position, further};
use purge::Purge;

/// Rows of [`Keyspace::Node`].
const VOTE: &[u8] = b"raft/vote";
const COMMITTED: &[u8] = b"raft/committed";
const PURGED: &[u8] = b"raft/purged";
const JOINED: &[u8] = b"raft/joined";
/// Epoch of the group that no longer includes this node: 8 bytes, big endian.
const FORMER: &[u8] = b"raft/former";

/// Entries read from the store at a time.
const PAGE_ENTRIES: usize = 256;
/// Most bytes of entries in one message to a peer; a larger entry is sent alone.
const MESSAGE_BYTES: usize = 1024 * 1024;

/// Raft's log. Clones share it.
#[derive(Clone, Debug)]
pub struct LogStore {
    store: Arc<dyn Store>,
    purge: Arc<Purge>,
}

impl LogStore {
    /// Opens the log and finishes a purge that a crash interrupted.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails or its rows cannot be read.
    pub fn open(store: Arc<dyn Store>) -> Result<Self, ControlError> {
        let purged = log_id_row(&*store, PURGED)?;
        let log = Self { store, purge: Arc::new(Purge::up_to(purged)) };
        if let Some(purged) = purged {
            log.remove_up_to(purged.index)?;
        }
        Ok(log)
    }

    /// Returns whether this node has never voted and never held an entry.
    pub(crate) fn is_pristine(&self) -> Result<bool, ControlError> {
        Ok(self.vote()?.is_none() && self.last()?.is_none())
    }

    /// Returns whether this node has ever caught up with the cluster since its store was last in doubt.
    pub(crate) fn has_joined(&self) -> Result<bool, ControlError> {
        Ok(self.store.get(Keyspace::Node, JOINED)?.is_some())
    }

    /// Records that it has; durable with the next barrier.
    pub(crate) fn note_joined(&self) -> Result<(), ControlError> {
        self.put_row(JOINED, Vec::new())
    }

    /// Returns the epoch of the group that no longer includes this node; `None` for a member.
    pub(crate) fn former(&self) -> Result<Option<u64>, ControlError> {
        let row = self.store.get(Keyspace::Node, FORMER)?;
        Ok(row.map(|epoch| epoch.try_into().map_or(0, u64::from_be_bytes)))
    }

    /// Records that this node is a former member; durable with the next barrier.
    pub(crate) fn note_former(&self, group_epoch: u64) -> Result<(), ControlError> {
        self.put_row(FORMER, group_epoch.to_be_bytes().to_vec())
    }

    fn put_row(&self, key: &[u8], value: Vec<u8>) -> Result<(), ControlError> {
        let mut batch = WriteBatch::new();
        batch.put(key, value);
        Ok(self.store.write(Keyspace::Node, batch)?)
    }

    fn vote(&self) -> Result<Option<Vote>, ControlError> {
        let Some(bytes) = self.store.get(Keyspace::Node, VOTE)? else { return Ok(None) };
        Ok(Some(wire::vote_from_pb(Some(decode(&bytes)?)).map_err(ControlError::row("vote"))?))
    }

    fn last(&self) -> Result<Option<LogId>, ControlError> {
        let entry = match self.store.last(Keyspace::RaftLog)? {
            Some((_, value)) => Some(decode_entry(&value)?.log_id),
            None => None,
        };
        let purged = self.purge.last();
        // A purged entry may still be stored.
        let index = |id: &Option<LogId>| id.map(|id| id.index);
        Ok(if index(&entry) > index(&purged) { entry } else { purged })
    }

    /// Returns whether the log has this entry. An entry that cannot be read counts as missing.
    pub(crate) fn has(&self, id: &LogId) -> bool {
        if self.purge.last().is_some_and(|purged| purged == *id) {
            return true;
        }
        let found = self.entries(id.index, id.index.saturating_add(1), MESSAGE_BYTES);
        found.is_ok_and(|entries| entries.first().is_some_and(|entry| entry.log_id == *id))
    }

    /// Returns the checksum of the entry with this ID; `None` if the log lacks it, has purged it or cannot read it.
    pub(crate) fn sha256_of(&self, id: &LogId) -> Option<Vec<u8>> {
        let entry = self.entries(id.index, id.index.saturating_add(1), MESSAGE_BYTES).ok()?.pop()?;
        (entry.log_id == *id).then(|| Sha256::digest(wire::entry_to_pb(entry).encode_to_vec()).to_vec())
    }

    /// Returns whether this node knows that the entry at `index` is committed.
    pub(crate) fn is_committed(&self, index: u64) -> bool {
        log_id_row(&*self.store, COMMITTED).ok().flatten().is_some_and(|committed| committed.index >= index)
    }

    /// Reads the entries of `start..end` that are not purged, in order, until `bytes_max` is exceeded.
    pub(crate) fn entries(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<Entry>, ControlError> {
        let mut entries = Vec::new();
        let mut bytes = 0_usize;
        let mut from = self.purge.last().map_or(start, |purged| start.max(purged.index.saturating_add(1)));
        while from < end {
            let page =
                self.store.range(Keyspace::RaftLog, &from.to_be_bytes(), Some(&end.to_be_bytes()), PAGE_ENTRIES)?;
            let full = page.len() == PAGE_ENTRIES;
            for (_, value) in page {
                bytes = bytes.saturating_add(value.len());
                if bytes > bytes_max && !entries.is_empty() {
                    return Ok(entries);
                }
                let entry = decode_entry(&value)?;
                if !entries.is_empty() && entry.log_id.index != from {
                    return Err(ControlError::DamagedLog { missing: from });
                }
                from = entry.log_id.index.saturating_add(1);
                entries.push(entry);
            }
            if !full {
                break;
            }
        }
        Ok(entries)
    }

    /// Waits, without blocking a thread, until everything written before is on stable storage.
    pub(crate) async fn barrier(&self) -> Result<(), ControlError> {
        let (done, outcome) = oneshot::channel();
        self.store.on_durable(Box::new(move |result| {
            // The receiver is gone when the node is stopping.
            drop(done.send(result));
        }));
        Ok(outcome.await.unwrap_or(Err(StoreError::Closed))?)
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (start, end) = bounds(&range);
        Ok(self.entries(start, end, usize::MAX)?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.vote()?)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        Ok(self.entries(start, end, MESSAGE_BYTES)?)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        Ok(LogState { last_purged_log_id: self.purge.last(), last_log_id: self.last()? })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.put_row(VOTE, wire::vote_to_pb(vote).encode_to_vec())?;
        Ok(self.barrier().await?)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let mut batch = WriteBatch::new();
        match committed {
            Some(id) => batch.put(COMMITTED, wire::log_id_to_pb(&id).encode_to_vec()),
            None => batch.remove(COMMITTED),
        }
        // No barrier: with an older value the node learns from the leader again what is committed.
        self.store.write(Keyspace::Node, batch).map_err(storage)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(log_id_row(&*self.store, COMMITTED)?)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        // Single rows are cheaper than a batch. A crash leaves no gap, because the store recovers its writes in order.
        for entry in entries {
            let mut row = WriteBatch::new();
            row.put(entry.log_id.index.to_be_bytes(), wire::entry_to_pb(entry).encode_to_vec());
            self.store.write(Keyspace::RaftLog, row).map_err(storage)?;
        }
        // The answer to the leader, or the leader's own acknowledgement of the entry, waits for this.
        self.store.on_durable(Box::new(move |result| callback.io_completed(result.map_err(storage))));
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let start = last_log_id.map_or(0, |id| id.index.saturating_add(1));
        self.store.remove_range(Keyspace::RaftLog, &start.to_be_bytes(), None).map_err(storage)
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        Ok(self.purge_up_to(log_id)?)
    }
}

/// Returns the time of the last command up to an index, unless the stored log has none near it.
///
/// # Errors
/// [`ControlError`] when the store fails or its rows cannot be read.
pub fn time_of_entry(store: &dyn Store, index: u64) -> Result<Option<Timestamp>, ControlError> {
    for index in (0..=index).rev().take(PAGE_ENTRIES) {
        let Some(row) = store.get(Keyspace::RaftLog, &index.to_be_bytes())? else { break };
        if let EntryPayload::Normal(bytes) = decode_entry(&row)?.payload {
            let command =
                decode_committed(&bytes.0).map_err(|source| ControlError::UnknownCommand { index, source })?;
            return Ok(Some(command.at));
        }
    }
    Ok(None)
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

fn log_id_row(store: &dyn Store, key: &[u8]) -> Result<Option<LogId>, ControlError> {
    let row = store.get(Keyspace::Node, key)?;
    row.map(|bytes| decode::<pb::LogId>(&bytes).map(wire::log_id_from_pb)).transpose()
}

pub(crate) fn decode_entry(bytes: &[u8]) -> Result<Entry, ControlError> {
    wire::entry_from_pb(decode(bytes)?).map_err(ControlError::row("log entry"))
}

pub(crate) fn decode<M: Message + Default>(bytes: &[u8]) -> Result<M, ControlError> {
    let malformed = FormatError { format: "protobuf", problem: "it does not decode" };
    M::decode(bytes).map_err(|_details| ControlError::UnknownRow { what: "row of the control log", source: malformed })
}
