//! Encrypt and Decrypt with a symmetric key.

use crate::aead::Cipher;
use crate::blob::BlobHeader;
use crate::external::{ExternalCipher, ExternalCiphertext};
use crate::kdf::derive;
use crate::material::IdSeed;
use crate::{CryptoError, Entropy, KeyMaterial};
use kms_types::{EncryptionContext, KeyId, KeyMaterialId, KeySpec};
use std::fmt;
use std::sync::OnceLock;
use zeroize::Zeroizing;

const MESSAGE_LABEL: &str = "meridian/v1/key-material/message";

/// A symmetric key in one material version, prepared once: key schedule, subkeys and material ID. Shared by reference
/// between threads without a lock.
pub struct MessageCipher {
    cipher: Cipher,
    external: ExternalCipher,
    id_seed: IdSeed,
    /// The first key ID and material ID that were found to match. A cipher serves only one key, so one pair is enough.
    known: OnceLock<(KeyId, KeyMaterialId)>,
}

impl MessageCipher {
    /// Prepares a cipher from key material.
    ///
    /// # Errors
    /// [`CryptoError::UnsupportedSpec`] when the key spec is not `SYMMETRIC_DEFAULT`.
    pub fn new(material: &KeyMaterial) -> Result<Self, CryptoError> {
        if material.spec() != KeySpec::SymmetricDefault {
            return Err(CryptoError::UnsupportedSpec(material.spec()));
        }
        Ok(Self {
            cipher: Cipher::new(&derive(MESSAGE_LABEL, material.secret(), &[])),
            external: ExternalCipher::new(material),
            id_seed: material.id_seed(),
            known: OnceLock::new(),
        })
    }

    /// Encrypts a message into a blob. The caller enforces the limit on plaintexts.
    ///
    /// # Errors
    /// [`CryptoError::MaterialMismatch`] when the material ID does not match this material and key ID, because the blob
    /// could not be decrypted. [`CryptoError::Entropy`] when the random source fails.
    pub fn encrypt(
        &self,
        key_id: &KeyId,
        material_id: &KeyMaterialId,
        context: &EncryptionContext,
        plaintext: &[u8],
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, CryptoError> {
        if !self.has_id(key_id, material_id) {
            return Err(CryptoError::MaterialMismatch);
        }
        let header = BlobHeader::to_bytes(key_id, material_id);
        self.cipher.seal(&header, &context.canonical_bytes_after(&header), plaintext, entropy)
    }

    /// Decrypts a blob.
    ///
    /// GCM alone does not commit to a key. The check of the material ID does: no blob opens under two different
    /// materials, even if an attacker knows both.
    ///
    /// # Errors
    /// [`CryptoError::Refused`], whatever the reason.
    pub fn decrypt(&self, blob: &[u8], context: &EncryptionContext) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        let (header, bytes, sealed) = BlobHeader::split(blob).ok_or(CryptoError::Refused)?;
        if !self.has_id(&header.key_id, &header.material_id) {
            return Err(CryptoError::Refused);
        }
        self.cipher.open(&context.canonical_bytes_after(bytes), sealed)
    }

    /// Encrypts a message for an external key store of AWS.
    ///
    /// # Errors
    /// As [`Self::encrypt`].
    pub fn encrypt_external(
        &self,
        (key_id, material_id): (&KeyId, &KeyMaterialId),
        associated_data: &[u8],
        plaintext: &[u8],
        entropy: &dyn Entropy,
    ) -> Result<ExternalCiphertext, CryptoError> {
        if !self.has_id(key_id, material_id) {
            return Err(CryptoError::MaterialMismatch);
        }
        self.external.encrypt(material_id, associated_data, plaintext, entropy)
    }

    /// Decrypts the result of [`Self::encrypt_external`].
    ///
    /// # Errors
    /// [`CryptoError::Refused`], whatever the reason.
    pub fn decrypt_external(
        &self,
        associated_data: &[u8],
        ciphertext: &ExternalCiphertext,
    ) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        self.external.decrypt(associated_data, ciphertext)
    }

    fn has_id(&self, key_id: &KeyId, material_id: &KeyMaterialId) -> bool {
        if let Some((known_key, known_id)) = self.known.get()
            && known_key == key_id
        {
            return known_id == material_id;
        }
        let id = self.id_seed.material_id(key_id);
        if id != *material_id {
            // Not cached, so that a forged header cannot displace the real key.
            return false;
        }
        self.known.get_or_init(|| (*key_id, id));
        true
    }
}

impl fmt::Debug for MessageCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MessageCipher(SYMMETRIC_DEFAULT, secret)")
    }
}
