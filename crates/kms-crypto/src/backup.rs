//! Encrypts backups of a Region for a recipient whose private key can be kept offline.
//!
//! ```text
//! file     0..4 "MRDB"   4 version, 1   5..9 length of the header   header   sealed data key, 1176 bytes   records
//! record   0 kind, 'R' or for the last one 'E'   1..5 length of the rest   nonce, XAES-256-GCM ciphertext, 16-byte tag
//! content  0..4 length of the message   message   materials: spec number (2), length (2), encoding
//! ```
//! The data key is random and sealed to the recipient with HPKE as in `sealing.rs`; `info` contains everything before
//! it. The associated data of a record contain the SHA-256 of everything before the first record, the record's number,
//! and its kind. So records cannot be changed, reordered, removed or moved to another file, and a file without its last
//! record is incomplete. In the folder of a Region that restores itself, the header has the data key once more, sealed to
//! the Region.

use crate::aead::{Cipher, NONCE_BYTES, TAG_BYTES};
use crate::kdf::fields;
use crate::sealing::{SealingKey, SealingPublicKey};
use crate::secret::Secret;
use crate::{CryptoError, Entropy, KeyMaterial, SecretAccessKey, SecretInfo, spec_code};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use sha2::{Digest, Sha256};
use std::fmt;
use zeroize::Zeroizing;

const MAGIC: [u8; 4] = *b"MRDB";
const VERSION: u8 = 1;
const KEY_LABEL: &str = "meridian/v1/backup/data-key";
const REGION_KEY_LABEL: &str = "meridian/v1/backup/data-key-for-region";
const RECORD_LABEL: &str = "meridian/v1/backup/record";
const RECORD: u8 = b'R';
const END: u8 = b'E';
/// Length of the sealed data key.
const SEALED_KEY_BYTES: usize = 1176;
/// Longest header. The library for HPKE panics at 64 KiB of context.
const HEADER_BYTES_MAX: usize = 4096;
/// Longest record. A key with all of its properties, or 100 grants, is far smaller.
const RECORD_BYTES_MAX: usize = 16 * 1024 * 1024;
const IDENTITY_PREFIX: &str = "meridian-backup-identity-1:";
const RECIPIENT_PREFIX: &str = "meridian-backup-recipient-1:";
const MALFORMED: CryptoError = CryptoError::Malformed("backup file");

/// The private key of a recipient. It opens every backup that was made for the recipient.
#[derive(Debug)]
pub struct BackupIdentity(SealingKey);

impl BackupIdentity {
    /// Generates a new key pair.
    ///
    /// # Errors
    /// [`CryptoError::Entropy`] when the random source fails.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, CryptoError> {
        SealingKey::generate(entropy).map(Self)
    }

    /// Returns the public key, with which backups are made.
    #[must_use]
    pub fn recipient(&self) -> BackupRecipient {
        BackupRecipient(self.0.public())
    }

    /// Opens the secret of an access key that a backup has sealed to the recipient, and seals it to a Region.
    ///
    /// # Errors
    /// [`CryptoError::Refused`] when the box does not open, [`CryptoError::Entropy`] when the random source fails.
    pub fn reseal_access_key(
        &self,
        info: &SecretInfo<'_>,
        sealed: &[u8],
        to: &SealingPublicKey,
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, CryptoError> {
        SecretAccessKey::open(&self.0, info, sealed)?.seal(to, info, entropy)
    }

    /// Returns the private key as a line of text. Use it only for writing its file (mode 0600).
    #[must_use]
    pub fn expose_for_file(&self) -> Zeroizing<String> {
        let encoded = Zeroizing::new(BASE64_STANDARD.encode(self.0.seed().expose()));
        // Allocated at its full length, so that no copy stays behind.
        let length = IDENTITY_PREFIX.len().saturating_add(encoded.len()).saturating_add(1);
        let mut text = Zeroizing::new(String::with_capacity(length));
        text.push_str(IDENTITY_PREFIX);
        text.push_str(&encoded);
        text.push('\n');
        text
    }

    /// Reads the text of [`Self::expose_for_file`]. White space around it is allowed.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the text is not a private key of a known version.
    pub fn parse(text: &str) -> Result<Self, CryptoError> {
        let malformed = CryptoError::Malformed("private key of a backup recipient");
        let encoded = text.trim().strip_prefix(IDENTITY_PREFIX).ok_or(malformed)?;
        let seed = BASE64_STANDARD.decode(encoded).map(Zeroizing::new).map_err(|_invalid| malformed)?;
        SealingKey::from_seed(&seed).map(Self).ok_or(malformed)
    }
}

