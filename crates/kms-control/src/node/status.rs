//! What a node knows about itself and the others without asking them.

use super::agreement::StateFault;
use super::clocks::PeerClocks;
use super::standing::Doubt;
use super::{ControlNode, Inner};
use crate::ports::MissingMaterial;
use crate::snapshot::SnapshotProgress;
use kms_core::control::FormatLevel;
use kms_types::{RegionName, Timestamp};
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use std::fmt;
use std::time::Duration;

/// A node's part in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlRole {
    /// It commits proposals.
    Leader,
    /// It follows a leader.
    Follower,
    /// It stands for election.
    Candidate,
    /// It has no vote, or does not know its membership yet.
    Learner,
    /// It has stopped because of a fault or a shutdown.
    Stopped,
}

impl ControlRole {
    /// Returns its name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Stopped => "stopped",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        [Self::Leader, Self::Follower, Self::Candidate, Self::Learner, Self::Stopped]
            .into_iter()
            .find(|role| role.as_str() == name)
    }
}

impl fmt::Display for ControlRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A node's view of the control log.
#[derive(Clone, Debug)]
pub struct ControlStatus {
    /// The node's part in Raft.
    pub role: ControlRole,
    /// Raft term.
    pub term: u64,
    /// Region of the leader that it follows.
    pub leader: Option<RegionName>,
    /// Index of the last entry in its log; zero for none, as for the others below.
    pub last_log: u64,
    /// Index up to which it knows entries to be committed.
    pub committed: u64,
    /// Index up to which it has applied entries.
    pub applied: u64,
    /// Index that its latest snapshot includes.
    pub snapshot: u64,
    /// The snapshot that it is receiving, also while the transfer is interrupted.
    pub receiving: Option<SnapshotProgress>,
    /// Milliseconds since a majority last answered this leader; `None` on others.
    pub quorum_ack_ms: Option<u64>,
    /// Whether it takes no part in elections yet.
    pub joining: bool,
    /// Why this node takes no part in elections; `None` when it does, or has only just started.
    pub doubt: Option<Doubt>,
    /// Regions whose control states differ, as this node sees it.
    pub state_fault: Option<StateFault>,
    /// Whether its log is empty, and no other node has shown it a cluster.
    pub is_unbootstrapped: bool,
    /// The Regions that it refuses, because they belong to another bootstrap.
    pub of_other_bootstrap: Vec<RegionName>,
    /// The Regions in whose name a second process calls it.
    pub cloned_regions: Vec<RegionName>,
    /// The other members.
    pub peers: Vec<PeerProbe>,
}

/// The latest answer of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerProbe {
    /// Region of the peer.
    pub region: RegionName,
    /// Node number.
    pub node_id: u64,
    /// Whether it has a vote.
    pub voter: bool,
    /// Whether it answered the latest probe, directly or through a relay.
    pub reachable: bool,
    /// Whether it answers only through a third member.
    pub relayed: bool,
    /// Its part in Raft when it last answered.
    pub role: Option<ControlRole>,
    /// How long its latest answer took.
    pub round_trip: Option<Duration>,
    /// Index that it had applied when it last answered.
    pub applied: Option<u64>,
    /// When it last answered.
    pub last_seen: Option<Timestamp>,
    /// The highest format level that it reads, when it last answered.
    pub format_level: Option<FormatLevel>,
    /// Keys that lacked their newest material there when it last answered.
    pub missing_material: Option<MissingMaterial>,
    /// Whether it took no part in elections when it last answered.
    pub joining: bool,
    /// Numbers of the members that it was connected to in both directions when it last answered.
    pub connected: Vec<u64>,
    /// Its clocks when it last answered; `None` for a version that does not report them.
    pub clocks: Option<PeerClocks>,
}

impl ControlNode {
    /// Returns what this node knows now. Needs no leader and sends no request.
    #[must_use]
    pub fn status(&self) -> ControlStatus {
        self.inner.status()
    }

    /// Returns the other member that serves a Region.
    #[must_use]
    pub fn peer_in(&self, region: &RegionName) -> Option<crate::Member> {
        self.inner.members.peer_in(region)
    }
}

impl PeerProbe {
    /// Returns whether it answered the latest probe over the direct link.
    #[must_use]
    pub const fn is_direct(&self) -> bool {
        self.reachable && !self.relayed
    }
}

impl Inner {
    pub(crate) fn status(&self) -> ControlStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let role = match (&metrics.running_state, metrics.state) {
            (Err(_), _) | (Ok(()), ServerState::Shutdown) => ControlRole::Stopped,
            (Ok(()), ServerState::Leader) => ControlRole::Leader,
            (Ok(()), ServerState::Follower) => ControlRole::Follower,
            (Ok(()), ServerState::Candidate) => ControlRole::Candidate,
            (Ok(()), ServerState::Learner) => ControlRole::Learner,
        };
        let quorum_ack_ms = metrics
            .last_quorum_acked
            .filter(|_| role == ControlRole::Leader)
            .map(|acked| u64::try_from(acked.elapsed().as_millis()).unwrap_or(u64::MAX));
        let mut peers = self.peer_probes();
        for peer in &mut peers {
            let mut voters = metrics.membership_config.voter_ids();
            peer.voter = voters.any(|id| id == peer.node_id);
        }
        ControlStatus {
            role,
            term: metrics.current_term,
            leader: metrics.current_leader.and_then(|id| self.region_of(id)),
            last_log: metrics.last_log_index.unwrap_or_default(),
            committed: metrics.local_committed.as_ref().map_or(0, |id| id.index),
            applied: metrics.last_applied.as_ref().map_or(0, |id| id.index),
            snapshot: metrics.snapshot.as_ref().map_or(0, |id| id.index),
            receiving: self.snapshots.incoming().map(|incoming| incoming.progress()),
            quorum_ack_ms,
            joining: !self.joining.is_done(),
            doubt: self.joining.standing().doubt(),
            state_fault: self.state_fault(),
            is_unbootstrapped: self.bootstrap_id.is_unset() && !self.bootstrap.exists(),
            of_other_bootstrap: self.bootstrap_id.refused(),
            cloned_regions: self.processes.cloned_regions(tokio::time::Instant::now()),
            peers,
        }
    }
}
