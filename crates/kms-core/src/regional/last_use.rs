//! The last cryptographic use of a key.

use kms_types::{KmsOperation, Timestamp};

/// The last successful use of a key in this Region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastUse {
    /// The operation, which is one that uses key material.
    pub operation: KmsOperation,
    /// When.
    pub at: Timestamp,
    /// The UUID of the request.
    pub request_id: [u8; 16],
}
