//! Brings existing keys, aliases and grants to their last state in the backup folder.

use crate::{KmsError, Service};
use kms_core::regional::{Amend, Amendment, RegionalBody, RegionalRefusal};

impl Service {
    /// Applies an amendment, except for the properties that a caller has changed since the folder was read.
    ///
    /// # Errors
    /// [`KmsError::KeyUnavailable`] while the key waits for its material, another [`KmsError`] if the regional log fails
    /// or the amendment does not fit the key.
    pub async fn amend(&self, amendment: Amendment) -> Result<(), KmsError> {
        let keys: Vec<String> = amendment.keys().iter().map(ToString::to_string).collect();
        let body = Amend { amendment, now: self.clock().latest(), day_length: self.config().day_length };
        self.submit(RegionalBody::Amend(Box::new(body))).await?.map_err(|refusal| match refusal {
            RegionalRefusal::State(_) => KmsError::KeyUnavailable,
            other => KmsError::UnsupportedOperation(Some(format!("{} cannot be amended: {other}.", keys.join(", ")))),
        })
    }
}
