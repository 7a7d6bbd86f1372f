//! Holes: records of a range that a search expects in its files and cannot read.

use crate::chain::SealedLine;
use crate::log_files::{Line, LineKind, LogFiles, Mark};
use crate::{Chain, Cursor, Day};
use kms_types::Timestamp;
use std::io;

/// A range of records, by their sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequences {
    /// The first one.
    pub first: u64,
    /// The last one; `u64::MAX` for a log that may grow.
    pub last: u64,
}

/// Records that a search has not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hole {
    /// Which ones.
    pub records: Sequences,
    /// The time of the record before them, if the files have it.
    pub after: Option<Timestamp>,
    /// The time of the record after them, if the files have it.
    pub before: Option<Timestamp>,
    /// Whether a file is damaged. Otherwise their segment was removed during the search.
    pub is_damage: bool,
}

/// What a line means for a search within a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// It is unaltered and has this sequence number, which the search has yet to pass.
    Due(u64),
    /// It is before the range, or repeats a record.
    Passed,
    /// It is after the range.
    Beyond,
    /// Records are missing before it, or its number was changed.
    AfterJump,
    /// It is no unaltered record.
    Damaged,
}

/// Follows the sequence numbers of the lines that a search reads.
#[derive(Debug)]
pub(super) struct Continuity {
    chain: Chain,
    /// The records that the search has yet to pass.
    rest: Sequences,
    /// The number in the previous line; `None` if the search has skipped that line.
    previous: Option<u64>,
}

impl Continuity {
    pub(super) fn new(files: &LogFiles, range: Sequences) -> Self {
        Self { chain: Chain::new(files.log().clone()), rest: range, previous: None }
    }

    /// Records that the next line need not follow the last one.
    pub(super) const fn skip(&mut self) {
        self.previous = None;
    }

    /// Processes the next line.
    pub(super) fn place_of(&mut self, day: Day, line: &Line<'_>) -> Place {
        let Some(sealed) = SealedLine::parse(line.bytes).filter(|_| line.kind == LineKind::Whole) else {
            return Place::Damaged;
        };
        let sequence = sealed.sequence;
        if self.previous.replace(sequence).is_some_and(|previous| previous != sequence - 1) {
            return Place::AfterJump;
        }

        // An edit can make a record miss the filter, so every line is checked.
        if sequence < self.rest.first {
            Place::Passed
        } else if self.mark(day, line).is_none() {
            Place::Damaged
        } else if sequence <= self.rest.last {
            Place::Due(sequence)
        } else {
            Place::Beyond
        }
    }

    /// Returns the record in a line, if it is unaltered.
    pub(super) fn mark(&self, day: Day, line: &Line<'_>) -> Option<Mark> {
        Mark::of(&self.chain, day, line)
    }

    /// Records that the search has returned a record.
    pub(super) const fn pass(&mut self, sequence: u64) {
        self.rest.first = sequence.saturating_add(1);
    }

    /// Returns the records of the range that are missing between the last unaltered one before `at` and the first one
    /// from `from` on, and the position of the latter.
    pub(super) fn hole(
        &self,
        files: &LogFiles,
        at: Cursor,
        from: Cursor,
        is_damage: bool,
    ) -> io::Result<(Option<Hole>, Option<Cursor>)> {
        let earlier = files.mark_before(at)?;
        let later = files.mark_from(from)?;

        let first = earlier.map_or(0, |mark| mark.head.sequence.saturating_add(1)).max(self.rest.first);
        let last = later.map_or(u64::MAX, |mark| mark.before.sequence).min(self.rest.last);
        let hole = Hole {
            records: Sequences { first, last },
            after: earlier.map(|mark| mark.time),
            before: later.map(|mark| mark.time),
            is_damage,
        };
        Ok(((first <= last).then_some(hole), later.map(|mark| mark.at)))
    }
}
