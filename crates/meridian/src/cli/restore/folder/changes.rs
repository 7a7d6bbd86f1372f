//! Reads a file of changes record by record, and tells a torn last write from damage.

use crate::cli::restore::file::BackupFile;
use crate::exit::Failure;
use kms_crypto::{BackupIdentity, BackupOpener, BackupRecord, KeyMaterial};
use kms_node::node::backup_folder::changes_file::Position;
use kms_proto::backup_codec::{BackupEnd, BackupHeader, decode_end};
use kms_proto::folder_codec::{FolderChange, decode_change};
use kms_types::Timestamp;
use std::io::Read;

/// A file of changes that is being read.
#[derive(Debug)]
pub(super) struct ChangesFile<R> {
    input: R,
    opener: BackupOpener,
    offset: u64,
    intact: u64,
    /// Whether the file has ended in a record that cannot be read.
    pub(super) is_torn: bool,
}

/// The header of a file, and the Region's signature of it.
#[derive(Clone, Debug)]
pub(super) struct Signed {
    pub(super) header: BackupHeader,
    pub(super) digest: [u8; 32],
    pub(super) end: BackupEnd,
}

impl<R: Read> ChangesFile<R> {
    /// Opens a file with the recipient's private key.
    ///
    /// # Errors
    /// Fails when the beginning of the file is damaged, or is for another recipient.
    pub(super) fn open(mut input: R, identity: &BackupIdentity) -> Result<(Self, Signed), Failure> {
        let position = Position::read(&mut input);
        let position = position.map_err(|error| Failure::damaged(format!("the header cannot be read: {error}")))?;
        let opened = BackupFile::open(input, identity)?;
        let header = opened.header.clone();
        let (input, opener, start) = opened.into_parts();
        let (digest, offset) = (opener.digest(), Position::BYTES + start as u64);
        let mut file = Self { input, opener, offset, intact: position.intact, is_torn: false };
        let end = file.record()?.and_then(|record| decode_end(&record.message).ok());
        let end = end.ok_or_else(|| Failure::damaged("the Region's signature is missing"))?;
        Ok((file, Signed { header, digest, end }))
    }

    /// Returns the next change with its time and material; `None` at the end.
    ///
    /// # Errors
    /// Fails when a record before the last write was changed or cut off.
    pub(super) fn next(&mut self) -> Result<Option<(Timestamp, FolderChange, Vec<KeyMaterial>)>, Failure> {
        let offset = self.offset;
        let Some(record) = self.record()? else { return Ok(None) };
        let (at, change) = decode_change(&record.message)
            .map_err(|error| Failure::damaged(format!("the record at byte {offset} cannot be read: {error}")))?;
        Ok(Some((at, change, record.materials)))
    }

    fn record(&mut self) -> Result<Option<BackupRecord>, Failure> {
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
            Err(_unreadable) if self.offset < self.intact => Err(Failure::damaged(format!(
                "the record at byte {} was changed or cut off, so the later changes in this file are missing",
                self.offset
            ))),
            Err(_unreadable) => {
                self.is_torn = !bytes.is_empty();
                Ok(None)
            }
        }
    }

    fn read(&mut self, most: usize, bytes: &mut Vec<u8>) -> Result<(), Failure> {
        let read = self.input.by_ref().take(most as u64).read_to_end(bytes);
        read.map(drop).map_err(|error| Failure::damaged(format!("the file cannot be read: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_core::backup::BackupOrigin;
    use kms_crypto::BackupSealer;
    use kms_node::node::system::SystemEntropy;
    use kms_proto::backup_codec::{encode_end, encode_header};
    use kms_proto::folder_codec::encode_change;
    use kms_types::{ClusterId, RegionName};

    /// Returns a file with three changes, each in a write of its own, and where the last one begins.
    fn file(identity: &BackupIdentity) -> (Vec<u8>, usize) {
        let at = Timestamp::from_millis(1);
        let header = BackupHeader {
            cluster_id: ClusterId::parse("prod").unwrap(),
            region: RegionName::parse("us-east-1").unwrap(),
            origin: BackupOrigin { taken_at: at, store_since: at },
            applied_index: 1,
            audit_sequence: 1,
            audit_hash: String::new(),
            recipient: identity.recipient().fingerprint(),
        };
        let (mut sealer, start) =
            BackupSealer::begin(&identity.recipient(), &encode_header(&header), &SystemEntropy).unwrap();
        let signed = encode_end(&BackupEnd { keys: 0, signing_key_id: [0; 32], signature: Vec::new() });
        let probe = encode_change(at, &FolderChange::Probe);
        let records =
            [&signed, &probe, &probe, &probe].map(|message| sealer.seal(message, [], &SystemEntropy).unwrap());
        let intact = usize::try_from(Position::BYTES).unwrap() + start.len() + records[..3].concat().len();
        ([Position { batches: 3, intact: intact as u64 }.encode(), start, records.concat()].concat(), intact)
    }

    fn read(bytes: &[u8], identity: &BackupIdentity) -> Result<(usize, bool), Failure> {
        let (mut file, mut changes) = (ChangesFile::open(bytes, identity)?.0, 0);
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
