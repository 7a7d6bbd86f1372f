//! The floor of the format levels, and the first command of a new cluster.
//!
//! Every log begins below the floor, where a Region makes no change. The leader of a new cluster gives it the latest level, and
//! switches the IAM API on. Every other cluster keeps its level until an operator finishes the upgrade.

use super::{ControlNode, Inner};
use kms_core::control::identity::IdentityBody;
use kms_core::control::{ControlBody, ControlOutcome, ControlState, FormatLevel};
use kms_service::ControlLogError;
use openraft::async_runtime::WatchReceiver;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Pause after an attempt that has not begun the cluster.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Gives a new cluster the latest level while this node leads it. Returns at once in any other cluster.
pub(super) async fn begin_new_cluster(inner: Arc<Inner>) {
    let mut metrics = inner.raft.server_metrics();
    while inner.shared.state().is_new() {
        let leader = metrics.borrow_watched().current_leader;
        if leader != Some(inner.config.node_id) {
            if metrics.changed().await.is_err() {
                return;
            }
        } else if let Err(error) = inner.begin().await {
            tracing::debug!(%error, "the new cluster has no format level yet");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

impl ControlNode {
    /// Checks that the level in force allows changes.
    ///
    /// # Errors
    /// `NoMajority` in a new cluster, and `EarlierVersions` in one that is being migrated.
    pub fn check_floor(&self) -> Result<(), ControlLogError> {
        let state = self.state();
        if state.is_new() {
            return Err(ControlLogError::NoMajority { sent: false });
        }
        if state.is_below_floor() { Err(ControlLogError::EarlierVersions) } else { Ok(()) }
    }

    /// Waits without a deadline until the level in force allows changes.
    pub async fn until_floor(&self) {
        self.inner.until_state(|state| !state.is_below_floor()).await;
    }
}

impl Inner {
    async fn begin(&self) -> Result<(), ControlLogError> {
        // The log may have an earlier version's entries that this node has yet to apply.
        self.read_barrier(self.config.propose_deadline()).await?;
        if !self.shared.state().is_new() {
            return Ok(());
        }
        if self.peer_probes().iter().filter_map(|peer| peer.format_level).any(|reads| reads < FormatLevel::LATEST) {
            return Err(ControlLogError::EarlierVersions);
        }

        match self.propose(ControlBody::Identity(IdentityBody::Begin(FormatLevel::LATEST))).await?.outcome {
            ControlOutcome::Done => {
                tracing::info!(level = FormatLevel::LATEST.0, "the new cluster uses the latest format")
            }
            ControlOutcome::Refused(refusal) => {
                tracing::error!(%refusal, "the format level was refused");
                return Err(ControlLogError::Stopped);
            }
        }
        Ok(())
    }

    /// Waits until a new cluster has its level.
    pub(super) async fn until_begun(&self, until: Instant) -> Result<(), ControlLogError> {
        let begun = tokio::time::timeout_at(until, self.until_state(|state| !state.is_new()));
        match self.stop.run_until_cancelled(begun).await {
            Some(Ok(())) => Ok(()),
            Some(Err(_elapsed)) => Err(ControlLogError::NoMajority { sent: false }),
            None => Err(ControlLogError::Stopped),
        }
    }

    async fn until_state(&self, holds: impl Fn(&ControlState) -> bool) {
        let mut applied = self.shared.applied_index();
        while !holds(&self.shared.state()) {
            if applied.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
