//! `ImportKeyMaterial`: imports the caller's material into a key of origin EXTERNAL.
//!
//! Imported material never leaves its Region. The key set of a multi-Region key has the IDs of its materials. The
//! primary adds new material to the set, and the caller imports the same material into every other Region.

use super::external_origin::{check_external, check_takes_new_material, rotation_pending, shown_id};
use super::refused::{control_refused, regional_refused};
use crate::resolve::Accept;
use crate::{AuditDetails, Authenticated, Caller, ControlLogError, KeyEntry, KmsError, Service, WorkKind};
use kms_core::control::{ControlBody, KeySet, OfferImportedMaterial, Refusal};
use kms_core::regional::{ImportMaterial, RegionalBody, RegionalRefusal};
use kms_crypto::KeyMaterial;
use kms_policy::Action;
use kms_types::{ExpirationModel, ImportType, KeyMaterialId, KeySpec, KmsOperation, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// Longest validity of imported material. It does not depend on the configured length of a day, because `ValidTo` is a
/// calendar date.
const VALID_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The request.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct ImportKeyMaterialRequest {
    pub key_id: String,
    pub import_token: Vec<u8>,
    pub encrypted_key_material: Vec<u8>,
    pub valid_to: Option<Timestamp>,
    pub expiration_model: Option<ExpirationModel>,
    pub import_type: Option<ImportType>,
    pub key_material_description: Option<String>,
    pub key_material_id: Option<KeyMaterialId>,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct ImportKeyMaterialResponse {
    pub key_id: Arc<str>,
    /// For symmetric keys only.
    pub key_material_id: Option<KeyMaterialId>,
}

impl Service {
    /// `ImportKeyMaterial`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn import_key_material(
        &self,
        request: Authenticated<ImportKeyMaterialRequest>,
    ) -> Result<ImportKeyMaterialResponse, KmsError> {
        let Authenticated { caller, request } = request;
        let access = self
            .access(&caller, Action::ImportKeyMaterial)
            .with(|r| request.expiration_model.map_or(r, |model| r.expiration_model(model)))
            .with(|r| request.valid_to.map_or(r, |valid_to| r.valid_to(valid_to)));
        let entry = self.resolve(&access, &request.key_id, Accept::KeyOnly).await?;
        check_external(&entry)?;
        entry.check_state(KmsOperation::ImportKeyMaterial)?;
        let expires_at = check_expiry(self.now(), &request)?;
        check_symmetric_members(&entry, &request)?;
        self.apply_pending_order(&caller.details, &entry).await?;
        self.check_destinations(&entry, &[self.region()]).await?;
        let material = self.open_import(&caller, &entry, &request).await?;
        let material_id = material.material_id(&entry.record.key_id);
        if request.key_material_id.is_some_and(|named| named != material_id) {
            return Err(KmsError::IncorrectKeyMaterial(
                "The key material does not have the key material ID in the request.",
            ));
        }
        if entry.set.is_none() && entry.record.material(&material_id).is_none() {
            // The backup folder may have another import, because of which this one would be refused.
            self.published().check_complete()?;
        }
        let import_type = match &entry.set {
            Some(_) => {
                self.settle_in_set(&caller.details, &entry, &material_id, &request).await?;
                // The key set has the material now, so the type follows from the set.
                ImportType::ExistingKeyMaterial
            }
            None => request.import_type.unwrap_or(default_type(entry.record.materials.is_empty())),
        };
        let body = ImportMaterial {
            key_id: entry.record.key_id,
            material: self.keyring().wrap(&entry.record.key_id, &material)?,
            import_type,
            expires_at,
            description: request.key_material_description,
        };
        let imported = self.submit_change(&caller.details, RegionalBody::ImportMaterial(Box::new(body))).await?;
        imported.map_err(|refusal| import_refused(&entry, &material_id, &refusal))?;
        self.report_to_key_set(&entry.record.key_id).await;
        let key_material_id = shown_id(&entry, material_id);
        Ok(ImportKeyMaterialResponse { key_id: entry.arn_text(), key_material_id })
    }

    /// Opens the token, unwraps the bytes, and parses them as material of the key's spec.
    async fn open_import(
        &self,
        caller: &Caller,
        entry: &KeyEntry,
        request: &ImportKeyMaterialRequest,
    ) -> Result<KeyMaterial, KmsError> {
        let token = self.keyring().open_import_token(&request.import_token).ok_or(KmsError::InvalidImportToken)?;
        let parameters = token.parameters();
        if parameters.key_id != entry.record.key_id {
            return Err(KmsError::InvalidImportToken);
        }
        if parameters.expires_at <= self.now() {
            return Err(KmsError::ExpiredImportToken);
        }
        if !token.fits(request.encrypted_key_material.len()) {
            return Err(KmsError::service("Invalid encrypted key size."));
        }

        // The wrapping key is an RSA private key.
        let wrapped = request.encrypted_key_material.clone();
        let spec = entry.record.spec;
        let unwrapping = self.on_worker(caller, WorkKind::KeyPair, move || {
            let unwrapped = token.unwrap(&wrapped).map_err(|_opaque| KmsError::InvalidCiphertext)?;
            KeyMaterial::import(spec, &unwrapped).map_err(|_form| {
                KmsError::IncorrectKeyMaterial("The key material is not valid for the KeySpec of the KMS key.")
            })
        });
        unwrapping.await?
    }

    /// Ensures that the key set has the material and that this Region knows it. The primary adds new material. All
    /// other material must be in the set already.
    async fn settle_in_set(
        &self,
        details: &AuditDetails,
        entry: &KeyEntry,
        material_id: &KeyMaterialId,
        request: &ImportKeyMaterialRequest,
    ) -> Result<(), KmsError> {
        let set = self.set_that_may_know(entry, material_id).await?;
        let version = set.material(material_id);
        // Continues an earlier import that was committed before the bytes were stored.
        let begun = version.is_some_and(|version| version.imported_by.is_empty());
        let is_new = match request.import_type {
            Some(given) => given == ImportType::NewKeyMaterial,
            // A replica accepts only material that its primary has.
            None => set.materials.is_empty() && entry.is_primary(),
        };
        if is_new {
            check_takes_new_material(entry)?;
        }
        if is_new && !begun {
            self.offer(details, entry, &set, material_id, request).await?;
        } else if version.is_none() {
            return Err(unknown_material());
        }
        // Adds the version to this Region's record. Otherwise the background work would do so later.
        self.synchronise(&entry.record.key_id).await?;
        Ok(())
    }

    /// Returns the key set. Catches up with the control log first if this Region does not know the material.
    async fn set_that_may_know(&self, entry: &KeyEntry, material_id: &KeyMaterialId) -> Result<Arc<KeySet>, KmsError> {
        let read = || self.published().read(|_, control| control.key_set(&entry.record.key_id).cloned());
        let gone = || KmsError::KeyNotFound(entry.arn());
        let set = read().ok_or_else(gone)?;
        if set.material(material_id).is_some() {
            return Ok(set);
        }
        match self.control().read_barrier(self.config().catch_up_deadline).await {
            Ok(_) => read().ok_or_else(gone),
            Err(ControlLogError::NoMajority { .. } | ControlLogError::EarlierVersions) => {
                Err(KmsError::DependencyTimeout)
            }
            Err(ControlLogError::Stopped) => Err(KmsError::Internal),
        }
    }

    async fn offer(
        &self,
        details: &AuditDetails,
        entry: &KeyEntry,
        set: &KeySet,
        material_id: &KeyMaterialId,
        request: &ImportKeyMaterialRequest,
    ) -> Result<(), KmsError> {
        let body = OfferImportedMaterial {
            key_id: set.key_id,
            expected_epoch: set.epoch,
            material_id: *material_id,
            description: request.key_material_description.clone().unwrap_or_default(),
        };
        match self.propose(details, ControlBody::OfferImportedMaterial(body)).await? {
            Ok(()) => Ok(()),
            Err(Refusal::PendingRotation { pending }) => Err(rotation_pending(entry, material_id, &pending)),
            Err(Refusal::MaterialExists) => Err(known_material()),
            Err(Refusal::IncorrectMaterial) => Err(unknown_material()),
            Err(refusal) => Err(control_refused(entry, self.region(), &refusal)),
        }
    }
}

/// Returns the default import type: new for the first import, existing afterwards.
const fn default_type(is_first: bool) -> ImportType {
    if is_first { ImportType::NewKeyMaterial } else { ImportType::ExistingKeyMaterial }
}

/// Returns the expiration date. AWS's texts are verified for a missing or past date.
fn check_expiry(now: Timestamp, request: &ImportKeyMaterialRequest) -> Result<Option<Timestamp>, KmsError> {
    let model = request.expiration_model.unwrap_or(ExpirationModel::KeyMaterialExpires);
    match (model, request.valid_to) {
        (ExpirationModel::KeyMaterialDoesNotExpire, None) => Ok(None),
        (ExpirationModel::KeyMaterialDoesNotExpire, Some(_)) => Err(KmsError::service(
            "A validTo date cannot be set if the ExpirationModel is KEY_MATERIAL_DOES_NOT_EXPIRE",
        )),
        (ExpirationModel::KeyMaterialExpires, None) => {
            Err(KmsError::service("A validTo date must be set if the ExpirationModel is KEY_MATERIAL_EXPIRES"))
        }
        (ExpirationModel::KeyMaterialExpires, Some(date)) if date <= now => {
            Err(KmsError::service("ValidTo must be in the future"))
        }
        (ExpirationModel::KeyMaterialExpires, Some(date)) if date > now.plus(VALID_MAX) => {
            Err(KmsError::service("The validTo date must be within 365 days of the request"))
        }
        (ExpirationModel::KeyMaterialExpires, Some(date)) => Ok(Some(date)),
    }
}

/// Refuses members that only symmetric keys support, because other keys never change their material. AWS's texts are
/// not verified.
fn check_symmetric_members(entry: &KeyEntry, request: &ImportKeyMaterialRequest) -> Result<(), KmsError> {
    let given = [
        ("ImportType", request.import_type.is_some()),
        ("KeyMaterialDescription", request.key_material_description.is_some()),
        ("KeyMaterialId", request.key_material_id.is_some()),
    ];
    if entry.record.spec != KeySpec::SymmetricDefault
        && let Some((name, _)) = given.into_iter().find(|(_, given)| *given)
    {
        return Err(KmsError::service(format!("{name} is supported only for symmetric encryption KMS keys.")));
    }
    if request.key_material_id.is_some() && request.import_type == Some(ImportType::NewKeyMaterial) {
        return Err(KmsError::service("You cannot specify a KeyMaterialId when the ImportType is NEW_KEY_MATERIAL."));
    }
    Ok(())
}

fn import_refused(entry: &KeyEntry, new: &KeyMaterialId, refusal: &RegionalRefusal) -> KmsError {
    match refusal {
        RegionalRefusal::PendingRotation { pending } => rotation_pending(entry, new, pending),
        RegionalRefusal::IncorrectMaterial if entry.record.material(new).is_some() => known_material(),
        RegionalRefusal::IncorrectMaterial => unknown_material(),
        other => regional_refused(&entry.arn(), other),
    }
}

fn known_material() -> KmsError {
    KmsError::IncorrectKeyMaterial("The key material is already associated with the KMS key.")
}

fn unknown_material() -> KmsError {
    KmsError::IncorrectKeyMaterial("The key material is not the key material that was previously imported.")
}
