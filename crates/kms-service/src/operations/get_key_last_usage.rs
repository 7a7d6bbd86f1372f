//! `GetKeyLastUsage`: returns the last cryptographic operation with a key in this Region. Works in every key state.

use crate::last_use::KeyUse;
use crate::resolve::Accept;
use crate::{Authenticated, KmsError, RequestId, Service};
use kms_policy::Action;
use kms_types::{KeyId, KmsOperation, Timestamp};

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct GetKeyLastUsageRequest {
    pub key_id: String,
}

/// The response. `KeyId` has the bare ID, as in `KeyMetadata`, whose documentation has the same words; whether AWS
/// returns the ARN here is not verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct GetKeyLastUsageResponse {
    pub key_id: KeyId,
    /// Empty if the key was never used.
    pub key_last_usage: Option<KeyLastUsageData>,
    /// When the key was created, or when this Region began to record every use, whichever is later.
    pub tracking_start_date: Timestamp,
    pub key_creation_date: Timestamp,
}

/// The API's `KeyLastUsageData`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct KeyLastUsageData {
    /// The operation's name.
    pub operation: &'static str,
    pub timestamp: Timestamp,
    /// The ID of the request's audit record, computed from the request ID.
    pub cloud_trail_event_id: RequestId,
    pub kms_request_id: RequestId,
}

impl Service {
    /// `GetKeyLastUsage`. Each Region records the uses of its own keys only. Uses in the last seconds before a crash
    /// may be missing.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn get_key_last_usage(
        &self,
        request: Authenticated<GetKeyLastUsageRequest>,
    ) -> Result<GetKeyLastUsageResponse, KmsError> {
        let Authenticated { caller, request } = request;
        let entry =
            self.resolve(&self.access(&caller, Action::GetKeyLastUsage), &request.key_id, Accept::KeyOnly).await?;
        entry.check_state(KmsOperation::GetKeyLastUsage)?;
        let created_at = entry.record.created_at;
        let data = |used: KeyUse| KeyLastUsageData {
            operation: used.operation.name(),
            timestamp: used.at,
            cloud_trail_event_id: used.request_id.event_id(),
            kms_request_id: used.request_id,
        };
        Ok(GetKeyLastUsageResponse {
            key_id: entry.record.key_id,
            key_last_usage: entry.live.last_use.read().map(data),
            tracking_start_date: created_at.max(self.uses_known_since()),
            key_creation_date: created_at,
        })
    }
}
