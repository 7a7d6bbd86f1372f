//! Shows by its bytes whether a file of a backup folder has only what a [`Receipt`] covers.

use crate::{Kind, Position, ReadError};
use kms_core::recovery::backup::Receipt;
use kms_files::uncached::UncachedFile;
use std::io;
use std::path::Path;

const TAIL_BYTES: usize = size_of::<u64>();

/// The result of comparing a file with a receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The receipt covers every acknowledged change in the file.
    Same,
    /// The file is damaged, or shorter than it was. Nothing shows that it has other changes, nor that it has none.
    Unproven,
    /// The file has other changes.
    Other,
}

impl Contents {
    /// Reads the beginning and the end of a file. Blocks for as long as the volume does.
    ///
    /// # Errors
    /// Fails when the file system does.
    pub fn of(path: &Path, kind: Kind, receipt: Receipt) -> io::Result<Self> {
        let mut file = UncachedFile::open(path)?;
        let length = file.length()?;
        if length < receipt.length {
            return Ok(Self::Unproven);
        }

        let has_tail = receipt_at(&file, receipt.length)? == receipt;
        if kind != Kind::Changes {
            // If another history has written this full backup, the file of changes beside it shows that.
            return Ok(if has_tail && length == receipt.length { Self::Same } else { Self::Unproven });
        }

        match Position::read(&mut file) {
            Ok(position) if has_tail && position.intact <= receipt.length => Ok(Self::Same),
            Ok(_) => Ok(Self::Other),
            Err(error @ ReadError::Failed(_)) => Err(io::Error::other(error)),
            Err(ReadError::Damaged(_) | ReadError::Locked(_)) => Ok(Self::Unproven),
        }
    }
}

/// Returns whether a file is one of those that were written or merged under its name. Versions before 0.6 kept no receipts,
/// so a file without receipts matches.
///
/// # Errors
/// Fails when the file system does.
pub fn matches_receipts(path: &Path, kind: Kind, receipts: &[Receipt]) -> io::Result<bool> {
    for receipt in receipts {
        if Contents::of(path, kind, *receipt)? == Contents::Same {
            return Ok(true);
        }
    }
    Ok(receipts.is_empty())
}

/// Returns the receipt for the first `length` bytes of a file.
pub(crate) fn receipt_at(file: &UncachedFile, length: u64) -> io::Result<Receipt> {
    let mut tail = [0; TAIL_BYTES];
    if let Some(offset) = length.checked_sub(TAIL_BYTES as u64) {
        file.read_exact_at(&mut tail, offset)?;
    }
    Ok(Receipt { length, tail: u64::from_be_bytes(tail) })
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
        Contents::of(file.path(), Kind::Changes, Receipt::default().after(&position).after(b"own record")).unwrap()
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
