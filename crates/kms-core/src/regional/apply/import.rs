//! Commands about imported material; see "Importing key material" in the AWS KMS Developer Guide.
//!
//! A single-Region key determines its own material versions. For a multi-Region key the key set determines them, and
//! this Region follows it with `ExpectMaterial`, `SettleMaterial` and `ForgetMaterial`.

use super::{Step, put};
use crate::regional::{
    ExpectMaterial, Expiry, ImportMaterial, ImportedMaterial, KeyRecord, Lifecycle, LocalMaterial, RegionalChange,
    RegionalRefusal, RegionalState, ScheduledDestruction,
};
use kms_types::{ImportType, KeyId, KeyMaterialId, KeySpec, KeyState, KmsOperation, Origin, RotationType, Timestamp};

impl RegionalState {
    pub(super) fn import_material(&self, at: Timestamp, body: &ImportMaterial) -> Step {
        let mut record = self.imported_for(&body.key_id, KmsOperation::ImportKeyMaterial)?;
        let material_id = body.material.material_id;
        check_import(&record, body)?;
        // The first version is current at once, any other pending.
        let pending = !record.materials.is_empty();
        let version = match record.materials.iter_mut().find(|m| m.material_id == material_id) {
            Some(version) => version,
            None => {
                let import = Some(Box::new(ImportedMaterial { pending, ..ImportedMaterial::default() }));
                record.materials.push(LocalMaterial { material_id, created_at: at, rotation: None, import });
                record.materials.last_mut().ok_or(RegionalRefusal::MaterialNotFound)?
            }
        };
        if let Some(import) = &mut version.import {
            import.present = true;
            import.expiry = body.expires_at.map(Expiry::At);
            if let Some(description) = &body.description {
                import.description.clone_from(description);
            }
        }
        Ok(vec![RegionalChange::PutMaterial(body.key_id, body.material.clone()), put(record)])
    }

    pub(super) fn rotate_to_imported(&self, at: Timestamp, key_id: &KeyId, on_demand_limit: u32) -> Step {
        let mut record = self.imported_for(key_id, KmsOperation::RotateKeyOnDemand)?;
        if record.is_multi_region() {
            return Err(RegionalRefusal::WrongKind);
        }
        let limit_reached = record.on_demand_rotations >= on_demand_limit;
        let waiting = record.materials.iter_mut().rfind(|m| m.is_pending());
        let version = waiting.ok_or(RegionalRefusal::NothingPending)?;
        if limit_reached {
            return Err(RegionalRefusal::RotationLimit);
        }
        version.rotation = Some((RotationType::OnDemand, at));
        if let Some(import) = &mut version.import {
            import.pending = false;
        }
        record.materials.sort_by_key(LocalMaterial::is_pending);
        record.on_demand_rotations = record.on_demand_rotations.saturating_add(1);
        Ok(vec![put(record)])
    }

    pub(super) fn delete_imported_material(&self, key_id: &KeyId, named: Option<&KeyMaterialId>) -> Step {
        let record = self.imported_for(key_id, KmsOperation::DeleteImportedKeyMaterial)?;
        let material_id = match named {
            Some(id) => record.material(id).ok_or(RegionalRefusal::MaterialNotFound)?.material_id,
            None => match record.current_material() {
                Some(current) => current.material_id,
                None => return Ok(Vec::new()),
            },
        };
        if record.has_material(&material_id) { Ok(remove_bytes(record, &material_id)) } else { Ok(Vec::new()) }
    }

    pub(super) fn expire_material(&self, at: Timestamp, key_id: &KeyId, material_id: &KeyMaterialId) -> Step {
        let record = self.record(key_id)?;
        let version = record.material(material_id).filter(|m| m.is_present());
        let version = version.ok_or(RegionalRefusal::MaterialNotFound)?;
        let date = ScheduledDestruction { key_id: *key_id, material_id: Some(*material_id), at: version.expires_at() };
        if date.at.is_none_or(|expires_at| expires_at > at) || self.is_held(&date) {
            return Err(RegionalRefusal::NotExpired);
        }
        Ok(remove_bytes(record, material_id))
    }

    pub(super) fn expect_material(&self, body: &ExpectMaterial) -> Step {
        let mut record = self.shared_import(&body.key_id)?;
        if record.material(&body.material_id).is_some() {
            return Err(RegionalRefusal::MaterialExists);
        }
        let was_waiting = record.lacks_import();
        record.materials.push(LocalMaterial {
            material_id: body.material_id,
            created_at: body.created_at,
            rotation: None,
            import: Some(Box::new(ImportedMaterial {
                present: false,
                expiry: None,
                description: body.description.clone(),
                pending: body.pending,
            })),
        });
        begin_waiting(&mut record, was_waiting);
        Ok(vec![put(record)])
    }

