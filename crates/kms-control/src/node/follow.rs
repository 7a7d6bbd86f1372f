//! What this node does when it leads, and log lines about the leader.

use super::Inner;
use crate::types::{CommandBytes, LogId, Reply, TypeConfig};
use kms_types::RegionName;
use openraft::LinearizerOption;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Pause before a command is offered again to a leader whose lease has a gap.
const LEASE_PAUSE: Duration = Duration::from_millis(20);

/// Why this node did not act as the leader.
#[derive(Clone, Debug)]
pub(crate) enum LocalRefusal {
    /// It does not lead, or has lost its majority. Holds the Region that it follows, if any. The command may have been
    /// forwarded.
    NotLeader(Option<RegionName>),
    Stopped,
}

impl Inner {
    /// Commits and applies a command if this node leads. Returns the encoded outcome and the index.
    pub(crate) async fn propose_here(&self, command: Vec<u8>) -> Result<(Vec<u8>, u64), LocalRefusal> {
        if self.holds_back(&command) {
            return Err(LocalRefusal::NotLeader(None));
        }
        let until = Instant::now() + self.config.call_deadline();
        let written = loop {
            let (reply, outcome) = oneshot::channel();
            let queued = self.raft.client_write_ff(CommandBytes(command.clone()), Some(Reply(reply))).await;
            queued.map_err(|_fatal| LocalRefusal::Stopped)?;
            match outcome.await.map_err(|_dropped| LocalRefusal::Stopped)? {
                // The lease counts from the sending of a heartbeat, so it has gaps on a slow link. A proposer in another
                // Region could meet a gap with each of its attempts.
                Err(ClientWriteError::ForwardToLeader(forward))
                    if forward.reason == ForwardReason::LeaseExpired && Instant::now() < until =>
                {
                    tokio::time::sleep(LEASE_PAUSE).await;
                }
                written => break written,
            }
        };
        match written {
            Ok(response) => {
                let outcome = response.data.0.ok_or(LocalRefusal::Stopped)?;
                Ok((outcome, response.log_id.index))
            }
            Err(ClientWriteError::ForwardToLeader(forward) | ClientWriteError::LogEntryDiscarded(forward)) => {
                Err(self.not_leader(&forward))
            }
            Err(ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)) => {
                Err(LocalRefusal::NotLeader(None))
            }
        }
    }

    /// Returns the entry that a linearisable read needs, if this node leads and a majority confirms that within the
    /// lease.
    pub(crate) async fn read_index_here(&self) -> Result<LogId, LocalRefusal> {
        let option = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(self.config.call_deadline());
        match self.raft.get_read_linearizer(option).await {
            Ok(linearizer) => Ok(*linearizer.read_log_id().log_id()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => Err(self.not_leader(&forward)),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(LocalRefusal::NotLeader(None)),
            Err(RaftError::Fatal(_)) => Err(LocalRefusal::Stopped),
        }
    }

    fn not_leader(&self, forward: &ForwardToLeader<TypeConfig>) -> LocalRefusal {
        LocalRefusal::NotLeader(forward.leader_id.and_then(|id| self.region_of(id)))
    }
}

/// Logs each change of the leader, and the fault that stops this node.
pub(super) async fn report_changes(inner: Arc<Inner>) {
    let mut metrics = inner.raft.server_metrics();
    let mut known = None;
    loop {
        let (leader, term) = {
            let now = metrics.borrow_watched();
            (now.current_leader, now.vote.leader_id.term)
        };
        if known != Some((leader, term)) {
            known = Some((leader, term));
            match leader.and_then(|id| inner.region_of(id)) {
                Some(region) => tracing::info!(leader = %region, term, "control log follows a leader"),
                None => tracing::info!(term, "control log has no leader"),
            }
        }
        if metrics.changed().await.is_err() {
            break;
        }
    }
    if !inner.raft.latest().stop.is_cancelled() {
        let reason = inner.reason_of_end();
        tracing::error!(error = &reason as &dyn std::error::Error, "the control log has stopped");
    }
}
