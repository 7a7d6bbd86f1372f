//! The rule that takes leadership from a member through which a majority cannot commit.
//!
//! **If a majority is connected, and none of its members is connected to a certain node, they refuse that node's entries,
//! heartbeats and requests for votes.** Raft then elects another leader, as if the node had failed.
//!
//! If only one member of that majority is connected to the leader, it relays the calls of the others, and no election is
//! needed. If no majority is connected, no other leader would do better. See ADR 47.

use super::Inner;
use super::status::{ControlRole, ControlStatus};
use crate::types::Vote;
use openraft::async_runtime::WatchReceiver as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

/// What the rule has last concluded.
#[derive(Debug, Default)]
pub(super) struct ProgressRule(Mutex<Verdict>);

#[derive(Debug, Default)]
struct Verdict {
    /// The nodes that this node refuses because it is itself connected to a majority without them.
    refused_as_hub: BTreeSet<u64>,
    /// Those, and the nodes that it refuses because it belongs to the majority of another hub.
    refused: BTreeSet<u64>,
    is_stalled: bool,
    is_left_behind: bool,
    /// Whether this node has been unable to commit for as long as an election may take.
    is_hindered: bool,
}

impl ProgressRule {
    fn lock(&self) -> MutexGuard<'_, Verdict> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn refused_as_hub(&self) -> Vec<u64> {
        self.lock().refused_as_hub.iter().copied().collect()
    }

    pub(super) fn is_hindered(&self) -> bool {
        self.lock().is_hindered
    }

    /// Returns whether the leader has applied more, and this node nothing for as long as a proposal may take.
    pub(super) fn is_left_behind(&self) -> bool {
        self.lock().is_left_behind
    }

    /// Returns whether this node leads, and has been unable to commit for as long as a proposal may take.
    pub(super) fn is_stalled(&self) -> bool {
        self.lock().is_stalled
    }
}

/// Returns whether a majority of the voters is in the group, and not connected to `node`. The group has each member's
/// connections.
fn has_majority_without(node: u64, group: &BTreeMap<u64, Vec<u64>>, voters: &BTreeSet<u64>) -> bool {
    let is_apart = |voter: &&u64| **voter != node && group.get(voter).is_some_and(|others| !others.contains(&node));
    voters.iter().filter(is_apart).count() > voters.len() / 2
}

/// When this node was last able to commit.
struct Commits {
    role: Option<ControlRole>,
    applied: u64,
    last_able: Instant,
}

impl Commits {
    /// Checks the progress since the last call. Returns whether this node has had work for as long as a proposal may take, and
    /// has applied nothing.
    fn is_stuck(&mut self, inner: &Inner, status: &ControlStatus) -> bool {
        let is_ready = if status.role == ControlRole::Leader {
            let is_answered = status.quorum_ack_ms.is_some_and(|silence| silence < inner.config.lease_ms());
            // The only voter needs no answers.
            let has_lease = is_answered || !status.peers.iter().any(|peer| peer.voter);
            has_lease && status.applied == status.last_log
        } else {
            let mut leaders =
                status.peers.iter().filter(|peer| peer.reachable && peer.role == Some(ControlRole::Leader));
            leaders.all(|leader| leader.applied <= Some(status.applied))
        };
        if status.applied != self.applied || Some(status.role) != self.role || is_ready {
            *self = Self { role: Some(status.role), applied: status.applied, last_able: Instant::now() };
            return false;
        }

        let carrying = inner.links.all().iter().map(|link| link.backlog.carrying_time()).max();
        self.last_able.elapsed() > inner.config.propose_deadline() + carrying.unwrap_or_default()
    }
}

/// How long a fault has lasted, less the time without it. A short break therefore does not hide a fault.
#[derive(Default)]
struct Persistence {
    balance: Duration,
    /// When it was last observed, and whether it was present.
    last: Option<(Instant, bool)>,
}

impl Persistence {
    /// Records an observation. Returns whether the fault is present, and has lasted for `patience`.
    fn observe(&mut self, is_present: bool, patience: Duration) -> bool {
        self.balance = match self.last.replace((Instant::now(), is_present)) {
            Some((at, true)) => (self.balance + at.elapsed()).min(patience * 2),
            Some((at, false)) => self.balance.saturating_sub(at.elapsed()),
            None => Duration::ZERO,
        };
        is_present && self.balance >= patience
    }
}

