//! Which backups of its Region a store has never seen the state of.
//!
//! A store records when backups are made from it. Any other backup of the Region is from a store that was lost, or from
//! the time that an older copy has missed. Without tombstones, only this shows whether something that a
//! backup has was lost or deleted.

use crate::recovery::backup::BackupOrigin;
use kms_types::Timestamp;

/// Most gaps on record.
const GAPS_MAX: usize = 256;

/// The backups and starts of one store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreHistory {
    /// Since when the store exists. This time identifies the store.
    pub since: Timestamp,
    /// When the last backup was made from it; the store's creation before the first one.
    pub last_backup: Timestamp,
    /// Periods in which no backup was made from this store, oldest first. Each ends with a start of the node.
    pub gaps: Vec<(Timestamp, Timestamp)>,
}

impl StoreHistory {
    /// Returns the history of a new store.
    #[must_use]
    pub const fn new(since: Timestamp) -> Self {
        Self { since, last_backup: since, gaps: Vec::new() }
    }

    /// Records a backup. Must be durable before the backup is complete.
    pub fn backed_up(&mut self, at: Timestamp) {
        self.last_backup = self.last_backup.max(at);
    }

    /// Records a start of the node, which may have been given an older copy.
    pub fn started(&mut self, now: Timestamp) {
        let from = self.gaps.last().map_or(self.last_backup, |(_, until)| self.last_backup.max(*until));
        if from >= now {
            return;
        }
        let is_full = self.gaps.len() >= GAPS_MAX;
        match self.gaps.last_mut() {
            // A node that restarts in a loop must not push the earlier gaps out.
            Some((_, until)) if is_full && *until == from => *until = now,
            _ => self.gaps.push((from, now)),
        }
        if self.gaps.len() > GAPS_MAX {
            self.gaps.remove(0);
        }
    }

    /// Returns the gap that ends with the first start after a time, or `None` if the node has not started since.
    #[must_use]
    pub fn gap_after(&self, time: Timestamp) -> Option<(Timestamp, Timestamp)> {
        self.gaps.iter().find(|(_, started)| *started > time).copied()
    }

    /// Returns when this store took over from the state of a backup, or `None` if the backup was made from it.
    #[must_use]
    pub fn missed_until(&self, origin: &BackupOrigin) -> Option<Timestamp> {
        let at = origin.taken_at;
        let gap = self.gaps.iter().find(|(from, until)| *from < at && at <= *until).map(|(_, until)| *until);
        if origin.store_since != self.since {
            return Some(gap.filter(|_| origin.store_since > self.since).unwrap_or(self.since));
        }
        gap.or((at > self.last_backup).then_some(at))
    }
}
