//! `ReEncrypt`: decrypts under one key and encrypts under another, or under the same, within this Region.

use super::decrypt::{OpenRequest, Opened, check_ignore_ciphertext};
use super::encrypt::check_plaintext;
use super::key_use::{asked, check_encryption};
use crate::resolve::Accept;
use crate::{Authenticated, Caller, KmsError, Service};
use kms_audit::Member;
use kms_crypto::parse_header;
use kms_policy::Action;
use kms_types::{EncryptionAlgorithm, EncryptionContext, KeyMaterialId, KmsOperation};
use std::sync::Arc;

/// The request.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct ReEncryptRequest {
    /// Absent only with `ignore_ciphertext`.
    pub ciphertext_blob: Option<Vec<u8>>,
    pub source_encryption_context: EncryptionContext,
    pub source_key_id: Option<String>,
    pub destination_key_id: String,
    pub destination_encryption_context: EncryptionContext,
    pub source_encryption_algorithm: Option<EncryptionAlgorithm>,
    pub destination_encryption_algorithm: Option<EncryptionAlgorithm>,
    pub grant_tokens: Vec<String>,
    pub dry_run: bool,
    /// `DryRunModifiers` contains `IGNORE_CIPHERTEXT`.
    pub ignore_ciphertext: bool,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct ReEncryptResponse {
    pub ciphertext_blob: Vec<u8>,
    pub source_key_id: Arc<str>,
    pub key_id: Arc<str>,
    pub source_encryption_algorithm: EncryptionAlgorithm,
    pub destination_encryption_algorithm: EncryptionAlgorithm,
    /// For symmetric keys.
    pub source_key_material_id: Option<KeyMaterialId>,
    /// For symmetric keys.
    pub destination_key_material_id: Option<KeyMaterialId>,
}

const OPERATION: KmsOperation = KmsOperation::ReEncrypt;

impl Service {
    /// `ReEncrypt`. Checks the source before the destination, like AWS.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn re_encrypt(&self, request: Authenticated<ReEncryptRequest>) -> Result<ReEncryptResponse, KmsError> {
        let Authenticated { caller, request } = request;
        self.check_grant_tokens(&request.grant_tokens)?;
        let same = self.is_on_same_key(&caller, &request);
        let source = self.open_source(&caller, &request, same).await?;
        let (algorithm, context) = (request.destination_encryption_algorithm, &request.destination_encryption_context);
        let access = self
            .access(&caller, Action::ReEncryptTo)
            .with_context(context)
            .with(|r| r.encryption_algorithm(asked(algorithm)).re_encrypt_on_same_key(same));
        let destination = self.resolve(&access, &request.destination_key_id, Accept::Alias).await?;
        let algorithm = check_encryption(&destination, OPERATION, algorithm, context)?;
        // Without a ciphertext, a dry run ends here.
        let source = source.ok_or(KmsError::DryRun)?;
        check_plaintext(destination.record.spec, algorithm, source.plaintext.0.len())?;
        if request.dry_run {
            return Err(KmsError::DryRun);
        }
        let (ciphertext_blob, destination_key_material_id) =
            self.seal_with(&destination, algorithm, context, &source.plaintext.0)?;
        self.note_use(&source.entry, &caller, OPERATION);
        self.note_use(&destination, &caller, OPERATION);
        caller.details.used(Member::SOURCE_KEY_MATERIAL_ID, source.material_id);
        caller.details.used(Member::DESTINATION_KEY_MATERIAL_ID, destination_key_material_id);
        Ok(ReEncryptResponse {
            ciphertext_blob,
            source_key_id: source.entry.arn_text(),
            key_id: destination.arn_text(),
            source_encryption_algorithm: source.algorithm,
            destination_encryption_algorithm: algorithm,
            source_key_material_id: source.material_id,
            destination_key_material_id,
        })
    }

    /// Opens the ciphertext; `None` for a dry run that ignores it and only checks the named key.
    async fn open_source(
        &self,
        caller: &Caller,
        request: &ReEncryptRequest,
        same: bool,
    ) -> Result<Option<Opened>, KmsError> {
        let (algorithm, context) = (request.source_encryption_algorithm, &request.source_encryption_context);
        let access = self.access(caller, Action::ReEncryptFrom).with(|r| r.re_encrypt_on_same_key(same));
        if request.ignore_ciphertext {
            check_ignore_ciphertext(request.dry_run)?;
            let key_id = request.source_key_id.as_deref();
            let key_id = key_id.ok_or_else(|| KmsError::service("SourceKeyId is required."))?;
            let access = access.with_context(context).with(|r| r.encryption_algorithm(asked(algorithm)));
            let entry = self.resolve(&access, key_id, Accept::Alias).await?;
            check_encryption(&entry, OPERATION, algorithm, context)?;
            return Ok(None);
        }
        let source = OpenRequest {
            blob: request.ciphertext_blob.as_deref().unwrap_or_default(),
            key_id: request.source_key_id.as_deref(),
            context,
            algorithm,
            operation: OPERATION,
        };
        self.open_ciphertext(&access, &source).await.map(Some)
    }

    /// Returns whether source and destination are the same key ("kms:ReEncryptOnSameKey"), as far as the request shows
    /// it.
    fn is_on_same_key(&self, caller: &Caller, request: &ReEncryptRequest) -> bool {
        let access = self.access(caller, Action::ReEncryptFrom);
        let named = |key_id: &str| self.referenced(&access, key_id, Accept::Alias).ok().map(|(_, key_id)| key_id);
        // The source is the key in the ciphertext's header, otherwise the request fails. Ciphertexts of asymmetric keys
        // have no header.
        let made_it = request.ciphertext_blob.as_deref().and_then(|blob| parse_header(blob).ok());
        let made_it = made_it.map(|header| header.key_id);
        let source = made_it.or_else(|| request.source_key_id.as_deref().and_then(named));
        source.is_some() && source == named(&request.destination_key_id)
    }
}