/// Applies the rule after each probe. A node is refused once the reason has lasted for as long as an election may take, and
/// accepted again as soon as the reason is gone.
pub(super) async fn apply_rule(inner: Arc<Inner>) {
    let patience = Duration::from_millis(inner.config.election_max_ms);
    let mut commits = Commits { role: None, applied: 0, last_able: Instant::now() };
    let mut separations: BTreeMap<u64, Persistence> = BTreeMap::new();
    let mut hindrance = Persistence::default();
    loop {
        inner.probes.updated.notified().await;
        let connected = inner.connected();

        let apart = inner.apart_from_own_majority(&connected);
        let mut refused_as_hub = BTreeSet::new();
        for member in inner.members.peers() {
            if separations.entry(member.node_id).or_default().observe(apart.contains(&member.node_id), patience) {
                refused_as_hub.insert(member.node_id);
            }
        }
        let is_hindered = hindrance.observe(inner.obstacle().is_some(), patience);

        let refused = &refused_as_hub | &inner.refused_by_hubs(&connected);
        let status = inner.status();
        let is_stuck = commits.is_stuck(&inner, &status);
        let is_stalled = is_stuck && status.role == ControlRole::Leader;
        inner.publish(Verdict {
            refused_as_hub,
            refused,
            is_stalled,
            is_left_behind: is_stuck && !is_stalled,
            is_hindered,
        });
    }
}

impl Inner {
    /// Returns the members without which this node and those connected to it are a majority that can elect a leader.
    fn apart_from_own_majority(&self, connected: &[u64]) -> BTreeSet<u64> {
        let peers = self.peer_probes();
        let mut apart: BTreeSet<u64> = peers.iter().map(|peer| peer.node_id).collect();
        apart.retain(|node_id| !connected.contains(node_id));
        if apart.is_empty() || !self.joining.is_done() {
            return BTreeSet::new();
        }

        let mut group = BTreeMap::from([(self.config.node_id, connected.to_vec())]);
        for peer in peers.iter().filter(|peer| connected.contains(&peer.node_id)) {
            let report = self.reports.of(peer.node_id);
            let is_in_time = peer.round_trip.is_some_and(|round_trip| round_trip < self.config.heartbeat_deadline());
            let votes = !report.joining && peer.role != Some(ControlRole::Stopped);
            // An earlier version would continue to follow the leader.
            if is_in_time && votes && report.connectivity.is_some() {
                group.insert(peer.node_id, report.connected);
            }
        }

        let voters = self.voters();
        apart.retain(|node_id| has_majority_without(*node_id, &group, &voters));
        apart
    }

    /// Returns the nodes that a connected member refuses, and that this node is not connected to either. The members of a
    /// majority may reach each other only through that member, which then is the only one that can count them.
    fn refused_by_hubs(&self, connected: &[u64]) -> BTreeSet<u64> {
        let reports = connected.iter().filter_map(|node_id| self.reports.of(*node_id).connectivity);
        let refused = reports.flat_map(|connectivity| connectivity.refused);
        refused.filter(|node_id| *node_id != self.config.node_id && !connected.contains(node_id)).collect()
    }

    /// Stores a verdict, and logs it if it is new and concerns the leader.
    fn publish(&self, verdict: Verdict) {
        let leader = self.raft.metrics().borrow_watched().current_leader;
        let is_stalled = verdict.is_stalled;
        let refused_leader = leader.filter(|leader| verdict.refused.contains(leader));
        let before = std::mem::replace(&mut *self.progress.lock(), verdict);

        if let Some(leader) = refused_leader
            && !before.refused.contains(&leader)
            && let Some(region) = self.region_of(leader)
        {
            tracing::warn!(leader = %region, "a majority cannot commit through the leader, and elects another one");
        }
        if is_stalled && !before.is_stalled {
            tracing::warn!("this Region leads, but cannot commit");
        }
    }

    /// Checks the vote in a message of a leader or a candidate against the rule. An outdated vote passes, so that Raft's
    /// answer makes its sender step down.
    ///
    /// # Errors
    /// `UNAVAILABLE` if the sender must not lead.
    pub(crate) fn check_progress(&self, vote: &Vote) -> Result<(), Status> {
        let is_refused = self.progress.lock().refused.contains(&vote.leader_id.node_id);
        if is_refused && *vote >= self.raft.metrics().borrow_watched().vote {
            return Err(Status::unavailable("a majority cannot commit through the caller"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_voters_that_are_not_connected_to_a_node_count_against_it() {
        let voters = (1..=5).collect();
        let group = |members: &[(u64, &[u64])]| members.iter().map(|(id, others)| (*id, others.to_vec())).collect();

        assert!(has_majority_without(1, &group(&[(2, &[3, 4]), (3, &[2]), (4, &[2])]), &voters));
        assert!(!has_majority_without(1, &group(&[(2, &[3, 4]), (3, &[2]), (4, &[1, 2])]), &voters), "4 relays");
        assert!(!has_majority_without(1, &group(&[(2, &[3, 6]), (3, &[2]), (6, &[2])]), &voters), "6 has no vote");
    }
}
