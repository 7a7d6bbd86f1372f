//! `RotateKeyOnDemand`, and the first half of every rotation.
//!
//! Imported material that waits for its rotation becomes current. Other keys get new material. On a single-Region key
//! it is current immediately. For a multi-Region key it is first staged in every holding Region, and
//! `background/synchronise.rs` activates it when all of them have it.

use super::external_origin::{nothing_pending, wrong_origin};
use super::key_set_size::check_size;
use super::refused::{control_refused, regional_refused};
use crate::resolve::Accept;
use crate::unresolved::{Asked, Attempt};
use crate::{AuditDetails, Authenticated, Caller, KeyEntry, KmsError, Service};
use kms_core::control::{ActivateMaterial, ControlBody, KeySet, Refusal, StageMaterial};
use kms_core::regional::{LocalMaterial, RegionalBody, RegionalRefusal, RotateMaterial};
use kms_policy::Action;
use kms_types::{KeySpec, KeyState, KmsOperation, Origin, RotationType, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// AWS refuses an on-demand rotation this close to an automatic one (API reference of RotateKeyOnDemand).
const AUTOMATIC_IS_NEAR: Duration = Duration::from_secs(20 * 60);

/// Most attempts to stage material while the holding Regions change.
const STAGE_ATTEMPTS: usize = 5;

/// The request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct RotateKeyOnDemandRequest {
    pub key_id: String,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct RotateKeyOnDemandResponse {
    pub key_id: Arc<str>,
}

impl Service {
    /// `RotateKeyOnDemand`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn rotate_key_on_demand(
        &self,
        request: Authenticated<RotateKeyOnDemandRequest>,
    ) -> Result<RotateKeyOnDemandResponse, KmsError> {
        let Authenticated { caller, request } = request;
        let entry =
            self.resolve(&self.access(&caller, Action::RotateKeyOnDemand), &request.key_id, Accept::KeyOnly).await?;
        let asked = Asked::RotateKeyOnDemand(request);
        if self.is_done_by_earlier_attempt(&caller, &asked, &entry).await? {
            return Ok(RotateKeyOnDemandResponse { key_id: entry.arn_text() });
        }
        entry.check_state(KmsOperation::RotateKeyOnDemand)?;
        check_symmetric(&entry)?;
        check_is_primary(&entry, "RotateKeyOnDemand")?;
        if entry.record.origin == Origin::External {
            self.rotate_to_imported(&caller, asked, &entry).await?;
        } else {
            check_own_material(&entry)?;
            self.check_automatic_is_not_near(&entry)?;
            self.rotate(Some((&caller, &asked)), &entry, RotationType::OnDemand).await?;
        }
        Ok(RotateKeyOnDemandResponse { key_id: entry.arn_text() })
    }

    /// Makes waiting imported material current. For a multi-Region key every Region must have imported it.
    async fn rotate_to_imported(&self, caller: &Caller, asked: Asked, entry: &KeyEntry) -> Result<(), KmsError> {
        let on_demand_limit = self.config().quotas.on_demand_rotations_per_key;
        let key_id = entry.record.key_id;
        // Material whose date is held outlasts its expiry. As the current version it would make the key unusable.
        if entry.record.pending_material().and_then(LocalMaterial::expires_at).is_some_and(|at| at <= self.now()) {
            return Err(nothing_pending(entry));
        }
        let Some(set) = &entry.set else {
            let body = RegionalBody::RotateToImported { key_id, on_demand_limit };
            return match self.submit_change(&caller.details, body).await? {
                Err(RegionalRefusal::NothingPending) => Err(nothing_pending(entry)),
                done => done.map_err(|refusal| regional_refused(&entry.arn(), &refusal)),
            };
        };
        let staged = set.staged().ok_or_else(|| nothing_pending(entry))?;
        let (expected_epoch, material_id) = (set.epoch, staged.material_id);
        let without = BTreeSet::new();
        let body = ActivateMaterial { key_id, expected_epoch, material_id, without, on_demand_limit };
        match self.propose_asked(caller, asked, ControlBody::ActivateMaterial(body)).await? {
            Ok(attempt) => attempt.settle(),
            Err(Refusal::ImportMissing | Refusal::NotStaged) => return Err(nothing_pending(entry)),
            Err(refusal) => return Err(control_refused(entry, self.region(), &refusal)),
        }
        self.report_to_key_set(&key_id).await;
        Ok(())
    }

    fn check_automatic_is_not_near(&self, entry: &KeyEntry) -> Result<(), KmsError> {
        let schedule = entry.rotation();
        let horizon = self.now().plus(self.config().day_length.scale(AUTOMATIC_IS_NEAR));
        match schedule {
            Some(schedule) if schedule.next_at <= horizon => Err(KmsError::Conflict(
                "The request was rejected because an automatic rotation of this key is in progress or scheduled within \
                 the next 20 minutes.",
            )),
            _ => Ok(()),
        }
    }

    /// Starts a rotation of a key whose state and role have been checked, for a request or by schedule.
    pub(crate) async fn rotate(
        &self,
        request: Option<(&Caller, &Asked)>,
        entry: &KeyEntry,
        rotation_type: RotationType,
    ) -> Result<(), KmsError> {
        if entry.record.is_multi_region() {
            return self.stage(request, entry, rotation_type).await;
        }
        match request {
            Some((caller, _)) => self.rotate_single_region(&caller.details, entry, rotation_type).await,
            None => self.rotate_single_region(&AuditDetails::default(), entry, rotation_type).await,
        }
    }

    async fn rotate_single_region(
        &self,
        details: &AuditDetails,
        entry: &KeyEntry,
        rotation_type: RotationType,
    ) -> Result<(), KmsError> {
        let key_id = entry.record.key_id;
        let material = self.keyring().generate(entry.record.spec)?;
        let period = entry.record.rotation.map(|r| r.period_days);
        let body = RotateMaterial {
            key_id,
            material: self.keyring().wrap(&key_id, &material)?,
            rotation_type,
            next_rotation_at: self.next_rotation(rotation_type, period),
            on_demand_limit: self.config().quotas.on_demand_rotations_per_key,
        };
        self.change_key(details, entry, RegionalBody::RotateMaterial(body)).await
    }

    /// Generates material, seals it to every holding Region and proposes it. Repeats this if a replica was added or
    /// removed before the commit.
    async fn stage(
        &self,
        request: Option<(&Caller, &Asked)>,
        entry: &KeyEntry,
        rotation_type: RotationType,
    ) -> Result<(), KmsError> {
        for _ in 0..STAGE_ATTEMPTS {
            let set = self
                .published()
                .read(|_, control| control.key_set(&entry.record.key_id).cloned())
                .ok_or_else(|| KmsError::KeyNotFound(entry.arn()))?;
            self.check_destinations(entry, &Vec::from_iter(set.holders.keys())).await?;
            let body = ControlBody::StageMaterial(self.sealed_stage(&set, rotation_type)?);
            let staged = match request {
                Some((caller, asked)) => self.propose_asked(caller, asked.clone(), body).await?.map(Attempt::settle),
                None => self.propose(&AuditDetails::default(), body).await?,
            };
            match staged {
                Ok(()) => return Ok(()),
                Err(Refusal::BoxesMismatch) => {}
                Err(refusal) => return Err(control_refused(entry, self.region(), &refusal)),
            }
        }
        Err(KmsError::DependencyTimeout)
    }

    fn sealed_stage(&self, set: &KeySet, rotation_type: RotationType) -> Result<StageMaterial, KmsError> {
        check_size(set.materials.len() + 1, set.holders.len())?;
        let key_id = set.key_id;
        let material = self.keyring().generate(set.spec)?;
        let mut boxes = BTreeMap::new();
        for region in set.holders.keys() {
            let published = self.published();
            let public = published.read(|_, c| c.region(region).map(|r| r.sealing_public_key.clone()));
            let public = public.ok_or(KmsError::Internal)?;
            boxes.insert(region.clone(), self.keyring().seal(&key_id, &material, region, &public)?);
        }
        Ok(StageMaterial {
            key_id,
            expected_epoch: set.epoch,
            material_id: material.material_id(&key_id),
            rotation_type,
            boxes,
            next_rotation_at: self.next_rotation(rotation_type, set.rotation.map(|r| r.period_days)),
            on_demand_limit: self.config().quotas.on_demand_rotations_per_key,
        })
    }

    /// Returns the date of the next rotation. Only an automatic rotation changes it.
    fn next_rotation(&self, rotation_type: RotationType, period_days: Option<u32>) -> Option<Timestamp> {
        match rotation_type {
            RotationType::Automatic => period_days.map(|days| self.now().plus(self.config().day_length.days(days))),
            RotationType::OnDemand => None,
        }
    }
}

