//! Synchronises this Region's rows of one multi-Region key with the control state; see `kms_core::reconcile`.

use super::Progress;
use crate::{AuditDetails, ControlLogError, KmsError, Service};
use kms_core::control::{ActivateMaterial, ControlBody, ControlOutcome, KeySet, Refusal};
use kms_core::reconcile::{Install, Place, Task};
use kms_core::regional::RegionalBody;
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most steps per call: a few for a key and at most three for each of its material versions. Ends a loop between two
/// rules that undo each other.
const STEPS_MAX: usize = 256;

impl Service {
    /// Takes steps until the key matches the control state or has to wait for other Regions.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when a step fails. It is always correct to call again later.
    pub async fn synchronise(&self, key_id: &KeyId) -> Result<Progress, KmsError> {
        Ok(self.take_steps(key_id, |_| true).await?.unwrap_or(Progress::Waiting))
    }

    /// Takes the steps that need no other Region. Returns `None` if the next one does, and so needs [`Self::synchronise`].
    ///
    /// # Errors
    /// As [`Self::synchronise`].
    pub async fn synchronise_locally(&self, key_id: &KeyId) -> Result<Option<Progress>, KmsError> {
        let is_local = |task: &_| matches!(task, Task::Submit(_) | Task::Install(_) | Task::Forbidden(_) | Task::Wait);
        self.take_steps(key_id, is_local).await
    }

    /// Returns `None` at the first task that is not allowed.
    async fn take_steps(&self, key_id: &KeyId, is_allowed: fn(&Task) -> bool) -> Result<Option<Progress>, KmsError> {
        if !key_id.is_multi_region() {
            // The control state has no key set that the rows could differ from.
            return Ok(Some(Progress::Quiet));
        }
        for _ in 0..STEPS_MAX {
            let task = self.corrected_report(key_id).map(Task::Propose).or_else(|| self.next_task(key_id));
            let rule = if let Some(Task::Forbidden(rule)) = &task { Some(rule.as_str()) } else { None };
            self.published().note_refused_residency(*key_id, rule);
            let Some(task) = task else { return Ok(Some(Progress::Quiet)) };
            if !is_allowed(&task) {
                return Ok(None);
            }
            if matches!(task, Task::Quarantine(_)) {
                // A control state that lags, or is still empty, looks the same.
                if self.catch_up().await.is_err() || !matches!(self.next_task(key_id), Some(Task::Quarantine(_))) {
                    return Ok(Some(Progress::Waiting));
                }
                self.published().note_set_aside(*key_id);
                return Ok(Some(Progress::Quiet));
            }
            if self.carry_out(key_id, task).await? == Progress::Waiting {
                return Ok(Some(Progress::Waiting));
            }
        }
        Err(KmsError::Internal)
    }

    pub(super) fn next_task(&self, key_id: &KeyId) -> Option<Task> {
        let (knowledge, has_sealing_key) = (self.published().knowledge(), self.has_own_sealing_key());
        let (region, day) = (self.region(), self.config().day_length);
        let clocks = [self.clock().earliest(), self.clock().latest()];
        let default_policy = &|account: &_| kms_policy::default_key_policy(self.partition(), account);
        self.published().read(|regional, control| {
            Place { region, control, regional, knowledge, has_sealing_key, clocks, day, default_policy }
                .next_task(key_id)
        })
    }

    async fn carry_out(&self, key_id: &KeyId, task: Task) -> Result<Progress, KmsError> {
        match task {
            Task::Submit(body) => self.local(body).await,
            Task::SubmitOnceCertain(body) => self.once_certain(key_id, body).await,
            Task::Propose(ControlBody::ReplicaReady { key_id, added_at }) => self.report_ready(key_id, added_at).await,
            Task::Propose(body) => self.shared(&AuditDetails::default(), body).await,
            Task::Install(install) => self.install(&install).await,
            Task::Reseal { to, materials } => self.reseal(key_id, &to, &materials).await,
            Task::ReturnVersions(body) => self.return_versions(body).await,
            Task::ActivateOnceInstalled(set, material) => self.drive_rotation(&set, material).await,
            Task::Quarantine(_) | Task::Forbidden(_) | Task::Wait => Ok(Progress::Waiting),
        }
    }

    /// Reports a usable replica. Those that become usable during one report share the next entry of the control log.
    async fn report_ready(&self, key_id: KeyId, added_at: Timestamp) -> Result<Progress, KmsError> {
        let control = Arc::clone(self.control_log());
        let report = move |replicas| async move {
            control.propose(ControlBody::ReplicasReady(BTreeMap::from_iter(replicas))).await
        };
        match self.ready_reports().join((key_id, added_at), report).await {
            Ok(committed) if committed.outcome == ControlOutcome::Done => return Ok(Progress::Quiet),
            // One replica that was removed meanwhile must not delay the others, so each is now reported alone.
            Ok(_) => {}
            Err(ControlLogError::NoMajority { .. } | ControlLogError::EarlierVersions) => return Ok(Progress::Waiting),
            Err(ControlLogError::Stopped) => return Err(KmsError::Internal),
        }
        self.shared(&AuditDetails::default(), ControlBody::ReplicaReady { key_id, added_at }).await
    }

