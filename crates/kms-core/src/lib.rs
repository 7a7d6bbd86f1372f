//! The state machines of Meridian: two pure functions that apply commands to states.
//!
//! [`control`] is the state that all Regions share through the control log; [`regional`] is the state of a single
//! Region. Both have the form `apply(&mut state, position, &command) -> Applied { outcome, changes, effects }`, without
//! I/O, clock, randomness or panics. Times, IDs and sealed or wrapped bytes are part of the command. A refusal is an
//! ordinary outcome, the same on every node. [`reconcile`] compares the two states and returns what this Region still
//! has to do; [`schedule`] returns what is due; [`recovery::copies`] returns where key material is, and what a loss would cost;
//! [`recovery::merge`] combines the store with backups and copies; [`verdict`] returns what is wrong with a Region.
//!
//! **Who decides.** Each property belongs to one log, and only that log's `apply` decides about it. A value read from a
//! published state may cause a proposal but never replaces the decision, because another change may be acknowledged at
//! any moment. Therefore:
//!
//! * A command contains every condition that it depends on: the date, the key state, and the creation time of the
//!   resource, replica or material version that it refers to.
//! * Work that a regional property allows and the control log completes begins with a regional command, which is
//!   durable and cannot be reverted ([`regional::RegionalBody::BeginDeletion`] before the proposal to leave the key
//!   set).
//! * An irreversible step that follows from something *absent* in the control state waits for a linearisable read.
//! * After a start, a Region destroys, creates and reports nothing until it has compared its store with the control log
//!   ([`recovery::behind`]).
//!
//! Everything else follows from comparing the states again: a step that was based on an old state is refused or
//! corrected.
//!
//! Invariants: at every position each key set has exactly one primary, which holds the key. Each material version has
//! one sealed box per holding Region and none for any other; imported material has none. A refused command changes
//! nothing. This crate handles no plaintext material, no storage and no network.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::arithmetic_side_effects))]

pub mod control;
pub mod disable;
pub mod lease;
pub mod orders;
pub mod reconcile;
pub mod recovery;
pub mod regional;
pub mod schedule;
pub mod state_matrix;
pub mod steady_clock;
pub mod verdict;

pub use state_matrix::StateFault;

/// A position in a log: Raft term and index for the control log, a local sequence number for the regional one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// Raft term; 0 in the regional log.
    pub term: u64,
    /// Index in the log.
    pub index: u64,
}

/// Automatic rotation: when it is next due, and its period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RotationSchedule {
    /// Period in days, 90 to 2560.
    pub period_days: u32,
    /// When the next automatic rotation is due.
    pub next_at: kms_types::Timestamp,
}
