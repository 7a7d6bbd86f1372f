//! Shared code of the operations on imported key material.

use super::refused::not_primary;
use crate::{KeyEntry, KmsError, Service};
use kms_types::{KeyId, KeyMaterialId, KeySpec, Origin};

impl Service {
    /// Synchronises this Region with the key set before the response, so that the next request sees the change. A
    /// failure is retried in the background.
    pub(crate) async fn report_to_key_set(&self, key_id: &KeyId) {
        if let Err(error) = self.synchronise(key_id).await {
            tracing::warn!(%key_id, %error, "a key could not be synchronised with its key set; this will be retried");
        }
    }
}

/// Refuses keys whose material was not imported.
pub(crate) fn check_external(entry: &KeyEntry) -> Result<(), KmsError> {
    if entry.record.origin == Origin::External { Ok(()) } else { Err(wrong_origin(entry)) }
}

/// Returns the `UnsupportedOperationException` of an operation that needs a key of the other origin.
pub(crate) fn wrong_origin(entry: &KeyEntry) -> KmsError {
    let text = format!("{} origin is {} which is not valid for this operation.", entry.arn(), entry.record.origin);
    KmsError::UnsupportedOperation(Some(text))
}

/// Returns the error of `RotateKeyOnDemand` for a key with imported material of which none waits for rotation.
pub(crate) fn nothing_pending(entry: &KeyEntry) -> KmsError {
    KmsError::MaterialState(format!("No available key material pending rotation for the key: {}.", entry.arn()))
}

/// Returns the error of importing new material while other new material waits for its rotation.
pub(crate) fn rotation_pending(entry: &KeyEntry, new: &KeyMaterialId, pending: &KeyMaterialId) -> KmsError {
    KmsError::MaterialState(format!(
        "New key material (id: {new}) cannot be imported into KMS key {}, because another key material (id: {pending}) \
         is pending rotation.",
        entry.arn()
    ))
}

/// Refuses new material for a replica: it is imported through the primary. AWS's code and text are not verified.
pub(crate) fn check_takes_new_material(entry: &KeyEntry) -> Result<(), KmsError> {
    if !entry.record.is_multi_region() || entry.is_primary() { Ok(()) } else { Err(not_primary(entry)) }
}

/// Returns the material ID for responses. Only symmetric keys have one there, because other keys never change material.
pub(crate) fn shown_id(entry: &KeyEntry, material_id: KeyMaterialId) -> Option<KeyMaterialId> {
    (entry.record.spec == KeySpec::SymmetricDefault).then_some(material_id)
}
