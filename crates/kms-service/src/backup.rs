//! Reads for a backup what this Region has of its keys. Requests continue meanwhile.

use crate::{KeyringError, KmsError, Service};
use kms_core::control::identity::{IdentityChange, RecipientBoxes};
use kms_core::control::{ControlChange, RegionEntry};
use kms_core::recovery::backup::KeyBackup;
use kms_core::regional::{KeyRecord, LocalMaterial, RegionalBody};
use kms_crypto::{BackupRecipient, KeyMaterial};
use kms_types::{KeyId, KeyMaterialId};
use std::sync::Arc;

impl Service {
    /// Returns a shared row as a backup has it: the only box of an access key is sealed to the recipient. An access key
    /// whose secret this Region cannot open has none.
    ///
    /// # Errors
    /// [`KmsError::Internal`] if the random source fails.
    pub fn shared_row_for_backup(
        &self,
        mut row: ControlChange,
        recipient: &BackupRecipient,
    ) -> Result<ControlChange, KmsError> {
        if let ControlChange::Identity(IdentityChange::PutAccessKey(key)) = &mut row {
            let own = self.published().read(|_, control| control.region(self.region()).cloned());
            let boxes = match self.keyring().open_secret_access_key(&key.id, &key.boxes).ok().zip(own) {
                Some((secret, own)) => {
                    let to =
                        RegionEntry { sealing_public_key: recipient.as_bytes().to_vec(), ..RegionEntry::clone(&own) };
                    self.keyring().seal_secret_access_key(&key.id, &secret, [&to])?
                }
                None => RecipientBoxes::new(),
            };
            Arc::make_mut(key).boxes = boxes;
        }
        Ok(row)
    }

    /// Unwraps the material of a key whose rows were read before. Returns `None` if the key has been destroyed since.
    /// Imported material that has been deleted since is removed from the rows too.
    ///
    /// # Errors
    /// [`KmsError::Internal`] if the store fails or lacks the material.
    pub async fn material_for_backup(&self, key: &mut KeyBackup) -> Result<Option<Vec<KeyMaterial>>, KmsError> {
        let record = Arc::clone(&key.record);
        let mut materials = Vec::with_capacity(record.materials.len());
        for version in record.materials.iter().filter(|version| version.is_present()) {
            match self.keyring().material(&record.key_id, &version.material_id) {
                Ok(material) => materials.push(material),
                Err(KeyringError::Missing) => {
                    if !self.exists_without(&record.key_id, &version.material_id).await? {
                        return Ok(None);
                    }
                    remove_import(Arc::make_mut(&mut key.record), &version.material_id);
                }
                Err(error @ (KeyringError::Store | KeyringError::Crypto)) => return Err(error.into()),
            }
        }
        Ok(Some(materials))
    }

    /// Returns whether a key still exists whose material is not in the store any more.
    async fn exists_without(&self, key_id: &KeyId, material_id: &KeyMaterialId) -> Result<bool, KmsError> {
        // Rows are deleted before this is published. An empty command returns after all earlier ones are published.
        if let Err(refusal) = self.submit(RegionalBody::RewrapMaterial(Vec::new())).await? {
            tracing::error!(%refusal, "an empty command was refused");
            return Err(KmsError::Internal);
        }
        match self.published().key(key_id) {
            None => Ok(false),
            Some(entry) if entry.record.has_material(material_id) => {
                tracing::error!(%key_id, %material_id, "the store lacks the material of a key");
                Err(KmsError::Internal)
            }
            Some(_) => Ok(true),
        }
    }
}

/// Removes the bytes of imported material from a record, as `DeleteImportedKeyMaterial` does.
fn remove_import(record: &mut KeyRecord, material_id: &KeyMaterialId) {
    let is_single = !record.is_multi_region();
    let is_dropped = |version: &LocalMaterial| version.material_id == *material_id && version.is_pending() && is_single;
    record.materials.retain(|version| !is_dropped(version));
    let version = record.materials.iter_mut().find(|version| version.material_id == *material_id);
    if let Some(import) = version.and_then(|version| version.import.as_mut()) {
        import.present = false;
        import.expiry = None;
    }
}
