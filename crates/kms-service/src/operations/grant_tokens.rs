//! Validation of a request's grant tokens.

use crate::{KmsError, Service};
use kms_types::{GrantId, KeyId};

impl Service {
    /// Checks that every token belongs to a grant. Grants are effective in their Region at once, so a token adds no
    /// right to its grant. An invalid token is an error, because its caller relies on a grant that does not exist.
    ///
    /// # Errors
    /// `InvalidGrantTokenException` for a token of another Region or of a deleted grant, and for any other text.
    pub(crate) fn check_grant_tokens(&self, tokens: &[String]) -> Result<(), KmsError> {
        tokens.iter().try_for_each(|token| self.grant_of_token(token).map(|_| ()))
    }

    /// Returns the key and the grant of a token.
    ///
    /// # Errors
    /// As [`Service::check_grant_tokens`].
    pub(crate) fn grant_of_token(&self, token: &str) -> Result<(KeyId, GrantId), KmsError> {
        let exists = |(key_id, grant_id): &(KeyId, GrantId)| {
            self.published().key(key_id).is_some_and(|entry| entry.live.grants.has(grant_id))
        };
        // A Region with a new disk may also lack the key that opens the token.
        self.keyring().open_grant_token(token).filter(exists).ok_or_else(|| self.missing(KmsError::InvalidGrantToken))
    }
}
