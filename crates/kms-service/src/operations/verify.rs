//! `Verify`. An invalid signature is an error, not a negative response.

use super::encrypt::Secret;
use super::key_use::{check_algorithm, check_use, with_any_version};
use super::message::check_message;
use crate::resolve::Accept;
use crate::slow_keys::Half;
use crate::{Authenticated, KmsError, Service};
use kms_policy::Action;
use kms_types::{KeyUsage, KmsOperation, MessageType, SigningAlgorithm};
use std::sync::Arc;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct VerifyRequest {
    pub key_id: String,
    pub message: Secret,
    pub message_type: MessageType,
    pub signature: Vec<u8>,
    pub signing_algorithm: SigningAlgorithm,
    pub grant_tokens: Vec<String>,
    pub dry_run: bool,
}

/// The response for a valid signature.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct VerifyResponse {
    pub key_id: Arc<str>,
    pub signing_algorithm: SigningAlgorithm,
}

const OPERATION: KmsOperation = KmsOperation::Verify;

impl Service {
    /// `Verify`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text; [`KmsError::InvalidSignature`] for every fault of the signature.
    pub async fn verify(&self, request: Authenticated<VerifyRequest>) -> Result<VerifyResponse, KmsError> {
        let Authenticated { caller, request } = request;
        self.check_grant_tokens(&request.grant_tokens)?;
        let access = self
            .access(&caller, Action::Verify)
            .with(|r| r.signing_algorithm(request.signing_algorithm).message_type(request.message_type));
        let entry = self.resolve(&access, &request.key_id, Accept::Alias).await?;
        check_use(&entry, OPERATION, KeyUsage::SignVerify)?;
        let (spec, algorithm) = (entry.record.spec, request.signing_algorithm);
        check_algorithm(&entry, &algorithm, spec.signing_algorithms())?;
        check_message(spec, algorithm, request.message_type, &request.message.0)?;

        let VerifyRequest { message, message_type, signature, .. } = request;
        let verifying = self.use_key_pair(&caller, &entry, Half::Public, move |keyring, entry| {
            with_any_version(entry, |key_id, id| {
                let verified = keyring.asymmetric(key_id, id)?.verify(algorithm, message_type, &message.0, &signature);
                verified.map_err(|_opaque| KmsError::InvalidSignature)
            })
        });
        verifying.await?;

        if request.dry_run {
            return Err(KmsError::DryRun);
        }
        self.note_use(&entry, &caller, OPERATION);
        Ok(VerifyResponse { key_id: entry.arn_text(), signing_algorithm: algorithm })
    }
}
