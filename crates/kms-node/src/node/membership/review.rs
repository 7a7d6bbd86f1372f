//! Compares this Region's store with the control log after a start, and corrects a copy; see `kms_core::recovery::behind`.
//!
//! Evidence of a copy comes from the marker file and from other members (`kms-control`), and from the control log: it
//! has a checkpoint of this Region's audit log that this store has not signed.

use crate::node::backups::backup_folder::BackupFolder;
use crate::node::keys::last_uses;
use crate::node::keys::reconciler::{self, PendingKeys};
use crate::node::process::beat;
use kms_control::{ControlNode, Doubt, Hold};
use kms_core::control::AuditHead;
use kms_core::control::identity::Revision;
use kms_core::recovery::behind::{Baseline, Knowledge};
use kms_core::regional::Stamp;
use kms_service::{Clock, ControlLog as _, PublishedState, Service};
use kms_store::{Keyspace, Store, WriteBatch};
use kms_types::Timestamp;
use parking_lot::Mutex;
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Row of [`Keyspace::Node`] from a start until its review: the applied index at that start, 8 bytes, big endian.
const UNREVIEWED: &[u8] = b"review/pending";
/// Row beside it with the time of that start, in milliseconds.
const UNREVIEWED_SINCE: &[u8] = b"review/pending-since";
/// Row beside it with the [`Baseline::copied_until`] of that start, if it had one.
const UNREVIEWED_UNSTAMPED: &[u8] = b"review/pending-unstamped";
/// Pause before a Region without a majority tries again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Time between two checks for evidence from a member that could not be reached at the start.
const WATCH_PAUSE: Duration = Duration::from_secs(1);

/// What a review uses. These parts start after the review has taken its baseline.
#[derive(Debug)]
pub(crate) struct ReviewParts {
    pub(crate) service: Arc<Service>,
    pub(crate) control: ControlNode,
    pub(crate) pending: Arc<PendingKeys>,
    pub(crate) backup_folder: Option<Arc<BackupFolder>>,
}

impl ReviewParts {
    /// Records that the store may lack changes which its backup folder has.
    pub(super) async fn note_lack(&self) -> anyhow::Result<()> {
        let Some(folder) = self.backup_folder.clone() else { return Ok(()) };
        Ok(spawn_blocking(move || folder.note_lack()).await??)
    }
}

/// The review of this Region's store.
#[derive(Debug)]
pub(crate) struct Review {
    store: Arc<dyn Store>,
    published: Arc<PublishedState>,
    clock: Arc<dyn Clock>,
    started: Once,
    /// The revision of the directory to which an operator has taken the cluster back, until the control log has that.
    went_back: Mutex<Option<(Revision, Hold)>>,
    /// `None` when no review is pending.
    baseline: Mutex<Option<Arc<Baseline>>>,
}

impl Review {
    /// Marks the Region as possibly behind.
    pub(crate) fn new(store: Arc<dyn Store>, published: Arc<PublishedState>, clock: Arc<dyn Clock>) -> Self {
        published.set_knowledge(Knowledge::MayBeBehind);
        Self { store, published, clock, started: Once::new(), went_back: Mutex::new(None), baseline: Mutex::new(None) }
    }

    /// Takes the baseline from the first control state that is published, which is the stored one.
    pub(crate) fn control_state_loaded(&self, index: u64) {
        self.started.call_once(|| {
            let now = self.clock.now();
            // After an error of its store the node ends.
            let (since, interrupted) = first_start(&*self.store, index, now).unwrap_or((now, true));
            self.begin(since, interrupted);
        });
    }

    fn begin(&self, since: Timestamp, interrupted: bool) {
        self.published.set_knowledge(Knowledge::MayBeBehind);
        let region = self.published.region();
        let mut baseline =
            self.published.read(|regional, control| Baseline::take(region, (regional, control), since, interrupted));
        // After an error of its store the node ends.
        baseline.copied_until =
            first_copied_until(&*self.store, baseline.copied_until).unwrap_or(baseline.copied_until);
        *self.baseline.lock() = Some(Arc::new(baseline));
    }

    /// Notes that an operator has let the cluster continue from this revision of the directory. The hold must have
    /// begun before the cluster could elect a leader.
    pub(crate) fn went_back_to(&self, revision: Option<Revision>, hold: Hold) {
        *self.went_back.lock() = revision.map(|revision| (revision, hold));
    }

    /// Puts that on record, so that a restore returns the withdrawals after it. Returns `false` without a majority.
    pub(crate) async fn record_going_back(&self, control: &ControlNode) -> bool {
        let Some((revision, _)) = self.went_back.lock().clone() else { return true };
        let is_recorded = control.propose(revision.end_epoch()).await.is_ok();
        self.went_back.lock().take_if(|_| is_recorded);
        is_recorded
    }

    /// Completes the pending review. The Region must have caught up with the control log. `signed` has the records at
    /// which this store has signed its audit log, if they are evidence. A failure is logged, and [`Self::run`] retries.
    pub(crate) async fn attempt(&self, parts: &ReviewParts, signed: Option<&[AuditHead]>) {
        if let Err(error) = self.complete(parts, signed).await {
            tracing::warn!(%error, "the store could not be compared with the control log; this will be retried");
        }
    }

