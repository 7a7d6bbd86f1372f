//! `UntagResource`: removes tags from a key. Ignores tag keys that the key does not have.

use crate::resolve::Accept;
use crate::{Authenticated, KmsError, Service};
use kms_core::regional::RegionalBody;
use kms_policy::{Action, Names};
use kms_types::KmsOperation;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct UntagResourceRequest {
    pub key_id: String,
    pub tag_keys: Vec<String>,
}

impl Service {
    /// `UntagResource`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn untag_resource(&self, request: Authenticated<UntagResourceRequest>) -> Result<(), KmsError> {
        let Authenticated { caller, request } = request;
        let access = self.access(&caller, Action::UntagResource).with(|r| r.tag_keys(Names::of(&request.tag_keys)));
        let entry = self.resolve(&access, &request.key_id, Accept::KeyOnly).await?;
        entry.check_state(KmsOperation::UntagResource)?;

        // A reserved tag never exists. Its tombstone would be read as one of the store's own marks.
        let tag_keys = request.tag_keys.iter().filter(|key| !super::tags::is_reserved(key)).cloned().collect();
        self.change_key(&caller.details, &entry, RegionalBody::Untag(entry.record.key_id, tag_keys)).await?;
        self.share_tags(&entry, |key| request.tag_keys.iter().any(|changed| changed == key)).await;
        Ok(())
    }
}
