//! Reads backup files and backup folders into sources that a restore merges (`kms_core::recovery::restore`).
//!
//! A node that restores itself and the operator's command read with the same code. They differ in the key with which
//! they open a file, and in how they check its signature.

mod changes;
mod contents;
mod file;
mod folder;
mod names;
mod receipt;

pub use changes::Position;
pub use contents::{Backup, Signed};
pub use file::{Opening, read_header, with_identity};
pub use folder::{Folder, FolderReader};
pub use names::{FolderFile, Generation, Kind, RegionFiles};
pub use receipt::{Contents, matches_receipts};

/// Why a file cannot be read. The text is for operators.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// It was changed or cut off, or is no backup.
    #[error("{0}")]
    Damaged(String),
    /// It is sealed to another key.
    #[error("{0}")]
    Locked(String),
    /// The file system has failed. Another attempt may succeed.
    #[error("{0}")]
    Failed(String),
}
