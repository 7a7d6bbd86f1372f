//! Dropping a log that has diverged from the leader's.

use super::{COMMITTED, JOINED, LogStore, PURGED};
use crate::{ControlError, snapshot};
use kms_store::{Keyspace, WriteBatch};

/// Row of [`Keyspace::Node`] while the leader's state is fetched and installed.
const DIVERGED: &[u8] = b"raft/diverged";

impl LogStore {
    /// Records or removes that the log has diverged; durable with the next barrier. The store is in doubt afterwards.
    pub(crate) fn set_diverged(&self, has_diverged: bool) -> Result<(), ControlError> {
        let mut batch = WriteBatch::new();
        batch.remove(JOINED);
        if has_diverged {
            batch.put(DIVERGED, Vec::new());
        } else {
            batch.remove(DIVERGED);
        }
        Ok(self.store.write(Keyspace::Node, batch)?)
    }

    /// Cleans up at a start, if the node stopped before it had the leader's state. openraft would take a fetched snapshot
    /// for a part of this log. It builds a snapshot if it needs one, and the leader's next message shows the divergence
    /// again.
    pub(crate) fn forget_divergence(&self) -> Result<(), ControlError> {
        if self.store.get(Keyspace::Node, DIVERGED)?.is_some() {
            snapshot::remove_unless_installing(&*self.store)?;
            self.store.barrier()?;
            self.set_diverged(false)?;
        }
        Ok(())
    }

    /// Removes all entries and keeps the vote. openraft then counts the log as purged up to the applied entry. Blocks.
    pub(crate) fn clear(&self) -> Result<(), ControlError> {
        let remove = |row: &[u8]| {
            let mut batch = WriteBatch::new();
            batch.remove(row);
            self.store.write_durably(Keyspace::Node, batch)
        };
        // In this order, a start after a crash needs no entry that is gone.
        remove(COMMITTED)?;
        self.store.remove_range(Keyspace::RaftLog, &[], None)?;
        self.store.barrier()?;
        remove(PURGED)?;
        self.purge.reset();
        Ok(())
    }
}
