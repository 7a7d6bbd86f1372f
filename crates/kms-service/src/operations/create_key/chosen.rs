//! The tags with which a caller of a development cluster chooses the ID and the material of a new key. LocalStack uses the
//! same names. In an installation they are ordinary tags, as on AWS.

use super::CreateKeyRequest;
use crate::{KmsError, Service};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_crypto::{CryptoError, KeyMaterial};
use kms_types::{KeyId, KeySpec, Origin};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

/// Longest value of an ordinary tag, in characters.
const TAG_VALUE_MAX: usize = 256;
/// Length of the material of `SYMMETRIC_DEFAULT`.
const SYMMETRIC_BYTES: usize = 32;

impl Service {
    /// The tag whose value becomes the ID.
    pub const CHOSEN_ID_TAG: &'static str = "_custom_id_";
    /// The tag whose value is the material, in Base64. The key does not keep this tag, and no audit record has its value.
    pub const CHOSEN_MATERIAL_TAG: &'static str = "_custom_key_material_";

    pub(super) fn chosen_id(&self, request: &CreateKeyRequest) -> Result<Option<KeyId>, KmsError> {
        let tag = request.tags.iter().find(|(key, _)| self.config().lets_callers_choose && key == Self::CHOSEN_ID_TAG);
        let parse = |(key, value): &(String, String)| {
            let key_id = KeyId::parse(value).ok().filter(|id| id.is_multi_region() == request.multi_region);
            key_id.ok_or_else(|| {
                KmsError::service(format!("{key} must be a UUID, or for a multi-Region key mrk- and 32 hex digits."))
            })
        };
        tag.map(parse).transpose()
    }

    /// Removes the tag with the material from a request to a development cluster, and returns its value.
    pub(super) fn take_chosen_material(
        &self,
        request: &mut CreateKeyRequest,
    ) -> Result<Option<Zeroizing<String>>, KmsError> {
        let is_material = |key: &str| key == Self::CHOSEN_MATERIAL_TAG;
        if self.config().lets_callers_choose {
            let chosen = request.tags.extract_if(.., |(key, _)| is_material(key)).last();
            return Ok(chosen.map(|(_, value)| Zeroizing::new(value)));
        }

        // The parser lets this one tag be as long as a private key.
        if request.tags.iter().any(|(key, value)| is_material(key) && value.chars().count() > TAG_VALUE_MAX) {
            let tag = Self::CHOSEN_MATERIAL_TAG;
            return Err(KmsError::service(format!(
                "Only a development cluster takes key material from the tag {tag}."
            )));
        }
        Ok(None)
    }

    /// Reads chosen material from Base64: the bytes of a symmetric or HMAC key, the PKCS #8 of an RSA or ECC key, or the
    /// seed of any other.
    ///
    /// # Errors
    /// Says why this is no material for such a key, without repeating it.
    pub fn chosen_material(spec: KeySpec, origin: Origin, text: &str) -> Result<KeyMaterial, KmsError> {
        let wrong = |reason: String| KmsError::service(format!("{} {reason}.", Self::CHOSEN_MATERIAL_TAG));
        if origin == Origin::External {
            return Err(wrong("cannot be combined with the origin EXTERNAL".to_owned()));
        }
        let bytes = STANDARD.decode(text).ok().filter(|bytes| !bytes.is_empty());
        let mut bytes = Zeroizing::new(bytes.ok_or_else(|| wrong("must be Base64".to_owned()))?);

        // Set-up scripts for LocalStack have symmetric keys of any length.
        if spec == KeySpec::SymmetricDefault && bytes.len() != SYMMETRIC_BYTES {
            bytes = Zeroizing::new(Sha256::digest(&*bytes).to_vec());
        }
        let material = match KeyMaterial::import(spec, &bytes) {
            Err(CryptoError::UnsupportedSpec(_)) => KeyMaterial::from_bytes(spec, &bytes),
            imported => imported,
        };
        material.map_err(|error| wrong(format!("is no key material of {spec}: {error}")))
    }
}
