//! How far a source has come in a generation, in the form of the files that it covers.
//!
//! A full backup names the files whose contents it has, each with a length, and a Region records the greatest length that it
//! has merged of each name. Positions only grow too, so they travel and are recorded in the same way, under names that no file
//! has.

use kms_types::Timestamp;

/// The last batch of a generation that a source has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// The number of the batch.
    pub batch: u64,
    /// The time of its last change.
    pub at: Timestamp,
}

impl Reach {
    /// Returns the names under which the batch and the time of a generation are recorded.
    #[must_use]
    pub fn names(generation: u64) -> [String; 2] {
        ["batch", "time"].map(|part| format!("position/{generation:016x}/{part}"))
    }

    /// Returns both as covered files.
    #[must_use]
    pub fn as_files(self, generation: u64) -> [(String, u64); 2] {
        let [batch, time] = Self::names(generation);
        [(batch, self.batch), (time, self.at.millis())]
    }
}
