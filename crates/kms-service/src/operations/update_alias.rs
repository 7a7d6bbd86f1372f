//! `UpdateAlias`: points an alias at another key of the same kind.

use crate::{Authenticated, KmsError, Service};
use kms_core::regional::{RegionalBody, SetAlias};
use kms_policy::Action;
use kms_types::KmsOperation;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct UpdateAliasRequest {
    pub alias_name: String,
    pub target_key_id: String,
}

impl Service {
    /// `UpdateAlias`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn update_alias(&self, request: Authenticated<UpdateAliasRequest>) -> Result<(), KmsError> {
        let Authenticated { caller, request } = request;
        let alias = self.own_alias(&caller, &request.alias_name)?;
        // Needs permission on the alias, on its present key and on its new key.
        let access = self.access(&caller, Action::UpdateAlias);
        Self::authorise_on_alias(&access, &alias)?;
        let current = self
            .published()
            .alias_target(caller.account(), alias.name.clone())
            .ok_or_else(|| self.missing(KmsError::AliasNotFound(alias.clone())))?;
        self.authorised_key(&access, caller.account(), current).await?;
        let entry = self.alias_target(&access, &request.target_key_id).await?;
        // Only the new key's state matters: an alias can be moved away from a key that is pending deletion.
        entry.check_state(KmsOperation::UpdateAlias)?;
        let body = RegionalBody::UpdateAlias(SetAlias {
            account: caller.account(),
            name: alias.name.clone(),
            target: entry.record.key_id,
            alias_limit: self.config().quotas.aliases_per_key,
        });
        self.change_alias(&caller.details, &alias, &entry.arn(), body).await
    }
}
