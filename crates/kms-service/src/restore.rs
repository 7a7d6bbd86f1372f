//! Takes the steps that [`kms_core::recovery::restore`] plans for the keys of a backup.
//!
//! The operator's command opens the backup and seals each material to this Region, as another Region would. A Region
//! that restores itself has opened the material already.

mod handover;
mod shared;

pub use shared::RestoredItem;

use crate::{AuditDetails, KmsError, Progress, RegionalLogError, Service};
use kms_core::control::{Refusal, SealedBox};
use kms_core::recovery::backup::KeyBackup;
use kms_core::recovery::merge::stamp_time;
use kms_core::recovery::restore::{
    Action, Consent, KeyPlan, KeyReport, Obstacle, Offer, Present, Restorer, Step, Terms,
};
use kms_core::regional::{RegionalBody, RegionalRefusal, Removal, Stamp};
use kms_crypto::{KeyMaterial, SigningPublicKey};
use kms_types::{GrantId, KeyId, KeyMaterialId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Most steps for one part of a key: a few, and one for every 1,000 grants that it removes.
const STEPS_MAX: usize = 100;
/// Longest pause after a step that waits for background work.
const PAUSE: Duration = Duration::from_millis(30);

/// The material of a backup's keys.
#[derive(Clone, Debug)]
pub enum Materials<'a> {
    /// That of one key, sealed to this Region. A plan needs none.
    Sealed(BTreeMap<KeyMaterialId, Vec<u8>>),
    /// That of all keys, from files that this Region has opened.
    Opened(&'a BTreeMap<(KeyId, KeyMaterialId), KeyMaterial>),
}

/// A key of a backup with its material.
#[derive(Clone, Debug)]
pub struct OfferedKey<'a> {
    /// The key, or a part of it.
    pub key: KeyBackup,
    /// Its material.
    pub materials: Materials<'a>,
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
    /// Begins to restore a backup, or to plan it.
    #[must_use]
    pub fn restore_from(&self, terms: Terms) -> Restore<'_> {
        self.published().advance_time(self.clock().earliest());
        let restorer = self.published().read(|_, control| Restorer::new(self.region(), terms, control));
        Restore { service: self, restorer }
    }
}

