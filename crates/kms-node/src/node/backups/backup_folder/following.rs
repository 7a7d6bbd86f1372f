//! Brings changes of the control state into the backup folder, and checks the folder while nothing changes.
//!
//! The regional writer records them with its next batch. An empty command causes one, and returns after it.

use super::changes_file::no_response;
use super::{BackupFolder, Phase};
use crate::node::process::beat;
use kms_core::control::{ControlBody, ProposalId};
use kms_core::regional::RegionalBody;
use kms_service::{Committed, ControlLog, ControlLogError, PortFuture, RegionalLog};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time between two checks of an idle folder.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After this time without progress, a Region no longer delays its start for a merge.
const MERGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Records what other Regions change, until shutdown.
pub(crate) async fn run(folder: Arc<BackupFolder>, regional: Arc<dyn RegionalLog>, shutdown: CancellationToken) {
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = folder.has_unwritten.notified() => {}
            () = beat::next(CHECK_INTERVAL) => {}
        }
        folder.refresh();
        let health = folder.health.borrow().clone();
        // The keeper cannot report that it hangs.
        if health.phase == Phase::Opening && health.generation.is_none() && health.since.elapsed() > folder.deadline {
            let recorder = folder.recorder.try_lock();
            if recorder.as_ref().is_some_and(|recorder| recorder.is_none()) {
                folder.report(no_response(folder.deadline).to_string());
            }
        }
        if health.phase == Phase::Merging && folder.progressed.lock().elapsed() > MERGE_TIMEOUT {
            folder.report(no_response(MERGE_TIMEOUT).to_string());
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = flush(regional.as_ref()) => {}
        }
    }
}

async fn flush(regional: &dyn RegionalLog) {
    // With a full queue another batch follows, and a failed store ends the node.
    let _outcome = regional.submit(RegionalBody::RewrapMaterial(Vec::new())).await;
}

/// A control log whose proposals return once the backup folder has their changes.
#[derive(Debug)]
pub(crate) struct RecordedLog {
    log: Arc<dyn ControlLog>,
    regional: Arc<dyn RegionalLog>,
}

impl RecordedLog {
    /// Wraps the log of a Region that has a backup folder.
    pub(crate) fn around(
        log: Arc<dyn ControlLog>,
        has_folder: bool,
        regional: &Arc<dyn RegionalLog>,
    ) -> Arc<dyn ControlLog> {
        if has_folder { Arc::new(Self { log, regional: Arc::clone(regional) }) } else { log }
    }

    fn recorded<'a>(
        &'a self,
        proposal: PortFuture<'a, Result<Committed, ControlLogError>>,
    ) -> PortFuture<'a, Result<Committed, ControlLogError>> {
        Box::pin(async move {
            let committed = proposal.await?;
            flush(self.regional.as_ref()).await;
            Ok(committed)
        })
    }
}

impl ControlLog for RecordedLog {
    fn propose(&self, body: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>> {
        self.recorded(self.log.propose(body))
    }

    fn propose_as(&self, id: ProposalId, body: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>> {
        self.recorded(self.log.propose_as(id, body))
    }

    fn read_barrier(&self, deadline: Duration) -> PortFuture<'_, Result<u64, ControlLogError>> {
        self.log.read_barrier(deadline)
    }
}
