//! Generated RPC code, and all persisted and peer formats with their conversions.
//!
//! The `.proto` files in `proto/` are the reference. Bytes are converted into the types of `kms-core` before a state
//! machine sees them. An unknown version or a value out of range is a [`FormatError`] and never ignored.

pub mod backup_codec;
pub mod control_codec;
pub mod coverage_codec;
pub mod folder_codec;
mod format;
mod generated;
pub mod regional_codec;
pub mod rpc;
mod verdict;

pub use generated::{FILE_DESCRIPTOR_SET, cluster, kms, kubernetes, peer, state};

/// Bytes or a message that do not have the expected format. Contains the names of format and field, never the value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed {format}: {problem}")]
pub struct FormatError {
    /// The expected format.
    pub format: &'static str,
    /// The problem.
    pub problem: &'static str,
}