impl Restore<'_> {
    /// Returns what is left to do for a key. If no step is left, it asks the Regions that must have stored the material.
    pub async fn plan(&self, offered: &OfferedKey<'_>) -> KeyPlan {
        let mut plan = self.plan_steps(offered);
        if plan.step.is_none() && plan.report.obstacle.is_none() {
            plan.report.obstacle = self.await_handover(offered).await;
        }
        plan
    }

    fn plan_steps(&self, offered: &OfferedKey<'_>) -> KeyPlan {
        self.with_present(offered, |offer, present| self.restorer.plan(offer, present))
    }

    fn with_present<T>(&self, offered: &OfferedKey<'_>, read: impl FnOnce(&Offer<'_>, &Present<'_>) -> T) -> T {
        let offer = Offer { key: &offered.key, grants_after: offered.grants_after, consent: offered.consent };
        let (published, now) = (self.service.published(), self.service.now());
        let in_principals_file = &|arn: &str| published.file_names().has(arn);
        let is_revoked = &|grant: &Removal| self.stored_tombstone(grant).is_some();
        published.read(|regional, control| {
            let now = stamp_time(now, self.service.region(), control);
            let has_signed = &|bytes: &[u8], signature: &[u8]| {
                let entry = control.region(self.service.region()).into_iter();
                let mut keys = entry.flat_map(|it| it.former_signing_keys.iter().chain([&it.signing_public_key]));
                keys.any(|key| SigningPublicKey::from_bytes(key).is_ok_and(|key| key.verify(bytes, signature)))
            };
            read(&offer, &Present { regional, control, now, in_principals_file, has_signed, is_revoked })
        })
    }

    /// Returns what tombstones would change.
    #[must_use]
    pub fn plan_removals(&self, removals: &[(Removal, Stamp)]) -> Vec<KeyReport> {
        self.plan_new_removals(removals).0
    }

    fn plan_new_removals(&self, removals: &[(Removal, Stamp)]) -> (Vec<KeyReport>, Option<RegionalBody>) {
        let is_new = |(removal, stamp): &&(Removal, Stamp)| {
            !matches!(removal, Removal::Grant(..)) || self.stored_tombstone(removal) < Some(*stamp)
        };
        let new: Vec<_> = removals.iter().filter(is_new).cloned().collect();
        self.service.published().read(|regional, _| self.restorer.plan_removals(&new, regional))
    }

    /// A plan can ignore a failure of the store: the regional log reads the tombstone again, and refuses the merge then.
    fn stored_tombstone(&self, grant: &Removal) -> Option<Stamp> {
        self.service.regional().revoked_grant(grant).ok().flatten()
    }

    /// Merges tombstones, and returns what they have changed.
    ///
    /// # Errors
    /// Returns a [`KmsError`] if the regional log fails. It is always correct to call again.
    pub async fn restore_removals(&self, removals: &[(Removal, Stamp)]) -> Result<Vec<KeyReport>, KmsError> {
        let plan = || self.plan_new_removals(removals);
        let (reports, mut body) = plan();
        while let Some(next) = body {
            self.service.submit(next).await?.map_err(|refusal| KmsError::service(refusal.to_string()))?;
            body = plan().1;
        }
        Ok(reports.into_iter().map(|report| KeyReport { is_changed: true, ..report }).collect())
    }

    /// Takes every step for a key. The report has an obstacle unless the key needs nothing more from this backup. It is
    /// always correct to call again.
    ///
    /// # Errors
    /// Returns a [`KmsError`] if a log fails, or the request lacks material. Some of the key may have returned then.
    pub async fn restore(&self, details: &AuditDetails, offered: &OfferedKey<'_>) -> Result<KeyReport, KmsError> {
        let KeyPlan { mut report, mut step } = self.plan_steps(offered);
        let mut opened = BTreeMap::new();
        for _ in 0..STEPS_MAX {
            // Also after the last step: the consent to a removal may have been checked before that step was committed.
            if self.service.regional().is_closed().await {
                let obstacle = Some(Obstacle::Refused(RegionalLogError::Leaving.to_string()));
                return Ok(KeyReport { obstacle, ..report });
            }
            let Some(next) = step else {
                if report.obstacle.is_none() {
                    report.obstacle = self.await_handover(offered).await;
                }
                return Ok(report);
            };
            let materials = match &offered.materials {
                Materials::Opened(all) => *all,
                Materials::Sealed(boxes) => {
                    if next.needs_material() && opened.is_empty() {
                        opened = self.open(&offered.key, boxes)?;
                    }
                    &opened
                }
            };
            if let Err(refusal) = self.take(details, offered, self.complete(next, offered, materials)?).await? {
                return Ok(KeyReport { obstacle: Some(Obstacle::Refused(refusal)), ..report });
            }
            report.is_changed = true;

            let left = self.plan_steps(offered);
            (report.obstacle, report.lacks_material) = (left.report.obstacle, left.report.lacks_material);
            report.imports_left_out = left.report.imports_left_out;
            step = left.step;
        }
        Ok(KeyReport { obstacle: Some(Obstacle::Unfinished), ..report })
    }

    /// Takes a step. Returns the text of a refusal, unless that only means that the state has changed since the plan.
    async fn take(
        &self,
        details: &AuditDetails,
        offered: &OfferedKey<'_>,
        action: Action,
    ) -> Result<Result<(), String>, KmsError> {
        let (service, key_id) = (self.service, &offered.key.record.key_id);
        Ok(match action {
            Action::Propose(body) => match service.propose(details, body).await? {
                Ok(()) | Err(Refusal::KeyExists | Refusal::ReplicaExists | Refusal::BoxesMismatch) => Ok(()),
                Err(refusal) => Err(refusal.to_string()),
            },
            Action::Submit(body) => match service.submit(body).await? {
                Ok(()) | Err(RegionalRefusal::MaterialNotFound | RegionalRefusal::KeyNotFound) => Ok(()),
                Err(refusal) => Err(refusal.to_string()),
            },
            Action::Reconcile => {
                if service.synchronise(key_id).await? == Progress::Waiting {
                    let entry = service.published().key(key_id);
                    let is_missing = |id: &&KeyMaterialId| entry.as_ref().is_none_or(|it| !it.record.has_material(id));
                    let present = offered.key.record.materials.iter().filter(|version| version.is_present());
                    match present.map(|version| &version.material_id).find(is_missing) {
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
        offered: &OfferedKey<'_>,
        materials: &BTreeMap<(KeyId, KeyMaterialId), KeyMaterial>,
    ) -> Result<Action, KmsError> {
        let (service, key_id) = (self.service, &offered.key.record.key_id);
        let material = |id: &KeyMaterialId| materials.get(&(*key_id, *id)).ok_or_else(|| missing(id));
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
    fn open(
        &self,
        key: &KeyBackup,
        boxes: &BTreeMap<KeyMaterialId, Vec<u8>>,
    ) -> Result<BTreeMap<(KeyId, KeyMaterialId), KeyMaterial>, KmsError> {
        let record = &key.record;
        let open = |id: KeyMaterialId| {
            let bytes = boxes.get(&id).ok_or_else(|| missing(&id))?.clone();
            let sealed = SealedBox { source: self.service.region().clone(), bytes };
            let material = self.service.keyring().open(&record.key_id, &id, record.spec, &sealed);
            let wrong = |_opaque| {
                KmsError::service(format!("The key material {id} is not sealed to this Region's present key."))
            };
            Ok(((record.key_id, id), material.map_err(wrong)?))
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
