//! `UpdateKeyDescription`: replaces the description of a key, in this Region only.

use crate::resolve::Accept;
use crate::{Authenticated, KmsError, Service};
use kms_core::regional::RegionalBody;
use kms_policy::Action;
use kms_types::KmsOperation;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct UpdateKeyDescriptionRequest {
    pub key_id: String,
    pub description: String,
}

impl Service {
    /// `UpdateKeyDescription`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn update_key_description(
        &self,
        request: Authenticated<UpdateKeyDescriptionRequest>,
    ) -> Result<(), KmsError> {
        let Authenticated { caller, request } = request;
        let entry =
            self.resolve(&self.access(&caller, Action::UpdateKeyDescription), &request.key_id, Accept::KeyOnly).await?;
        entry.check_state(KmsOperation::UpdateKeyDescription)?;
        self.change_key(&caller.details, &entry, RegionalBody::SetDescription(entry.record.key_id, request.description))
            .await
    }
}
