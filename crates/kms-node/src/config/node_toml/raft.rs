//! `[raft]`: timing and sizes of the control log.

use super::Checker;
use serde::Deserialize;
use std::time::Duration;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawRaft {
    pub(super) heartbeat_ms: Option<u64>,
    pub(super) election_timeout_min_ms: Option<u64>,
    pub(super) election_timeout_max_ms: Option<u64>,
    pub(super) snapshot_log_entries: Option<u64>,
    pub(super) founding_wait_ms: Option<u64>,
}

/// Timing and sizes of the control log.
#[derive(Clone, Copy, Debug)]
pub struct RaftConfig {
    /// Time between heartbeats of the leader.
    pub(crate) heartbeat: Duration,
    /// Shortest silence after which a follower asks for an election.
    pub(crate) election_timeout_min: Duration,
    /// Longest such silence.
    pub(crate) election_timeout_max: Duration,
    /// A snapshot is taken after this many log entries.
    pub(crate) snapshot_log_entries: u64,
    /// How long a bootstrap node with an empty store listens for an existing cluster.
    pub(crate) bootstrap_wait: Duration,
}

impl Checker {
    pub(super) fn raft(&mut self, raw: &RawRaft) -> RaftConfig {
        let heartbeat = self.millis("raft.heartbeat_ms", raw.heartbeat_ms, 150, 10..=5_000);
        let min = self.millis("raft.election_timeout_min_ms", raw.election_timeout_min_ms, 900, 50..=60_000);
        let max = self.millis("raft.election_timeout_max_ms", raw.election_timeout_max_ms, 1_500, 60..=120_000);
        if min < heartbeat.saturating_mul(3) {
            self.problem("raft.election_timeout_min_ms", "must be at least three times raft.heartbeat_ms");
        }
        if max < heartbeat.saturating_mul(6) {
            self.problem("raft.election_timeout_max_ms", "must be at least six times raft.heartbeat_ms");
        }
        if max <= min {
            self.problem("raft.election_timeout_max_ms", "must be above raft.election_timeout_min_ms");
        }
        let entries = raw.snapshot_log_entries;
        RaftConfig {
            heartbeat,
            election_timeout_min: min,
            election_timeout_max: max,
            snapshot_log_entries: self.number("raft.snapshot_log_entries", entries, 10_000, 100..=1_000_000),
            // Longer than an attempt to connect, which a member may have begun before this node started.
            bootstrap_wait: self.millis("raft.founding_wait_ms", raw.founding_wait_ms, 2_500, 0..=600_000),
        }
    }
}