/// The public key of a recipient. Machines that make backups may have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupRecipient(SealingPublicKey);

impl BackupRecipient {
    /// Reads a public key.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the bytes are not a public key of a known version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CryptoError> {
        SealingPublicKey::from_bytes(bytes).map(Self)
    }

    /// Returns the bytes in the encoding that [`Self::from_bytes`] reads.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    /// Returns the public key as text for its file.
    #[must_use]
    pub fn to_text(&self) -> String {
        format!("{RECIPIENT_PREFIX}{}", BASE64_STANDARD.encode(self.as_bytes()))
    }

    /// Reads the text of [`Self::to_text`]. White space around it is allowed.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the text is not a public key of a known version.
    pub fn parse(text: &str) -> Result<Self, CryptoError> {
        let malformed = CryptoError::Malformed("public key of a backup recipient");
        let encoded = text.trim().strip_prefix(RECIPIENT_PREFIX).ok_or(malformed)?;
        Self::from_bytes(&BASE64_STANDARD.decode(encoded).map_err(|_invalid| malformed)?)
    }

    /// Returns the SHA-256 of the public key, which identifies the recipient.
    #[must_use]
    pub fn fingerprint(&self) -> [u8; 32] {
        Sha256::digest(self.as_bytes()).into()
    }
}

/// The position in a file, for the side that writes and the side that reads.
struct Position {
    cipher: Cipher,
    /// SHA-256 of everything before the first record.
    start: [u8; 32],
    /// Number of the next record.
    next: u64,
    /// Hash of the whole file so far.
    digest: Sha256,
}

impl Position {
    fn new(key: &Secret, start: &[u8]) -> Self {
        let digest = Sha256::new_with_prefix(start);
        Self { cipher: Cipher::new(key), start: digest.clone().finalize().into(), next: 0, digest }
    }

    fn associated_data(&self, kind: u8) -> Vec<u8> {
        fields(&[RECORD_LABEL.as_bytes(), &self.start, &self.next.to_be_bytes(), &[kind]])
    }

    fn advance(&mut self, record: &[u8]) {
        self.digest.update(record);
        self.next = self.next.saturating_add(1);
    }
}

/// Encrypts a backup record by record.
pub struct BackupSealer(Position);

impl BackupSealer {
    /// Begins a file. Returns its first bytes.
    ///
    /// # Errors
    /// [`CryptoError::Length`] when the header has more than 4,096 bytes, [`CryptoError::Entropy`] when the random
    /// source fails.
    pub fn begin(
        recipient: &BackupRecipient,
        header: &[u8],
        entropy: &dyn Entropy,
    ) -> Result<(Self, Vec<u8>), CryptoError> {
        Self::begin_under(&Secret::draw(entropy)?, recipient, header, entropy)
    }

