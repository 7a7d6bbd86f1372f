//! Drives sled's segment cleaner from the committer.
//!
//! sled queues the pages of every segment that is at most half in use, and can reuse the segment once they have all
//! moved. Its own thread for this is off, because it would write outside the bound on unsynced bytes. Without it, sled
//! moves one queued page whenever it rewrites a page, which it does with every tenth change. That is too little for
//! random keys, and sled offers no call that does more. So the cleaner changes a tiny row of its own.

use super::Disk;
use crate::StoreError;
use crate::rows::SEGMENT_BYTES;
use crate::unsynced::Duty;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

/// Smallest file that is cleaned. sled needs some segments for any database.
const FILE_BYTES_MIN: u64 = 8 * SEGMENT_BYTES as u64;
/// A file is cleaned while it is more than this many times as large as its rows. sled cannot reach less.
const FILE_PER_ROWS: u64 = 2;
/// Changes of a row after which sled rewrites its page, and takes one page from its queue.
const CHANGES_PER_PAGE: u64 = 10;
/// Pages that are moved between two counts of the unsynced bytes. Three of the largest are less than half a segment.
const PAGES_PER_FLUSH: u64 = 3;
/// Pages owed at which cleaning begins, so that small writes do not each cause a sync of the cleaner.
const OWED_MIN: u64 = 48;
/// Pages owed at which writers are slowed down: the cleaner then takes [`TURNS_WHEN_BEHIND`] turns for each barrier.
const OWED_BEHIND: u64 = 2_048;
const TURNS_WHEN_BEHIND: u32 = 4;
/// Most pages owed. Bounds the work that continues after the last write.
const OWED_MAX: u64 = 65_536;
/// Most pages in one turn. Bounds the time by which a turn delays a barrier if sled's queue is empty.
const PAGES_PER_TURN: u64 = 48;

/// What writers have done to the rows, and what the cleaner has done about it.
#[derive(Debug, Default)]
pub(super) struct Usage {
    rows_bytes: AtomicI64,
    /// Changes of rows and chunks since the cleaner's last turn.
    changes: AtomicU64,
    cleaned_bytes: AtomicU64,
}

impl Usage {
    /// Counts a batch of `changes` that has added `grown` bytes to the rows.
    pub(super) fn add(&self, changes: u64, grown: i64) {
        self.rows_bytes.fetch_add(grown, Ordering::Relaxed);
        self.changes.fetch_add(changes, Ordering::Relaxed);
    }

    pub(super) fn rows_bytes(&self) -> u64 {
        u64::try_from(self.rows_bytes.load(Ordering::Relaxed)).unwrap_or_default()
    }

    pub(super) fn cleaned_bytes(&self) -> u64 {
        self.cleaned_bytes.load(Ordering::Relaxed)
    }
}

/// Moves one page for each change, because each can leave one page in a segment that is otherwise free.
pub(super) struct Cleaner {
    disk: Arc<Disk>,
    /// Pages that are still to be moved.
    owed: u64,
    /// Value of the cleaner's row. sled ignores a value that equals the old one.
    value: u8,
}

impl Cleaner {
    pub(super) const fn new(disk: Arc<Disk>) -> Self {
        Self { disk, owed: 0, value: 0 }
    }

    /// Cleans a little, directly after a sync. Returns whether it wants another sync and another call.
    pub(super) fn clean(&mut self) -> Result<bool, StoreError> {
        let usage = &self.disk.usage;
        self.owed = self.owed.saturating_add(usage.changes.swap(0, Ordering::Relaxed)).min(OWED_MAX);
        if self.owed >= OWED_MIN
            && self.disk.file_bytes()? <= usage.rows_bytes().saturating_mul(FILE_PER_ROWS).max(FILE_BYTES_MIN)
        {
            self.owed = 0;
        }
        if self.owed < OWED_MIN {
            return Ok(false);
        }
        for _ in 1..TURNS_WHEN_BEHIND {
            if self.owed >= OWED_BEHIND {
                self.take_turn()?;
                self.disk.sync()?;
            }
        }
        self.take_turn()?;
        Ok(self.owed >= OWED_MIN)
    }

    /// Moves pages until the unsynced bytes call for a sync. They count towards the same bound as those of writers.
    ///
    /// Continues after a flush that moves no page, because sled's queue also lists pages that have already moved.
    fn take_turn(&mut self) -> Result<(), StoreError> {
        let (disk, failed) = (&self.disk, |error| StoreError::from_sled("clean the database", error));
        for _ in 0..PAGES_PER_TURN / PAGES_PER_FLUSH {
            for _ in 0..PAGES_PER_FLUSH * CHANGES_PER_PAGE {
                self.value = self.value.wrapping_add(1);
                // sled's default tree, which every database has and no keyspace uses.
                disk.db.insert(b"cleaner", &[self.value]).map_err(failed)?;
            }
            self.owed = self.owed.saturating_sub(PAGES_PER_FLUSH);
            // Only a flush reports what sled has written. It includes the bytes of writers, which then count twice.
            let written = disk.db.flush().map_err(failed)? as u64;
            disk.usage.cleaned_bytes.fetch_add(written, Ordering::Relaxed);
            if disk.unsynced.add(written) == Duty::WaitForSync {
                break;
            }
        }
        Ok(())
    }
}