    /// Destroys rows that the key set does not have. A missing key set may also mean that this Region's copy of the
    /// control state is incomplete. Irreversible steps therefore wait for a linearisable read.
    async fn once_certain(&self, key_id: &KeyId, body: RegionalBody) -> Result<Progress, KmsError> {
        match self.control().read_barrier(self.config().catch_up_deadline).await {
            Ok(_) => {}
            Err(ControlLogError::NoMajority { .. } | ControlLogError::EarlierVersions) => return Ok(Progress::Waiting),
            Err(ControlLogError::Stopped) => return Err(KmsError::Internal),
        }
        let is_same = matches!(self.next_task(key_id), Some(Task::SubmitOnceCertain(now)) if now == body);
        if is_same { self.local(body).await } else { Ok(Progress::Quiet) }
    }

    /// Installs the materials whose boxes can be opened. The others are reported and do not delay them.
    async fn install(&self, install: &Install) -> Result<Progress, KmsError> {
        let set = &install.set;
        let (mut opened, mut unopened) = (Vec::with_capacity(install.materials.len()), BTreeSet::new());
        for id in &install.materials {
            let sealed = set.material(id).and_then(|version| version.boxes.get(self.region()));
            match self.keyring().open(&set.key_id, id, set.spec, sealed.ok_or(KmsError::Internal)?) {
                Ok(material) => opened.push(self.keyring().wrap(&set.key_id, &material)?),
                Err(_refused) => {
                    unopened.insert(*id);
                }
            }
        }
        if let Some(body) = install.command(opened) {
            self.local(body).await?;
        }
        if unopened.is_empty() { Ok(Progress::Quiet) } else { self.report_unopened(set, unopened).await }
    }

    /// Asks every holder whether it has the staged material. Activates the material when all have it.
    async fn drive_rotation(&self, set: &KeySet, material: KeyMaterialId) -> Result<Progress, KmsError> {
        let missing = self.holders_without(set, &material).await;
        if !missing.is_empty() {
            return Ok(Progress::Waiting);
        }
        self.activate(&AuditDetails::default(), set, material, BTreeSet::new()).await
    }

    /// Activates staged material. `without` names the Regions for which an operator does not wait.
    pub(crate) async fn activate(
        &self,
        details: &AuditDetails,
        set: &KeySet,
        material_id: KeyMaterialId,
        without: BTreeSet<RegionName>,
    ) -> Result<Progress, KmsError> {
        let body = ActivateMaterial {
            key_id: set.key_id,
            expected_epoch: set.epoch,
            material_id,
            without,
            on_demand_limit: self.config().quotas.on_demand_rotations_per_key,
        };
        self.shared(details, ControlBody::ActivateMaterial(body)).await
    }

    /// Returns the holders that do not report the material.
    pub(crate) async fn holders_without(&self, set: &KeySet, material: &KeyMaterialId) -> Vec<RegionName> {
        let asks = set.holders.keys().map(|region| async move {
            let report = self.peers().replica_report(region, &set.key_id, self.config().peer_deadline).await;
            let has_it = report.is_ok_and(|r| r.materials.contains(material));
            if has_it && set.primary == *self.region() {
                self.acknowledgements().note(set, material, region, self.now());
            }
            (!has_it).then(|| region.clone())
        });
        futures::future::join_all(asks).await.into_iter().flatten().collect()
    }

    /// Returns when each holder first reported the material of a rotation that this Region leads. Reports from before
    /// the node's start are not known.
    pub fn acknowledged(&self, key_id: &KeyId, material: &KeyMaterialId) -> BTreeMap<RegionName, Timestamp> {
        self.acknowledgements().of(key_id, material)
    }

    /// Deletes the reports of a rotation that is in the audit log and will not be read again.
    pub fn forget_acknowledgements(&self, key_id: &KeyId, material: &KeyMaterialId) {
        self.acknowledgements().forget(key_id, material);
    }

    pub(super) async fn local(&self, body: RegionalBody) -> Result<Progress, KmsError> {
        match self.submit(body).await? {
            Ok(()) => Ok(Progress::Quiet),
            // A refusal means that the rows have changed since they were read. The next pass decides.
            Err(refusal) => {
                tracing::debug!(%refusal, "a step was refused because the rows have changed");
                Ok(Progress::Quiet)
            }
        }
    }

    pub(super) async fn shared(&self, details: &AuditDetails, body: ControlBody) -> Result<Progress, KmsError> {
        match self.propose(details, body).await {
            // This refusal means that the rows have changed since they were read. The next pass decides.
            Ok(
                Ok(())
                | Err(
                    Refusal::NotStaged
                    | Refusal::KeyNotFound
                    | Refusal::NoReplica
                    | Refusal::MaterialNotFound
                    | Refusal::BoxesMismatch,
                ),
            ) => Ok(Progress::Quiet),
            Ok(Err(refusal)) => {
                tracing::debug!(%refusal, "the control log refused a step");
                Ok(Progress::Waiting)
            }
            Err(KmsError::DependencyTimeout | KmsError::OutcomeUnknown) => Ok(Progress::Waiting),
            Err(error) => Err(error),
        }
    }
}
