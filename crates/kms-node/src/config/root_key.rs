//! The one place that loads the root key. Other code never asks which provider has it, and never sees its bytes.

mod token;

use super::RootKeyProvider;
use super::private_file::{read_private_file, read_private_text};
use crate::entropy::SystemEntropy;
use kms_crypto::{CryptoError, PassphraseParams, RootKey};
use kms_types::{ClusterId, RegionName};
use std::path::Path;
use zeroize::Zeroizing;

/// Why a root key could not be had.
#[derive(Debug, thiserror::Error)]
pub enum RootKeyError {
    /// Missing, unreadable, or readable by others.
    #[error("root key file {path}: {message}")]
    File {
        /// The file concerned.
        path: String,
        /// What is wrong with it, without its contents.
        message: String,
    },
    /// A PKCS #11 token does not give the key.
    #[error("PKCS #11 token {token}: {message}")]
    Token {
        /// Label of the token.
        token: String,
        /// What is wrong.
        message: String,
        /// Whether another attempt fails too, until an operator corrects something.
        is_permanent: bool,
    },
    /// The key could not be drawn or derived.
    #[error("the root key cannot be made")]
    Crypto(#[from] CryptoError),
    /// The new file could not be written.
    #[error("root key file {path} cannot be written")]
    Write {
        /// The file concerned.
        path: String,
        /// The error of the operating system.
        #[source]
        source: std::io::Error,
    },
}

impl RootKeyProvider {
    /// Returns whether the key is derived with a salt, which the store keeps.
    pub(crate) const fn needs_salt(&self) -> bool {
        matches!(self, Self::Passphrase { .. })
    }

    /// Checks that the provider can be read, without deriving a key.
    pub(crate) fn check(&self) -> Result<(), RootKeyError> {
        match self {
            Self::File(path) => read_root_key(path).map(drop),
            Self::Passphrase { passphrase_file } => read_passphrase(passphrase_file).map(drop),
            Self::Withheld | Self::Memory(_) => Ok(()),
            Self::Token(key) => token::read_pin(key).map(drop),
        }
    }

    /// Returns all that keeps the provider from giving a key. Unlike [`Self::check`], it logs in to a token.
    pub(crate) fn mistakes(&self) -> Vec<RootKeyError> {
        match self {
            Self::Token(key) => token::mistakes(key),
            Self::File(_) | Self::Passphrase { .. } | Self::Withheld | Self::Memory(_) => {
                self.check().err().into_iter().collect()
            }
        }
    }

    /// Loads the key for data that was wrapped with this salt, or without one. Returns `None` if the data belongs to
    /// another kind of provider.
    pub(crate) fn load(&self, salt: Option<&[u8; 16]>) -> Result<Option<RootKey>, RootKeyError> {
        match (self, salt) {
            (Self::File(path), None) => read_root_key(path).map(Some),
            (Self::Passphrase { passphrase_file }, Some(salt)) => {
                let passphrase = read_passphrase(passphrase_file)?;
                Ok(Some(RootKey::from_passphrase(passphrase.as_bytes(), salt, PassphraseParams::default())?))
            }
            (Self::Token(key), None) => token::derive(key).map(Some),
            (Self::Memory(key), None) => Ok(RootKey::from_file_text(&key.0.expose_for_file())),
            (Self::File(_) | Self::Token(_) | Self::Memory(_), Some(_))
            | (Self::Passphrase { .. }, None)
            | (Self::Withheld, _) => Ok(None),
        }
    }