    async fn complete(&self, parts: &ReviewParts, signed: Option<&[AuditHead]>) -> anyhow::Result<()> {
        let control = &parts.control;
        control.asked().await;
        let baseline = self.baseline.lock().clone();
        let Some(baseline) = baseline.filter(|_| control.doubt() != Some(Doubt::StateDiffers)) else { return Ok(()) };
        anyhow::ensure!(self.record_going_back(control).await, "no majority answers");
        let last = control.state().checkpoints(self.published.region()).last().map(|checkpoint| checkpoint.head());
        let is_marked = control.is_copy()?;
        let is_copy = is_marked || signed.zip(last).is_some_and(|(signed, last)| !signed.contains(&last));
        if is_copy {
            parts.note_lack().await?;
        }
        self.publish_lost_uses(is_copy).await?;
        let corrections = parts.service.correct_store(&baseline, is_copy).await?;
        let held = self.published.read(|regional, _| regional.held_dates(None).count());
        if held > 0 {
            tracing::warn!(
                held,
                "scheduled deletions and expiries from a copy of the data directory are suspended: see `meridian \
                 region held-dates {}`",
                self.published.region()
            );
        }
        if is_marked {
            control.forget_copy().await?;
        }
        *self.baseline.lock() = None;
        self.published.set_knowledge(Knowledge::Current);
        parts.pending.add(reconciler::all_multi_region_keys(&self.published));
        parts.pending.note_changed([]);
        tracing::info!(corrections, "the store was compared with the control log");
        let (store, mut batch) = (Arc::clone(&self.store), WriteBatch::new());
        batch.remove(UNREVIEWED);
        batch.remove(UNREVIEWED_SINCE);
        batch.remove(UNREVIEWED_UNSTAMPED);
        Ok(spawn_blocking(move || store.write_durably(Keyspace::Node, batch)).await??)
    }

    async fn publish_lost_uses(&self, is_copy: bool) -> anyhow::Result<()> {
        let store = Arc::clone(&self.store);
        let published = Arc::clone(&self.published);
        let found_copy_at = is_copy.then(|| self.clock.now());
        spawn_blocking(move || last_uses::publish_loss(&*store, &published, found_copy_at)).await?
    }

    /// Completes the review as soon as a majority answers, and begins another one at later evidence. Never returns.
    pub(crate) async fn run(&self, parts: &ReviewParts, mut signed: Option<&[AuditHead]>, timeout: Duration) {
        let started = self.clock.now();
        loop {
            while self.published.may_be_behind() {
                tokio::time::sleep(RETRY_PAUSE).await;
                if parts.control.catch_up(timeout).await.is_ok() {
                    self.attempt(parts, signed).await;
                }
            }
            signed = None;
            while !matches!(parts.control.is_copy(), Ok(true)) {
                beat::next(WATCH_PAUSE).await;
                self.record_going_back(&parts.control).await;
            }
            self.begin(started, true);
        }
    }
}

/// Returns the time of the last command that a store had applied before its runs without a review, if it has had such runs.
pub(crate) fn unreviewed_after(store: &dyn Store) -> anyhow::Result<Option<Timestamp>> {
    let Some(index) = store.get(Keyspace::Node, UNREVIEWED)? else { return Ok(None) };
    let time = kms_control::time_of_entry(store, u64::from_be_bytes(index.as_slice().try_into()?))?;
    // If the entry was purged, every run counts as unreviewed. Stamps that are too late would undo requests.
    Ok(Some(time.unwrap_or_default()))
}

/// Returns the time of the first start since the last review, and whether an earlier run has applied entries.
fn first_start(store: &dyn Store, index: u64, now: Timestamp) -> anyhow::Result<(Timestamp, bool)> {
    let index = index.to_be_bytes();
    let Some(row) = store.get(Keyspace::Node, UNREVIEWED)? else {
        let mut batch = WriteBatch::new();
        // An earlier version leaves this row behind when it completes a review.
        batch.remove(UNREVIEWED_UNSTAMPED);
        batch.put(UNREVIEWED, index);
        batch.put(UNREVIEWED_SINCE, now.millis().to_be_bytes());
        store.write_durably(Keyspace::Node, batch)?;
        return Ok((now, false));
    };
    let since = store.get(Keyspace::Node, UNREVIEWED_SINCE)?.and_then(|since| since.try_into().ok());
    Ok((since.map_or(now, |since| Timestamp::from_millis(u64::from_be_bytes(since))), row != index))
}

/// Returns the first [`Baseline::copied_until`] since the last review, which is the `present` one if none is on record.
fn first_copied_until(store: &dyn Store, present: Option<Stamp>) -> anyhow::Result<Option<Stamp>> {
    if let Some(row) = store.get(Keyspace::Node, UNREVIEWED_UNSTAMPED)? {
        return Ok(Some(Stamp(u64::from_be_bytes(row.as_slice().try_into()?))));
    }
    if let Some(stamp) = present {
        store.put_durably(Keyspace::Node, UNREVIEWED_UNSTAMPED, &stamp.0.to_be_bytes())?;
    }
    Ok(present)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_store::MemoryStore;

    #[test]
    fn a_store_counts_as_unstamped_until_any_version_completes_its_review() {
        let store = MemoryStore::default();
        let start = |index, present: Option<u64>| {
            first_start(&store, index, Timestamp::from_millis(1)).unwrap();
            first_copied_until(&store, present.map(Stamp)).unwrap()
        };
        // The first run merges its folder, and the second one applies `upgrade finish`.
        assert_eq!([start(1, Some(5)), start(1, Some(9)), start(2, None)], [Some(Stamp(5)); 3]);

        let mut batch = WriteBatch::new();
        batch.remove(UNREVIEWED);
        store.write_durably(Keyspace::Node, batch).unwrap();
        assert_eq!(start(2, None), None);
    }
}
