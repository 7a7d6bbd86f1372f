//! Shows by its bytes that a file of the backup folder has only what this store has written.
//!
//! Names, lengths and batch numbers cannot show that, because a node that returns to a snapshot uses them again. A receipt is
//! stored together with the changes that it stands for, so both go back together.

use kms_backup::{Kind, Position, ReadError};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

const TAIL_BYTES: usize = size_of::<u64>();

/// Where a file ended after this store's last change in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Receipt {
    pub(super) length: u64,
    /// The last bytes before that. They belong to the authentication tag of a record, so no other record ends in them.
    pub(super) tail: u64,
}

/// The result of comparing a file with its receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Contents {
    /// The store has every acknowledged change in the file.
    Same,
    /// The file is damaged, or shorter than it was. Nothing shows that the store lacks any of it, nor that it has all.
    Unproven,
    /// The file has changes that this store has not written.
    Other,
}

impl Receipt {
    /// Returns the receipt after more bytes were appended, which end in a whole record.
    pub(super) fn after(self, bytes: &[u8]) -> Self {
        let tail = bytes.last_chunk().map_or(self.tail, |tail| u64::from_be_bytes(*tail));
        Self { length: self.length + bytes.len() as u64, tail }
    }

    /// Reads the beginning and the end of a file. Blocks for as long as the volume does.
    pub(super) fn compare(self, path: &Path, kind: Kind) -> io::Result<Contents> {
        let mut file = File::open(path)?;
        let length = file.metadata()?.len();
        if length < self.length {
            return Ok(Contents::Unproven);
        }

        let mut tail = [0; TAIL_BYTES];
        file.read_exact_at(&mut tail, self.length.saturating_sub(TAIL_BYTES as u64))?;
        let has_tail = u64::from_be_bytes(tail) == self.tail;
        if kind != Kind::Changes {
            // If another history has written this full backup, the file of changes beside it shows that.
            return Ok(if has_tail && length == self.length { Contents::Same } else { Contents::Unproven });
        }

        match Position::read(&mut file) {
            Ok(position) if has_tail && position.intact <= self.length => Ok(Contents::Same),
            Ok(_) => Ok(Contents::Other),
            Err(error @ ReadError::Failed(_)) => Err(io::Error::other(error)),
            Err(ReadError::Damaged(_) | ReadError::Locked(_)) => Ok(Contents::Unproven),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares a file that has the same batch number as the one whose only record is `own record`.
    fn compare(acknowledged: &str, unacknowledged: &str) -> Contents {
        let file = tempfile::NamedTempFile::new().unwrap();
        let position = Position { batches: 2, intact: Position::BYTES + acknowledged.len() as u64 }.encode();
        std::fs::write(&file, [position.as_slice(), acknowledged.as_bytes(), unacknowledged.as_bytes()].concat())
            .unwrap();
        Receipt::default().after(&position).after(b"own record").compare(file.path(), Kind::Changes).unwrap()
    }

    #[test]
    fn neither_the_length_nor_the_batch_number_proves_the_contents() {
        assert_eq!(compare("own record", ""), Contents::Same);
        assert_eq!(compare("own record", "a torn write"), Contents::Same);
        assert_eq!(compare("", "own record"), Contents::Same, "a crash has lost the position");
        assert_eq!(compare("its record", ""), Contents::Other);
        assert_eq!(compare("own record, and a later one", ""), Contents::Other);
        assert_eq!(compare("own", ""), Contents::Unproven);
    }
}
