//! The header of a symmetric ciphertext blob (`CiphertextBlob` of the KMS API).
//!
//! ```text
//! 0..3   "MRD"
//! 3      format version, 1
//! 4      kind of the key ID: 0 single-Region (UUID), 1 multi-Region (`mrk-`)
//! 5..21  the 32 hex digits of the key ID, as bytes
//! 21..53 key material ID
//! 53..77 nonce
//! 77..   XAES-256-GCM ciphertext and 16-byte tag
//! ```
//! Associated data: the first 53 bytes, then the canonical bytes of the encryption context.

use crate::CryptoError;
use crate::aead::{NONCE_BYTES, TAG_BYTES};
use kms_types::{KeyId, KeyMaterialId};

pub(crate) const HEADER_BYTES: usize = 53;
const MAGIC: [u8; 4] = *b"MRD\x01";
const SINGLE_REGION: u8 = 0;
const MULTI_REGION: u8 = 1;

/// How many bytes longer a blob is than its plaintext.
pub const BLOB_OVERHEAD_BYTES: usize = HEADER_BYTES + NONCE_BYTES + TAG_BYTES;

const _: () = assert!(
    BLOB_OVERHEAD_BYTES + kms_types::limits::PLAINTEXT_BYTES_MAX < kms_types::limits::CIPHERTEXT_BYTES_MAX,
    "the largest plaintext must fit into the largest blob"
);

/// The key and material version that a blob names. Only a successful decryption authenticates them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlobHeader {
    /// The key.
    pub key_id: KeyId,
    /// The material version.
    pub material_id: KeyMaterialId,
}

impl BlobHeader {
    pub(crate) fn to_bytes(key_id: &KeyId, material_id: &KeyMaterialId) -> [u8; HEADER_BYTES] {
        let (form, digits) = pack(key_id);
        let mut out = [0; HEADER_BYTES];
        out[..4].copy_from_slice(&MAGIC);
        out[4] = form;
        out[5..21].copy_from_slice(&digits);
        out[21..].copy_from_slice(material_id.as_bytes());
        out
    }

    /// Splits a blob into its header, the header's bytes, and `nonce ‖ ciphertext ‖ tag`.
    pub(crate) fn split(blob: &[u8]) -> Option<(Self, &[u8; HEADER_BYTES], &[u8])> {
        if blob.len() < BLOB_OVERHEAD_BYTES {
            return None;
        }
        let (bytes, sealed) = blob.split_first_chunk::<HEADER_BYTES>()?;
        let rest = bytes.strip_prefix(&MAGIC)?;
        let (&form, rest) = rest.split_first()?;
        let (digits, material_id) = rest.split_first_chunk::<16>()?;
        let key_id = unpack(form, digits)?;
        let material_id = KeyMaterialId::from_bytes(material_id.try_into().ok()?);
        Some((Self { key_id, material_id }, bytes, sealed))
    }
}

/// Reads the key and material version from a blob, so that the caller can find them and check permissions. Does not
/// authenticate anything.
///
/// # Errors
/// [`CryptoError::Refused`] when the bytes are not a blob of a known version.
pub fn parse_header(blob: &[u8]) -> Result<BlobHeader, CryptoError> {
    BlobHeader::split(blob).map(|(header, _, _)| header).ok_or(CryptoError::Refused)
}

/// Returns the kind of a key ID and its 32 hex digits as 16 bytes.
fn pack(key_id: &KeyId) -> (u8, [u8; 16]) {
    (if key_id.is_multi_region() { MULTI_REGION } else { SINGLE_REGION }, key_id.digits())
}

fn unpack(form: u8, digits: &[u8; 16]) -> Option<KeyId> {
    match form {
        SINGLE_REGION => Some(KeyId::from_uuid(*digits)),
        MULTI_REGION => Some(KeyId::multi_region(*digits)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_key_ids_read_back() {
        for text in [
            "1234abcd-12ab-34cd-56ef-1234567890ab",
            "00000000-0000-0000-0000-000000000000",
            "ffffffff-ffff-ffff-ffff-ffffffffffff",
            "mrk-1234abcd12ab34cd56ef1234567890ab",
        ] {
            let key_id = KeyId::parse(text).unwrap();
            let (form, digits) = pack(&key_id);
            assert_eq!(unpack(form, &digits), Some(key_id), "{text}");
        }
        assert_eq!(unpack(2, &[0; 16]), None);
    }
}
