//! A node that has applied an entry which the leader lacks.
//!
//! Raft rules that out, unless a majority has lost what it acknowledged: it was restored from copies or disk images while
//! this node was away. openraft assumes that every leader has the committed entries. It would acknowledge the leader's
//! entries without applying them, so each message is checked before openraft gets it.
//!
//! ```text
//! detect    by the IDs that a leader sends, by the index that it confirms, or by a snapshot that lacks a change of the directory
//! refuse    no vote, no acknowledgement, no read barrier and so no lease; the observer stops requests
//! fetch     the leader's state, including everything that is committed
//! return    the revocations that this state lacks, and fetch it again
//! restart   end openraft, drop the log, install that state, start openraft
//! ```

use super::standing::Doubt;
use super::{ControlNode, Inner, refill, withdrawals};
use crate::ControlError;
use crate::links::{CallError, Link};
use crate::snapshot::StoredSnapshot;
use crate::state_machine::state_in;
use crate::types::{Entry, LogId, Vote};
use futures::future::join_all;
use kms_core::control::ControlState;
use kms_core::recovery::restore::LostChanges;
use kms_proto::peer::v1 as pb;
use kms_service::ControlLogError;
use openraft::async_runtime::WatchReceiver as _;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// Pause after an attempt that has found no leader, or got no state from it.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Returns whether no log can have both entries. In one log, IDs grow with the index.
fn exclude_each_other(one: &LogId, other: &LogId) -> bool {
    one.index.cmp(&other.index) != one.cmp(other)
}

impl Inner {
    /// Checks a leader's message that names these entries of its log, and carries `entries`.
    ///
    /// # Errors
    /// `UNAVAILABLE` if this node's log has diverged, or the leader is [suspected](super::suspicion).
    pub(crate) fn check_leader(&self, vote: &Vote, named: &[Option<LogId>], entries: &[Entry]) -> Result<(), Status> {
        let applied = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            // A deposed leader may lack committed entries. openraft refuses it.
            metrics.last_applied.filter(|_| *vote >= metrics.vote)
        };
        if let Some(applied) = applied {
            let mut ids = named.iter().flatten().chain(entries.iter().map(|entry| &entry.log_id));
            if ids.any(|id| exclude_each_other(id, &applied)) || self.has_applied_others(entries, applied.index) {
                self.note_contradiction(vote.leader_id, &applied);
            }
            if self.suspects(vote.leader_id) {
                return Err(Status::unavailable(
                    "this node takes no entries: the leader lacks some that it has written",
                ));
            }
        }
        if self.has_diverged() {
            return Err(Status::unavailable(format!("this node takes no entries: {}", Doubt::Diverged)));
        }
        Ok(())
    }

    /// Compares entries with the applied ones of the same index. After disk images were restored, the same leader can
    /// win the same term again, so equal IDs prove nothing.
    fn has_applied_others(&self, entries: &[Entry], applied: u64) -> bool {
        let Some((first, last)) = entries.first().zip(entries.last()) else { return false };
        let end = last.log_id.index.min(applied).saturating_add(1);
        // openraft reports an error of the store when it gets the entries.
        let own = self.log.entries(first.log_id.index, end, usize::MAX).unwrap_or_default();
        let purged = own.first().map_or(0, |own| own.log_id.index);
        own.iter().zip(entries.iter().skip_while(|sent| sent.log_id.index < purged)).any(|(own, sent)| own != sent)
    }

    /// Checks the index up to which a leader has confirmed its log. It covers what this node had applied before it asked.
    pub(super) fn check_index(&self, confirmed: u64, applied_before: u64) -> Result<(), ControlLogError> {
        // The state may have been replaced during the call.
        let applied = applied_before.min(self.applied_index());
        if confirmed < applied {
            self.note_divergence(applied);
        }
        if self.has_diverged() { Err(ControlLogError::NoMajority { sent: false }) } else { Ok(()) }
    }

    /// Compares the entry that a leader has confirmed with the one that this node had applied before it asked. Two logs
    /// can differ although the leader's is as long.
    pub(super) async fn check_entry(&self, confirmed: &LogId, applied_before: &LogId) -> Result<(), ControlLogError> {
        let is_lacking = |applied: &LogId| confirmed.index < applied.index || exclude_each_other(confirmed, applied);
        // The state may have been replaced during the call.
        if let Some(applied) = self.applied_entry().filter(|now| is_lacking(now) && is_lacking(applied_before)) {
            self.note_contradiction(confirmed.leader_id, &applied);
        }
        if !self.suspects(confirmed.leader_id) {
            return Ok(());
        }

        // `catch_up` waits for the leader's state only after a divergence, so that must be decided before this read fails.
        self.inquire(confirmed.leader_id).await;
        Err(ControlLogError::NoMajority { sent: false })
    }

    pub(super) fn applied_entry(&self) -> Option<LogId> {
        self.raft.metrics().borrow_watched().last_applied
    }

    /// Checks a state of the same or a later index before it replaces this node's. A snapshot has no entries to compare.
    pub(crate) fn check_directory(&self, own: &ControlState, later: &ControlState) {
        if LostChanges::exist(own, later) {
            self.note_divergence(self.applied_index());
        }
    }

    pub(super) fn applied_index(&self) -> u64 {
        self.shared.applied_index().borrow().unwrap_or_default()
    }

    pub(super) fn has_diverged(&self) -> bool {
        self.joining.standing().doubt() == Some(Doubt::Diverged)
    }

    /// Waits until [`Self::has_diverged`] returns `wanted`.
    pub(super) async fn until_diverged_is(&self, wanted: bool) {
        let mut standing = self.joining.follow();
        // Fails only when the node is gone.
        let _gone = standing.wait_for(|now| (now.doubt() == Some(Doubt::Diverged)) == wanted).await.is_err();
    }

    pub(super) fn note_divergence(&self, applied: u64) {
        if !self.joining.diverge() {
            return;
        }
        self.raft.runtime_config().elect(false);
        self.ports.observer.diverged(true);
        tracing::error!(
            applied,
            "this Region has applied entries of the control log that the leader lacks: most Regions were restored from \
             rolled-back stores. It gives no vote and refuses requests until it has the leader's state"
        );
    }

    /// Returns the member that leads, and the index up to which a majority confirms its log.
    async fn find_leader(&self) -> Option<(Link, u64)> {
        let links = self.members.peers().into_iter().filter_map(|member| self.links.get(member.node_id));
        let asked = links.map(|link| async move {
            match link.read_index(self.config.call_deadline() * 2).await.ok()?.result? {
                pb::read_index_response::Result::Index(index) => Some((link, index)),
                pb::read_index_response::Result::NotLeader(_) => None,
            }
        });
        join_all(asked).await.into_iter().flatten().next()
    }

    /// Replaces log and state with a leader's snapshot. After a crash in between, the node has either state, is in doubt,
    /// and is compared with the leader again.
    async fn restart_from(self: &Arc<Self>, snapshot: Arc<StoredSnapshot>) -> Result<(), ControlError> {
        let _restarting = self.raft.restarting.lock().await;
        if self.stop.is_cancelled() || self.shared.fault().is_some() {
            return Ok(());
        }
        self.raft.latest().end().await;
        self.log.finish_purge().await;
        // The others have seen this log further than it will be.
        self.begin_incarnation()?;
        self.replacement().rewind(snapshot).await?;
        self.log.set_diverged(false)?;
        self.log.barrier().await?;
        self.raft.push(self.start_raft_again().await?);
        self.suspect.send_replace(None);
        self.joining.rewound();
        self.ports.observer.diverged(false);
        self.spawn_tasks(Vec::new());
        Ok(())
    }
}

