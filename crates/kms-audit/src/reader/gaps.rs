//! Gaps: records that no source has.

use crate::calendar::event_time;
use crate::{Filter, Sequences};
use kms_types::Timestamp;
use std::fmt;

/// Consecutive records that the reader cannot yield.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordGap {
    /// Which ones.
    pub records: Sequences,
    /// The earliest time that they can have, if anything shows it.
    pub earliest: Option<Timestamp>,
    /// The latest one.
    pub latest: Option<Timestamp>,
    /// Why they are missing.
    pub cause: GapCause,
}

/// Why records are missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// A note says that they were moved to this archive.
    Archived(String),
    /// A note says that they have expired, and none that they were archived.
    Expired,
    /// Their file is damaged.
    Damaged,
    /// The Region has declared the loss of their log. It may have had later records too.
    Lost,
    /// Nothing explains it. A mirror may have missed them, or their files were deleted.
    Absent,
}

impl RecordGap {
    /// Returns whether some of the records can be in the period of a filter.
    pub(super) fn meets(&self, filter: &Filter) -> bool {
        let is_earlier = self.latest.zip(filter.from).is_some_and(|(latest, from)| latest < from);
        let is_later = self.earliest.zip(filter.to).is_some_and(|(earliest, to)| earliest >= to);
        !is_earlier && !is_later
    }

    /// Extends the gap by one that follows it and has the same cause. Returns whether it has.
    pub(super) fn absorb(&mut self, next: &Self) -> bool {
        let follows = self.cause == next.cause && self.records.last.saturating_add(1) == next.records.first;
        if follows {
            self.records.last = next.records.last;
            self.latest = next.latest;
        }
        follows
    }

    /// Returns the times that the records can have, as words in brackets; empty if nothing shows them.
    pub(super) fn period(&self) -> String {
        match (self.earliest.map(event_time), self.latest.map(event_time)) {
            (Some(earliest), Some(latest)) => format!(" (between {earliest} and {latest})"),
            (Some(earliest), None) => format!(" (after {earliest})"),
            (None, Some(latest)) => format!(" (up to {latest})"),
            (None, None) => String::new(),
        }
    }
}

impl fmt::Display for RecordGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Sequences { first, last } = self.records;
        let period = self.period();
        match &self.cause {
            GapCause::Archived(archive) => write!(f, "records {first} to {last}{period} were archived in {archive}"),
            GapCause::Expired => write!(f, "records {first} to {last}{period} have expired"),
            GapCause::Damaged => write!(f, "records {first} to {last}{period} are damaged"),
            GapCause::Absent => write!(f, "records {first} to {last}{period} are missing"),
            // The present log may have the first ones, if it continues a snapshot.
            GapCause::Lost if first == 1 => write!(f, "the records of a former log up to {last}{period} were lost"),
            GapCause::Lost => write!(f, "records {first} to {last} of a former log{period} were lost"),
        }
    }
}
