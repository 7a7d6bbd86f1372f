//! Background work of a Region: synchronising its rows with the control state, and time-triggered work.

mod destroyed;
mod due;
mod former_keys;
mod quarantine;
mod recovery;
mod review;
mod synchronise;

pub use former_keys::FormerKeys;
pub use quarantine::QuarantineError;

/// Progress of a piece of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// No work is left.
    Quiet,
    /// The work waits for other Regions or for the control log. Call again later.
    Waiting,
}
