//! Tokens of grants and imports. A token contains all its data, encrypted under a KEK, so that nothing is stored.

use super::{Keyring, KeyringError};
use kms_crypto::{
    ImportParameters, ImportToken, KekEpoch, OpenedImportToken, RegionKek, grant_token_epoch, import_token_epoch,
    new_grant_token, new_import_token, open_grant_token,
};
use kms_types::{GrantId, KeyId, Timestamp, WrappingKeySpec};

impl Keyring {
    /// Creates a token for a grant. Each call returns a different one.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if the random source fails.
    pub fn grant_token(&self, key_id: &KeyId, grant_id: &GrantId) -> Result<String, KeyringError> {
        let kek = RegionKek::lasting(&self.sealing.load());
        Ok(new_grant_token(&kek, &self.region, key_id, grant_id, self.entropy.as_ref())?)
    }

    /// Returns the key and grant of a token; `None` for a text that this Region did not create.
    #[must_use]
    pub fn open_grant_token(&self, token: &str) -> Option<(KeyId, GrantId)> {
        let open = |kek: &RegionKek| open_grant_token(token, kek, &self.region).ok();
        match grant_token_epoch(token).ok()? {
            KekEpoch::LASTING => open(&RegionKek::lasting(&self.sealing.load())),
            // Tokens of 0.2 and earlier.
            epoch => open(self.keks.load().get(&epoch)?),
        }
    }

    /// Creates a wrapping key and its token. Generating the RSA key takes up to a second, so call it on a worker
    /// thread.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] if the random source fails, there is no KEK or the spec is not RSA.
    pub fn import_token(
        &self,
        parameters: &ImportParameters,
        spec: WrappingKeySpec,
    ) -> Result<ImportToken, KeyringError> {
        let keks = self.keks.load();
        let (epoch, kek) = keks.last_key_value().ok_or(KeyringError::Crypto)?;
        let mut imports_until = self.imports_until.lock();
        let until = imports_until.entry(*epoch).or_insert(parameters.expires_at);
        *until = parameters.expires_at.max(*until);
        drop(imports_until);
        Ok(new_import_token(kek, &self.region, parameters, spec, self.entropy.as_ref())?)
    }

    /// Returns whether an import token needs the KEK of this epoch. Knows only the tokens since the node's start.
    #[must_use]
    pub fn is_needed_by_imports(&self, epoch: KekEpoch, now: Timestamp) -> bool {
        self.imports_until.lock().get(&epoch).is_some_and(|until| now < *until)
    }

    /// Returns the content of an import token; `None` for bytes that this Region did not create.
    #[must_use]
    pub fn open_import_token(&self, token: &[u8]) -> Option<OpenedImportToken> {
        let epoch = import_token_epoch(token).ok()?;
        let keks = self.keks.load();
        OpenedImportToken::open(token, keks.get(&epoch)?, &self.region).ok()
    }
}
