//! `ListKeys`: lists the caller's keys in this Region by key ID.

use super::page::{Limits, Pages};
use crate::authorise::Resource;
use crate::{Authenticated, KmsError, Service};
use kms_core::recovery::quarantine;
use kms_policy::Action;
use kms_types::{KeyArn, KeyId};

/// Most keys read for one page. Keys of other accounts are skipped, so a page may be short or empty while more follow,
/// which the API allows.
const SCAN_MAX: usize = 10_000;

/// The request.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct ListKeysRequest {
    pub limit: Option<u32>,
    pub marker: Option<String>,
}

/// The response.
#[derive(Clone, Debug)]
pub struct ListKeysResponse {
    /// Each contains an entry's `KeyId` and `KeyArn`.
    pub keys: Vec<KeyArn>,
    /// Present if and only if the list is truncated.
    pub next_marker: Option<String>,
}

impl Service {
    /// `ListKeys`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn list_keys(&self, request: Authenticated<ListKeysRequest>) -> Result<ListKeysResponse, KmsError> {
        let Authenticated { caller, request } = request;
        self.access(&caller, Action::ListKeys).authorise(Resource::Account)?;
        let size = Limits::KEYS.size(request.limit)?;
        let pages = Pages { operation: "ListKeys", scope: caller.identity.account.as_str() };
        let after = pages.after(request.marker.as_deref())?;
        let after = after.map(|name| KeyId::parse(&name)).transpose().map_err(|_foreign| KmsError::InvalidMarker)?;
        let mut last = after;
        let mut keys = Vec::new();
        let mut more = false;
        self.published().read(|regional, control| {
            for (scanned, record) in regional.keys_after(after.as_ref()).enumerate() {
                if keys.len() == size || scanned == SCAN_MAX {
                    more = true;
                    return;
                }
                last = Some(record.key_id);
                let set = control.key_set(&record.key_id).map(AsRef::as_ref);
                if record.account == caller.account() && quarantine::is_held(self.region(), set, record) {
                    keys.push(self.key_arn(record.account, record.key_id));
                }
            }
        });
        let next_marker = last.filter(|_| more).map(|last| pages.marker(last.as_str()));
        Ok(ListKeysResponse { keys, next_marker })
    }
}
