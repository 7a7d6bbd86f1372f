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

/// Where a file ended after the last change that a store or a source has of it.
///
/// Names, lengths and batch numbers do not identify a file, because a node that returns to a snapshot uses them again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The length of the file at that time.
    pub length: u64,
    /// The last bytes before that. They belong to the authentication tag of a record, so no other record ends in them.
    pub tail: u64,
}

impl Receipt {
    /// Returns the receipt after more bytes were appended, which end in a whole record.
    #[must_use]
    pub fn after(self, bytes: &[u8]) -> Self {
        let tail = bytes.last_chunk().map_or(self.tail, |tail| u64::from_be_bytes(*tail));
        Self { length: self.length.saturating_add(bytes.len() as u64), tail }
    }
}

/// The files whose whole contents a source has, and how far it has come in each generation. Of two entries for the same
/// file or generation, the greater one counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The names and lengths of the files.
    pub files: Vec<(String, u64)>,
    /// Their names and receipts. Versions before 0.6 have written none.
    pub receipts: Vec<(String, Receipt)>,
    /// The IDs of the generations, each with its last batch.
    pub positions: Vec<(u64, Reach)>,
}

impl Coverage {
    /// Returns a coverage without files.
    #[must_use]
    pub fn of_positions(positions: Vec<(u64, Reach)>) -> Self {
        Self { positions, ..Self::default() }
    }

    /// Returns whether the source is known to have nothing.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.files.is_empty() && self.positions.is_empty()
    }

    /// Adds what another source has.
    pub fn add(&mut self, other: Self) {
        self.files.extend(other.files);
        self.receipts.extend(other.receipts);
        self.positions.extend(other.positions);
    }
}
