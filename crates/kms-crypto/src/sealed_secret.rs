//! Secrets other than key material: those of access keys and the session token keys. They are generated here and sealed
//! to Regions like key material.
//!
//! Suite and layout are those of a sealed box of key material (`sealing.rs`), with `S` instead of `B` and another
//! label, so that neither kind opens as the other. `info` contains the cluster, the name of the secret and both
//! Regions.

use crate::kdf::fields;
use crate::sealing::{SealingKey, SealingPublicKey};
use crate::secret::Secret;
use crate::{CryptoError, Entropy, Zeroizing};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kms_types::{ClusterId, RegionName};
use std::fmt;

const INFO_LABEL: &str = "meridian/v1/sealed-secret";
/// Longest name of a secret in bytes. Keeps `info` far below 2^16 bytes, at which the library panics.
const NAME_BYTES_MAX: usize = 256;
/// Random bytes in the secret of an access key, which has 40 characters of base64.
const ACCESS_SECRET_BYTES: usize = 30;

/// What a sealed secret is bound to. A box opens only under exactly these values.
#[derive(Clone, Copy, Debug)]
pub struct SecretInfo<'a> {
    /// The cluster.
    pub cluster_id: &'a ClusterId,
    /// Kind and name of the secret, such as `access-key/AKIA…` or `session-key/1`.
    pub name: &'a str,
    /// The Region that seals.
    pub source: &'a RegionName,
    /// The Region that opens.
    pub destination: &'a RegionName,
}

impl SecretInfo<'_> {
    /// Returns the name of the secret of an access key.
    #[must_use]
    pub fn name_of_access_key(id: &kms_types::AccessKeyId) -> String {
        format!("access-key/{id}")
    }
}

impl SecretInfo<'_> {
    fn to_bytes(self) -> Result<Vec<u8>, CryptoError> {
        if self.name.len() > NAME_BYTES_MAX {
            return Err(CryptoError::Length { what: "the name of a secret", found: self.name.len() });
        }
        Ok(fields(&[
            INFO_LABEL.as_bytes(),
            self.cluster_id.as_bytes(),
            self.name.as_bytes(),
            self.source.as_str().as_bytes(),
            self.destination.as_str().as_bytes(),
        ]))
    }

    fn seal(&self, public: &SealingPublicKey, secret: &[u8], entropy: &dyn Entropy) -> Result<Vec<u8>, CryptoError> {
        public.seal_secret(&self.to_bytes()?, secret, entropy)
    }

    fn open(&self, key: &SealingKey, sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        key.open_secret(&self.to_bytes()?, sealed)
    }
}

/// A secret access key. Wiped when dropped; `Debug` does not show it.
#[derive(Clone)]
pub struct SecretAccessKey(Zeroizing<String>);

impl SecretAccessKey {
    /// Generates a secret of 40 characters.
    ///
    /// # Errors
    /// [`CryptoError::Entropy`] when the random source fails.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, CryptoError> {
        Self::of_bytes::<ACCESS_SECRET_BYTES>(entropy)
    }

    /// Generates a secret of 44 characters, because an external key store of AWS needs at least 256 bits.
    ///
    /// # Errors
    /// [`CryptoError::Entropy`] when the random source fails.
    pub fn generate_for_xks(entropy: &dyn Entropy) -> Result<Self, CryptoError> {
        Self::of_bytes::<33>(entropy)
    }

    fn of_bytes<const BYTES: usize>(entropy: &dyn Entropy) -> Result<Self, CryptoError> {
        let mut random = Zeroizing::new([0; BYTES]);
        entropy.fill(random.as_mut_slice())?;
        Ok(Self(Zeroizing::new(BASE64_STANDARD.encode(random.as_slice()))))
    }

    /// Wraps a secret that exists already, such as one of the principals file.
    #[must_use]
    pub fn new(text: String) -> Self {
        Self(Zeroizing::new(text))
    }

    /// Returns the characters, for checking signatures and for showing them once to their owner.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Seals the secret to a Region.
    ///
    /// # Errors
    /// [`CryptoError::Length`] when a name has more than 256 bytes, [`CryptoError::Entropy`] when the random source
    /// fails.
    pub fn seal(
        &self,
        public: &SealingPublicKey,
        info: &SecretInfo<'_>,
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, CryptoError> {
        info.seal(public, self.0.as_bytes(), entropy)
    }

    /// Opens a sealed secret.
    ///
    /// # Errors
    /// [`CryptoError::Refused`], whatever the reason; [`CryptoError::Length`] when a name is too long.
    pub fn open(key: &SealingKey, info: &SecretInfo<'_>, sealed: &[u8]) -> Result<Self, CryptoError> {
        let opened = info.open(key, sealed)?;
        let text = str::from_utf8(&opened).map_err(|_not_text| CryptoError::Refused)?;
        Ok(Self::new(text.to_owned()))
    }
}

impl fmt::Debug for SecretAccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretAccessKey(secret)")
    }
}

/// The 32-byte key that seals the session tokens of one epoch. Wiped when dropped; `Debug` does not show it.
pub struct SessionTokenKey(Secret);

impl SessionTokenKey {
    /// Generates a key.
    ///
    /// # Errors
    /// [`CryptoError::Entropy`] when the random source fails.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, CryptoError> {
        Ok(Self(Secret::draw(entropy)?))
    }

    /// Seals the key to a Region.
    ///
    /// # Errors
    /// As [`SecretAccessKey::seal`].
    pub fn seal(
        &self,
        public: &SealingPublicKey,
        info: &SecretInfo<'_>,
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, CryptoError> {
        info.seal(public, self.0.expose(), entropy)
    }

    /// Opens a sealed key.
    ///
    /// # Errors
    /// As [`SecretAccessKey::open`].
    pub fn open(key: &SealingKey, info: &SecretInfo<'_>, sealed: &[u8]) -> Result<Self, CryptoError> {
        let opened = info.open(key, sealed)?;
        let own = Secret::from_slice(&opened).ok_or(CryptoError::Refused)?;
        Ok(Self(own))
    }

    pub(crate) fn expose(&self) -> &[u8] {
        self.0.expose()
    }
}

impl fmt::Debug for SessionTokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionTokenKey(secret)")
    }
}
