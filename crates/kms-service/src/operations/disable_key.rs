//! `DisableKey`: prevents the use of a key, in this Region only.

use crate::resolve::Accept;
use crate::{Authenticated, KmsError, Service};
use kms_core::regional::RegionalBody;
use kms_policy::Action;
use kms_types::KmsOperation;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct DisableKeyRequest {
    pub key_id: String,
}

impl Service {
    /// `DisableKey`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn disable_key(&self, request: Authenticated<DisableKeyRequest>) -> Result<(), KmsError> {
        let Authenticated { caller, request } = request;
        let entry = self.resolve(&self.access(&caller, Action::DisableKey), &request.key_id, Accept::KeyOnly).await?;
        entry.check_state(KmsOperation::DisableKey)?;
        self.change_key(&caller.details, &entry, RegionalBody::DisableKey(entry.record.key_id)).await
    }
}