/// Checks that the state of a key permits a change of its schedule. For a key that is pending import the origin is the
/// error, because imported material has no schedule.
pub(crate) fn check_schedule_state(entry: &KeyEntry, operation: KmsOperation) -> Result<(), KmsError> {
    if entry.state() == KeyState::PendingImport {
        check_own_material(entry)?;
    }
    entry.check_state(operation)
}

/// Refuses all specs except symmetric keys, which alone rotate. AWS sends no message.
pub(crate) fn check_symmetric(entry: &KeyEntry) -> Result<(), KmsError> {
    if entry.record.spec == KeySpec::SymmetricDefault { Ok(()) } else { Err(KmsError::UnsupportedOperation(None)) }
}

/// Refuses keys with imported material.
pub(crate) fn check_own_material(entry: &KeyEntry) -> Result<(), KmsError> {
    if entry.record.origin == Origin::AwsKms { Ok(()) } else { Err(wrong_origin(entry)) }
}

/// Refuses replicas. Only the primary is rotated, and it has the schedule of all related keys.
pub(crate) fn check_is_primary(entry: &KeyEntry, operation: &str) -> Result<(), KmsError> {
    if !entry.record.is_multi_region() || entry.is_primary() {
        return Ok(());
    }
    let text = format!("{} is a multi-region replica key which is not valid for {operation}.", entry.arn());
    Err(KmsError::UnsupportedOperation(Some(text)))
}
