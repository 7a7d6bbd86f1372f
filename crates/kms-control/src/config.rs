//! Configuration of a node of the control log.

use crate::ControlError;
use kms_core::control::RegionRole;
use kms_types::{ClusterId, RegionName};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// How one node of the control log is set up.
#[derive(Clone, Debug)]
pub struct ControlConfig {
    /// The cluster; a peer or a store of another cluster is refused.
    pub cluster_id: ClusterId,
    /// This node's Region.
    pub region: RegionName,
    /// This node's number. No other node may ever use it.
    pub node_id: u64,
    /// The members, this node among them. They count until this node's control state names the members.
    pub members: Vec<Member>,
    /// Whether this node bootstraps the cluster if it does not exist yet. True for exactly one member.
    pub bootstrap: bool,
    /// Milliseconds for which a bootstrap node with an empty store listens for members of an existing cluster before it
    /// bootstraps one; default 0.
    pub founding_wait_ms: u64,
    /// File outside the store's directory in which the node keeps the present members; none by default.
    pub members_file: Option<PathBuf>,
    /// Milliseconds between heartbeats of the leader; default 150, at least 10. Should be greater than the round trip to
    /// the other Regions. A heartbeat that takes twice as long counts as unanswered.
    pub heartbeat_ms: u64,
    /// Shortest time in milliseconds from the leader's last message to an election; default 900. Elections begin within
    /// a heartbeat after it, but not before 4.4 heartbeats. Too short: needless elections. Too long: slow failover.
    pub election_min_ms: u64,
    /// Longest time in milliseconds from the leader's last message to an election; default 1500, at least six
    /// heartbeats. Half of it is the deadline of a call to another member.
    pub election_max_ms: u64,
    /// Entries of the log between two snapshots; default 10,000, at least 16.
    pub snapshot_log_entries: u64,
    /// Longest time in milliseconds for a proposal to find a leader, be committed and be applied here; default 10,000.
    pub propose_deadline_ms: u64,
    /// Only loads the state, also that of a former member. The node calls no other member and stands for no election.
    pub is_offline: bool,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Node number.
    pub node_id: u64,
    /// Region of the node.
    pub region: RegionName,
    /// `HOST:PORT` of its gRPC services.
    pub address: String,
    /// Whether it may hold keys.
    pub role: RegionRole,
}

impl ControlConfig {
    /// Builds a configuration with default times.
    #[must_use]
    pub fn new(cluster_id: ClusterId, region: RegionName, node_id: u64, members: Vec<Member>, bootstrap: bool) -> Self {
        Self {
            cluster_id,
            region,
            node_id,
            members,
            bootstrap,
            founding_wait_ms: 0,
            members_file: None,
            heartbeat_ms: 150,
            election_min_ms: 900,
            election_max_ms: 1500,
            snapshot_log_entries: 10_000,
            propose_deadline_ms: 10_000,
            is_offline: false,
        }
    }

    /// # Errors
    /// [`ControlError::Configuration`] with the first contradiction.
    pub(crate) fn check(&self) -> Result<(), ControlError> {
        let ids: BTreeSet<u64> = self.members.iter().map(|member| member.node_id).collect();
        let regions: BTreeSet<&RegionName> = self.members.iter().map(|member| &member.region).collect();
        let own = self.members.iter().find(|member| member.node_id == self.node_id);
        let broken = if ids.len() != self.members.len() {
            "two members have the same node number"
        } else if regions.len() != self.members.len() {
            "two members have the same Region"
        } else if own.is_none_or(|member| member.region != self.region) {
            "this node is not among the members under its Region"
        } else if self.heartbeat_ms < 10 {
            "the heartbeat is shorter than 10 ms"
        } else if self.election_max_ms < self.heartbeat_ms.saturating_mul(6) {
            "the longest election time is shorter than six heartbeats"
        } else if self.election_min_ms >= self.election_max_ms {
            "the shortest election time is not below the longest"
        } else if self.snapshot_log_entries < 16 {
            "fewer than 16 entries between snapshots"
        } else {
            return Ok(());
        };
        Err(ControlError::Configuration(broken))
    }

    /// Returns the leader's lease, during which no member votes for another candidate. openraft elects after the lease
    /// and a random time of at most another lease, so the longest silence before an election is two leases. They end a
    /// little less than a heartbeat after the shortest election time, which
    /// is enough to keep most candidates apart; of two that start together, the one with the higher number wins.
    pub(crate) fn lease_ms(&self) -> u64 {
        let lease = self.election_min_ms.saturating_add(self.heartbeat_ms.saturating_mul(4) / 5) / 2;
        // Longer than the shortest random time after it.
        lease.max(self.heartbeat_ms.saturating_mul(12) / 5).min(self.election_max_ms / 2)
    }

    /// Returns the shortest random time after the lease. It is also openraft's deadline for votes, hence two heartbeats
    /// at least: a vote takes a round trip and a sync of the disks, which may be busy.
    pub(crate) fn after_lease_min_ms(&self) -> u64 {
        let lease = self.lease_ms();
        self.election_min_ms.saturating_sub(lease).max(self.heartbeat_ms * 2).min(lease - 1)
    }