    /// Returns the kind of provider, for audit records.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::File(_) | Self::Withheld => "file",
            Self::Passphrase { .. } => "passphrase",
            Self::Token(_) => "pkcs11",
            Self::Memory(_) => "memory",
        }
    }

    /// Returns the fingerprint of this provider's key in a Region: the kind of provider, a colon, and the check value.
    /// It does not help to guess a passphrase, because the salt is not in it.
    pub(crate) fn fingerprint(&self, key: &RootKey, cluster_id: &ClusterId, region: &RegionName) -> String {
        format!("{}:{}", self.kind(), hex::encode(key.check_value(&format!("{cluster_id}/{region}"))))
    }

    /// Names the key for a message.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::File(path) => format!("the root key in {}", path.display()),
            Self::Passphrase { passphrase_file } => format!("the passphrase in {}", passphrase_file.display()),
            Self::Withheld => "the root key in a credential".to_owned(),
            Self::Memory(_) => "the root key in memory".to_owned(),
            Self::Token(key) => format!("the key {} of the PKCS #11 token {}", key.key, key.token),
        }
    }

    /// Suggests why the key does not open a store, as the end of a sentence.
    pub(crate) fn hint(&self, store_has_salt: bool) -> &'static str {
        match self {
            Self::File(_) | Self::Token(_) if store_has_salt => {
                "; the store has been opened with a passphrase, so perhaps root_key.passphrase_file is to be named instead"
            }
            Self::File(_) | Self::Token(_) | Self::Withheld | Self::Memory(_) => "",
            Self::Passphrase { passphrase_file } => match read_passphrase(passphrase_file) {
                Ok(text) if text.starts_with('\u{feff}') => {
                    "; the file begins with a byte-order mark, which counts as a part of the passphrase"
                }
                _ => "; if its root key was in a file, name that in root_key.file",
            },
        }
    }
}

/// Draws a root key and writes it to a new file with mode 0600, synced to disk.
///
/// # Errors
/// [`RootKeyError`]; an existing file is never overwritten.
pub fn create_root_key(path: &Path) -> Result<(), RootKeyError> {
    let source =
        kms_files::files::create_private(path, RootKey::generate(&SystemEntropy)?.expose_for_file().as_bytes());
    source.map_err(|source| RootKeyError::Write { path: path.display().to_string(), source })
}

/// Returns the fingerprint that a Region reports while it uses the root key in this file.
///
/// # Errors
/// [`RootKeyError::File`] when the file is missing, readable by others, or not a root key.
pub fn root_key_file_fingerprint(
    path: &Path,
    cluster_id: &ClusterId,
    region: &RegionName,
) -> Result<String, RootKeyError> {
    Ok(RootKeyProvider::File(path.to_owned()).fingerprint(&read_root_key(path)?, cluster_id, region))
}

/// Reads a root key.
///
/// # Errors
/// [`RootKeyError::File`] when the file is missing, readable by others, or not a root key.
pub(super) fn read_root_key(path: &Path) -> Result<RootKey, RootKeyError> {
    let text = read_private_text(path).map_err(|problem| file_error(path, problem.message))?;
    if text.as_str() == super::unit::NO_CREDENTIAL {
        return Err(file_error(path, "systemd did not find the file that LoadCredential= names for it".to_owned()));
    }
    RootKey::from_file_text(&text).ok_or_else(|| file_error(path, "does not hold 64 hexadecimal digits".to_owned()))
}

/// Reads the passphrase: the first line of the file, at least twelve characters. Its bytes are used as they are, a
/// byte-order mark included, because the root keys of existing stores were derived from them.
///
/// # Errors
/// [`RootKeyError::File`] when the file is missing, readable by others, or the passphrase is too short.
pub(super) fn read_passphrase(path: &Path) -> Result<Zeroizing<String>, RootKeyError> {
    let bytes = read_private_file(path).map_err(|problem| file_error(path, problem.message))?;
    let text = str::from_utf8(&bytes).map_err(|_hidden| file_error(path, "is not UTF-8 text".to_owned()))?;
    let passphrase = text.lines().next().unwrap_or_default();
    if passphrase.chars().count() < PASSPHRASE_CHARS_MIN {
        return Err(file_error(path, format!("the passphrase has fewer than {PASSPHRASE_CHARS_MIN} characters")));
    }
    Ok(Zeroizing::new(passphrase.to_owned()))
}

const PASSPHRASE_CHARS_MIN: usize = 12;

fn file_error(path: &Path, message: String) -> RootKeyError {
    RootKeyError::File { path: path.display().to_string(), message }
}
