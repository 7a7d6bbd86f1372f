//! `Decrypt`.

use super::encrypt::Secret;
use super::key_use::{asked, check_encryption, check_use, with_any_version};
use crate::authorise::{Access, Resource, UNKNOWN_CIPHERTEXT};
use crate::resolve::Accept;
use crate::slow_keys::Half;
use crate::{Authenticated, Caller, ControlLogError, Delivered, KeyEntry, KmsError, Recipient, Service};
use kms_audit::Member;
use kms_core::control::KeySet;
use kms_crypto::{BlobHeader, MessageCipher, parse_header};
use kms_policy::Action;
use kms_types::{EncryptionAlgorithm, EncryptionContext, KeyMaterialId, KeyRef, KeyUsage, KmsOperation};
use std::sync::Arc;

/// The request.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct DecryptRequest {
    /// Absent only with `ignore_ciphertext`.
    pub ciphertext_blob: Option<Vec<u8>>,
    pub encryption_context: EncryptionContext,
    pub grant_tokens: Vec<String>,
    pub key_id: Option<String>,
    pub encryption_algorithm: Option<EncryptionAlgorithm>,
    pub dry_run: bool,
    /// `DryRunModifiers` contains `IGNORE_CIPHERTEXT`.
    pub ignore_ciphertext: bool,
    pub recipient: Option<Recipient>,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct DecryptResponse {
    pub key_id: Arc<str>,
    pub plaintext: Delivered,
    pub encryption_algorithm: EncryptionAlgorithm,
    /// For symmetric keys and requests without a recipient.
    pub key_material_id: Option<KeyMaterialId>,
}

/// A ciphertext opened under a key of this Region.
pub(crate) struct Opened {
    pub(crate) entry: Arc<KeyEntry>,
    pub(crate) plaintext: Secret,
    pub(crate) algorithm: EncryptionAlgorithm,
    /// For symmetric keys.
    pub(crate) material_id: Option<KeyMaterialId>,
}

/// The parameters of an operation that opens a ciphertext.
pub(crate) struct OpenRequest<'a> {
    pub(crate) blob: &'a [u8],
    pub(crate) key_id: Option<&'a str>,
    pub(crate) context: &'a EncryptionContext,
    pub(crate) algorithm: Option<EncryptionAlgorithm>,
    pub(crate) operation: KmsOperation,
}

const OPERATION: KmsOperation = KmsOperation::Decrypt;

