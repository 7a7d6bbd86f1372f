//! Seals material again: for a Region that has lost its disk and its root key, and for a control log that has gone back.

use super::Progress;
use crate::{AuditDetails, KmsError, Service};
use kms_core::control::{ControlBody, KeySet, RecoveryBody, RegionEntry, ResealMaterial, RestoreMaterial};
use kms_core::reconcile::{self, Task};
use kms_core::recovery::behind::Knowledge;
use kms_types::{KeyId, KeyMaterialId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Service {
    /// Returns whether this Region has the sealing key that the list of Regions names. Otherwise it can open no box,
    /// and no box must be sealed to the key that it has.
    pub(crate) fn has_own_sealing_key(&self) -> bool {
        let own = self.keyring().sealing_public_key();
        let line = self.published().read(|_, control| control.region(self.region()).cloned());
        line.is_none_or(|line| line.sealing_public_key == own.as_bytes())
    }

    /// Reports boxes that do not open, so that other holders seal the material again. A box that was sealed again and
    /// still does not open is reported again only after a pause.
    pub(super) async fn report_unopened(
        &self,
        set: &KeySet,
        materials: BTreeSet<KeyMaterialId>,
    ) -> Result<Progress, KmsError> {
        let key_id = set.key_id;
        let materials = self.unopened().record(key_id, materials);
        if materials.is_empty() {
            return Ok(Progress::Waiting);
        }
        for material in &materials {
            tracing::error!(
                %key_id, %material,
                "the sealed box of a key material does not open with this Region's sealing key; the other Regions that \
                 hold the key are asked to seal it again"
            );
        }
        let report = set.report_unopened(self.region(), materials.clone()).ok_or(KmsError::Internal)?;
        let reported = self.shared(&AuditDetails::default(), report).await;
        if !matches!(reported, Ok(Progress::Quiet)) {
            self.unopened().forget(key_id, &materials);
        }
        reported
    }

    /// Returns the command that corrects what the control log says about this Region's boxes.
    pub(super) fn corrected_report(&self, key_id: &KeyId) -> Option<ControlBody> {
        let (set, line, record) = self.published().read(|regional, control| {
            if control.is_below_floor() {
                return None;
            }
            let (set, line) = (control.key_set(key_id)?, control.region(self.region())?);
            Some((Arc::clone(set), Arc::clone(line), regional.key(key_id).cloned()))
        })?;
        if self.published().knowledge() != Knowledge::Current || !self.has_own_sealing_key() {
            return None;
        }
        let opens = |id: &_, sealed: &_| self.keyring().open(key_id, id, set.spec, sealed).is_ok();
        reconcile::withdrawn_report(&line, &set, opens)
            .or_else(|| reconcile::outdated_boxes(&line, (&set, &*record?), opens))
    }

    /// Seals material again for a Region whose boxes do not open.
    pub(super) async fn reseal(
        &self,
        key_id: &KeyId,
        to: &RegionEntry,
        materials: &[KeyMaterialId],
    ) -> Result<Progress, KmsError> {
        let mut boxes = BTreeMap::new();
        for id in materials {
            let material = self.keyring().material(key_id, id)?;
            boxes.insert(*id, self.keyring().seal(key_id, &material, &to.region, &to.sealing_public_key)?);
        }
        let body =
            ResealMaterial { key_id: *key_id, region: to.region.clone(), registered_at: to.registered_at, boxes };
        self.shared(&AuditDetails::default(), ControlBody::Recovery(RecoveryBody::ResealMaterial(body))).await
    }

    /// Returns versions to a key set that has lost them. A control state that lags looks the same, so this reads it first.
    pub(super) async fn return_versions(&self, mut body: Box<RestoreMaterial>) -> Result<Progress, KmsError> {
        let key_id = body.key_id;
        if self.catch_up().await.is_err() {
            return Ok(Progress::Waiting);
        }
        if !matches!(self.next_task(&key_id), Some(Task::ReturnVersions(now)) if now == body) {
            return Ok(Progress::Quiet);
        }
        for version in &mut body.versions {
            for (region, sealed) in &mut version.boxes {
                let to = self.published().read(|_, control| control.region(region).cloned());
                let (to, material) =
                    (to.ok_or(KmsError::Internal)?, self.keyring().material(&key_id, &version.material_id)?);
                *sealed = self.keyring().seal(&key_id, &material, region, &to.sealing_public_key)?;
            }
        }
        tracing::warn!(%key_id, versions = body.versions.len(), "key material that the control log has lost is returned");
        self.shared(&AuditDetails::default(), ControlBody::Recovery(RecoveryBody::RestoreMaterial(body))).await
    }

    /// Returns the multi-Region keys with material whose box this Region cannot open.
    #[must_use]
    pub fn keys_with_unopened_boxes(&self) -> Vec<KeyId> {
        let unopened = |set: &KeySet| set.holders.get(self.region()).is_some_and(|h| !h.unopened.is_empty());
        self.published()
            .read(|_, control| control.key_sets().filter(|set| unopened(set)).map(|set| set.key_id).collect())
    }
}
