//! Errors of a node's control log.

use kms_core::control::FormatLevel;
use kms_proto::FormatError;
use kms_store::StoreError;
use kms_types::KeyId;
use std::io;

/// Why the control log cannot start or has stopped. Cloneable, because all waiting callers get it.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ControlError {
    // Caused by the operator.
    /// The configuration contradicts itself.
    #[error("the control log cannot be configured this way: {0}")]
    Configuration(&'static str),
    /// The data directory belongs to another cluster, Region or node.
    #[error("the store belongs to {found}, not to {expected}")]
    ForeignStore {
        /// Node that the store belongs to.
        found: String,
        /// Node that tried to open it.
        expected: String,
    },
    /// An operator tried to accept an empty store.
    #[error("the store of this Region is empty: there is nothing to accept, and a leader will fill it")]
    NothingToAccept,
    /// The node was removed from the cluster, or given up when a majority was lost. It never takes part again, also
    /// after a restart.
    #[error(
        "this node no longer belongs to its cluster, whose group epoch is {epoch}: to bring the Region back, run \
         `meridian region add` or `meridian region replace` in another Region and start a node with an empty data \
         directory. `meridian node --back-up-to FILE` saves the keys on this disk"
    )]
    NoLongerMember {
        /// Epoch of the group that does not include it.
        epoch: u64,
    },
    /// An entry of the log was written by a later version of this program, or is damaged. No entry is skipped: run a
    /// later version.
    #[error("entry {index} of the control log cannot be read: {}", advice())]
    UnknownCommand {
        /// Index in the log.
        index: u64,
        /// Why it cannot be read.
        #[source]
        source: FormatError,
    },
    /// A row of the state, of a snapshot or of Raft was written by a later version of this program, or is damaged.
    #[error("the stored {what} cannot be read: {}", advice())]
    UnknownRow {
        /// Kind of row.
        what: &'static str,
        /// Why it cannot be read.
        #[source]
        source: FormatError,
    },

    // Caused by the environment.
    /// The store failed.
    #[error("the control log could not use its store")]
    Storage(#[from] StoreError),

    // Corruption: the node stops.
    /// An entry between two others is missing.
    #[error("entry {missing} of the control log is missing")]
    DamagedLog {
        /// Index in the log.
        missing: u64,
    },
    /// A snapshot does not have the checksum of its manifest, or parts of it are missing.
    #[error("a snapshot of the control state is damaged: {0}")]
    DamagedSnapshot(&'static str),
    /// The state broke one of its invariants.
    #[error("the control state is inconsistent at key {key_id:?}: {problem}")]
    Invariant {
        /// The key.
        key_id: KeyId,
        /// Which invariant.
        problem: &'static str,
    },
    /// openraft stopped.
    #[error("the control log has stopped: {0}")]
    Raft(String),
}

impl ControlError {
    pub(crate) fn row(what: &'static str) -> impl Fn(FormatError) -> Self {
        move |source| Self::UnknownRow { what, source }
    }
}

/// Explains what an operator can do about data that this version does not read.
fn advice() -> String {
    let level = FormatLevel::LATEST.0;
    format!(
        "this version of Meridian reads format level {level} at most. If the other Regions run a later version, install it \
         here too; nothing was changed"
    )
}

/// openraft's storage traits return [`io::Error`], which wraps ours.
impl From<ControlError> for io::Error {
    fn from(error: ControlError) -> Self {
        Self::other(error)
    }
}

pub(crate) fn storage(error: StoreError) -> io::Error {
    ControlError::Storage(error).into()
}