impl Service {
    /// `Decrypt`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn decrypt(&self, request: Authenticated<DecryptRequest>) -> Result<DecryptResponse, KmsError> {
        let Authenticated { caller, request } = request;
        self.check_grant_tokens(&request.grant_tokens)?;
        let attested = self.attested(&caller, request.recipient).await?;
        let access = self.access(&caller, Action::Decrypt).attested_by(attested.as_ref());
        if request.ignore_ciphertext {
            check_ignore_ciphertext(request.dry_run)?;
            let key_id = request.key_id.as_deref().ok_or_else(|| KmsError::service("KeyId is required."))?;
            let access = access
                .with_context(&request.encryption_context)
                .with(|r| r.encryption_algorithm(asked(request.encryption_algorithm)));
            let entry = self.resolve(&access, key_id, Accept::Alias).await?;
            check_encryption(&entry, OPERATION, request.encryption_algorithm, &request.encryption_context)?;
            return Err(KmsError::DryRun);
        }
        let blob = request.ciphertext_blob.as_deref().unwrap_or_default();
        let opened = self
            .open_ciphertext(
                &access,
                &OpenRequest {
                    blob,
                    key_id: request.key_id.as_deref(),
                    context: &request.encryption_context,
                    algorithm: request.encryption_algorithm,
                    operation: OPERATION,
                },
            )
            .await?;
        if request.dry_run {
            return Err(KmsError::DryRun);
        }
        self.note_use(&opened.entry, &caller, OPERATION);
        caller.details.used(Member::KEY_MATERIAL_ID, opened.material_id);
        Ok(DecryptResponse {
            key_id: opened.entry.arn_text(),
            key_material_id: opened.material_id.filter(|_| attested.is_none()),
            plaintext: self.deliver(attested.as_ref(), opened.plaintext)?,
            encryption_algorithm: opened.algorithm,
        })
    }

    /// Finds the key of a ciphertext, authorises the caller and opens the ciphertext. Adds encryption context and
    /// algorithm to the access. Every fault of the ciphertext itself gives the same error without details.
    pub(crate) async fn open_ciphertext(
        &self,
        access: &Access<'_>,
        request: &OpenRequest<'_>,
    ) -> Result<Opened, KmsError> {
        let access = access.with_context(request.context).with(|r| r.encryption_algorithm(asked(request.algorithm)));
        let named = match request.key_id {
            Some(key_id) => match self.foreign_by_id(&access, key_id, request.blob).await? {
                Some(entry) => Some(entry),
                None => Some(self.resolve(&access, key_id, Accept::Alias).await?),
            },
            None => None,
        };
        let asymmetric = request.algorithm.is_some_and(|named| named != EncryptionAlgorithm::SymmetricDefault);
        let named = match named {
            // A ciphertext of an asymmetric key has no header, so the request must name key and algorithm.
            // The box keeps the state of that path out of symmetric requests.
            Some(entry) if asymmetric => return Box::pin(self.open_asymmetric(access.caller(), entry, request)).await,
            other => other,
        };
        // Without an algorithm the ciphertext must be that of a symmetric key, whatever the spec of the named key.
        let Ok(header) = parse_header(request.blob) else {
            if let Some(entry) = named {
                check_use(&entry, request.operation, KeyUsage::EncryptDecrypt)?;
            }
            return Err(KmsError::InvalidCiphertext);
        };
        let entry = match named {
            Some(entry) if entry.record.key_id != header.key_id => return Err(KmsError::IncorrectKey),
            Some(entry) => entry,
            None => self.key_of_ciphertext(&access, &header).await?,
        };
        let algorithm = check_encryption(&entry, request.operation, request.algorithm, request.context)?;
        let cipher = self.cipher_for(&entry, &header).await?;
        let plaintext = cipher.decrypt(request.blob, request.context).map_err(|_opaque| KmsError::InvalidCiphertext)?;
        Ok(Opened { entry, plaintext: Secret(plaintext), algorithm, material_id: Some(header.material_id) })
    }

    async fn open_asymmetric(
        &self,
        caller: &Caller,
        entry: Arc<KeyEntry>,
        request: &OpenRequest<'_>,
    ) -> Result<Opened, KmsError> {
        let algorithm = check_encryption(&entry, request.operation, request.algorithm, request.context)?;

        let blob = request.blob.to_vec();
        let opening = self.use_key_pair(caller, &entry, Half::Private, move |keyring, entry| {
            with_any_version(entry, |key_id, id| {
                let plaintext = keyring.asymmetric(key_id, id)?.decrypt(algorithm, &blob);
                plaintext.map_err(|_opaque| KmsError::InvalidCiphertext)
            })
        });
        let plaintext = opening.await?;
        Ok(Opened { entry, plaintext: Secret(plaintext), algorithm, material_id: None })
    }

    /// Finds the key of another account that the request names by its bare ID. AWS accepts the ID together with a
    /// ciphertext of the same key. In all other requests such a key needs its ARN.
    async fn foreign_by_id(
        &self,
        access: &Access<'_>,
        key_id: &str,
        blob: &[u8],
    ) -> Result<Option<Arc<KeyEntry>>, KmsError> {
        let Ok(KeyRef::Id(key_id)) = KeyRef::parse(key_id) else { return Ok(None) };
        let made_it = parse_header(blob).is_ok_and(|header| header.key_id == key_id);
        let entry = self.known_key(&key_id).await?.filter(|entry| entry.record.account != access.caller().account());
        let Some(entry) = entry else { return Ok(None) };
        // A denial does not end the request, because the ID may mean a key of the caller's own account.
        if !made_it || !access.decide(Resource::Ciphertext(&entry)).is_allowed() {
            return Ok(None);
        }
        Ok(access.authorise(Resource::Ciphertext(&entry)).is_ok().then_some(entry))
    }

    async fn key_of_ciphertext(&self, access: &Access<'_>, header: &BlobHeader) -> Result<Arc<KeyEntry>, KmsError> {
        let known = self.known_key(&header.key_id).await.map_err(|error| match error {
            KmsError::DependencyTimeout => KmsError::KeyUnavailable,
            other => other,
        });
        match known? {
            Some(entry) => {
                access.authorise(Resource::Ciphertext(&entry))?;
                Ok(entry)
            }
            None => Err(KmsError::AccessDenied(UNKNOWN_CIPHERTEXT.to_owned())),
        }
    }

    /// Returns the cipher of the material that encrypted a ciphertext. Catches up with the control log if the material
    /// is unknown here.
    async fn cipher_for(&self, entry: &KeyEntry, header: &BlobHeader) -> Result<Arc<MessageCipher>, KmsError> {
        let (key_id, material_id) = (&header.key_id, &header.material_id);
        if !entry.record.has_material(material_id) {
            self.learn_material(entry, |id| id == material_id).await?;
        }
        Ok(self.keyring().cipher(key_id, material_id)?)
    }

    /// Catches up with the control log, because unknown material may be new. Only then the ciphertext is invalid. A
    /// Region that cannot reach a majority returns an error that the caller can retry.
    pub(crate) async fn learn_material(
        &self,
        entry: &KeyEntry,
        is_named: impl Fn(&KeyMaterialId) -> bool,
    ) -> Result<KeyMaterialId, KmsError> {
        if !entry.record.is_multi_region() {
            return Err(self.missing(KmsError::InvalidCiphertext));
        }
        let key_id = &entry.record.key_id;
        let deadline = self.config().catch_up_deadline;
        let known = || {
            let versions = |set: &KeySet| set.materials.iter().map(|version| version.material_id).find(&is_named);
            self.published().read(|_, control| control.key_set(key_id).and_then(|set| versions(set)))
        };
        let material_id = match known() {
            Some(id) => id,
            None => match self.catch_up().await {
                Ok(()) => known().ok_or(KmsError::InvalidCiphertext)?,
                Err(ControlLogError::NoMajority { .. } | ControlLogError::EarlierVersions) => {
                    return Err(KmsError::KeyUnavailable);
                }
                Err(ControlLogError::Stopped) => return Err(KmsError::Internal),
            },
        };
        let is_installed = self.regional().await_material(key_id, &material_id, deadline).await;
        is_installed.then_some(material_id).ok_or(KmsError::KeyUnavailable)
    }
}

/// Refuses `IGNORE_CIPHERTEXT` without a dry run. AWS's text is not verified.
pub(crate) fn check_ignore_ciphertext(dry_run: bool) -> Result<(), KmsError> {
    if dry_run { Ok(()) } else { Err(KmsError::service("DryRunModifiers can only be used with DryRun.")) }
}
