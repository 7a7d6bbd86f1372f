//! `DeleteImportedKeyMaterial`: destroys imported material in this Region. The same material can be imported again.

use super::external_origin::{check_external, shown_id};
use super::refused::{control_refused, regional_refused};
use crate::resolve::Accept;
use crate::{AuditDetails, Authenticated, KeyEntry, KmsError, Service};
use kms_core::control::{ControlBody, Refusal};
use kms_core::regional::{RegionalBody, RegionalRefusal};
use kms_policy::Action;
use kms_types::{KeyMaterialId, KeySpec, KmsOperation};
use std::sync::Arc;

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct DeleteImportedKeyMaterialRequest {
    pub key_id: String,
    pub key_material_id: Option<KeyMaterialId>,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct DeleteImportedKeyMaterialResponse {
    pub key_id: Arc<str>,
    /// For symmetric keys only: the deleted material, or an empty text if none was ever imported.
    pub key_material_id: Option<String>,
}

impl Service {
    /// `DeleteImportedKeyMaterial`. Succeeds when there is nothing to delete. Material that waits for its rotation is
    /// withdrawn: on the primary of a multi-Region key, from all Regions.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn delete_imported_key_material(
        &self,
        request: Authenticated<DeleteImportedKeyMaterialRequest>,
    ) -> Result<DeleteImportedKeyMaterialResponse, KmsError> {
        let Authenticated { caller, request } = request;
        let entry = self
            .resolve(&self.access(&caller, Action::DeleteImportedKeyMaterial), &request.key_id, Accept::KeyOnly)
            .await?;
        check_external(&entry)?;
        entry.check_state(KmsOperation::DeleteImportedKeyMaterial)?;
        // The key set decides what is current: a restore can append an older version to the resource.
        let current = entry.current().filter(|id| entry.record.material(id).is_some());
        let current = current.or(entry.record.current_material().map(|m| m.material_id));
        let symmetric = entry.record.spec == KeySpec::SymmetricDefault;
        if let Some(material_id) = request.key_material_id.or(current) {
            self.delete_material(&caller.details, &entry, material_id).await?;
            // A restore can give other kinds of key a second version, whose ID their callers never see.
            for other in entry.record.materials.iter().filter(|it| !symmetric && it.material_id != material_id) {
                self.delete_material(&caller.details, &entry, other.material_id).await?;
            }
        } else {
            // The store may lack an import. The request's stamp keeps a restore from returning it.
            let body = RegionalBody::DeleteImportedMaterial { key_id: entry.record.key_id, material_id: None };
            self.submit_change(&caller.details, body)
                .await?
                .map_err(|refusal| regional_refused(&entry.arn(), &refusal))?;
        }
        let deleted = request.key_material_id.or(current).and_then(|id| shown_id(&entry, id));
        let shown = symmetric.then(|| deleted.map(|id| id.to_string()).unwrap_or_default());
        Ok(DeleteImportedKeyMaterialResponse { key_id: entry.arn_text(), key_material_id: shown })
    }

    async fn delete_material(
        &self,
        details: &AuditDetails,
        entry: &KeyEntry,
        material_id: KeyMaterialId,
    ) -> Result<(), KmsError> {
        let key_id = entry.record.key_id;
        let not_found = || self.missing(KmsError::KeyMaterialNotFound { key: entry.arn(), material_id });
        if entry.record.material(&material_id).is_none() {
            return Err(not_found());
        }
        let staged = entry.set.as_ref().filter(|set| set.staged().is_some_and(|m| m.material_id == material_id));
        if let Some(set) = staged.filter(|_| entry.is_primary()) {
            let expected_epoch = set.epoch;
            let body = ControlBody::WithdrawImportedMaterial { key_id, expected_epoch, material_id };
            match self.propose(details, body).await? {
                // Withdrawn by a concurrent request, or it has just become current.
                Ok(()) | Err(Refusal::NotStaged | Refusal::MaterialNotFound) => {}
                Err(refusal) => return Err(control_refused(entry, self.region(), &refusal)),
            }
            // Destroys the material here. The other Regions do so when they apply the change.
            self.report_to_key_set(&key_id).await;
            return Ok(());
        }
        let body = RegionalBody::DeleteImportedMaterial { key_id, material_id: Some(material_id) };
        match self.submit_change(details, body).await? {
            Ok(()) => {}
            Err(RegionalRefusal::MaterialNotFound) => return Err(not_found()),
            Err(refusal) => return Err(regional_refused(&entry.arn(), &refusal)),
        }
        self.report_to_key_set(&key_id).await;
        Ok(())
    }
}
