//! `EnableKey`: allows the use of a disabled key again.

use crate::resolve::Accept;
use crate::{Authenticated, KmsError, Service};
use kms_core::regional::RegionalBody;
use kms_policy::Action;
use kms_types::KmsOperation;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct EnableKeyRequest {
    pub key_id: String,
}

impl Service {
    /// `EnableKey`. An automatic rotation that became due while the key was disabled follows immediately.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn enable_key(&self, request: Authenticated<EnableKeyRequest>) -> Result<(), KmsError> {
        let Authenticated { caller, request } = request;
        let entry = self.resolve(&self.access(&caller, Action::EnableKey), &request.key_id, Accept::KeyOnly).await?;
        entry.check_state(KmsOperation::EnableKey)?;
        self.apply_pending_order(&caller.details, &entry).await?;
        self.change_key(&caller.details, &entry, RegionalBody::EnableKey(entry.record.key_id)).await
    }
}