/// Takes the leader's state whenever this node's log has diverged.
pub(super) async fn follow_leader(inner: Arc<Inner>) {
    loop {
        inner.until_diverged_is(true).await;
        if let Err(error) = take_state(&inner).await {
            drop(inner.shared.halt(error));
            drop(inner.raft.shutdown().await);
            return;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Makes one attempt. Only a fault of this node is an error.
async fn take_state(inner: &Arc<Inner>) -> Result<(), ControlError> {
    inner.log.set_diverged(true)?;
    inner.log.barrier().await?;
    let Some((leader, committed)) = inner.find_leader().await else { return Ok(()) };
    let from = &leader.member.region;
    let failed = |error: &CallError| tracing::warn!(%from, %error, "no control state from the leader yet");
    let Ok(mut snapshot) = refill::fetch(inner, &leader, committed).await.inspect_err(failed) else { return Ok(()) };
    let leaders = state_in(&snapshot).await?;
    let lost = LostChanges::find(&inner.config.region, &inner.shared.state(), &leaders);
    let on_record = leaders.lost_items(&inner.config.region);
    drop(leaders);
    let returned = withdrawals::send(inner, from, lost, on_record).await;
    if returned.is_none_or(|index| index > committed) {
        inner.snapshots.discard_unless_current(&snapshot)?;
        let Some(returned) = returned else { return Ok(()) };
        let Ok(later) = refill::fetch(inner, &leader, returned).await.inspect_err(failed) else { return Ok(()) };
        snapshot = later;
    }
    // A task of its own, so that a shutdown does not interrupt it.
    let node = Arc::clone(inner);
    let restarted = inner.spawn(async move { node.restart_from(snapshot).await }).await;
    restarted.unwrap_or_else(|_panicked| Err(ControlError::Raft("replacing the log panicked".into())))?;
    tracing::warn!(%from, "the control state was replaced with the leader's");
    Ok(())
}

impl ControlNode {
    /// Returns how often the control state has gone back to the leader's since this node started.
    #[must_use]
    pub fn rewinds(&self) -> usize {
        self.inner.raft.count().saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn entries_of_one_log_have_the_same_order_by_id_and_by_index() {
        let applied = log_id(5, 2, 40);
        for possible in [applied, log_id(5, 2, 39), log_id(5, 2, 41), log_id(4, 3, 10), log_id(6, 1, 41)] {
            assert!(!exclude_each_other(&possible, &applied), "{possible}");
        }
        for other in [log_id(6, 1, 40), log_id(5, 3, 40), log_id(4, 2, 40), log_id(6, 1, 12), log_id(4, 1, 90)] {
            assert!(exclude_each_other(&other, &applied), "{other}");
        }
    }
}
