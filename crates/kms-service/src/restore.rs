//! Takes the steps that [`kms_core::restore`] plans for the keys of a backup.
//!
//! The operator's command opens the backup and seals each material to this Region, as another Region would.

mod shared;

pub use shared::RestoredItem;

use crate::{AuditDetails, KmsError, Progress, RegionalLogError, Service};
use kms_core::backup::KeyBackup;
use kms_core::control::{Refusal, SealedBox};
use kms_core::regional::RegionalRefusal;
use kms_core::restore::{Action, Consent, KeyPlan, KeyReport, Obstacle, Offer, Present, Restorer, Step, Terms};
use kms_crypto::KeyMaterial;
use kms_types::{GrantId, KeyMaterialId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Most steps for one part of a key: a few, and one for every 1,000 grants that it removes.
const STEPS_MAX: usize = 100;
/// Longest pause after a step that waits for background work.
const PAUSE: Duration = Duration::from_millis(30);

/// A key of a backup with its material, sealed to this Region.
#[derive(Clone, Debug)]
pub struct SealedKey {
    /// The key, or a part of it.
    pub key: KeyBackup,
    /// Sealed material. A plan needs none.
    pub boxes: BTreeMap<KeyMaterialId, Vec<u8>>,
    /// The last grant of the part before.
    pub grants_after: Option<GrantId>,
    /// Whether the backup may replace what exists.
    pub consent: Consent,
}

/// A restore from one backup.
#[derive(Debug)]
pub struct Restore<'a> {
    service: &'a Service,
    restorer: Restorer,
}

impl Service {
    /// Begins to restore a backup, or to plan it. The caller must have brought the control state up to date.
    #[must_use]
    pub fn restore_from(&self, terms: Terms) -> Restore<'_> {
        let restorer =
            self.published().read(|regional, control| Restorer::new(self.region(), terms, regional, control));
        Restore { service: self, restorer }
    }
}

impl Restore<'_> {
    /// Returns what is left to do for a key.
    #[must_use]
    pub fn plan(&self, sealed: &SealedKey) -> KeyPlan {
        let offer = Offer { key: &sealed.key, grants_after: sealed.grants_after, consent: sealed.consent };
        let (published, now) = (self.service.published(), self.service.clock().latest());
        let in_principals_file = &|arn: &str| published.file_names().has(arn);
        published.read(|regional, control| {
            self.restorer.plan(&offer, &Present { regional, control, now, in_principals_file })
        })
    }

    /// Takes every step for a key. The report has an obstacle unless the key needs nothing more from this backup. It is
    /// always correct to call again.
    ///
    /// # Errors
    /// Returns a [`KmsError`] if a log fails, or the request lacks material. Some of the key may have returned then.
    pub async fn restore(&self, details: &AuditDetails, sealed: &SealedKey) -> Result<KeyReport, KmsError> {
        let KeyPlan { mut report, mut step } = self.plan(sealed);
        let mut materials = BTreeMap::new();
        for _ in 0..STEPS_MAX {
            // Also after the last step: the consent to a removal may have been checked before that step was committed.
            if self.service.regional().is_closed().await {
                let obstacle = Some(Obstacle::Refused(RegionalLogError::Leaving.to_string()));
                return Ok(KeyReport { obstacle, ..report });
            }
            let Some(next) = step else { return Ok(report) };
            if next.needs_material() && materials.is_empty() {
                materials = self.open(sealed)?;
            }
            if let Err(refusal) = self.take(details, sealed, self.complete(next, sealed, &materials)?).await? {
                return Ok(KeyReport { obstacle: Some(Obstacle::Refused(refusal)), ..report });
            }
            let left = self.plan(sealed);
            (report.obstacle, report.lacks_material) = (left.report.obstacle, left.report.lacks_material);
            step = left.step;
        }
        Ok(KeyReport { obstacle: Some(Obstacle::Unfinished), ..report })
    }

    /// Takes a step. Returns the text of a refusal, unless that only means that the state has changed since the plan.
    async fn take(
        &self,
        details: &AuditDetails,
        sealed: &SealedKey,
        action: Action,
    ) -> Result<Result<(), String>, KmsError> {
        let (service, key_id) = (self.service, &sealed.key.record.key_id);
        Ok(match action {
            Action::Propose(body) => match service.propose(details, body).await? {
                Ok(()) | Err(Refusal::KeyExists | Refusal::ReplicaExists | Refusal::BoxesMismatch) => Ok(()),
                Err(refusal) => Err(refusal.to_string()),
            },
            Action::Submit(body) => match service.submit(body).await? {
                Ok(()) | Err(RegionalRefusal::KeyExists | RegionalRefusal::KeyNotFound) => Ok(()),
                Err(refusal) => Err(refusal.to_string()),
            },
            Action::Reconcile => {
                if service.synchronise(key_id).await? == Progress::Waiting {
                    let entry = service.published().key(key_id);
                    let is_missing = |id: &&KeyMaterialId| entry.as_ref().is_none_or(|it| !it.record.has_material(id));
                    match sealed.boxes.keys().find(is_missing) {
                        Some(id) => service.regional().await_material(key_id, id, PAUSE).await,
                        None => service.regional().await_key(key_id, PAUSE).await,
                    };
                }
                Ok(())
            }
        })
    }

    fn complete(
        &self,
        step: Step,
        sealed: &SealedKey,
        materials: &BTreeMap<KeyMaterialId, KeyMaterial>,
    ) -> Result<Action, KmsError> {
        let (service, key_id) = (self.service, &sealed.key.record.key_id);
        let material = |id: &KeyMaterialId| materials.get(id).ok_or_else(|| missing(id));
        step.action(
            |id, region| {
                let line = service.published().read(|_, control| control.region(region).cloned());
                let line = line.ok_or(KmsError::DependencyTimeout)?;
                Ok(service.keyring().seal(key_id, material(id)?, region, &line.sealing_public_key)?)
            },
            |id| Ok(service.keyring().wrap(key_id, material(id)?)?),
        )
    }

    /// Opens every version that the backup claims to have. The plan takes them as proof that it is of the same key.
    fn open(&self, sealed: &SealedKey) -> Result<BTreeMap<KeyMaterialId, KeyMaterial>, KmsError> {
        let record = &sealed.key.record;
        let open = |id: KeyMaterialId| {
            let bytes = sealed.boxes.get(&id).ok_or_else(|| missing(&id))?.clone();
            let sealed = SealedBox { source: self.service.region().clone(), bytes };
            let material = self.service.keyring().open(&record.key_id, &id, record.spec, &sealed);
            let wrong = |_opaque| {
                KmsError::service(format!("The key material {id} is not sealed to this Region's present key."))
            };
            Ok((id, material.map_err(wrong)?))
        };
        record
            .materials
            .iter()
            .filter(|version| version.is_present())
            .map(|version| open(version.material_id))
            .collect()
    }
}

fn missing(id: &KeyMaterialId) -> KmsError {
    KmsError::service(format!("The key material {id} is missing."))
}
