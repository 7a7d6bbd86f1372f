//! Removal of entries that a snapshot covers, off Raft's task: it takes many syncs of the disk, for which neither
//! entries nor votes may wait.
//!
//! `purge` stores how far the log is purged, and readers see nothing up to there from then on. The rows go afterwards.
//! A crash in between is finished by the next start.

use super::{LogStore, PURGED};
use crate::ControlError;
use crate::types::LogId;
use crate::wire;
use kms_store::{Keyspace, StoreError};
use prost::Message as _;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio_util::task::TaskTracker;

/// Entries removed with one batch. Appending waits for at most one.
const BATCH_ENTRIES: u64 = 256;

/// How far a log is purged.
#[derive(Debug, Default)]
pub(super) struct Purge {
    progress: Mutex<Progress>,
    tasks: TaskTracker,
}

#[derive(Debug, Default)]
struct Progress {
    last: Option<LogId>,
    removing: bool,
}

impl Purge {
    pub(super) fn up_to(last: Option<LogId>) -> Self {
        Self { progress: Mutex::new(Progress { last, removing: false }), tasks: TaskTracker::new() }
    }

    /// Returns the last purged entry.
    pub(super) fn last(&self) -> Option<LogId> {
        self.lock().last
    }

    /// Forgets how far the log is purged. No removal may be in progress.
    pub(super) fn reset(&self) {
        *self.lock() = Progress::default();
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LogStore {
    /// Hides the entries up to `last` and has their rows removed. Must be called within a tokio runtime.
    ///
    /// The row needs no barrier: openraft purges what a durable snapshot includes, and the next entry to be
    /// acknowledged waits for a barrier that covers this row too.
    pub(super) fn purge_up_to(&self, last: LogId) -> Result<(), ControlError> {
        self.put_row(PURGED, wire::log_id_to_pb(&last).encode_to_vec())?;
        let mut progress = self.purge.lock();
        progress.last = Some(last);
        if !std::mem::replace(&mut progress.removing, true) {
            let log = self.clone();
            self.purge.tasks.spawn_blocking(move || log.remove_purged());
        }
        Ok(())
    }

    /// Removes rows until none is left that is purged by now.
    fn remove_purged(&self) {
        let mut removed = None;
        loop {
            let last = {
                let mut progress = self.purge.lock();
                progress.removing = removed < progress.last;
                if !progress.removing {
                    return;
                }
                progress.last
            };
            if let Err(error) = last.map_or(Ok(()), |last| self.remove_up_to(last.index)) {
                tracing::warn!(%error, "purged entries of the control log stay in the store until the next purge");
            }
            removed = last;
        }
    }

    /// Removes the rows of all entries up to `index`, in small batches with a barrier before each: the row that records
    /// how far the log is purged must be durable before entries are missing, and other writers must not wait for the
    /// store's limit of unsynced bytes.
    pub(super) fn remove_up_to(&self, index: u64) -> Result<(), StoreError> {
        let end = index.saturating_add(1);
        let first = || self.store.range(Keyspace::RaftLog, &[], Some(&end.to_be_bytes()), 1);
        while let Some((key, _)) = first()?.into_iter().next() {
            let first = <[u8; 8]>::try_from(key).map_or(0, u64::from_be_bytes);
            let batch_end = first.saturating_add(BATCH_ENTRIES).min(end);
            self.store.barrier()?;
            self.store.remove_range(Keyspace::RaftLog, &[], Some(&batch_end.to_be_bytes()))?;
        }
        Ok(())
    }

    /// Waits until purged entries are removed.
    pub(crate) async fn finish_purge(&self) {
        self.purge.tasks.close();
        self.purge.tasks.wait().await;
    }
}
