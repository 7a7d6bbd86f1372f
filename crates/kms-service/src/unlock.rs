//! Gives a key back to its account for an operator, when its policy admits nobody who could correct it.

use crate::{AuditDetails, FoundKey, KmsError, Service};
use kms_core::regional::RegionalBody;
use kms_types::NameEpoch;

impl Service {
    /// Replaces the policy of a key in this Region by its account's default policy, and returns the former one.
    ///
    /// The command is that of `PutKeyPolicy`. So it gets a stamp, and reaches the backup folder and the control log's copy
    /// of properties like any other policy.
    ///
    /// # Errors
    /// [`KmsError`] when this Region does not hold the key, or the regional log fails.
    pub async fn unlock_key(&self, details: &AuditDetails, found: &FoundKey) -> Result<String, KmsError> {
        details.add_key(&found.arn);
        let entry = self.known_key(&found.key_id).await?.ok_or_else(|| KmsError::KeyNotFound(found.arn.clone()))?;
        let former = self.policy_of(&entry);

        // The default policy names only the account, whose name has no history.
        let policy = kms_policy::default_key_policy(self.partition(), &entry.record.account);
        self.change_key(details, &entry, RegionalBody::PutKeyPolicy(found.key_id, policy, NameEpoch::FIRST)).await?;
        Ok(former)
    }
}