    /// Begins a file that the Region opens too. `header` returns the header around the data key that is sealed to it.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub fn begin_for_region(
        recipient: &BackupRecipient,
        region: &SealingPublicKey,
        header: impl FnOnce(Vec<u8>) -> Vec<u8>,
        entropy: &dyn Entropy,
    ) -> Result<(Self, Vec<u8>), CryptoError> {
        let key = Secret::draw(entropy)?;
        let sealed = region.seal_secret(&fields(&[REGION_KEY_LABEL.as_bytes()]), key.expose(), entropy)?;
        Self::begin_under(&key, recipient, &header(sealed), entropy)
    }

    fn begin_under(
        key: &Secret,
        recipient: &BackupRecipient,
        header: &[u8],
        entropy: &dyn Entropy,
    ) -> Result<(Self, Vec<u8>), CryptoError> {
        let too_long = CryptoError::Length { what: "the header of a backup", found: header.len() };
        let length = u32::try_from(header.len()).ok().filter(|_| header.len() <= HEADER_BYTES_MAX).ok_or(too_long)?;
        let mut start = [MAGIC.as_slice(), &[VERSION], &length.to_be_bytes(), header].concat();
        let sealed = recipient.0.seal_secret(&key_info(&start), key.expose(), entropy)?;
        start.extend_from_slice(&sealed);
        Ok((Self(Position::new(key, &start)), start))
    }

    /// Encrypts a message with key material. Returns the next bytes of the file.
    ///
    /// # Errors
    /// [`CryptoError::Length`] when the record is too long, [`CryptoError::Entropy`] when the random source fails.
    pub fn seal<'a>(
        &mut self,
        message: &[u8],
        materials: impl IntoIterator<Item = &'a KeyMaterial>,
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, CryptoError> {
        self.record(RECORD, message, materials, entropy)
    }

    /// Returns the SHA-256 of the file so far, to be signed.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        self.0.digest.clone().finalize().into()
    }

    /// Encrypts the last message. Returns the last bytes of the file.
    ///
    /// # Errors
    /// As [`Self::seal`].
    pub fn finish(mut self, message: &[u8], entropy: &dyn Entropy) -> Result<Vec<u8>, CryptoError> {
        self.record(END, message, [], entropy)
    }

    fn record<'a>(
        &mut self,
        kind: u8,
        message: &[u8],
        materials: impl IntoIterator<Item = &'a KeyMaterial>,
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, CryptoError> {
        let too_long = |found| CryptoError::Length { what: "a record of a backup", found };
        let materials: Vec<&KeyMaterial> = materials.into_iter().collect();
        let secrets = materials.iter().fold(0_usize, |sum, m| sum.saturating_add(m.secret().len()).saturating_add(4));
        let total = message.len().saturating_add(secrets).saturating_add(4);
        // Allocated at its full length, so that no copy stays behind.
        let mut content = Zeroizing::new(Vec::with_capacity(total));
        let length = u32::try_from(message.len()).map_err(|_length| too_long(total))?;
        content.extend_from_slice(&length.to_be_bytes());
        content.extend_from_slice(message);
        for material in materials {
            let length = u16::try_from(material.secret().len()).map_err(|_length| too_long(total))?;
            content.extend_from_slice(&spec_code::encode(material.spec()).to_be_bytes());
            content.extend_from_slice(&length.to_be_bytes());
            content.extend_from_slice(material.secret());
        }
        let length = total.saturating_add(NONCE_BYTES).saturating_add(TAG_BYTES);
        let length = u32::try_from(length).ok().filter(|_| length <= RECORD_BYTES_MAX).ok_or(too_long(total))?;
        let [l0, l1, l2, l3] = length.to_be_bytes();
        let head = [kind, l0, l1, l2, l3];
        let record = self.0.cipher.seal(&head, &self.0.associated_data(kind), &content, entropy)?;
        self.0.advance(&record);
        Ok(record)
    }
}

impl fmt::Debug for BackupSealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BackupSealer({} records)", self.0.next)
    }
}

/// Decrypts a backup record by record.
pub struct BackupOpener {
    position: Position,
    is_complete: bool,
}

/// An opened record.
#[derive(Debug)]
pub struct BackupRecord {
    /// The message.
    pub message: Vec<u8>,
    /// The key material.
    pub materials: Vec<KeyMaterial>,
    /// Whether this is the last record.
    pub is_last: bool,
}

impl BackupOpener {
    /// Bytes at the beginning of a file from which [`Self::start_length`] follows.
    pub const MAGIC_BYTES: usize = 9;
    /// Bytes at the beginning of a record from which [`Self::record_length`] follows.
    pub const HEAD_BYTES: usize = 5;

    /// Returns how many bytes there are before the first record, these included.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the bytes do not begin a backup file of a known version.
    pub fn start_length(bytes: &[u8; Self::MAGIC_BYTES]) -> Result<usize, CryptoError> {
        let [m0, m1, m2, m3, version, l0, l1, l2, l3] = *bytes;
        let length = usize::try_from(u32::from_be_bytes([l0, l1, l2, l3])).unwrap_or(usize::MAX);
        if [m0, m1, m2, m3] != MAGIC || version != VERSION || length > HEADER_BYTES_MAX {
            return Err(MALFORMED);
        }
        Ok(Self::MAGIC_BYTES.saturating_add(length).saturating_add(SEALED_KEY_BYTES))
    }

    /// Returns the header from the bytes before the first record. It is authenticated by [`Self::begin`] only.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the bytes have another length.
    pub fn header(start: &[u8]) -> Result<&[u8], CryptoError> {
        split(start).map(|parts| parts.header)
    }

    /// Opens a file. `start` has the bytes before the first record.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the bytes have another length, [`CryptoError::Refused`] for another recipient or
    /// when a byte was changed.
    pub fn begin(identity: &BackupIdentity, start: &[u8]) -> Result<Self, CryptoError> {
        let Start { head, sealed_key: sealed, .. } = split(start)?;
        let key = identity.0.open_secret(&key_info(head), sealed)?;
        let key = Secret::from_slice(&key).ok_or(CryptoError::Refused)?;
        Ok(Self { position: Position::new(&key, start), is_complete: false })
    }