    /// Returns the time within which a heartbeat must be answered. openraft takes its own interval for this deadline, and
    /// needs it to be below that of votes. `node/ticks.rs` therefore sends the heartbeats in between.
    fn heartbeat_deadline_ms(&self) -> u64 {
        self.heartbeat_ms.saturating_mul(2).min(self.after_lease_min_ms() - 1)
    }

    /// Returns the round trip from which on a leader gets no lease from a member.
    pub(crate) fn heartbeat_deadline(&self) -> Duration {
        Duration::from_millis(self.heartbeat_deadline_ms())
    }

    /// Returns the deadline of a call to a peer that needs no majority. It is longer than the lease, because an answer
    /// that waits for a busy disk must not end the connection.
    pub(crate) fn call_deadline(&self) -> Duration {
        Duration::from_millis(self.election_max_ms / 2)
    }

    /// Returns the time between two heartbeats in an idle cluster, which is up to twice the usual one. The next answer
    /// renews the lease in time even if it takes twice as long as the last one.
    pub(crate) fn idle_heartbeat(&self, round_trip: Duration) -> Duration {
        let usual = Duration::from_millis(self.heartbeat_ms);
        Duration::from_millis(self.lease_ms()).saturating_sub(round_trip * 2).clamp(usual, usual * 2)
    }

    /// Returns the time between two probes of a peer.
    pub(crate) fn probe_interval(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms.saturating_mul(2).clamp(50, 2_000))
    }

    pub(crate) fn propose_deadline(&self) -> Duration {
        Duration::from_millis(self.propose_deadline_ms)
    }

    /// Converts to openraft's configuration.
    pub(crate) fn raft(&self) -> Result<openraft::Config, ControlError> {
        let config = openraft::Config {
            cluster_name: self.cluster_id.to_string(),
            heartbeat_interval: self.heartbeat_deadline_ms(),
            election_timeout_min: self.after_lease_min_ms(),
            election_timeout_max: self.lease_ms(),
            // Without it a Region that returns from a partition forces an election on a healthy leader.
            enable_pre_vote: Some(true),
            // A restarted leader asks for votes: its applied state may be older than what it had answered.
            enable_leader_restore: Some(false),
            // A node whose disk was replaced is filled again; `joining` keeps it from voting until then.
            allow_log_reversion: Some(true),
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_log_entries),
            max_in_snapshot_log_to_keep: (self.snapshot_log_entries / 4).min(1_000),
            purge_batch_size: (self.snapshot_log_entries / 16).min(256),
            backoff: Some("50ms 100ms 200ms ...500ms".into()),
            api_channel_size: Some(CHANNEL_SIZE),
            notification_channel_size: Some(CHANNEL_SIZE),
            ..openraft::Config::default()
        };
        config.validate().map_err(|error| ControlError::Raft(error.to_string()))
    }
}

/// Messages queued for Raft's core task. Further senders wait.
const CHANNEL_SIZE: u64 = 8_192;

#[cfg(test)]
mod tests {
    use super::*;

    fn config(heartbeat_ms: u64, election_min_ms: u64, election_max_ms: u64) -> ControlConfig {
        let region = RegionName::parse("eu-west-1").unwrap();
        let own = Member { node_id: 1, region: region.clone(), address: String::new(), role: RegionRole::Full };
        let cluster_id = ClusterId::parse("test").unwrap();
        ControlConfig {
            heartbeat_ms,
            election_min_ms,
            election_max_ms,
            ..ControlConfig::new(cluster_id, region, 1, vec![own], true)
        }
    }

    /// The shortest and the longest silence before an election.
    fn silence(config: &ControlConfig) -> (u64, u64) {
        (config.lease_ms() + config.after_lease_min_ms(), config.lease_ms() * 2)
    }

    #[test]
    fn heartbeats_of_an_idle_cluster_are_further_apart_only_on_fast_links() {
        let interval = |round_trip| config(150, 600, 1_050).idle_heartbeat(Duration::from_millis(round_trip));
        assert_eq!([1, 50, 100, 149].map(|round_trip| interval(round_trip).as_millis()), [300, 260, 160, 150]);
    }

    #[test]
    fn an_election_begins_soon_after_the_shortest_time_and_never_after_the_longest() {
        // Heartbeat, shortest and longest election time; then the silence before an election.
        let cases = [
            // Four to seven heartbeats, as configuration files have it: elections after 4.4 to 4.8.
            ((150, 600, 1_050), (660, 720)),
            ((250, 1_000, 1_750), (1_100, 1_200)),
            // The defaults.
            ((150, 900, 1_500), (900, 1_020)),
            // The shortest times that a configuration may have.
            ((10, 30, 60), (44, 48)),
            // A minimum just below the maximum.
            ((100, 1_199, 1_200), (1_199, 1_200)),
            ((100, 3_000, 6_000), (3_000, 3_080)),
        ];
        for ((heartbeat, min, max), expected) in cases {
            let config = config(heartbeat, min, max);
            assert_eq!(silence(&config), expected, "{heartbeat} {min} {max}");
            assert!(config.after_lease_min_ms() * 2 > heartbeat * 3, "a vote has time: {heartbeat} {min} {max}");
            config.check().unwrap();
            assert!(config.raft().unwrap().heartbeat_interval >= heartbeat * 2 - 1, "{heartbeat} {min} {max}");
        }
    }
}
