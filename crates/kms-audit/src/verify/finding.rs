//! Flaws of a log and their positions.

use crate::{CheckpointFault, Day, RecordHash, Segment};
use kms_types::RegionName;
use std::fmt;

/// One flaw and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The segment of the file; `None` if it is not in a file.
    pub segment: Option<Segment>,
    /// Line in the file, from one.
    pub line: Option<u64>,
    /// Sequence number of the record at this position in the chain, if known.
    pub sequence: Option<u64>,
    /// The flaw.
    pub flaw: Flaw,
}

/// A flaw of a log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// The record was changed: its hash is wrong.
    #[error("was edited")]
    Edited,
    /// The line is not a record, or was changed so that it is none.
    #[error("is not a record")]
    NotARecord,
    /// The file ends within the line. This is normal while the log is being written.
    #[error("is unfinished")]
    Unfinished,
    /// The compressed file cannot be decompressed from this line on.
    #[error("and the rest of the file cannot be read: {reason}")]
    Unreadable {
        /// Why.
        reason: String,
    },
    /// Records are missing.
    #[error("is missing, up to record {to}")]
    Missing {
        /// The first.
        from: u64,
        /// The last.
        to: u64,
    },
    /// The record is after a later one.
    #[error("was moved here")]
    Moved,
    /// An earlier line already has a record with this sequence number.
    #[error("was inserted: an earlier line has the same sequence number")]
    Repeated,
    /// It is a record of another Region's log.
    #[error("belongs to the log of {region}")]
    Foreign {
        /// The Region.
        region: RegionName,
    },
    /// The record does not contain the hash of the one before it, so one of them was replaced.
    #[error("does not continue the record before it: one of them was replaced")]
    Unlinked,
    /// The record belongs in the file of another day.
    #[error("belongs in the file of {day}")]
    OtherDay {
        /// That day.
        day: Day,
    },
    /// The end of the log is missing.
    #[error("and all later ones are missing: record {to} is known to have existed")]
    CutOff {
        /// The first missing record.
        from: u64,
        /// The last known record.
        to: u64,
    },
    /// The day was archived, and had findings when it was moved.
    #[error("and the rest of its day were archived with {findings} findings")]
    Archived {
        /// Their number.
        findings: u64,
    },
    /// The record differs from the one in a signed note: the segments were rewritten after their removal.
    #[error("differs from the record in the signed note, which has the hash {signed}")]
    NotAsNoted {
        /// The signed hash.
        signed: RecordHash,
    },
    /// An archive lacks records that have not expired, and that the log no longer has.
    #[error("is not in the archive, nor are those up to record {to}: {why}")]
    NotInArchive {
        /// The last one.
        to: u64,
        /// What is known about them.
        why: String,
    },
    /// Archived records have no signed note, so anyone could have written them.
    #[error("has no signed note, nor have those up to record {to}")]
    Unsigned {
        /// The last one.
        to: u64,
    },
    /// Another file than a segment is damaged or wrong.
    #[error("{0}")]
    File(String),
    /// A note of archived days was not signed by the Region.
    #[error("of the notes on archived days is not signed by the Region")]
    ArchiveNote,
    /// The summary of the segment is not that of its records, so searches may miss some.
    #[error("the summary does not match the records; delete its file, and it is built again")]
    Summary,
    /// The record with this sequence number differs from the known one: the log was rewritten.
    #[error("differs from the known record, which has the hash {known}")]
    Contradicted {
        /// The known hash.
        known: RecordHash,
    },
    /// The record differs from the one in a signed checkpoint: the log was rewritten after the signature.
    #[error("differs from the record in the signed checkpoint, which has the hash {signed}")]
    Forked {
        /// The signed hash.
        signed: RecordHash,
    },
    /// The Region has declared the record lost, but the log has it.
    #[error("exists, although the Region has declared it lost")]
    NotLost,
    /// A checkpoint is invalid.
    #[error("has an invalid checkpoint: {0}")]
    Checkpoint(CheckpointFault),
    /// A checkpoint belongs to another log, or is out of order.
    #[error("has a checkpoint of another log, or out of order")]
    StrayCheckpoint,
}

impl Finding {
    /// Returns the day of the file; `None` if the flaw is not in a file.
    #[must_use]
    pub fn day(&self) -> Option<Day> {
        self.segment.map(|segment| segment.day)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.segment, self.line) {
            (Some(segment), Some(line)) => write!(f, "{segment} line {line}: ")?,
            (Some(segment), None) => write!(f, "{segment}: ")?,
            (None, _) => {}
        }
        match self.sequence {
            _ if matches!(self.flaw, Flaw::Summary | Flaw::File(_)) => write!(f, "{}", self.flaw),
            Some(sequence) => write!(f, "record {sequence} {}", self.flaw),
            None => write!(f, "a line {}", self.flaw),
        }
    }
}
