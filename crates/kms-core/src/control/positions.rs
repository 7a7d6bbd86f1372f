//! How far each Region's own changes go.
//!
//! A Region numbers the batches that it writes, and reports the last one in which a caller changed something. Without a
//! backup folder, it counts only the changes of which the control log has no copy. A later store of that Region is complete
//! only when it has reached every position on record.

use super::ControlState;
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;

/// Positions that stay on record although the Region has reached them. Its full backups have the earlier ones, and a folder
/// with changes of so many generations cannot be read without a full backup.
const KEPT: usize = 8;
/// Most positions of one Region, including those that it has not reached.
pub(super) const POSITIONS_MAX: usize = 64;

/// The last batch of one generation in which a caller changed something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The ID of a generation of the folder. Changes that have missed the folder have an ID without files.
    pub generation: u64,
    /// The number of the batch.
    pub batch: u64,
    /// When the first such change of the generation was made. Times are for operators, and decide nothing.
    pub began: Timestamp,
    /// When the last one was made.
    pub at: Timestamp,
}

/// What a store knows about a generation that it has begun.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnGeneration {
    /// The last batch that it has numbered.
    pub written: u64,
    /// The last batch that it has offered to the control log.
    pub reported: u64,
    /// The last batch in which a caller changed something.
    pub last_change: Option<Position>,
}

/// How a store relates to a position that was reported after the snapshot from which it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fork {
    /// The position shows the loss, as long as the store numbers no further batch in that generation.
    Behind,
    /// The store has given the same numbers to other changes. This position must go on record for the lost ones. No file
    /// has its generation, so only an operator ends the loss.
    Overtaken(Position),
}

impl OwnGeneration {
    /// Compares the generation with its position in the control log. Returns `None` if this store has reported that position.
    #[must_use]
    pub fn fork(&self, recorded: &Position) -> Option<Fork> {
        // A copy of the store may have been made between a change and its report.
        let is_last_change = self.last_change.is_some_and(|own| own.batch == recorded.batch && own.at == recorded.at);
        if recorded.batch <= self.reported || is_last_change {
            return None;
        }
        if self.written < recorded.batch {
            return Some(Fork::Behind);
        }
        Some(Fork::Overtaken(Position { generation: !recorded.generation, ..*recorded }))
    }
}

/// One position for each generation, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Positions(pub Vec<Position>);

/// See [`super::RecoveryBody::ReportPositions`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportPositions {
    /// Positions that are new or further than the ones on record.
    pub reached: Vec<Position>,
    /// Generations that need no longer be on record.
    pub retired: BTreeSet<u64>,
}

impl Positions {
    /// Returns the position in a generation.
    #[must_use]
    pub fn of(&self, generation: u64) -> Option<&Position> {
        self.0.iter().find(|it| it.generation == generation)
    }

    /// Records a change in a store's list of its own latest positions.
    pub fn note_change(&mut self, generation: u64, batch: u64, at: Timestamp) {
        self.advance(Position { generation, batch, began: at, at });
        self.keep_latest(KEPT);
    }

    /// Returns what a Region must report, if these positions are on record. `own` are those of its store's own changes.
    /// A position that the store has not reached is never retired, so the next store lacks it too.
    #[must_use]
    pub fn report(&self, own: &Self, has_reached: impl Fn(&Position) -> bool) -> Option<ReportPositions> {
        let is_news = |it: &&Position| self.of(it.generation).is_none_or(|known| known.batch < it.batch);
        let reached: Vec<Position> = own.0.iter().filter(is_news).copied().collect();
        let old = self.0.iter().rev().skip(KEPT).filter(|it| own.of(it.generation).is_none() && has_reached(it));
        (!reached.is_empty()).then(|| ReportPositions { reached, retired: old.map(|it| it.generation).collect() })
    }

    /// Returns the record after a report. No report lowers a position.
    #[must_use]
    pub fn after(&self, report: &ReportPositions) -> Self {
        let mut after = self.clone();
        after.0.retain(|it| !report.retired.contains(&it.generation));
        report.reached.iter().for_each(|position| after.advance(*position));
        after.keep_latest(POSITIONS_MAX);
        after
    }

    fn advance(&mut self, new: Position) {
        match self.0.iter_mut().find(|it| it.generation == new.generation) {
            Some(known) if known.batch < new.batch => *known = Position { began: known.began, ..new },
            Some(_) => {}
            None => self.0.push(new),
        }
    }

    fn keep_latest(&mut self, most: usize) {
        self.0.drain(..self.0.len().saturating_sub(most));
    }
}

impl ControlState {
    /// Returns the positions that a Region has reported since it joined the cluster.
    #[must_use]
    pub fn positions(&self, region: &RegionName) -> Positions {
        self.region(region).map(|entry| entry.recovery.positions.clone()).unwrap_or_default()
    }
}
