//! Reports to the control log how far this Region's changes go: once a second while they advance, and never within a request.

use super::BackupFolder;
use crate::node::process::beat;
use kms_control::ControlNode;
use kms_core::control::{ControlBody, FormatLevel, Positions, RecoveryBody};
use kms_service::{Clock, ControlLog as _};
use kms_store::{Keyspace, StoreError};
use kms_types::Timestamp;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// Time between two reports.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time between two checks whether a report has arrived.
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// Reports until shutdown.
pub(crate) async fn run(
    folder: Arc<BackupFolder>,
    control: ControlNode,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) {
    let rounds = async {
        loop {
            tokio::select! {
                () = folder.must_report.notified() => {}
                () = beat::next(INTERVAL) => {}
            }
            if let Err(error) = report(&folder, &control, clock.now()).await {
                tracing::debug!(%error, "the position of this Region's changes was not reported; this will be retried");
            }
        }
    };
    shutdown.run_until_cancelled(rounds).await;
}

async fn report(folder: &Arc<BackupFolder>, control: &ControlNode, now: Timestamp) -> anyhow::Result<()> {
    let needs_first = folder.needs_first_position();
    if !needs_first && !folder.has_unreported() {
        return Ok(());
    }
    let of_thread = Arc::clone(folder);
    let own = spawn_blocking(move || {
        if needs_first {
            of_thread.note_present_state(now)?;
        }
        Ok::<_, StoreError>(of_thread.settled_positions())
    });
    let own = own.await??;
    if let Some(report) = folder.recorded().report(&own, |position| folder.reached.includes(position)) {
        control.propose(ControlBody::Recovery(RecoveryBody::ReportPositions(report))).await?;
    }
    Ok(())
}

impl BackupFolder {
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

    /// Counts everything that the store has now as changes of this Region, such as what an operator has restored. Does nothing
    /// while the folder is closed. Blocks.
    pub(crate) fn note_present_state(&self, now: Timestamp) -> Result<(), StoreError> {
        let recorder = self.recorder.lock();
        let Some(open) = recorder.as_ref() else { return Ok(()) };
        let row = self.reached.note_change(open.file.generation.id, open.batches, now);
        self.ledger().0.put_durably(Keyspace::Regional, &row.key, &row.value.unwrap_or_default())
    }

    fn may_report(&self) -> bool {
        let region = self.published.region();
        self.published
            .read(|_, control| control.format_level() >= FormatLevel::EVIDENCE && control.region(region).is_some())
    }

    fn has_unreported(&self) -> bool {
        self.may_report() && self.recorded().report(&self.reached.own_changes(), |_| false).is_some()
    }

    /// Returns whether the store has keys from before it counted its changes, as after an upgrade or with a new folder.
    fn needs_first_position(&self) -> bool {
        self.reached.own_changes().0.is_empty()
            && self.may_report()
            && self.recorded().0.is_empty()
            && self.is_current()
            && !self.health.borrow().evidence.lacks_changes()
            && self.published.read(|regional, _| regional.key_count() > 0)
    }

    /// Returns the store's positions, once the folder shows them durably too. A later store would otherwise wait for a batch
    /// that it has. Blocks.
    fn settled_positions(&self) -> Positions {
        let mut recorder = self.recorder.lock();
        if let Some(Err(error)) = recorder.as_ref().map(|it| it.appender.append(Vec::new(), self.deadline)) {
            self.fail(&mut recorder, error.to_string());
        }
        self.reached.own_changes()
    }
}
