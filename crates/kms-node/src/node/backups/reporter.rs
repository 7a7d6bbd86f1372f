//! Reports to the control log how far this Region's changes go: once a second while they advance, and never within a request.
//!
//! A Region without a backup folder reports too, so that its next store knows that it has lost something.

use super::backup_folder::BackupFolder;
use super::positions::Reached;
use crate::node::process::beat;
use kms_control::ControlNode;
use kms_core::control::{ControlBody, ControlOutcome, Fork, Position, Positions, RecoveryBody, ReportPositions};
use kms_core::recovery::backup_folder::has_unshared_state;
use kms_service::{Clock, ControlLog as _, PublishedState};
use kms_store::StoreError;
use kms_types::Timestamp;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// Time between two reports.
const INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait for the newest control state.
const BARRIER_DEADLINE: Duration = Duration::from_secs(5);
/// Time between two checks whether a report has arrived.
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// Keeps the Region's positions in the control log up to date.
#[derive(Debug)]
pub(crate) struct Reporter {
    reached: Arc<Reached>,
    folder: Option<Arc<BackupFolder>>,
    published: Arc<PublishedState>,
    /// Asks the task not to wait for its next round.
    must_report: Notify,
    /// Whether a store without a folder was searched for state from before it counted its changes. That reads every key.
    is_searched: AtomicBool,
}

impl Reporter {
    pub(crate) fn new(
        reached: &Arc<Reached>,
        folder: Option<Arc<BackupFolder>>,
        published: &Arc<PublishedState>,
    ) -> Self {
        Self {
            reached: Arc::clone(reached),
            folder,
            published: Arc::clone(published),
            must_report: Notify::new(),
            is_searched: AtomicBool::new(false),
        }
    }

    /// Returns the Region's backup folder, if it has one.
    pub(crate) fn folder(&self) -> Option<&BackupFolder> {
        self.folder.as_deref()
    }

    /// Reports until shutdown.
    pub(crate) async fn run(self: Arc<Self>, control: ControlNode, clock: Arc<dyn Clock>, shutdown: CancellationToken) {
        let rounds = async {
            loop {
                tokio::select! {
                    () = self.must_report.notified() => {}
                    () = beat::next(INTERVAL) => {}
                }
                if let Err(error) = self.report(&control, clock.now()).await {
                    tracing::debug!(%error, "the position of this Region's changes was not reported; this will be retried");
                }
                if let Err(error) = self.reached.lost.report(&control, self.published.region()).await {
                    tracing::debug!(%error, "the lost changes were not reported; this will be retried");
                }
            }
        };
        shutdown.run_until_cancelled(rounds).await;
    }

    /// Records a clean stop: the end of the folder's generation in the store, and the last changes in the control log. Each
    /// takes at most `deadline`.
    pub(crate) async fn finish(&self, deadline: Duration) {
        if let Some(folder) = self.folder.clone() {
            let noted = tokio::time::timeout(deadline, spawn_blocking(move || folder.note_clean_stop())).await;
            if !matches!(noted, Ok(Ok(Ok(())))) {
                tracing::warn!("the end of the backup folder's generation was not recorded");
            }
        }
        self.report_now(deadline).await;
    }

    /// Reports the last changes at once, and waits until the control log has them, at most for `deadline`.
    pub(crate) async fn report_now(&self, deadline: Duration) {
        let reported = async {
            while self.has_unreported() {
                self.must_report.notify_one();
                tokio::time::sleep(POLL_PAUSE).await;
            }
        };
        if tokio::time::timeout(deadline, reported).await.is_err() {
            tracing::warn!("the other Regions may not know how far this Region's last changes go");
        }
    }

    /// Counts everything that the store has now as changes of this Region, such as what an operator has restored. Blocks.
    pub(crate) fn note_present_state(&self, now: Timestamp) -> Result<(), StoreError> {
        match &self.folder {
            Some(folder) => folder.note_present_state(now),
            None if self.has_unshared_state() => self.reached.note_unfiled_state(now),
            None => Ok(()),
        }
    }

    async fn report(self: &Arc<Self>, control: &ControlNode, now: Timestamp) -> anyhow::Result<()> {
        let needs_first = self.needs_first_position();
        if !needs_first && !self.has_unreported() {
            return self.end_forks(control).await;
        }

        let reporter = Arc::clone(self);
        let own = spawn_blocking(move || {
            if needs_first {
                reporter.note_present_state(now)?;
            }
            Ok::<_, StoreError>(reporter.settled_positions())
        });
        let own = own.await??;

        // After a snapshot, the report could replace a position that this node has not seen yet.
        control.read_barrier(BARRIER_DEADLINE).await?;
        self.end_forks(control).await?;

        if let Some(report) = self.recorded().report(&own, |position| self.reached.includes(position)) {
            self.note_reported(own.0).await?;
            propose(control, RecoveryBody::ReportPositions(report)).await?;
        }
        Ok(())
    }

    /// Ends each generation that was continued after the snapshot from which this node runs, and keeps its loss on record.
    async fn end_forks(self: &Arc<Self>, control: &ControlNode) -> anyhow::Result<()> {
        for position in self.recorded().0 {
            let Some(fork) = self.reached.fork(&position)? else { continue };

            self.reached.end_unfiled(|generation| generation == position.generation);
            if let Some(folder) = self.folder.clone() {
                spawn_blocking(move || folder.end_generation(position.generation)).await?;
            }

            if let Fork::Overtaken(lost) = fork {
                let report = ReportPositions { reached: vec![lost], ..ReportPositions::default() };
                propose(control, RecoveryBody::ReportPositions(report)).await?;
                self.note_reported(vec![position]).await?;
            }
        }
        Ok(())
    }

    async fn note_reported(&self, positions: Vec<Position>) -> anyhow::Result<()> {
        let reached = Arc::clone(&self.reached);
        Ok(spawn_blocking(move || reached.note_reported(&positions)).await??)
    }

    fn recorded(&self) -> Positions {
        self.published.read(|_, control| control.positions(self.published.region()))
    }

    fn may_report(&self) -> bool {
        let region = self.published.region();
        self.published.read(|_, control| !control.is_below_floor() && control.region(region).is_some())
    }

    fn has_unreported(&self) -> bool {
        self.may_report() && self.recorded().report(&self.reached.own_changes(), |_| false).is_some()
    }

    fn has_unshared_state(&self) -> bool {
        self.published.read(|regional, _| has_unshared_state(regional))
    }

    /// Returns whether the store may have keys from before it counted its changes, as after an upgrade or with a new folder.
    fn needs_first_position(&self) -> bool {
        let has_none = self.reached.own_changes().0.is_empty() && self.may_report() && self.recorded().0.is_empty();
        match &self.folder {
            _ if !has_none => false,
            Some(folder) => folder.is_complete() && self.published.read(|regional, _| regional.key_count() > 0),
            None => !self.is_searched.swap(true, Ordering::Relaxed),
        }
    }

    /// Returns the store's positions, once the store and its folder have them durably. Blocks.
    fn settled_positions(&self) -> Positions {
        match &self.folder {
            Some(folder) => folder.settled_positions(),
            None => {
                let _between_batches = self.reached.hold_batches();
                self.reached.own_changes()
            }
        }
    }
}

/// Proposes a change of the Region's own entry, and waits until the Region has applied it.
pub(super) async fn propose(control: &ControlNode, report: RecoveryBody) -> anyhow::Result<()> {
    match control.propose(ControlBody::Recovery(report)).await?.outcome {
        ControlOutcome::Done => Ok(()),
        ControlOutcome::Refused(refusal) => anyhow::bail!("{refusal}"),
    }
}
