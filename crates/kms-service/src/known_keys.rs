//! Keys that other Regions may have replicated to this Region while it was disconnected.
//!
//! After a disconnection or a start, a Region does not know the multi-Region keys that were replicated to it meanwhile.
//! Clients do not retry a `NotFoundException`, which would be wrong a moment later. The Region therefore catches up
//! with the control log first. If that fails, it returns an error that clients retry.

use crate::{ControlLogError, KeyEntry, KmsError, Service};
use kms_types::{KeyId, KeyState};
use std::sync::Arc;

impl Service {
    /// Returns once this Region has applied everything that was committed when this was called. Callers share read
    /// barriers, so requests for unknown keys cost the leader at most one barrier per round trip.
    pub(crate) async fn catch_up(&self) -> Result<(), ControlLogError> {
        let (control, deadline) = (Arc::clone(self.control_log()), self.config().catch_up_deadline);
        self.barriers().join((), move |_| async move { control.read_barrier(deadline).await.map(drop) }).await
    }

    /// Returns the error for something that this Region lacks: `error`, unless it may still return from the backup folder.
    pub(crate) fn missing(&self, error: KmsError) -> KmsError {
        self.published().check_complete().err().unwrap_or(error)
    }

    /// Returns the key with this ID. If this Region does not know a multi-Region key, it catches up with the control
    /// log first.
    ///
    /// # Errors
    /// [`KmsError::DependencyTimeout`] when this Region cannot catch up, and [`KmsError::KeyUnavailable`] when it is a
    /// holder of the key and has not installed it yet. [`KmsError::Restoring`] while the key may still return from
    /// the backup folder.
    pub(crate) async fn known_key(&self, key_id: &KeyId) -> Result<Option<Arc<KeyEntry>>, KmsError> {
        let held = || self.published().key(key_id).filter(|entry| entry.is_held);
        let known = held();
        if known.is_some() {
            return Ok(known);
        }
        if !key_id.is_multi_region() {
            return self.published().check_complete().map(|()| held());
        }
        self.catch_up().await?;
        let materials = self.published().read(|_, control| {
            let set = control.key_set(key_id).filter(|set| set.is_held_by(self.region()))?;
            Some(set.materials.iter().map(|version| version.material_id).collect::<Vec<_>>())
        });
        let Some(materials) = materials else { return self.published().check_complete().map(|()| held()) };
        let deadline = self.config().catch_up_deadline;
        let is_installed = match materials.last() {
            Some(newest) => self.regional().await_material(key_id, newest, deadline).await,
            None => self.regional().await_key(key_id, deadline).await,
        };
        match held() {
            Some(entry) if is_installed || entry.state() != KeyState::Creating => Ok(Some(entry)),
            Some(_) | None => Err(KmsError::KeyUnavailable),
        }
    }
}
