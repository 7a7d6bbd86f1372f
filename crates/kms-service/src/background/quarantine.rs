//! Returns or destroys the keys that this Region has set aside; see `kms_core::recovery::quarantine`.

use crate::{AuditDetails, KmsError, Service};
use kms_core::reconcile::Task;
use kms_core::recovery::quarantine;
use kms_core::regional::KeyRecord;
use kms_types::{KeyId, Origin};
use std::sync::Arc;

/// Most commands for one key. Each deletes 1,000 of its grants.
const COMMANDS_MAX: usize = 1_024;

/// Why a key is neither returned nor destroyed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuarantineError {
    /// A log has failed, or no majority answers.
    #[error(transparent)]
    Kms(#[from] KmsError),
    /// The key is in use, or not in this Region.
    #[error("this Region has not quarantined the key")]
    NotQuarantined,
    /// The key cannot return, for this reason.
    #[error("the key cannot be restored: {0}")]
    Refused(String),
}

impl Service {
    /// Returns a key resource if it is set aside.
    #[must_use]
    pub fn set_aside(&self, key_id: &KeyId) -> Option<Arc<KeyRecord>> {
        self.published().read(|regional, control| {
            regional.key(key_id).filter(|record| quarantine::is_quarantined(self.region(), control, record)).cloned()
        })
    }

    /// Makes this Region a holder of a key that it has set aside.
    ///
    /// # Errors
    /// [`QuarantineError`]. It is always correct to call again.
    pub async fn return_set_aside(&self, details: &AuditDetails, key_id: &KeyId) -> Result<(), QuarantineError> {
        let record = self.certainly_set_aside(key_id).await?;
        if !self.has_own_sealing_key() {
            return Err(KmsError::DependencyTimeout.into());
        }
        let mut boxes = quarantine::Boxes::new();
        for version in record.materials.iter().filter(|_| record.origin != Origin::External) {
            let material = self.keyring().material(key_id, &version.material_id).map_err(KmsError::from)?;
            let lines: Vec<_> = self.published().read(|_, control| {
                let receivers = quarantine::receivers(self.region(), control, key_id, &version.material_id);
                receivers.into_iter().filter_map(|region| control.region(region).cloned()).collect()
            });
            for line in lines {
                let sealed = self.keyring().seal(key_id, &material, &line.region, &line.sealing_public_key);
                boxes
                    .entry(version.material_id)
                    .or_default()
                    .insert(line.region.clone(), sealed.map_err(KmsError::from)?);
            }
        }
        let body =
            self.published().read(|_, control| quarantine::return_command(self.region(), control, &record, &boxes));
        let body = body.map_err(|obstacle| QuarantineError::Refused(obstacle.to_string()))?;
        self.propose(details, body).await?.map_err(|refusal| QuarantineError::Refused(refusal.to_string()))
    }

    /// Destroys a key that is set aside.
    ///
    /// # Errors
    /// [`QuarantineError`]. It is always correct to call again.
    pub async fn destroy_set_aside(&self, key_id: &KeyId) -> Result<(), QuarantineError> {
        self.certainly_set_aside(key_id).await?;
        for _ in 0..COMMANDS_MAX {
            let Some(Task::Quarantine(destroy)) = self.next_task(key_id) else { break };
            self.local(destroy).await?;
        }
        if self.published().key(key_id).is_none() { Ok(()) } else { Err(QuarantineError::NotQuarantined) }
    }

    /// Returns a key resource that is set aside after a linearisable read.
    async fn certainly_set_aside(&self, key_id: &KeyId) -> Result<Arc<KeyRecord>, QuarantineError> {
        self.catch_up().await.map_err(KmsError::from)?;
        if self.published().may_be_behind() {
            return Err(KmsError::DependencyTimeout.into());
        }
        self.set_aside(key_id).ok_or(QuarantineError::NotQuarantined)
    }
}
