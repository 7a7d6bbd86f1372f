//! The tags with which a caller of a development cluster chooses the ID and the material of a new key. LocalStack uses the
//! same names. In an installation they are ordinary tags, as on AWS.

use super::CreateKeyRequest;
use crate::{KmsError, Service};
use kms_crypto::KeyMaterial;
use kms_types::{KeyId, KeySpec, Origin};
use zeroize::Zeroizing;

/// Longest value of an ordinary tag, in characters.
const TAG_VALUE_MAX: usize = 256;

impl Service {
    /// The tag whose value becomes the ID.
    pub const CHOSEN_ID_TAG: &'static str = "_custom_id_";
    /// The tag whose value is the material. The key does not keep this tag, and no audit record has its value.
    pub const CHOSEN_MATERIAL_TAG: &'static str = "_custom_key_material_";

    /// What a chosen ID looks like. Callers name a key in lower case, as at AWS.
    pub const CHOSEN_ID_FORM: &'static str =
        "a UUID, or for a multi-Region key `mrk-` and 32 hex digits, in lower case";

    pub(super) fn chosen_id(&self, request: &CreateKeyRequest) -> Result<Option<KeyId>, KmsError> {
        let tag = request.tags.iter().find(|(key, _)| self.config().lets_callers_choose && key == Self::CHOSEN_ID_TAG);
        let parse = |(key, value): &(String, String)| {
            let key_id = KeyId::parse(value).ok().filter(|id| id.is_multi_region() == request.multi_region);
            key_id.ok_or_else(|| KmsError::service(format!("{key} must be {}.", Self::CHOSEN_ID_FORM)))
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

    /// Reads the value of the tag with the material. Seed files have the same forms.
    pub(super) fn chosen_material(spec: KeySpec, origin: Origin, text: &str) -> Result<KeyMaterial, KmsError> {
        let tag = Self::CHOSEN_MATERIAL_TAG;
        if origin == Origin::External {
            return Err(KmsError::service(format!("{tag} cannot be combined with the origin EXTERNAL.")));
        }
        KeyMaterial::from_text(spec, text).map_err(|error| KmsError::service(format!("{tag} {error}.")))
    }
}
