//! `GetPublicKey`: the public half of an asymmetric key, for use outside Meridian.

use crate::resolve::Accept;
use crate::{Authenticated, KmsError, Service};
use kms_policy::Action;
use kms_types::{KeySpec, KeyUsage, KmsOperation};
use std::sync::Arc;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct GetPublicKeyRequest {
    pub key_id: String,
    pub grant_tokens: Vec<String>,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct GetPublicKeyResponse {
    pub key_id: Arc<str>,
    /// DER `SubjectPublicKeyInfo` (RFC 5280).
    pub public_key: Vec<u8>,
    pub key_spec: KeySpec,
    pub key_usage: KeyUsage,
}

impl Service {
    /// `GetPublicKey`. It has no dry run, and works on disabled keys too.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn get_public_key(
        &self,
        request: Authenticated<GetPublicKeyRequest>,
    ) -> Result<GetPublicKeyResponse, KmsError> {
        let Authenticated { caller, request } = request;
        self.check_grant_tokens(&request.grant_tokens)?;
        let entry = self.resolve(&self.access(&caller, Action::GetPublicKey), &request.key_id, Accept::Alias).await?;
        entry.check_state(KmsOperation::GetPublicKey)?;
        let spec = entry.record.spec;
        if !spec.is_asymmetric() {
            return Err(KmsError::UnsupportedOperation(None));
        }
        Ok(GetPublicKeyResponse {
            key_id: entry.arn_text(),
            public_key: self.key_pair(&entry)?.public_key_der().to_vec(),
            key_spec: spec,
            key_usage: entry.record.usage,
        })
    }
}
