//! Reads a backup file record by record. Damage is reported with its place.

use crate::{Kind, Position, ReadError};
use kms_crypto::{BackupIdentity, BackupOpener, CryptoError, KeyMaterial};
use kms_proto::backup_codec::{BackupEnd, BackupHeader, BackupItem, decode_end, decode_header, decode_item};
use kms_types::KeyMaterialId;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

/// Opens a file from its header and from all its bytes before the first record.
pub type Opening<'a> = &'a dyn Fn(&BackupHeader, &[u8]) -> Result<BackupOpener, ReadError>;

/// Returns the [`Opening`] with the recipient's private key.
pub fn with_identity(identity: &BackupIdentity) -> impl Fn(&BackupHeader, &[u8]) -> Result<BackupOpener, ReadError> {
    let own = identity.recipient().fingerprint();
    move |header, start| {
        if header.recipient != own {
            let (wanted, own) = (hex::encode(header.recipient), hex::encode(own));
            let text = format!("the backup is for the recipient {wanted}; this private key is that of {own}");
            return Err(ReadError::Locked(text));
        }
        BackupOpener::begin(identity, start).map_err(|_opaque| damaged("the header is damaged: it does not open"))
    }
}

/// Reads the header of a file without a key. Nothing has authenticated it.
///
/// # Errors
/// Fails when the file cannot be read, or is no backup.
pub fn read_header(path: &Path, kind: Kind) -> Result<BackupHeader, ReadError> {
    let mut input = File::open(path).map_err(|error| ReadError::Failed(error.to_string()))?;
    if kind == Kind::Changes {
        Position::read(&mut input)?;
    }
    Ok(start(&mut input)?.0)
}

/// Returns the header, and all bytes before the first record.
fn start(input: &mut impl Read) -> Result<(BackupHeader, Vec<u8>), ReadError> {
    let no_backup = || damaged("this is not a backup, or it is from a newer version");
    let mut start = vec![0; BackupOpener::MAGIC_BYTES];
    read(input, &mut start)?.ok_or_else(no_backup)?;
    let magic = start.first_chunk().ok_or_else(no_backup)?;
    let length = BackupOpener::start_length(magic).map_err(|_malformed| no_backup())?;
    start.resize(length, 0);
    let rest = start.get_mut(BackupOpener::MAGIC_BYTES..).unwrap_or_default();
    read(input, rest)?.ok_or_else(|| damaged("the file ends in its header: it was cut off"))?;
    let header = decode_header(BackupOpener::header(&start).map_err(|_malformed| no_backup())?);
    Ok((header.map_err(|error| damaged(format!("the header is damaged: {error}")))?, start))
}

pub(crate) fn damaged(text: impl Into<String>) -> ReadError {
    ReadError::Damaged(text.into())
}

/// A backup file that is being read.
#[derive(Debug)]
pub(crate) struct BackupFile<R> {
    input: R,
    opener: BackupOpener,
    pub(crate) header: BackupHeader,
    /// Number of the next record, from 1, and where it begins.
    record: u64,
    offset: usize,
}

/// What comes next in a file.
#[derive(Debug)]
pub(crate) enum Next {
    /// A record, with the material of a key.
    Item(Box<BackupItem>, BTreeMap<KeyMaterialId, KeyMaterial>),
    /// The end, and the SHA-256 of everything before it.
    End(BackupEnd, [u8; 32]),
}

impl<R: Read> BackupFile<R> {
    /// Opens a file.
    ///
    /// # Errors
    /// Fails when the bytes do not begin a backup, or are for another key.
    pub(crate) fn open(mut input: R, opening: Opening<'_>) -> Result<Self, ReadError> {
        let (header, start) = start(&mut input)?;
        Ok(Self { input, opener: opening(&header, &start)?, header, record: 1, offset: start.len() })
    }

    /// Reads the next record. Call it until it returns the end.
    ///
    /// # Errors
    /// Fails when the record was changed, moved, or is missing.
    pub(crate) fn next(&mut self) -> Result<Next, ReadError> {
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
                return Err(damaged("the file has more bytes after its end"));
            }
            let end = decode_end(&opened.message).map_err(|error| self.damage(&error.to_string()))?;
            Next::End(end, digest)
        } else {
            let item = decode_item(&opened.message).map_err(|error| self.damage(&error.to_string()))?;
            let mut materials = BTreeMap::new();
            if let BackupItem::Key(key) = &item {
                materials.extend(opened.materials.into_iter().map(|m| (m.material_id(&key.record.key_id), m)));
                let present = key.record.materials.iter().filter(|version| version.is_present() && key.part == 0);
                if let Some(lacking) = present.map(|version| version.material_id).find(|id| !materials.contains_key(id))
                {
                    return Err(self.damage(&format!("lacks the key material {lacking} of {}", key.record.key_id)));
                }
            }
            Next::Item(Box::new(item), materials)
        };
        self.record = self.record.saturating_add(1);
        self.offset = self.offset.saturating_add(bytes.len());
        Ok(next)
    }

    /// Returns the input, the opener and the position of the next record, for files with other records.
    pub(crate) fn into_parts(self) -> (R, BackupOpener, usize) {
        (self.input, self.opener, self.offset)
    }

    fn damage(&self, problem: &str) -> ReadError {
        damaged(format!("record {} at byte {} {problem}", self.record, self.offset))
    }
}

/// Fills a buffer. Returns `false` when the input ends before that.
pub(crate) fn read(input: &mut impl Read, buffer: &mut [u8]) -> Result<bool, ReadError> {
    match input.read_exact(buffer) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(ReadError::Failed(format!("the file cannot be read: {error}"))),
    }
}

#[cfg(test)]
pub(crate) mod tests;
