//! The epochs of the Region KEK: loading a new one, re-wrapping older material, and dropping old ones.

use super::{Keks, Keyring, KeyringError};
use kms_core::regional::{NewMaterial, RegionalBody};
use kms_crypto::{KekEpoch, KeyMaterial, RegionKek, WrapContext};
use kms_types::{KeyId, KeyMaterialId};
use std::sync::Arc;

impl Keyring {
    /// Returns the KEKs of the Region.
    #[must_use]
    pub fn keks(&self) -> Arc<Keks> {
        self.keks.load_full()
    }

    /// Loads the KEK of a new epoch, which must be on stable storage. From now on it wraps all material.
    pub fn adopt(&self, kek: Arc<RegionKek>) {
        self.keks.rcu(|keks| {
            let mut keks = Keks::clone(keks);
            keks.insert(kek.epoch(), Arc::clone(&kek));
            keks
        });
    }

    /// Drops an old KEK. The newest one always stays.
    pub fn retire(&self, epoch: KekEpoch) {
        self.keks.rcu(|keks| {
            let mut keks = Keks::clone(keks);
            if keks.last_key_value().is_some_and(|(newest, _)| *newest != epoch) {
                keks.remove(&epoch);
            }
            keks
        });
        self.imports_until.lock().remove(&epoch);
    }

    /// Re-wraps material that an older KEK than the newest wraps. Returns `None` for other material.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] when the material cannot be unwrapped or the random source fails.
    pub fn rewrapped(&self, key_id: &KeyId, material: &NewMaterial) -> Result<Option<NewMaterial>, KeyringError> {
        let newest = self.keks.load().last_key_value().map(|(epoch, _)| *epoch);
        if Some(KeyMaterial::wrapped_epoch(&material.wrapped)?) == newest {
            return Ok(None);
        }
        let opened = self.unwrap(key_id, &material.material_id, &material.wrapped)?;
        self.wrap(key_id, &opened).map(Some)
    }

    /// Re-wraps the material of a command that was wrapped before an epoch began and arrives later. Otherwise it could
    /// enter the store after the search for material under old KEKs.
    ///
    /// # Errors
    /// As [`Keyring::rewrapped`].
    pub fn bring_up_to_date(&self, body: &mut RegionalBody) -> Result<(), KeyringError> {
        for (key_id, material) in body.materials_mut() {
            if let Some(rewrapped) = self.rewrapped(&key_id, material)? {
                *material = rewrapped;
            }
        }
        Ok(())
    }

    /// Unwraps material that is wrapped for this Region's store.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if its KEK is missing, or the bytes belong to other material.
    pub fn unwrap(
        &self,
        key_id: &KeyId,
        material_id: &KeyMaterialId,
        wrapped: &[u8],
    ) -> Result<KeyMaterial, KeyringError> {
        let keks = self.keks.load();
        let kek = keks.get(&KeyMaterial::wrapped_epoch(wrapped)?).ok_or(KeyringError::Crypto)?;
        let context = WrapContext { region: &self.region, key_id, material_id };
        Ok(KeyMaterial::unwrap(wrapped, kek, &context)?)
    }
}
