//! Two different entries with the same ID.
//!
//! Raft takes entries with the same term and index for equal. A leader that has returned to a snapshot with memory breaks
//! that rule: it uses the IDs of entries that it has forgotten. So wherever openraft would conclude from an ID that two
//! logs are equal, this node compares the entries first.
//!
//! If this node has applied its own version, the leader is [suspected](super::suspicion), or this node has
//! [diverged](super::divergence).

use super::Inner;
use crate::types::{LogId, TypeConfig, log_id};
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, AppendError};
use tonic::Status;

/// Whether a leader's request may go to openraft.
#[derive(Debug)]
pub(crate) enum Comparison {
    /// This node has no other entry under any of its IDs.
    Agrees,
    /// This node has not applied the entry before the sent ones, and the leader has purged it. It needs a snapshot.
    Unverifiable(LogId),
}

impl Inner {
    /// Compares a leader's request with this node's log, and removes own entries that differ under the same ID.
    /// `prev_sha256` is the leader's checksum of the entry before the sent ones.
    ///
    /// # Errors
    /// `UNAVAILABLE` if this node must keep its own version.
    pub(crate) async fn compare_entries(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        prev_sha256: Option<&[u8]>,
    ) -> Result<Comparison, Status> {
        let (own_vote, committed) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.vote, metrics.local_committed)
        };
        // openraft refuses a deposed leader.
        if request.vote < own_vote {
            return Ok(Comparison::Agrees);
        }
        let is_committed_here = |id: &LogId| committed.is_some_and(|committed| id.index <= committed.index);

        let mut fork = None;
        if let Some((prev, leaders)) = request.prev_log_id.zip(prev_sha256)
            && let Some(own) = self.log.sha256_of(&prev)
        {
            if leaders.is_empty() && !is_committed_here(&prev) {
                return Ok(Comparison::Unverifiable(prev));
            }
            if !leaders.is_empty() && own != leaders {
                fork = Some(prev);
            }
        }
        let Some(fork) = fork.or_else(|| self.first_other_entry(request)) else { return Ok(Comparison::Agrees) };

        if is_committed_here(&fork) {
            if let Some(applied) = self.applied_entry().filter(|applied| applied.index >= fork.index) {
                self.note_contradiction(request.vote.leader_id, &applied);
            }
            return Err(Status::unavailable("this node has committed another entry with the same ID"));
        }
        // The leader has written both versions, and may have committed the forgotten one.
        let is_committed_there = request.leader_commit.is_some_and(|committed| committed.index >= fork.index);
        if fork.leader_id == request.vote.leader_id && !is_committed_there {
            return Err(Status::unavailable("the leader has sent another entry with the same ID before"));
        }
        self.remove_from(fork.index, request).await?;
        Ok(Comparison::Agrees)
    }

    /// Returns the ID of the first sent entry under which this node has another one.
    fn first_other_entry(&self, request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
        let first = request.entries.first()?.log_id.index;
        let last = request.entries.last()?.log_id.index;
        // openraft reports an error of the store when it gets the entries.
        let own = self.log.entries(first, last.saturating_add(1), usize::MAX).unwrap_or_default();

        let start = own.first()?.log_id.index;
        let sent = request.entries.iter().skip_while(|sent| sent.log_id.index < start);
        own.iter().zip(sent).find(|(own, sent)| own.log_id == sent.log_id && own != sent).map(|(own, _)| own.log_id)
    }

    /// Removes the entries from `index` on. openraft has no call for that, but does it when a leader names another ID there.
    async fn remove_from(&self, index: u64, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), Status> {
        // No node has the number 0.
        let prev_log_id = Some(log_id(0, 0, index));
        let conflicting =
            AppendEntriesRequest { vote: request.vote, prev_log_id, entries: Vec::new(), leader_commit: None };
        let Ok(Err(AppendError::Conflict { .. })) = self.raft.append_entries(conflicting).await else {
            return Err(Status::unavailable("this node has another entry with the same ID"));
        };

        tracing::warn!(
            index,
            "uncommitted entries of the control log were removed, because the leader has other ones with the same IDs: a \
             leader has returned to a snapshot with memory"
        );
        Ok(())
    }
}
