//! Keys that other Regions may have replicated to this Region while it was disconnected.
//!
//! After a disconnection or a start, a Region does not know the multi-Region keys that were replicated to it meanwhile.
//! Clients do not retry a `NotFoundException`, which would be wrong a moment later. The Region therefore catches up
//! with the control log first. If that fails, it returns an error that clients retry.

use crate::{ControlLog, ControlLogError, KeyEntry, KmsError, Service};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use kms_types::{KeyId, KeyState};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Read barriers shared by all requests that need one. One is in progress, and at most one waits for its end. Requests
/// for unknown keys therefore cost the leader at most one barrier per round trip.
#[derive(Debug, Default)]
pub(crate) struct SharedBarrier(Mutex<Option<Round>>);

type Answer = Result<u64, ControlLogError>;

#[derive(Debug)]
struct Round {
    /// Whether the barrier has begun. It then does not cover later commits.
    begun: Arc<AtomicBool>,
    answer: Shared<BoxFuture<'static, Answer>>,
}

impl SharedBarrier {
    /// Returns once this Region has applied everything that was committed when this was called.
    pub(crate) async fn wait(&self, control: &Arc<dyn ControlLog>, deadline: Duration) -> Answer {
        let answer = self.join(control, deadline);
        answer.await
    }

    fn join(&self, control: &Arc<dyn ControlLog>, deadline: Duration) -> Shared<BoxFuture<'static, Answer>> {
        let mut last = self.0.lock();
        if let Some(round) = &*last
            && !round.begun.load(Ordering::Acquire)
        {
            return round.answer.clone();
        }
        let before = last.take().map(|round| round.answer);
        let begun = Arc::new(AtomicBool::new(false));
        let (control, begins) = (Arc::clone(control), Arc::clone(&begun));
        let answer = async move {
            if let Some(before) = before {
                // Its result is for earlier callers.
                let _earlier = before.await;
            }
            begins.store(true, Ordering::Release);
            control.read_barrier(deadline).await
        };
        let answer = answer.boxed().shared();
        *last = Some(Round { begun, answer: answer.clone() });
        answer
    }
}

impl Service {
    /// Returns once this Region has applied everything that was committed when this was called.
    pub(crate) async fn catch_up(&self) -> Result<(), ControlLogError> {
        self.barrier().wait(self.control_log(), self.config().catch_up_deadline).await.map(drop)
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
