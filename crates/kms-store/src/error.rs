//! Errors of the store, grouped by who can act on them.

use std::{io, path::PathBuf, sync::Arc};

/// Failures of the store. Cloneable, because a failed barrier is reported to each of its waiters.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StoreError {
    // For the caller to correct.
    /// The key is longer than [`Store`](crate::Store) allows; nothing was written.
    #[error("a key of {length} bytes is longer than {limit} bytes")]
    KeyTooLong {
        /// Length of the key in bytes.
        length: usize,
        /// Longest key in bytes.
        limit: usize,
    },
    /// The value is longer than [`Store`](crate::Store) allows; nothing was written.
    #[error("a value of {length} bytes is longer than {limit} bytes")]
    ValueTooLong {
        /// Length of the value in bytes.
        length: usize,
        /// Longest value in bytes.
        limit: usize,
    },

    // For the operator to correct.
    /// Another process, or another store of this process, has the directory open.
    #[error("the store in {} is in use by another process", directory.display())]
    InUse {
        /// The directory of the store.
        directory: PathBuf,
    },
    /// The directory was written in a format that this version does not read.
    #[error("the store has format {found}, but this version reads only format {supported}")]
    UnknownFormat {
        /// The format version found in the store.
        found: u32,
        /// The format version that this program reads and writes.
        supported: u32,
    },
    /// The operating system refused a file operation.
    #[error("the store could not {action}: {source}")]
    Io {
        /// What was being done, as an infinitive.
        action: &'static str,
        /// The operating system's error.
        #[source]
        source: Arc<io::Error>,
    },

    // Outcome unknown, or too late.
    /// The barrier did not finish in time. The outcome is unknown: the writes may or may not be durable.
    #[error("the storage device did not finish a barrier within {seconds} seconds")]
    BarrierTimeout {
        /// How long the caller waited, in seconds.
        seconds: u64,
    },
    /// The store has been closed.
    #[error("the store is closed")]
    Closed,

    // Fatal: the process has to restart.
    /// An earlier flush or sync failed, so the state on the disk is unknown until a restart recovers it.
    #[error("the store has stopped after an earlier failure: {cause}")]
    Poisoned {
        /// The text of that failure. Its own caller may report it later, and a failure while cleaning has no caller.
        cause: Arc<str>,
    },
    /// The database is damaged and must be restored.
    #[error("the store is damaged: {damage}")]
    Corrupt {
        /// Which check failed.
        damage: Corruption,
    },
}

/// Which check found the database damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Corruption {
    /// sled reported corruption, or one of its assertions failed.
    #[error("the database cannot be read")]
    Database,
    /// The format row or a keyspace, both written at creation, is missing.
    #[error("its format or a keyspace is missing")]
    Creation,
    /// A row does not start with a known tag, or its chunks do not add up to its length.
    #[error("a row is incomplete")]
    Row,
}

impl StoreError {
    pub(crate) fn io(action: &'static str, source: io::Error) -> Self {
        Self::Io { action, source: Arc::new(source) }
    }

    pub(crate) const fn corrupt(damage: Corruption) -> Self {
        Self::Corrupt { damage }
    }

    /// Translates sled's errors without their texts: they name paths and offsets, which help neither callers nor
    /// operators.
    pub(crate) fn from_sled(action: &'static str, error: sled::Error) -> Self {
        match error {
            sled::Error::Io(source) => Self::io(action, source),
            sled::Error::CollectionNotFound(_)
            | sled::Error::Unsupported(_)
            | sled::Error::ReportableBug(_)
            | sled::Error::Corruption { .. } => Self::corrupt(Corruption::Database),
        }
    }
}
