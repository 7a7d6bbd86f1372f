//! Reads a backup file record by record. Damage is reported with its place.

use crate::exit::Failure;
use kms_core::backup::{KeyBackup, SharedBackup};
use kms_crypto::{BackupIdentity, BackupOpener, CryptoError, KeyMaterial};
use kms_proto::backup_codec::{
    BackupEnd, BackupHeader, decode_end, decode_header, decode_key, decode_shared, is_shared,
};
use kms_types::KeyMaterialId;
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read};

/// A backup file that is being read.
#[derive(Debug)]
pub(super) struct BackupFile<R> {
    input: R,
    opener: BackupOpener,
    /// The header, and its bytes.
    pub(super) header: BackupHeader,
    pub(super) header_bytes: Vec<u8>,
    /// Number of the next record, from 1, and where it begins.
    record: u64,
    offset: usize,
}

/// What comes next in a file.
#[derive(Debug)]
pub(super) enum Next {
    /// Users, roles, access keys, deleted principals or residency rules.
    Shared(SharedBackup),
    /// A key, or a part of one, with its material.
    Key(KeyBackup, BTreeMap<KeyMaterialId, KeyMaterial>),
    /// The end, and the SHA-256 of everything before it.
    End(BackupEnd, [u8; 32]),
}

impl<R: Read> BackupFile<R> {
    /// Opens a file with the recipient's private key.
    ///
    /// # Errors
    /// Fails when the bytes do not begin a backup, or are for another recipient.
    pub(super) fn open(mut input: R, identity: &BackupIdentity) -> Result<Self, Failure> {
        let no_backup = || Failure::damaged("this is not a backup, or it is from a newer version");
        let mut start = vec![0; BackupOpener::MAGIC_BYTES];
        read(&mut input, &mut start)?.then_some(()).ok_or_else(no_backup)?;
        let magic = start.first_chunk().ok_or_else(no_backup)?;
        let length = BackupOpener::start_length(magic).map_err(|_malformed| no_backup())?;
        start.resize(length, 0);
        let rest = start.get_mut(BackupOpener::MAGIC_BYTES..).unwrap_or_default();
        let cut = || Failure::damaged("the file ends in its header: it was cut off");
        read(&mut input, rest)?.then_some(()).ok_or_else(cut)?;
        let header_bytes = BackupOpener::header(&start).map_err(|_malformed| no_backup())?.to_vec();
        let header = decode_header(&header_bytes);
        let header = header.map_err(|error| Failure::damaged(format!("the header is damaged: {error}")))?;
        let own = identity.recipient().fingerprint();
        if header.recipient != own {
            let (wanted, own) = (hex::encode(header.recipient), hex::encode(own));
            let text = format!("the backup is for the recipient {wanted}; this private key is that of {own}");
            return Err(Failure::failed(text));
        }
        let opener = BackupOpener::begin(identity, &start);
        let opener = opener.map_err(|_opaque| Failure::damaged("the header is damaged: it does not open"))?;
        Ok(Self { input, opener, header, header_bytes, record: 1, offset: length })
    }

    /// Reads the next record. Call it until it returns the end.
    ///
    /// # Errors
    /// Fails when the record was changed, moved, or is missing.
    pub(super) fn next(&mut self) -> Result<Next, Failure> {
        let mut bytes = vec![0; BackupOpener::HEAD_BYTES];
        if !read(&mut self.input, &mut bytes)? {
            return Err(self.damage("is missing: the file was cut off"));
        }
        let head = bytes.first_chunk().ok_or_else(|| self.damage("has no beginning"))?;
        let length = BackupOpener::record_length(head).map_err(|_malformed| self.damage("was changed"))?;
        bytes.resize(BackupOpener::HEAD_BYTES.saturating_add(length), 0);
        if !read(&mut self.input, bytes.get_mut(BackupOpener::HEAD_BYTES..).unwrap_or_default())? {
            return Err(self.damage("is incomplete: the file was cut off"));
        }
        let digest = self.opener.digest();
        let opened = self.opener.open(&bytes).map_err(|error| match error {
            CryptoError::Refused => self.damage("was changed, or belongs to another place or file"),
            _ => self.damage(&format!("cannot be read: {error}")),
        })?;
        let next = if opened.is_last {
            if read(&mut self.input, &mut [0])? {
                return Err(Failure::damaged("the file has more bytes after its end"));
            }
            let end = decode_end(&opened.message).map_err(|error| self.damage(&error.to_string()))?;
            Next::End(end, digest)
        } else if is_shared(&opened.message) {
            Next::Shared(decode_shared(&opened.message).map_err(|error| self.damage(&error.to_string()))?)
        } else {
            let key = decode_key(&opened.message).map_err(|error| self.damage(&error.to_string()))?;
            let materials = opened.materials.into_iter().map(|m| (m.material_id(&key.record.key_id), m));
            let materials: BTreeMap<_, _> = materials.collect();
            let present = key.record.materials.iter().filter(|version| version.is_present() && key.part == 0);
            if let Some(lacking) = present.map(|version| version.material_id).find(|id| !materials.contains_key(id)) {
                return Err(self.damage(&format!("lacks the key material {lacking} of {}", key.record.key_id)));
            }
            Next::Key(key, materials)
        };
        self.record = self.record.saturating_add(1);
        self.offset = self.offset.saturating_add(bytes.len());
        Ok(next)
    }

    /// Returns the input, the opener and the position of the next record, for files with other records.
    pub(super) fn into_parts(self) -> (R, BackupOpener, usize) {
        (self.input, self.opener, self.offset)
    }

    fn damage(&self, problem: &str) -> Failure {
        Failure::damaged(format!("record {} at byte {} {problem}", self.record, self.offset))
    }
}

/// Fills a buffer. Returns `false` when the input ends before that.
fn read(input: &mut impl Read, buffer: &mut [u8]) -> Result<bool, Failure> {
    match input.read_exact(buffer) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(Failure::failed(format!("the file cannot be read: {error}"))),
    }
}

#[cfg(test)]
mod tests;
