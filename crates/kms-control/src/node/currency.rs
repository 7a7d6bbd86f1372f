//! Confirms that this node has applied everything that is committed, with or without a leader.
//!
//! A read barrier needs a leader whose heartbeats are answered in time, which a slow link prevents. The members can
//! answer the same question themselves. A committed entry is in the durable log of a majority, and any two majorities
//! share a member. So if no log of a majority goes beyond what this node has applied, nothing further is committed.

use super::{ControlNode, Inner};
use crate::log_store::Position;
use futures::stream::{FuturesUnordered, StreamExt as _};
use kms_proto::peer::v1 as pb;
use kms_service::{ControlLog as _, ControlLogError};
use openraft::async_runtime::WatchReceiver as _;
use std::time::Duration;

impl ControlNode {
    /// Returns once this Region is known to have applied everything that was committed when it was called. Unlike a read
    /// barrier, it also succeeds while a majority answers but cannot commit changes.
    ///
    /// # Errors
    /// `NoMajority` at the deadline. `Stopped` when the control log has stopped.
    pub async fn confirm_current(&self, deadline: Duration) -> Result<(), ControlLogError> {
        // A leader usually answers before the members are asked.
        let head_start = deadline / 4;
        let by_members = async {
            tokio::time::sleep(head_start).await;
            self.inner.is_level_with_a_majority(deadline.saturating_sub(head_start)).await
        };
        tokio::select! {
            by_leader = self.read_barrier(deadline) => by_leader.map(drop),
            true = by_members => self.inner.check_state(),
        }
    }
}

impl Inner {
    /// Returns whether a majority of the voters has no entry beyond those applied here.
    async fn is_level_with_a_majority(&self, deadline: Duration) -> bool {
        let (membership, applied) = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            (std::sync::Arc::clone(&now.membership_config), now.last_applied)
        };
        // Only a committed, complete membership says what a majority is.
        let [voters] = membership.membership().get_joint_config().as_slice() else { return false };
        if *membership.log_id() > applied || !self.joining.is_done() {
            return false;
        }
        let mut positions: FuturesUnordered<_> = voters.iter().map(|id| self.position_of(*id, deadline)).collect();
        let mut missing = voters.len() / 2 + 1;
        while let Some(position) = positions.next().await {
            let applied = *self.shared.applied_index().borrow();
            if position.is_some_and(|position| position.last.map(|last| last.index) <= applied) {
                missing -= 1;
            }
            if missing == 0 {
                // Entries that were applied meanwhile may have changed the voters.
                return self.shared.voters() == *voters;
            }
        }
        false
    }

    /// Asks a member for the position of its durable log. Returns `None` if its store is in doubt, because it may then
    /// lack entries that it has acknowledged.
    async fn position_of(&self, node_id: u64, deadline: Duration) -> Option<Position> {
        if node_id == self.config.node_id {
            return self.durable_position().await.ok()?;
        }
        let link = self.links.get(node_id)?;
        // The link may be relayed, so this probe must not count as a sign of a direct one.
        let request = pb::ProbeRequest { relayed: true, ..self.probe_request(node_id) };
        let answer = link.probe(request, deadline).await.ok()?;
        let counts = self.take_answer(&link, &answer).await && !answer.joining && !answer.former;
        Position::from_pb(answer.position.filter(|_| counts)?).ok()
    }
}
