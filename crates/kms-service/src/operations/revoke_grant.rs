//! `RevokeGrant`: deletes a grant on behalf of a principal that may revoke the key's grants. Works in every key state.

use super::grants::parse_grant_id;
use crate::resolve::Accept;
use crate::{AuditDetails, Authenticated, KeyEntry, KmsError, Service};
use kms_core::regional::{RegionalBody, RegionalRefusal};
use kms_policy::Action;
use kms_types::GrantId;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct RevokeGrantRequest {
    pub key_id: String,
    pub grant_id: String,
    pub dry_run: bool,
}

impl Service {
    /// `RevokeGrant`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn revoke_grant(&self, request: Authenticated<RevokeGrantRequest>) -> Result<(), KmsError> {
        let Authenticated { caller, request } = request;
        let entry = self.resolve(&self.access(&caller, Action::RevokeGrant), &request.key_id, Accept::KeyOnly).await?;
        let grant_id = parse_grant_id(&request.grant_id)?;
        self.end_grant(&caller.details, &entry, &grant_id, request.dry_run).await
    }

    /// Deletes a grant for an authorised caller.
    pub(crate) async fn end_grant(
        &self,
        details: &AuditDetails,
        entry: &KeyEntry,
        grant_id: &GrantId,
        dry_run: bool,
    ) -> Result<(), KmsError> {
        let not_found = || self.missing(KmsError::GrantNotFound { key: entry.arn(), grant_id: *grant_id });
        if !entry.live.grants.has(grant_id) {
            return Err(not_found());
        }
        if dry_run {
            return Err(KmsError::DryRun);
        }
        let body = RegionalBody::DeleteGrant { key_id: entry.record.key_id, grant_id: *grant_id };
        match self.submit_change(details, body).await? {
            Err(RegionalRefusal::GrantNotFound) => Err(not_found()),
            done => done.map_err(|refusal| super::refused::regional_refused(&entry.arn(), &refusal)),
        }
    }
}