    pub(super) fn settle_material(&self, key_id: &KeyId, material_id: &KeyMaterialId) -> Step {
        let mut record = self.shared_import(key_id)?;
        let was_waiting = record.lacks_import();
        let version = record.materials.iter_mut().find(|m| m.material_id == *material_id);
        if let Some(import) = &mut version.ok_or(RegionalRefusal::MaterialNotFound)?.import {
            import.pending = false;
        }
        begin_waiting(&mut record, was_waiting);
        Ok(vec![self.still_disabled(put(record))])
    }

    /// Removes a version. A late command does not affect a version that was offered again since, which has another
    /// creation time.
    pub(super) fn forget_material(&self, key_id: &KeyId, material_id: &KeyMaterialId, created_at: Timestamp) -> Step {
        let record = self.shared_import(key_id)?;
        let version = record.material(material_id).filter(|version| version.created_at == created_at);
        version.ok_or(RegionalRefusal::MaterialNotFound)?;
        Ok(remove_version(record, material_id).into_iter().map(|row| self.still_disabled(row)).collect())
    }

    /// Disables a key again whose wait for an import ends without one. Only a caller's import enables it.
    fn still_disabled(&self, row: RegionalChange) -> RegionalChange {
        match &row {
            RegionalChange::PutKey(new) if new.state() == KeyState::Enabled && self.stamps(new).waits_disabled => {
                put(KeyRecord { lifecycle: Lifecycle::Disabled, ..KeyRecord::clone(new) })
            }
            _ => row,
        }
    }

    /// Returns a key with imported material whose state allows the operation.
    fn imported_for(&self, key_id: &KeyId, operation: KmsOperation) -> Result<KeyRecord, RegionalRefusal> {
        let record = self.record(key_id)?;
        if record.origin != Origin::External {
            return Err(RegionalRefusal::WrongKind);
        }
        self.record_for(key_id, operation)
    }

    /// Returns a multi-Region key with imported material.
    fn shared_import(&self, key_id: &KeyId) -> Result<KeyRecord, RegionalRefusal> {
        let record = self.record(key_id)?;
        let fits = record.is_multi_region() && record.origin == Origin::External;
        if fits { Ok(record) } else { Err(RegionalRefusal::WrongKind) }
    }
}

/// Checks that the material belongs to the key, or may be added to it.
fn check_import(record: &KeyRecord, body: &ImportMaterial) -> Result<(), RegionalRefusal> {
    let known = record.material(&body.material.material_id).is_some();
    let may_be_new = match (record.is_multi_region(), record.spec) {
        (true, _) => false,
        // Import types exist for symmetric keys only. The first import determines the material of any other key
        // permanently.
        (false, spec) if spec != KeySpec::SymmetricDefault => record.materials.is_empty(),
        (false, _) if body.import_type == ImportType::ExistingKeyMaterial => false,
        (false, _) if known => return Err(RegionalRefusal::IncorrectMaterial),
        (false, _) => match record.pending_material() {
            Some(waiting) => return Err(RegionalRefusal::PendingRotation { pending: waiting.material_id }),
            None => true,
        },
    };
    if known || may_be_new { Ok(()) } else { Err(RegionalRefusal::IncorrectMaterial) }
}

/// Destroys the stored bytes of a version. A pending version of a single-Region key is removed completely, because it
/// is not part of the key yet. Any other version stays and can be imported again.
fn remove_bytes(mut record: KeyRecord, material_id: &KeyMaterialId) -> Vec<RegionalChange> {
    if !record.is_multi_region() && record.material(material_id).is_some_and(LocalMaterial::is_pending) {
        return remove_version(record, material_id);
    }
    let was_waiting = record.lacks_import();
    let version = record.materials.iter_mut().find(|m| m.material_id == *material_id);
    if let Some(import) = version.and_then(|m| m.import.as_mut()) {
        import.present = false;
        import.expiry = None;
    }
    begin_waiting(&mut record, was_waiting);
    vec![RegionalChange::DeleteMaterial(record.key_id, *material_id), put(record)]
}

fn remove_version(mut record: KeyRecord, material_id: &KeyMaterialId) -> Vec<RegionalChange> {
    let (was_here, was_waiting) = (record.has_material(material_id), record.lacks_import());
    let destroyed = was_here.then_some(RegionalChange::DeleteMaterial(record.key_id, *material_id));
    record.materials.retain(|m| m.material_id != *material_id);
    begin_waiting(&mut record, was_waiting);
    destroyed.into_iter().chain([put(record)]).collect()
}

/// Resets a disabled key that begins to wait for an import. One that has waited since the loss of a disk stays disabled,
/// because its owner has removed no material.
fn begin_waiting(record: &mut KeyRecord, was_waiting: bool) {
    if !was_waiting {
        forget_switch(record);
    }
}

/// Resets a disabled key that waits for an import, which makes the key Enabled, as AWS documents it.
pub(super) fn forget_switch(record: &mut KeyRecord) {
    if record.lifecycle == Lifecycle::Disabled && record.lacks_import() {
        record.lifecycle = Lifecycle::Enabled;
    }
}
