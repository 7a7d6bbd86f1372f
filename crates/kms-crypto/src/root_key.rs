//! The root key: the only secret that is kept outside the store.

use crate::aead::Cipher;
use crate::kdf::derive;
use crate::secret::Secret;
use crate::{CryptoError, Entropy, PassphraseParams};
use kms_types::ascii;
use std::fmt;
use zeroize::Zeroizing;

const WRAP_LABEL: &str = "meridian/v1/root-key/wrap";
const KEEP_LABEL: &str = "meridian/v1/root-key/keep";
const CHECK_LABEL: &str = "meridian/v1/root-key/check";

/// The root key of one Region. It wraps the Region KEKs, and the copy of the sealing key in the control log.
pub struct RootKey {
    secret: Secret,
}

impl RootKey {
    /// Generates a new root key.
    ///
    /// # Errors
    /// [`CryptoError::Entropy`] when the random source fails.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, CryptoError> {
        Ok(Self { secret: Secret::draw(entropy)? })
    }

    /// Reads the 32 bytes of an existing root key.
    ///
    /// # Errors
    /// [`CryptoError::Length`] for any other number of bytes.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CryptoError> {
        let wrong = CryptoError::Length { what: "a root key", found: bytes.len() };
        Secret::from_slice(bytes).map(|secret| Self { secret }).ok_or(wrong)
    }

    /// Derives the root key from a passphrase with Argon2id. Takes a noticeable fraction of a second and the memory in
    /// `params`, so it runs at start only and never during a request.
    ///
    /// # Errors
    /// [`CryptoError::Length`] for an empty passphrase; [`CryptoError::Library`] when Argon2 refuses the input.
    pub fn from_passphrase(passphrase: &[u8], salt: &[u8; 16], params: PassphraseParams) -> Result<Self, CryptoError> {
        if passphrase.is_empty() {
            return Err(CryptoError::Length { what: "a passphrase", found: 0 });
        }
        Ok(Self { secret: params.derive(passphrase, salt)? })
    }

    /// Returns the text of a root key's file, 64 hexadecimal digits and a line break. Write it with mode 0600.
    #[must_use]
    pub fn expose_for_file(&self) -> Zeroizing<String> {
        let digits = Zeroizing::new(ascii::hex_digits(self.secret.expose()));
        // Sized beforehand: growth would leave copies behind.
        let mut text = Zeroizing::new(String::with_capacity(digits.len().saturating_add(1)));
        text.extend(digits.iter().copied().map(char::from).chain(['\n']));
        text
    }

    /// Reads the text of [`Self::expose_for_file`]. White space may follow the digits. Returns `None` for other texts.
    #[must_use]
    pub fn from_file_text(text: &str) -> Option<Self> {
        let mut bytes = Zeroizing::new([0; 32]);
        hex::decode_to_slice(text.trim_end(), bytes.as_mut_slice()).ok()?;
        Self::from_bytes(bytes.as_slice()).ok()
    }

    /// Returns a value that is stored in plaintext beside the data, so that a wrong root key is reported before it is
    /// used. It differs between clusters and Regions and reveals nothing about a random key. Against a weak passphrase
    /// it allows guessing, at the full cost of Argon2 for each guess.
    #[must_use]
    pub fn check_value(&self, cluster_and_region: &str) -> [u8; 16] {
        let value = derive(CHECK_LABEL, self.secret.expose(), &[cluster_and_region.as_bytes()]);
        value.expose().first_chunk().copied().unwrap_or_default()
    }

    /// Returns the cipher that wraps Region KEKs.
    pub(crate) fn wrapping_cipher(&self) -> Cipher {
        Cipher::new(&derive(WRAP_LABEL, self.secret.expose(), &[]))
    }

    /// Returns the cipher that wraps the sealing key for the control log.
    pub(crate) fn keeping_cipher(&self) -> Cipher {
        Cipher::new(&derive(KEEP_LABEL, self.secret.expose(), &[]))
    }
}

impl fmt::Debug for RootKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RootKey(secret)")
    }
}
