//! `CancelKeyDeletion`: ends the waiting period. The key is then disabled.

use crate::resolve::Accept;
use crate::{Authenticated, KmsError, Service};
use kms_core::regional::RegionalBody;
use kms_policy::Action;
use kms_types::KmsOperation;
use std::sync::Arc;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct CancelKeyDeletionRequest {
    pub key_id: String,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct CancelKeyDeletionResponse {
    pub key_id: Arc<str>,
}

impl Service {
    /// `CancelKeyDeletion`. Refused once the deletion date has passed, because the deletion may have begun and an
    /// acknowledged cancellation must keep the key. From then on the key counts as deleted, even if DescribeKey still
    /// returns it (AWS's behaviour at that moment is not verified).
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn cancel_key_deletion(
        &self,
        request: Authenticated<CancelKeyDeletionRequest>,
    ) -> Result<CancelKeyDeletionResponse, KmsError> {
        let Authenticated { caller, request } = request;
        let entry =
            self.resolve(&self.access(&caller, Action::CancelKeyDeletion), &request.key_id, Accept::KeyOnly).await?;
        entry.check_state(KmsOperation::CancelKeyDeletion)?;
        self.change_key(&caller.details, &entry, RegionalBody::CancelDeletion(entry.record.key_id)).await?;
        Ok(CancelKeyDeletionResponse { key_id: entry.arn_text() })
    }
}
