//! The Region's own keys, and the key material that they protect. No other part of the service accesses secrets.

mod epochs;
mod prepared;
mod secrets;
mod sessions;
mod tokens;

use crate::{KmsError, RegionalLog};
use kms_core::control::{KeySet, SealedBox};
use kms_core::regional::NewMaterial;
use kms_crypto::{
    AsymmetricKey, BackupOpener, CryptoError, DataKeyPair, Entropy, KekEpoch, KeyMaterial, MacKey, MessageCipher,
    RegionKek, SealInfo, SealingKey, SealingPublicKey, WrapContext,
};
use kms_types::{ClusterId, KeyId, KeyMaterialId, KeySpec, RegionName, Timestamp};
use parking_lot::Mutex;
use prepared::{Prepared, PreparedKeys};
pub use secrets::SecretName;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The Region KEKs by epoch; the newest one wraps.
pub type Keks = BTreeMap<KekEpoch, Arc<RegionKek>>;

/// Holds the Region KEKs and the sealing key, and caches prepared keys.
pub struct Keyring {
    cluster_id: ClusterId,
    region: RegionName,
    keks: arc_swap::ArcSwap<Keks>,
    sealing: arc_swap::ArcSwap<SealingKey>,
    /// The end of the last import token of each epoch, for tokens that this process created.
    imports_until: Mutex<BTreeMap<KekEpoch, Timestamp>>,
    entropy: Arc<dyn Entropy>,
    regional: Arc<dyn RegionalLog>,
    prepared: PreparedKeys,
}

impl std::fmt::Debug for Keyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Keyring({}, {} prepared keys)", self.region, self.prepared.len())
    }
}

/// Errors of the keyring. They contain no secret and no input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    /// The material is not in this Region's store.
    #[error("the key material is not in this Region's store")]
    Missing,
    /// The store failed.
    #[error("the store failed")]
    Store,
    /// The bytes cannot be decrypted, or a key of the hierarchy is missing.
    #[error("the cryptographic operation failed")]
    Crypto,
}

impl From<CryptoError> for KeyringError {
    fn from(_: CryptoError) -> Self {
        Self::Crypto
    }
}

impl From<KeyringError> for KmsError {
    fn from(_: KeyringError) -> Self {
        Self::Internal
    }
}

impl Keyring {
    /// Creates a keyring with at least one KEK. `prepared_max` limits the prepared keys in memory. The unit is a
    /// symmetric key of about a kilobyte. Larger keys count several times.
    #[must_use]
    pub fn new(
        cluster_id: ClusterId,
        region: RegionName,
        keks: Keks,
        sealing: SealingKey,
        entropy: Arc<dyn Entropy>,
        regional: Arc<dyn RegionalLog>,
        prepared_max: usize,
    ) -> Self {
        let (keks, sealing) = (arc_swap::ArcSwap::from_pointee(keks), arc_swap::ArcSwap::from_pointee(sealing));
        let (imports_until, prepared) = (Mutex::default(), PreparedKeys::new(prepared_max));
        Self { cluster_id, region, keks, sealing, imports_until, entropy, regional, prepared }
    }

    /// Returns the public half of the sealing key, for the list of Regions.
    #[must_use]
    pub fn sealing_public_key(&self) -> SealingPublicKey {
        self.sealing.load().public()
    }

    /// Replaces the sealing key by the one from before the loss of this Region's store. It must be on stable storage.
    pub fn adopt_sealing_key(&self, sealing: SealingKey) {
        self.sealing.store(Arc::new(sealing));
    }

    /// Generates material.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if the random source fails or the spec has no generated material.
    pub fn generate(&self, spec: KeySpec) -> Result<KeyMaterial, KeyringError> {
        Ok(KeyMaterial::generate(spec, self.entropy.as_ref())?)
    }

    /// Generates a key pair for a caller's own use.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if the random source fails or the spec has no data key pairs.
    pub fn generate_pair(&self, spec: KeySpec) -> Result<DataKeyPair, KeyringError> {
        Ok(kms_crypto::generate_data_key_pair(spec, self.entropy.as_ref())?)
    }

    /// Wraps material for this Region's store.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if the random source fails or there is no KEK.
    pub fn wrap(&self, key_id: &KeyId, material: &KeyMaterial) -> Result<NewMaterial, KeyringError> {
        let material_id = material.material_id(key_id);
        let keks = self.keks.load();
        let (_, kek) = keks.last_key_value().ok_or(KeyringError::Crypto)?;
        let context = WrapContext { region: &self.region, key_id, material_id: &material_id };
        let wrapped = material.wrap(kek, &context, self.entropy.as_ref())?;
        Ok(NewMaterial { material_id, wrapped })
    }

    /// Seals material to a Region that holds the key.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if the public key is invalid.
    pub fn seal(
        &self,
        key_id: &KeyId,
        material: &KeyMaterial,
        destination: &RegionName,
        public_key: &[u8],
    ) -> Result<SealedBox, KeyringError> {
        let material_id = material.material_id(key_id);
        let info = self.seal_info(key_id, &material_id, &self.region, destination);
        let public = SealingPublicKey::from_bytes(public_key)?;
        let bytes = kms_crypto::seal(&public, &info, material, self.entropy.as_ref())?;
        Ok(SealedBox { source: self.region.clone(), bytes })
    }

