//! Ciphertexts for AWS's external key store protocol (XKS), whose parts AWS stores separately and for ever.
//!
//! The metadata is `format (1) ‖ first 7 bytes of the material ID ‖ first 12 bytes of the nonce`, and the initialisation
//! vector is the rest of the nonce. XAES-256-GCM derives an AES-GCM key from the first part, and uses the second as its IV.

use crate::aead::{Cipher, TAG_BYTES};
use crate::kdf::derive;
use crate::secret::Secret;
use crate::{CryptoError, Entropy, KeyMaterial};
use kms_types::KeyMaterialId;
use sha2::{Digest as _, Sha256};
use std::sync::OnceLock;
use zeroize::Zeroizing;

const LABEL: &str = "meridian/v1/key-material/external-key-store";
const FORMAT: u8 = 1;
const VERSION_BYTES: usize = 7;
const HEAD_BYTES: usize = 1 + VERSION_BYTES;
const METADATA_BYTES: usize = 20;
const IV_BYTES: usize = 12;

/// The parts of a ciphertext, with the protocol's names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExternalCiphertext {
    /// As long as the plaintext.
    pub ciphertext: Vec<u8>,
    /// `ciphertextMetadata`.
    pub metadata: Vec<u8>,
    /// `initializationVector`.
    pub iv: Vec<u8>,
    /// `authenticationTag`.
    pub tag: Vec<u8>,
}

impl ExternalCiphertext {
    /// Returns whether the parts have the lengths and the format that Meridian writes.
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        (self.metadata.len(), self.iv.len(), self.tag.len()) == (METADATA_BYTES, IV_BYTES, TAG_BYTES)
            && self.metadata.first() == Some(&FORMAT)
    }

    /// Returns whether the metadata names this material version.
    #[must_use]
    pub fn names(&self, material_id: &KeyMaterialId) -> bool {
        self.metadata.starts_with(&head(material_id))
    }

    /// Returns `ciphertextDataIntegrityValue` for the algorithm `SHA_256`.
    #[must_use]
    pub fn integrity_value(&self, associated_data: &[u8]) -> [u8; 32] {
        let parts = [associated_data, &self.metadata, &self.iv, &self.ciphertext, &self.tag];
        parts.into_iter().fold(Sha256::new(), Sha256::chain_update).finalize().into()
    }
}

/// A symmetric key's cipher for this protocol. Its label is its own, so that no ciphertext opens as a KMS blob, or the reverse.
pub(crate) struct ExternalCipher {
    key: Secret,
    /// Most keys never need the key schedule.
    cipher: OnceLock<Cipher>,
}

impl ExternalCipher {
    pub(crate) fn new(material: &KeyMaterial) -> Self {
        Self { key: derive(LABEL, material.secret(), &[]), cipher: OnceLock::new() }
    }

    pub(crate) fn encrypt(
        &self,
        material_id: &KeyMaterialId,
        associated_data: &[u8],
        plaintext: &[u8],
        entropy: &dyn Entropy,
    ) -> Result<ExternalCiphertext, CryptoError> {
        let mut nonce = [0; crate::aead::NONCE_BYTES];
        entropy.fill(&mut nonce)?;
        let (first, iv) = nonce.split_at(METADATA_BYTES - HEAD_BYTES);
        let metadata = [&head(material_id), first].concat();
        let bound = bound(associated_data, &metadata).ok_or(CryptoError::Library("XAES-256-GCM"))?;
        let mut ciphertext = plaintext.to_vec();
        let tag = self.cipher().seal_in_place(nonce, &bound, &mut ciphertext)?.to_vec();
        Ok(ExternalCiphertext { ciphertext, metadata, iv: iv.to_vec(), tag })
    }

    pub(crate) fn decrypt(
        &self,
        associated_data: &[u8],
        parts: &ExternalCiphertext,
    ) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        let first = parts.metadata.get(HEAD_BYTES..).filter(|_| parts.is_well_formed()).ok_or(CryptoError::Refused)?;
        let bound = bound(associated_data, &parts.metadata).ok_or(CryptoError::Refused)?;
        self.cipher().open(&bound, &[first, &parts.iv, &parts.ciphertext, &parts.tag].concat())
    }

    fn cipher(&self) -> &Cipher {
        self.cipher.get_or_init(|| Cipher::new(&self.key))
    }
}

fn head(material_id: &KeyMaterialId) -> [u8; HEAD_BYTES] {
    let mut head = [FORMAT; HEAD_BYTES];
    head.iter_mut().skip(1).zip(material_id.as_bytes()).for_each(|(byte, of_id)| *byte = *of_id);
    head
}

/// Returns the associated data of AES-GCM as the specification defines it: both parts, each after its length.
fn bound(associated_data: &[u8], metadata: &[u8]) -> Option<Vec<u8>> {
    let (first, second) = (u16::try_from(associated_data.len()).ok()?, u8::try_from(metadata.len()).ok()?);
    Some([&first.to_be_bytes(), associated_data, &[second], metadata].concat())
}
