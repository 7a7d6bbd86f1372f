//! `RetireGrant`: deletes a grant on behalf of a principal that the grant itself permits. Works in every key state.

use super::grants::parse_grant_id;
use crate::authorise::Access;
use crate::resolve::Accept;
use crate::{Authenticated, KmsError, Service};
use kms_policy::Action;
use kms_types::{AccountId, GrantId, KeyId};

/// The request: either a token, or a key and a grant ID.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct RetireGrantRequest {
    pub grant_token: Option<String>,
    pub key_id: Option<String>,
    pub grant_id: Option<String>,
    pub dry_run: bool,
}

impl Service {
    /// `RetireGrant`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn retire_grant(&self, request: Authenticated<RetireGrantRequest>) -> Result<(), KmsError> {
        let Authenticated { caller, request } = request;
        let access = self.access(&caller, Action::RetireGrant);
        let (account, key_id, grant_id) = self.named_grant(&access, &request)?;
        let grant = self.published().read(|regional, _| regional.grant(&key_id, &grant_id).cloned());
        match (self.published().key(&key_id), grant) {
            (Some(entry), Some(grant)) if grant.account == account => {
                access.authorise_retirement(&entry, &grant)?;
                self.end_grant(&caller.details, &entry, &grant_id, request.dry_run).await?;
                caller.details.retired(grant_id);
                Ok(())
            }
            // Only a caller that may retire every grant on the key learns that this one does not exist.
            (_, _) => {
                let entry = self.authorised_key(&access, account, key_id).await?;
                Err(self.missing(KmsError::GrantNotFound { key: entry.arn(), grant_id }))
            }
        }
    }

    /// Returns the key and the grant of a request. AWS's text for a request with neither or both forms is not verified.
    /// AWS documents key ID and ARN for the key.
    fn named_grant(
        &self,
        access: &Access<'_>,
        request: &RetireGrantRequest,
    ) -> Result<(AccountId, KeyId, GrantId), KmsError> {
        match (&request.grant_token, &request.key_id, &request.grant_id) {
            (Some(token), None, None) => {
                let (key_id, grant_id) = self.grant_of_token(token)?;
                let entry = self.published().key(&key_id).ok_or_else(|| self.missing(KmsError::InvalidGrantToken))?;
                Ok((entry.record.account, key_id, grant_id))
            }
            (None, Some(key_id), Some(grant_id)) => {
                let (account, key_id) = self.referenced(access, key_id, Accept::KeyOnly)?;
                Ok((account, key_id, parse_grant_id(grant_id)?))
            }
            _ => Err(KmsError::service("You must specify either a GrantToken, or a KeyId and a GrantId.")),
        }
    }
}
