//! The key operations of an external key store (XKS), in which AWS KMS is the caller. They are authorised as DescribeKey,
//! Encrypt and Decrypt.

use crate::authorise::Resource;
use crate::operations::encrypt::Secret;
use crate::operations::key_use::{check_data_key, check_use};
use crate::{Caller, KeyEntry, KmsError, Service};
use kms_audit::Member;
use kms_crypto::ExternalCiphertext;
use kms_policy::{Action, Facts};
use kms_types::{EncryptionAlgorithm, EncryptionContext, KeyId, KeySpec, KeyUsage, KmsOperation};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The beginning of the access keys that work for an external key store, and nowhere else.
pub const XKS_ACCESS_KEY_PREFIX: &str = "XKSA";

/// A call about one key.
#[derive(Clone, Copy, Debug)]
pub struct ExternalCall<'a> {
    /// The user whose credentials AWS has.
    pub caller: &'a Caller,
    /// The external key ID.
    pub key_id: &'a str,
    /// The known members of `requestMetadata`.
    pub metadata: &'a BTreeMap<&'static str, String>,
}

/// What AWS may know of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExternalKey {
    /// Its spec.
    pub spec: KeySpec,
    /// Its usage.
    pub usage: KeyUsage,
    /// Whether its state allows cryptography.
    pub is_enabled: bool,
}

impl Service {
    /// `GetKeyMetadata`.
    ///
    /// # Errors
    /// [`KmsError`] as for DescribeKey.
    pub async fn describe_external(&self, call: ExternalCall<'_>) -> Result<ExternalKey, KmsError> {
        let entry = self.external_key(call, Action::DescribeKey).await?;
        let (spec, usage) = (entry.record.spec, entry.record.usage);
        Ok(ExternalKey { spec, usage, is_enabled: check_use(&entry, KmsOperation::Encrypt, usage).is_ok() })
    }

    /// `Encrypt`. With `wants_integrity_value`, it also returns that value.
    ///
    /// # Errors
    /// [`KmsError`] as for Encrypt.
    pub async fn encrypt_external(
        &self,
        call: ExternalCall<'_>,
        (associated_data, plaintext): (&[u8], &Secret),
        wants_integrity_value: bool,
    ) -> Result<(ExternalCiphertext, Option<[u8; 32]>), KmsError> {
        let entry = self.external_key(call, Action::Encrypt).await?;
        check_data_key(&entry, KmsOperation::Encrypt)?;
        let (key_id, material_id) = (&entry.record.key_id, entry.current().ok_or(KmsError::KeyUnavailable)?);
        let cipher = self.keyring().cipher(key_id, &material_id)?;
        let sealed = cipher.encrypt_external((key_id, &material_id), associated_data, &plaintext.0, self.entropy());
        let sealed = sealed.map_err(|_opaque| KmsError::Internal)?;
        // AWS takes the value as a promise that these bytes decrypt. So it is computed first, and the trial follows.
        let value = wants_integrity_value.then(|| sealed.integrity_value(associated_data));
        if value.is_some() && !cipher.decrypt_external(associated_data, &sealed).is_ok_and(|it| it == plaintext.0) {
            return Err(KmsError::Internal);
        }
        self.note_use(&entry, call.caller, KmsOperation::Encrypt);
        call.caller.details.used(Member::KEY_MATERIAL_ID, Some(material_id));
        Ok((sealed, value))
    }

    /// `Decrypt`.
    ///
    /// # Errors
    /// [`KmsError`] as for Decrypt.
    pub async fn decrypt_external(
        &self,
        call: ExternalCall<'_>,
        associated_data: &[u8],
        sealed: &ExternalCiphertext,
    ) -> Result<Secret, KmsError> {
        let entry = self.external_key(call, Action::Decrypt).await?;
        check_data_key(&entry, KmsOperation::Decrypt)?;
        if !sealed.is_well_formed() {
            return Err(KmsError::InvalidCiphertext);
        }
        let present = entry.record.materials.iter().rev().filter(|version| version.is_present());
        let material_id = match present.map(|version| version.material_id).find(|id| sealed.names(id)) {
            Some(id) => id,
            None => self.learn_material(&entry, |id| sealed.names(id)).await?,
        };
        let opened =
            self.keyring().cipher(&entry.record.key_id, &material_id)?.decrypt_external(associated_data, sealed);
        let plaintext = Secret(opened.map_err(|_opaque| KmsError::InvalidCiphertext)?);
        self.note_use(&entry, call.caller, KmsOperation::Decrypt);
        call.caller.details.used(Member::KEY_MATERIAL_ID, Some(material_id));
        Ok(plaintext)
    }

    /// Finds a key of the caller's account, and authorises the action.
    async fn external_key(&self, call: ExternalCall<'_>, action: Action) -> Result<Arc<KeyEntry>, KmsError> {
        let missing = || KmsError::InvalidKeyId("The account has no key with this ID in this Region.".to_owned());
        let key_id = KeyId::parse(call.key_id).map_err(|_invalid| missing())?;
        let entry = self.known_key(&key_id).await?.filter(|entry| entry.record.account == call.caller.account());
        let entry = entry.ok_or_else(missing)?;
        let facts = call
            .metadata
            .iter()
            .fold(Facts::default(), |facts, (name, value)| facts.with(&format!("xks:{name}"), [value]));
        let context = EncryptionContext::default();
        let access = self.access(call.caller, action).with_context(&context);
        let access =
            access.with(|request| request.encryption_algorithm(EncryptionAlgorithm::SymmetricDefault).other(&facts));
        access.authorise(Resource::Key(&entry))?;
        Ok(entry)
    }
}
