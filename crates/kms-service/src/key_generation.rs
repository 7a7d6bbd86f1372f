//! Generates keys. An RSA key takes up to a second, so a worker thread generates it.

use crate::{Caller, KmsError, Service, WorkKind};
use kms_crypto::{DataKeyPair, KeyMaterial};
use kms_types::KeySpec;
use std::sync::Arc;

impl Service {
    /// Generates material for a KMS key of this spec.
    ///
    /// # Errors
    /// [`KmsError::Throttled`] or [`KmsError::DependencyTimeout`] if too many RSA keys are being generated,
    /// [`KmsError::Internal`] if the random source fails.
    pub(crate) async fn new_material(&self, caller: &Caller, spec: KeySpec) -> Result<KeyMaterial, KmsError> {
        if !takes_long(spec) {
            return Ok(self.keyring().generate(spec)?);
        }
        let keyring = Arc::clone(self.keyring());
        Ok(self.on_worker(caller, WorkKind::RsaKey, move || keyring.generate(spec)).await??)
    }

    /// Generates a key pair for a caller's own use.
    ///
    /// # Errors
    /// As [`Service::new_material`].
    pub(crate) async fn new_key_pair(&self, caller: &Caller, spec: KeySpec) -> Result<DataKeyPair, KmsError> {
        if !takes_long(spec) {
            return Ok(self.keyring().generate_pair(spec)?);
        }
        let keyring = Arc::clone(self.keyring());
        Ok(self.on_worker(caller, WorkKind::RsaKey, move || keyring.generate_pair(spec)).await??)
    }
}

/// Returns whether generating a key of this spec would block a thread of the async runtime for too long.
const fn takes_long(spec: KeySpec) -> bool {
    matches!(spec, KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096)
}
