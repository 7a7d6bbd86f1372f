//! Compares this Region's store with the control log after a start, and corrects a copy; see `kms_core::behind`.
//!
//! Evidence of a copy comes from the marker file and from other members (`kms-control`), and from the control log: it
//! has a checkpoint of this Region's audit log that this store has not signed.

pub(super) mod changed;

use super::handles::Handles;
use super::{beat, reconciler};
use kms_control::Doubt;
use kms_core::behind::{Baseline, Knowledge};
use kms_core::control::AuditHead;
use kms_service::PublishedState;
use kms_store::{Keyspace, Store, WriteBatch};
use parking_lot::Mutex;
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Row of [`Keyspace::Node`] from a start until its review: the applied index at that start, 8 bytes, big endian.
const UNREVIEWED: &[u8] = b"review/pending";
/// Pause before a Region without a majority tries again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Time between two checks for evidence from a member that could not be reached at the start.
const WATCH_PAUSE: Duration = Duration::from_secs(1);

/// The review of this Region's store.
#[derive(Debug)]
pub(crate) struct Review {
    store: Arc<dyn Store>,
    published: Arc<PublishedState>,
    started: Once,
    /// `None` when no review is pending.
    baseline: Mutex<Option<Arc<Baseline>>>,
}

impl Review {
    /// Marks the Region as possibly behind.
    pub(crate) fn new(store: Arc<dyn Store>, published: Arc<PublishedState>) -> Self {
        published.set_knowledge(Knowledge::MayBeBehind);
        Self { store, published, started: Once::new(), baseline: Mutex::new(None) }
    }

    /// Takes the baseline from the first control state that is published, which is the stored one.
    pub(crate) fn control_state_loaded(&self, index: u64) {
        self.started.call_once(|| {
            // After an error of its store the node ends.
            self.begin(self.was_interrupted(index).unwrap_or(true));
        });
    }

    /// Returns whether an earlier run has applied entries without a review.
    fn was_interrupted(&self, index: u64) -> anyhow::Result<bool> {
        let index = index.to_be_bytes();
        let row = self.store.get(Keyspace::Node, UNREVIEWED)?;
        if row.is_none() {
            self.store.put_durably(Keyspace::Node, UNREVIEWED, &index)?;
        }
        Ok(row.is_some_and(|row| row != index))
    }

    fn begin(&self, interrupted: bool) {
        self.published.set_knowledge(Knowledge::MayBeBehind);
        let region = self.published.region();
        let baseline = self.published.read(|regional, control| Baseline::take(region, regional, control, interrupted));
        *self.baseline.lock() = Some(Arc::new(baseline));
    }

    /// Completes the pending review. The Region must have caught up with the control log. `signed` has the records at
    /// which this store has signed its audit log, if they are evidence. A failure is logged, and [`Self::run`] retries.
    pub(crate) async fn attempt(&self, handles: &Handles, signed: Option<&[AuditHead]>) {
        if let Err(error) = self.complete(handles, signed).await {
            tracing::warn!(%error, "the store could not be compared with the control log; this will be retried");
        }
    }

    async fn complete(&self, handles: &Handles, signed: Option<&[AuditHead]>) -> anyhow::Result<()> {
        let control = &handles.control;
        control.asked().await;
        let store = Arc::clone(&self.store);
        let set_by_callers = spawn_blocking(move || changed::read(store.as_ref())).await??;
        let baseline = self.baseline.lock().as_mut().map(|baseline| {
            Arc::make_mut(baseline).keep(set_by_callers);
            Arc::clone(baseline)
        });
        let Some(baseline) = baseline.filter(|_| control.doubt() != Some(Doubt::StateDiffers)) else { return Ok(()) };
        let last = control.state().checkpoints(self.published.region()).last().map(|checkpoint| checkpoint.head());
        let is_marked = control.is_copy()?;
        let is_copy = is_marked || signed.zip(last).is_some_and(|(signed, last)| !signed.contains(&last));
        let corrections = handles.service.correct_store(&baseline, is_copy).await?;
        let held = self.published.read(|regional, _| regional.held_dates(None).count());
        if held > 0 {
            tracing::warn!(
                held,
                "deletion and expiry dates from a copy of the data directory are held and destroy nothing: see `meridian \
                 region held-dates {}`",
                self.published.region()
            );
        }
        if is_marked {
            control.forget_copy().await?;
        }
        *self.baseline.lock() = None;
        self.published.set_knowledge(Knowledge::Current);
        handles.pending.add(reconciler::all_multi_region_keys(&self.published));
        handles.pending.note_changed([]);
        tracing::info!(corrections, "the store was compared with the control log");
        let (store, mut batch) = (Arc::clone(&self.store), WriteBatch::new());
        batch.remove(UNREVIEWED);
        let removed = move || changed::remove(store.as_ref()).and_then(|()| store.write_durably(Keyspace::Node, batch));
        Ok(spawn_blocking(removed).await??)
    }

    /// Completes the review as soon as a majority answers, and begins another one at later evidence. Never returns.
    pub(crate) async fn run(&self, handles: &Handles, mut signed: Option<&[AuditHead]>, patience: Duration) {
        loop {
            while self.published.may_be_behind() {
                tokio::time::sleep(RETRY_PAUSE).await;
                if handles.control.catch_up(patience).await.is_ok() {
                    self.attempt(handles, signed).await;
                }
            }
            signed = None;
            while !matches!(handles.control.is_copy(), Ok(true)) {
                beat::next(WATCH_PAUSE).await;
            }
            self.begin(true);
        }
    }
}
