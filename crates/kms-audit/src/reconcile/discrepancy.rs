//! Discrepancies between the logs of a cluster.

use crate::{CheckpointFault, RecordHash};
use kms_types::{RegionName, Timestamp};

/// One discrepancy. Faults within a single log are in its report.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Discrepancy {
    /// A Region has no log.
    #[error("there is no log of {region}")]
    NoLog {
        /// The Region.
        region: RegionName,
    },
    /// A Region's chain was rewritten: it contradicts a checkpoint that the Region signed and others countersigned.
    #[error("the log of {region} was rewritten between records {after} and {by}")]
    Rewritten {
        /// The Region.
        region: RegionName,
        /// The last earlier record that a checkpoint confirms; zero if there is none.
        after: u64,
        /// The first record that contradicts a checkpoint.
        by: u64,
        /// The Regions that had countersigned that checkpoint.
        countersigners: Vec<RegionName>,
    },
    /// A Region has signed two different records with the same sequence number.
    #[error("{region} has signed two different records {sequence}: {} and {}", hashes[0], hashes[1])]
    Fork {
        /// The Region.
        region: RegionName,
        /// The sequence.
        sequence: u64,
        /// Both hashes. The first one has more countersignatures.
        hashes: [RecordHash; 2],
    },
    /// A checkpoint is invalid.
    #[error("a checkpoint of {region} at record {sequence} is invalid: {fault}")]
    BadCheckpoint {
        /// The Region.
        region: RegionName,
        /// The sequence.
        sequence: u64,
        /// Why.
        fault: CheckpointFault,
    },
    /// There is a checkpoint of a log that was not supplied.
    #[error("a checkpoint of {region} at record {sequence} belongs to a log that was not supplied")]
    StrayCheckpoint {
        /// The Region.
        region: RegionName,
        /// The sequence.
        sequence: u64,
    },
    /// Too few Regions have countersigned a checkpoint.
    #[error(
        "only {countersignatures} other Regions have countersigned the checkpoint of {region} at record {sequence}"
    )]
    TooFewCountersignatures {
        /// The Region.
        region: RegionName,
        /// The sequence.
        sequence: u64,
        /// Number of Regions that have.
        countersignatures: usize,
    },
    /// A later checkpoint has a lower index of the control log.
    #[error("the checkpoint of {region} at record {sequence} has a lower control log index than an earlier one")]
    ControlLogWentBack {
        /// The Region.
        region: RegionName,
        /// The sequence.
        sequence: u64,
    },
    /// An applied change has no record.
    #[error("{region} has no record of {event} for change {index} of the control log")]
    UnrecordedChange {
        /// The Region.
        region: RegionName,
        /// Index of the change.
        index: u64,
        /// `eventName` of the missing record.
        event: String,
    },
    /// A record refers to a change that the control log does not have.
    #[error("record {sequence} of {region}, {event}, refers to change {index}, which the control log does not have")]
    UnbootstrappedRecord {
        /// The Region.
        region: RegionName,
        /// Sequence number of the record.
        sequence: u64,
        /// The index in the record.
        index: u64,
        /// Its `eventName`.
        event: String,
    },
    /// A change is recorded twice.
    #[error("record {sequence} of {region}, {event}, records change {index} a second time")]
    RecordedTwice {
        /// The Region.
        region: RegionName,
        /// Sequence of the second record.
        sequence: u64,
        /// Index of the change.
        index: u64,
        /// Its `eventName`.
        event: String,
    },
    /// The Region has recorded that requests were answered without a record.
    #[error("record {sequence} of {region} reports {unrecorded} requests without a record")]
    Gap {
        /// The Region.
        region: RegionName,
        /// Sequence number of the gap record.
        sequence: u64,
        /// Number of requests.
        unrecorded: u64,
        /// Whether there may have been more.
        at_least: bool,
        /// Time of the first one.
        first: Timestamp,
        /// Time of the last one.
        last: Timestamp,
    },
    /// The Region has recorded that it continued a damaged log.
    #[error("record {sequence} of {region} shows that an operator accepted a damaged log")]
    WentOnAfterDamage {
        /// The Region.
        region: RegionName,
        /// Sequence number of this record.
        sequence: u64,
    },
    /// Only some Regions report a declared break.
    #[error("only some copies have the declared break of {region} at change {index}, so it is ignored")]
    DisputedBreak {
        /// The Region of the log.
        region: RegionName,
        /// The index of the declaration in the control log.
        index: u64,
    },
}
