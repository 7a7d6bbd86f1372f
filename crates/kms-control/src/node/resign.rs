//! Handing leadership over before a stop, so that the other members need not wait for an election timeout.

use super::ControlNode;
use super::status::{ControlRole, PeerProbe};
use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver as _;
use std::time::Duration;

impl ControlNode {
    /// Returns whether this node leads and a majority has answered it lately. openraft keeps a leader in its role when
    /// it loses its majority.
    #[must_use]
    pub fn leads_a_majority(&self) -> bool {
        self.inner.leads_with_majority()
    }

    /// Stops standing for election. If this node leads, hands leadership to another member and waits for a new leader.
    pub fn resign(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let inner = &self.inner;
            inner.raft.runtime_config().elect(false);
            let Some(next) = self.successor() else { return };
            let metrics = inner.raft.server_metrics();
            let handed_over = async {
                inner.raft.trigger().transfer_leader(next.node_id).await.ok()?;
                while metrics.borrow_watched().current_leader.is_none_or(|leader| leader == inner.config.node_id) {
                    // The others may be stopping too.
                    self.status().peers.iter().find(|peer| peer.voter && peer.reachable)?;
                    tokio::time::sleep(POLL_PAUSE).await;
                }
                Some(())
            };
            let timeout = Duration::from_millis(inner.config.election_max_ms) * ELECTIONS_MAX;
            match tokio::time::timeout(timeout, handed_over).await {
                Ok(Some(())) => tracing::info!(to = %next.region, "leadership was handed over"),
                Ok(None) | Err(_) => tracing::info!(to = %next.region, "leadership was not taken over in time"),
            }
        })
    }

    /// Returns the voter that can take over soonest: one with every entry, and then the best connected and the nearest.
    fn successor(&self) -> Option<PeerProbe> {
        let inner = &self.inner;
        // While members are given up, only this node can lead.
        if !self.leads_a_majority() || !inner.given_up.nodes().is_empty() {
            return None;
        }
        let follows = |peer: &PeerProbe| peer.is_direct() && peer.role != Some(ControlRole::Stopped);
        let able = self.status().peers.into_iter().filter(|peer| peer.voter && follows(peer));
        able.max_by_key(|peer| {
            let is_current = inner.lacks_at_most(peer.node_id, ENTRIES_IN_FLIGHT);
            (!peer.joining, is_current, peer.connected.len(), std::cmp::Reverse(peer.round_trip))
        })
    }
}

/// Longest wait for a new leader, in election times. On a busy machine the first attempt can fail, and this node's vote
/// helps the next one.
const ELECTIONS_MAX: u32 = 4;
/// Pause between two checks for the new leader.
const POLL_PAUSE: Duration = Duration::from_millis(5);
/// Entries that a member which keeps up may lack under load. It receives them before it stands for election.
const ENTRIES_IN_FLIGHT: u64 = 100;