    /// Opens a file with the Region's own key. `sealed` is the data key in its header. The first record authenticates
    /// the header.
    ///
    /// # Errors
    /// [`CryptoError::Refused`] when the data key is sealed to another key.
    pub fn begin_as_region(region: &SealingKey, sealed: &[u8], start: &[u8]) -> Result<Self, CryptoError> {
        let key = region.open_secret(&fields(&[REGION_KEY_LABEL.as_bytes()]), sealed)?;
        let key = Secret::from_slice(&key).ok_or(CryptoError::Refused)?;
        Ok(Self { position: Position::new(&key, start), is_complete: false })
    }

    /// Returns how many bytes the record has after these.
    ///
    /// # Errors
    /// [`CryptoError::Malformed`] when the bytes do not begin a record.
    pub fn record_length(head: &[u8; Self::HEAD_BYTES]) -> Result<usize, CryptoError> {
        let [kind, l0, l1, l2, l3] = *head;
        let length = usize::try_from(u32::from_be_bytes([l0, l1, l2, l3])).unwrap_or(usize::MAX);
        let is_valid = matches!(kind, RECORD | END) && length <= RECORD_BYTES_MAX;
        if is_valid { Ok(length) } else { Err(MALFORMED) }
    }

    /// Returns the SHA-256 of the file up to here.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        self.position.digest.clone().finalize().into()
    }

    /// Opens the next record, with its first bytes.
    ///
    /// # Errors
    /// [`CryptoError::Refused`] when a byte was changed, or the record is from another place or file;
    /// [`CryptoError::Malformed`] after the last record, or when the content has another form.
    pub fn open(&mut self, record: &[u8]) -> Result<BackupRecord, CryptoError> {
        let (head, sealed) = record.split_first_chunk::<{ Self::HEAD_BYTES }>().ok_or(MALFORMED)?;
        if self.is_complete || Self::record_length(head)? != sealed.len() {
            return Err(MALFORMED);
        }
        let [kind, ..] = *head;
        let content = self.position.cipher.open(&self.position.associated_data(kind), sealed)?;
        let (length, rest) = content.split_first_chunk::<4>().ok_or(MALFORMED)?;
        let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
        let (message, rest) = rest.split_at_checked(length).ok_or(MALFORMED)?;
        let (message, materials) = (message.to_vec(), parse_materials(rest)?);
        self.position.advance(record);
        self.is_complete = kind == END;
        Ok(BackupRecord { message, materials, is_last: self.is_complete })
    }
}

impl fmt::Debug for BackupOpener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BackupOpener({} records)", self.position.next)
    }
}

fn parse_materials(mut rest: &[u8]) -> Result<Vec<KeyMaterial>, CryptoError> {
    let mut materials = Vec::new();
    while let Some((&[s0, s1, l0, l1], after)) = rest.split_first_chunk::<4>() {
        let spec = spec_code::decode(u16::from_be_bytes([s0, s1])).ok_or(MALFORMED)?;
        let (secret, after) = after.split_at_checked(u16::from_be_bytes([l0, l1]).into()).ok_or(MALFORMED)?;
        materials.push(KeyMaterial::from_bytes(spec, secret)?);
        rest = after;
    }
    if rest.is_empty() { Ok(materials) } else { Err(MALFORMED) }
}

/// The start of a file in its parts.
struct Start<'a> {
    /// Everything before the sealed data key.
    head: &'a [u8],
    /// The header in it.
    header: &'a [u8],
    sealed_key: &'a [u8],
}

fn split(start: &[u8]) -> Result<Start<'_>, CryptoError> {
    let magic = start.first_chunk::<{ BackupOpener::MAGIC_BYTES }>().ok_or(MALFORMED)?;
    if BackupOpener::start_length(magic)? != start.len() {
        return Err(MALFORMED);
    }
    let (head, sealed_key) = start.split_at_checked(start.len().saturating_sub(SEALED_KEY_BYTES)).ok_or(MALFORMED)?;
    Ok(Start { head, header: head.get(BackupOpener::MAGIC_BYTES..).ok_or(MALFORMED)?, sealed_key })
}

fn key_info(head: &[u8]) -> Vec<u8> {
    fields(&[KEY_LABEL.as_bytes(), head])
}
