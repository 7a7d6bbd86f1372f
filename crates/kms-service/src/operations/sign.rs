//! `Sign`.

use super::encrypt::Secret;
use super::key_use::{check_algorithm, check_use, current_key_pair};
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
pub struct SignRequest {
    pub key_id: String,
    pub message: Secret,
    pub message_type: MessageType,
    pub grant_tokens: Vec<String>,
    pub signing_algorithm: SigningAlgorithm,
    pub dry_run: bool,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct SignResponse {
    pub key_id: Arc<str>,
    pub signature: Vec<u8>,
    pub signing_algorithm: SigningAlgorithm,
}

const OPERATION: KmsOperation = KmsOperation::Sign;

impl Service {
    /// `Sign`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn sign(&self, request: Authenticated<SignRequest>) -> Result<SignResponse, KmsError> {
        let Authenticated { caller, request } = request;
        self.check_grant_tokens(&request.grant_tokens)?;
        let access = self
            .access(&caller, Action::Sign)
            .with(|r| r.signing_algorithm(request.signing_algorithm).message_type(request.message_type));
        let entry = self.resolve(&access, &request.key_id, Accept::Alias).await?;
        check_use(&entry, OPERATION, KeyUsage::SignVerify)?;
        let (spec, algorithm) = (entry.record.spec, request.signing_algorithm);
        check_algorithm(&entry, &algorithm, spec.signing_algorithms())?;
        check_message(spec, algorithm, request.message_type, &request.message.0)?;
        if request.dry_run {
            return Err(KmsError::DryRun);
        }

        let SignRequest { message, message_type, .. } = request;
        let entropy = self.shared_entropy();
        let signing = self.use_key_pair(&caller, &entry, Half::Private, move |keyring, entry| {
            let signature = current_key_pair(keyring, entry)?.sign(algorithm, message_type, &message.0, &*entropy);
            signature.map_err(|_opaque| KmsError::Internal)
        });
        let signature = signing.await?;

        self.note_use(&entry, &caller, OPERATION);
        Ok(SignResponse { key_id: entry.arn_text(), signature, signing_algorithm: algorithm })
    }
}
