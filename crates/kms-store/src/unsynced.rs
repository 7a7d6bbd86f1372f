//! How much may lie in sled's log unsynced, and who waits when it is too much.

use crate::{WriteBatch, rows::SEGMENT_BYTES};
use std::sync::atomic::{AtomicU64, Ordering};

/// Most bytes that sled's log may hold unsynced, by the estimate of [`charge`]. sled reuses a segment after it has
/// moved the contents and written some further segments, and takes the moved copy for durable by then. A barrier within
/// this bound makes that true even if the disk reorders writes. Measured with the power-cut test: four times the bound
/// still passes, sixteen times gives torn batches, and no bound gives a database that does not open.
const BYTES_MAX: u64 = SEGMENT_BYTES as u64 / 2;

/// Estimated bytes of the batches since the last sync began, without those that waited for a sync of their own.
#[derive(Debug, Default)]
pub(crate) struct Unsynced(AtomicU64);

/// What a writer does after its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    None,
    /// It asks for a sync and does not wait.
    AskForSync,
    /// It waits for a sync.
    WaitForSync,
}

impl Unsynced {
    /// Counts a batch. A batch above the limit is not counted, because its writer waits for a sync anyway. Small
    /// batches of others, such as entries of the Raft log, then need not wait for the chunks of a snapshot.
    pub(crate) fn add(&self, batch: u64) -> Duty {
        if batch >= BYTES_MAX {
            return Duty::WaitForSync;
        }
        let before = self.0.fetch_add(batch, Ordering::Relaxed);
        let after = before.saturating_add(batch);
        if after >= BYTES_MAX {
            Duty::WaitForSync
        } else if before < BYTES_MAX / 2 && after >= BYTES_MAX / 2 {
            Duty::AskForSync
        } else {
            Duty::None
        }
    }

    /// Resets the count. Call it before a sync, because the sync may not cover later writes.
    pub(crate) fn sync_begins(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// Estimates what a batch adds to sled's log. sled writes each change once, and rewrites the whole page with every
/// tenth change. Measured, the log grows by 4 to 6 times the bytes of small rows.
pub(crate) fn charge(batch: &WriteBatch) -> u64 {
    let bytes = |(key, value): (&Vec<u8>, &Option<Vec<u8>>)| key.len() + value.as_ref().map_or(0, Vec::len);
    batch.changes.iter().map(|change| 1024 + 8 * bytes(change) as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_wait_for_what_is_too_much_in_all() {
        let unsynced = Unsynced::default();
        assert_eq!(unsynced.add(BYTES_MAX / 4), Duty::None);
        assert_eq!(unsynced.add(BYTES_MAX / 4), Duty::AskForSync);
        assert_eq!(unsynced.add(BYTES_MAX / 4), Duty::None);
        assert_eq!(unsynced.add(BYTES_MAX / 4), Duty::WaitForSync);
        assert_eq!(unsynced.add(1), Duty::WaitForSync);
        unsynced.sync_begins();
        assert_eq!(unsynced.add(1), Duty::None);
    }

    #[test]
    fn the_writer_of_a_great_batch_waits_alone() {
        let unsynced = Unsynced::default();
        assert_eq!(unsynced.add(BYTES_MAX), Duty::WaitForSync);
        assert_eq!(unsynced.add(BYTES_MAX / 4), Duty::None);
    }
}
