//! Reads a file of changes record by record, and tells a torn last write from damage.
//!
//! ```text
//! file   0..4 "MRDC"   4 version, 1   5..13 batches   13..21 intact bytes   a backup file without a last record
//! ```
//! The numbers are big endian and are overwritten in place. The first record has the Region's signature of the bytes
//! before it. These contain the sealed data key, so the signature covers every record under that key.

use crate::file::{BackupFile, damaged, read};
use crate::{Opening, ReadError, Signed};
use kms_crypto::{BackupOpener, BackupRecord, KeyMaterial};
use kms_proto::backup_codec::decode_end;
use kms_proto::folder_codec::{FolderChange, decode_change};
use kms_types::Timestamp;
use std::io::Read;

const MAGIC: [u8; 5] = *b"MRDC\x01";

/// How far a file of changes has come. It has no secret, so that the node can read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Batches of the generation that the store has. A store that counts fewer is an older copy.
    pub batches: u64,
    /// Where those batches end. An unreadable record before it is damage, a later one a torn write. Up to 0.3 it is where
    /// the last of them begins.
    pub intact: u64,
}

impl Position {
    /// Bytes at the beginning of a file that hold the position.
    pub const BYTES: u64 = 21;

    /// Reads the beginning of a file.
    ///
    /// # Errors
    /// Fails when the file cannot be read, or is no file of changes.
    pub fn read(input: &mut impl Read) -> Result<Self, ReadError> {
        let (mut magic, mut batches, mut intact) = ([0; MAGIC.len()], [0; 8], [0; 8]);
        if !(read(input, &mut magic)? && magic == MAGIC && read(input, &mut batches)? && read(input, &mut intact)?) {
            return Err(damaged("this is not a file of changes, or it is from a newer version"));
        }
        Ok(Self { batches: u64::from_be_bytes(batches), intact: u64::from_be_bytes(intact) })
    }

    /// Returns the bytes that are stored.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        [MAGIC.as_slice(), &self.batches.to_be_bytes(), &self.intact.to_be_bytes()].concat()
    }
}

/// A file of changes that is being read.
#[derive(Debug)]
pub(crate) struct ChangesFile<R> {
    input: R,
    opener: BackupOpener,
    offset: u64,
    /// What the beginning of the file says.
    pub(crate) position: Position,
    /// Whether the file has ended in a record that cannot be read.
    pub(crate) is_torn: bool,
}

impl<R: Read> ChangesFile<R> {
    /// Opens a file.
    ///
    /// # Errors
    /// Fails when the beginning of the file is damaged, or is for another key.
    pub(crate) fn open(mut input: R, opening: Opening<'_>) -> Result<(Self, Signed), ReadError> {
        let position = Position::read(&mut input)?;
        let opened = BackupFile::open(input, opening)?;
        let header = opened.header.clone();
        let (input, opener, start) = opened.into_parts();
        let (digest, offset) = (opener.digest(), Position::BYTES + start as u64);
        let mut file = Self { input, opener, offset, position, is_torn: false };
        let end = file.record()?.and_then(|record| decode_end(&record.message).ok());
        let end = end.ok_or_else(|| damaged("the Region's signature is missing"))?;
        Ok((file, Signed { header, digest, end }))
    }

    /// Returns the next change with its time and material; `None` at the end.
    ///
    /// # Errors
    /// Fails when a record before the last write was changed or cut off.
    pub(crate) fn next(&mut self) -> Result<Option<(Timestamp, FolderChange, Vec<KeyMaterial>)>, ReadError> {
        let offset = self.offset;
        let Some(record) = self.record()? else { return Ok(None) };
        let (at, change) = decode_change(&record.message)
            .map_err(|error| damaged(format!("the record at byte {offset} cannot be read: {error}")))?;
        Ok(Some((at, change, record.materials)))
    }

    fn record(&mut self) -> Result<Option<BackupRecord>, ReadError> {
        let mut bytes = Vec::new();
        self.read(BackupOpener::HEAD_BYTES, &mut bytes)?;
        if let Some(length) = bytes.first_chunk().and_then(|head| BackupOpener::record_length(head).ok()) {
            self.read(length, &mut bytes)?;
        }
        match self.opener.open(&bytes) {
            Ok(record) => {
                self.offset += bytes.len() as u64;
                Ok(Some(record))
            }
            Err(_unreadable) if self.offset < self.position.intact => Err(damaged(format!(
                "the record at byte {} was changed or cut off, so the later changes in this file are missing",
                self.offset
            ))),
            Err(_unreadable) => {
                self.is_torn = !bytes.is_empty();
                Ok(None)
            }
        }
    }

    fn read(&mut self, most: usize, bytes: &mut Vec<u8>) -> Result<(), ReadError> {
        let read = self.input.by_ref().take(most as u64).read_to_end(bytes);
        read.map(drop).map_err(|error| ReadError::Failed(format!("the file cannot be read: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::tests::{SystemEntropy, header};
    use kms_crypto::{BackupIdentity, BackupSealer};
    use kms_proto::backup_codec::{BackupEnd, encode_end, encode_header};
    use kms_proto::folder_codec::encode_change;

    /// Returns a file with three changes, each in a write of its own, and where the last one begins.
    fn file(identity: &BackupIdentity) -> (Vec<u8>, usize) {
        let at = Timestamp::from_millis(1);
        let (mut sealer, start) =
            BackupSealer::begin(&identity.recipient(), &encode_header(&header(identity)), &SystemEntropy).unwrap();
        let signed = encode_end(&BackupEnd { keys: 0, signing_key_id: [0; 32], signature: Vec::new() });
        let probe = encode_change(at, &FolderChange::Probe);
        let records =
            [&signed, &probe, &probe, &probe].map(|message| sealer.seal(message, [], &SystemEntropy).unwrap());
        let intact = usize::try_from(Position::BYTES).unwrap() + start.len() + records[..3].concat().len();
        ([Position { batches: 3, intact: intact as u64 }.encode(), start, records.concat()].concat(), intact)
    }

    fn read(bytes: &[u8], identity: &BackupIdentity) -> Result<(usize, bool), ReadError> {
        let (mut file, mut changes) = (ChangesFile::open(bytes, &crate::with_identity(identity))?.0, 0);
        while file.next()?.is_some() {
            changes += 1;
        }
        Ok((changes, file.is_torn))
    }

    #[test]
    fn only_the_last_write_may_be_incomplete() {
        let identity = BackupIdentity::generate(&SystemEntropy).unwrap();
        let (bytes, last_write) = file(&identity);
        assert_eq!(read(&bytes, &identity).unwrap(), (3, false));
        assert_eq!(read(&[bytes.as_slice(), &[0; 99]].concat(), &identity).unwrap(), (3, true));
        for cut in [last_write + 1, bytes.len() - 1] {
            assert_eq!(read(&bytes[..cut], &identity).unwrap(), (2, true));
        }
        let mut changed = bytes.clone();
        changed[last_write - 1] ^= 1;
        for damaged in [&bytes[..last_write - 1], &changed] {
            assert!(
                read(damaged, &identity).unwrap_err().to_string().contains("later changes in this file are missing")
            );
        }
    }
}
