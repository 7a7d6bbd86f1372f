//! What a source has of a backup folder, so that a Region knows what it still lacks after a merge.

use kms_types::Timestamp;

/// The last batch of a generation that a source or a store has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// The number of the batch.
    pub batch: u64,
    /// The time of its last change.
    pub at: Timestamp,
}

/// The files whose whole contents a source has, and how far it has come in each generation. Of two entries for the same
/// file or generation, the greater one counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The names and lengths of the files.
    pub files: Vec<(String, u64)>,
    /// The IDs of the generations, each with its last batch.
    pub positions: Vec<(u64, Reach)>,
}

impl Coverage {
    /// Returns whether the source is known to have nothing.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.files.is_empty() && self.positions.is_empty()
    }

    /// Adds what another source has.
    pub fn add(&mut self, other: Self) {
        self.files.extend(other.files);
        self.positions.extend(other.positions);
    }
}
