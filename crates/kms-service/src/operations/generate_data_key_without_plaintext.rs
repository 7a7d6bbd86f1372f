//! `GenerateDataKeyWithoutPlaintext`: like GenerateDataKey, for a caller that needs the data key only later.

use super::generate_data_key::GenerateDataKeyRequest;
use crate::{Authenticated, KmsError, Service};
use kms_audit::Member;
use kms_policy::Action;
use kms_types::{KeyMaterialId, KmsOperation};
use std::sync::Arc;

/// The response. The request is that of GenerateDataKey.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct GenerateDataKeyWithoutPlaintextResponse {
    pub ciphertext_blob: Vec<u8>,
    pub key_id: Arc<str>,
    pub key_material_id: KeyMaterialId,
}

const OPERATION: KmsOperation = KmsOperation::GenerateDataKeyWithoutPlaintext;

impl Service {
    /// `GenerateDataKeyWithoutPlaintext`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn generate_data_key_without_plaintext(
        &self,
        request: Authenticated<GenerateDataKeyRequest>,
    ) -> Result<GenerateDataKeyWithoutPlaintextResponse, KmsError> {
        let Authenticated { caller, request } = request;
        let action = Action::GenerateDataKeyWithoutPlaintext;
        let access = self.data_key_access(&caller, action, &request.encryption_context);
        let (entry, length) = self.data_key_for(&access, &request, OPERATION).await?;
        if request.dry_run {
            return Err(KmsError::DryRun);
        }
        let plaintext = self.random_secret(length)?;
        let (ciphertext_blob, key_material_id) = self.seal_under(&entry, &request.encryption_context, &plaintext.0)?;
        self.note_use(&entry, &caller, OPERATION);
        caller.details.used(Member::KEY_MATERIAL_ID, Some(key_material_id));
        Ok(GenerateDataKeyWithoutPlaintextResponse { ciphertext_blob, key_id: entry.arn_text(), key_material_id })
    }
}
