//! `GetParametersForImport`: a public key for wrapping key material, and the token of the import.
//!
//! Nothing is stored: the token contains the private half of the wrapping key, encrypted under the Region KEK.

use super::external_origin::check_external;
use crate::resolve::Accept;
use crate::{Authenticated, KeyEntry, KmsError, Service, WorkKind};
use kms_crypto::ImportParameters;
use kms_policy::Action;
use kms_types::{KeySpec, KmsOperation, Timestamp, WrappingAlgorithm, WrappingKeySpec};
use std::sync::Arc;
use std::time::Duration;

/// Validity of token and public key. It does not depend on the configured length of a day, because callers need real
/// time to wrap their material.
const VALID: Duration = Duration::from_secs(24 * 60 * 60);

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct GetParametersForImportRequest {
    pub key_id: String,
    pub wrapping_algorithm: WrappingAlgorithm,
    pub wrapping_key_spec: WrappingKeySpec,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct GetParametersForImportResponse {
    pub key_id: Arc<str>,
    pub import_token: Vec<u8>,
    /// A DER `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
    pub parameters_valid_to: Timestamp,
}

impl Service {
    /// `GetParametersForImport`. A worker thread generates the wrapping key. If too many are requested at the same
    /// time, the caller gets a `ThrottlingException`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn get_parameters_for_import(
        &self,
        request: Authenticated<GetParametersForImportRequest>,
    ) -> Result<GetParametersForImportResponse, KmsError> {
        let Authenticated { caller, request } = request;
        let access = self
            .access(&caller, Action::GetParametersForImport)
            .with(|r| r.wrapping_algorithm(request.wrapping_algorithm).wrapping_key_spec(request.wrapping_key_spec));
        let entry = self.resolve(&access, &request.key_id, Accept::KeyOnly).await?;
        check_external(&entry)?;
        entry.check_state(KmsOperation::GetParametersForImport)?;
        let (algorithm, spec) = (request.wrapping_algorithm, request.wrapping_key_spec);
        check_wrapping(&entry, algorithm, spec)?;
        let expires_at = self.now().plus(VALID);
        let parameters = ImportParameters { key_id: entry.record.key_id, algorithm, expires_at };
        let keyring = Arc::clone(self.keyring());
        let drawn =
            self.on_worker(&caller, WorkKind::RsaKey, move || keyring.import_token(&parameters, spec)).await??;
        Ok(GetParametersForImportResponse {
            key_id: entry.arn_text(),
            import_token: drawn.token,
            public_key: drawn.public_key_der,
            parameters_valid_to: expires_at,
        })
    }
}

/// Checks that the algorithm can wrap material of this key ("Importing key material step 2" in the AWS KMS Developer
/// Guide). AWS's errors for combinations that fit no key are not verified.
fn check_wrapping(entry: &KeyEntry, algorithm: WrappingAlgorithm, spec: WrappingKeySpec) -> Result<(), KmsError> {
    use WrappingAlgorithm as A;
    let key_spec = entry.record.spec;
    let unsupported = |text: String| Err(KmsError::UnsupportedOperation(Some(text)));
    if algorithm == A::RsaesPkcs1V15 {
        return unsupported(format!("Wrapping algorithm {algorithm} is no longer supported."));
    }
    if algorithm == A::Sm2Pke || spec == WrappingKeySpec::Sm2 {
        return unsupported(format!(
            "Wrapping algorithm {algorithm} with wrapping key spec {spec} is not supported in this Region."
        ));
    }
    let fits = match algorithm {
        A::RsaAesKeyWrapSha1 | A::RsaAesKeyWrapSha256 => key_spec.is_asymmetric(),
        _ => match key_spec {
            KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096 => false,
            // The private key is longer than a message for a modulus of 2048 bits.
            KeySpec::EccNistP521 => spec != WrappingKeySpec::Rsa2048,
            _ => true,
        },
    };
    if fits {
        return Ok(());
    }
    Err(KmsError::service(format!(
        "Wrapping algorithm {algorithm} and wrapping key spec {spec} cannot be used to import a {key_spec} key."
    )))
}
