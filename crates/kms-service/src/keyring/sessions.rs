//! Session tokens, encrypted with the session token keys of the directory.

use super::{Keyring, KeyringError};
use kms_crypto::{SessionClaims, SessionTokenKey, open_session_token, seal_padded_session_token};

impl Keyring {
    /// Encrypts the claims of a session into a token that every Region of the cluster can open.
    ///
    /// # Errors
    /// [`KeyringError::Crypto`] when the random source fails or the token would be too long.
    pub(crate) fn seal_session(
        &self,
        epoch: u64,
        key: &SessionTokenKey,
        claims: &SessionClaims,
        padded_to: usize,
    ) -> Result<Vec<u8>, KeyringError> {
        Ok(seal_padded_session_token(key, epoch, &self.cluster_id, claims, padded_to, self.entropy.as_ref())?)
    }

    /// Opens a session token of this cluster with the key of its epoch. Returns `None` for any other value.
    pub(crate) fn open_session(&self, key: &SessionTokenKey, token: &[u8]) -> Option<SessionClaims> {
        open_session_token(key, &self.cluster_id, token).ok()
    }
}