    /// Opens a box that was sealed to this Region.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if it was sealed to another Region, or contains other material.
    pub fn open(
        &self,
        key_id: &KeyId,
        material_id: &KeyMaterialId,
        spec: KeySpec,
        sealed: &SealedBox,
    ) -> Result<KeyMaterial, KeyringError> {
        let info = self.seal_info(key_id, material_id, &sealed.source, &self.region);
        Ok(self.sealing.load().open(&info, &sealed.bytes, spec)?)
    }

    /// Returns whether a box that was sealed to this Region has a version of a key.
    #[must_use]
    pub fn opens(&self, set: &KeySet, material_id: &KeyMaterialId, sealed: &SealedBox) -> bool {
        let opened = self.open(&set.key_id, material_id, set.spec, sealed);
        opened.is_ok_and(|material| material.material_id(&set.key_id) == *material_id)
    }

    /// Opens a file of the backup folder whose data key is sealed to this Region.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if it is sealed to another key.
    pub fn open_backup(&self, sealed: &[u8], start: &[u8]) -> Result<BackupOpener, KeyringError> {
        Ok(BackupOpener::begin_as_region(&self.sealing.load(), sealed, start)?)
    }

    /// Opens a box with a former sealing key of this Region, and seals its material to the present one.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if the box does not open.
    pub fn reopen(
        &self,
        former: &SealingKey,
        set: &KeySet,
        material_id: &KeyMaterialId,
    ) -> Result<SealedBox, KeyringError> {
        let sealed = set.material(material_id).and_then(|version| version.boxes.get(&self.region));
        let sealed = sealed.ok_or(KeyringError::Missing)?;
        let info = self.seal_info(&set.key_id, material_id, &sealed.source, &self.region);
        let material = former.open(&info, &sealed.bytes, set.spec)?;
        self.seal(&set.key_id, &material, &self.region, self.sealing_public_key().as_bytes())
    }

    /// Reads and unwraps material from this Region's store.
    ///
    /// # Errors
    /// [`KeyringError::Missing`] if the store does not have it.
    pub fn material(&self, key_id: &KeyId, material_id: &KeyMaterialId) -> Result<KeyMaterial, KeyringError> {
        let stored = || self.regional.wrapped_material(key_id, material_id).map_err(|_invalid| KeyringError::Store);
        let mut wrapped = stored()?.ok_or(KeyringError::Missing)?;
        if !self.keks.load().contains_key(&KeyMaterial::wrapped_epoch(&wrapped)?) {
            // The KEK was destroyed after the row was read. The row was re-wrapped before that, so it is read again.
            wrapped = stored()?.ok_or(KeyringError::Missing)?;
        }
        self.unwrap(key_id, material_id, &wrapped)
    }

    /// Returns the prepared cipher of a version of a symmetric key. For a key in use it comes from memory, without a
    /// lock.
    ///
    /// # Errors
    /// As [`Keyring::material`], and [`KeyringError::Crypto`] for a key of another kind.
    pub fn cipher(&self, key_id: &KeyId, material_id: &KeyMaterialId) -> Result<Arc<MessageCipher>, KeyringError> {
        match self.prepared(key_id, material_id)? {
            Prepared::Cipher(cipher) => Ok(cipher),
            Prepared::Mac(_) | Prepared::Asymmetric(_) => Err(KeyringError::Crypto),
        }
    }

    /// Returns the prepared key of an HMAC key.
    ///
    /// # Errors
    /// As [`Keyring::cipher`].
    pub fn mac(&self, key_id: &KeyId, material_id: &KeyMaterialId) -> Result<Arc<MacKey>, KeyringError> {
        match self.prepared(key_id, material_id)? {
            Prepared::Mac(key) => Ok(key),
            Prepared::Cipher(_) | Prepared::Asymmetric(_) => Err(KeyringError::Crypto),
        }
    }

    /// Returns the prepared key pair of an asymmetric key.
    ///
    /// # Errors
    /// As [`Keyring::cipher`].
    pub fn asymmetric(&self, key_id: &KeyId, material_id: &KeyMaterialId) -> Result<Arc<AsymmetricKey>, KeyringError> {
        match self.prepared(key_id, material_id)? {
            Prepared::Asymmetric(key) => Ok(key),
            Prepared::Cipher(_) | Prepared::Mac(_) => Err(KeyringError::Crypto),
        }
    }

    /// Drops the prepared key of destroyed material.
    pub fn forget(&self, key_id: &KeyId, material_id: &KeyMaterialId) {
        self.prepared.forget(&(*key_id, *material_id));
    }

    fn prepared(&self, key_id: &KeyId, material_id: &KeyMaterialId) -> Result<Prepared, KeyringError> {
        let version = (*key_id, *material_id);
        if let Some(key) = self.prepared.find(&version) {
            return Ok(key);
        }
        let key = Prepared::of(&self.material(key_id, material_id)?)?;
        self.prepared.keep(version, &key);
        // The material may have been destroyed between the read and the insertion. Then it must not stay in memory.
        if !matches!(self.regional.wrapped_material(key_id, material_id), Ok(Some(_))) {
            self.prepared.forget(&version);
        }
        Ok(key)
    }

    fn seal_info<'a>(
        &'a self,
        key_id: &'a KeyId,
        material_id: &'a KeyMaterialId,
        source: &'a RegionName,
        destination: &'a RegionName,
    ) -> SealInfo<'a> {
        SealInfo { cluster_id: &self.cluster_id, key_id, material_id, source, destination }
    }
}
