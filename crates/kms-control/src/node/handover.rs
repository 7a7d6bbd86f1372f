//! Handing leadership to a member that is connected to more members than this one.
//!
//! In Raft only the leader sends entries, and pre-vote keeps a member without a link to the leader from replacing one
//! that the others reach. Such a member depends on a relay, which adds a round trip and carries no snapshots. The
//! leader therefore hands over to a member that reaches it.
//!
//! On a slow link, probes wait behind large entries for longer than their deadline. A member that keeps confirming
//! entries therefore counts as connected too.

use super::Inner;
use super::status::{ControlRole, PeerProbe};
use crate::types::LogId;
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Most entries that the next leader may lack. It receives them before it stands for election.
const MISSING_ENTRIES_MAX: u64 = 1_000;
/// Pause after a handover, so that one that fails isn't repeated at once.
const HANDOVER_PAUSE: Duration = Duration::from_secs(5);

/// Longest time between two confirmations of entries by a member on a slow link.
const CONFIRMATION_MAX: Duration = Duration::from_secs(30);

/// When each member last called this node.
#[derive(Debug, Default)]
pub(crate) struct Heard(Mutex<BTreeMap<u64, Instant>>);

impl Heard {
    /// Records a call of a member.
    pub(crate) fn note(&self, node_id: u64) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(node_id, Instant::now());
    }

    fn within(&self, node_id: u64, window: Duration) -> bool {
        let heard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        heard.get(&node_id).is_some_and(|at| at.elapsed() <= window)
    }
}

/// The last entry that each member has confirmed to this leader, and when that last advanced.
#[derive(Debug, Default)]
pub(super) struct Confirmed(Mutex<BTreeMap<u64, (LogId, Instant)>>);

impl Confirmed {
    /// Compares with what the members have confirmed now. Only a leader knows that.
    fn update(&self, now: Option<&BTreeMap<u64, Option<LogId>>>) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|node_id, _| now.is_some_and(|now| now.contains_key(node_id)));
        for (node_id, last) in now.into_iter().flatten() {
            let Some(last) = last else { continue };
            if known.get(node_id).is_none_or(|(before, _)| before < last) {
                known.insert(*node_id, (*last, Instant::now()));
            }
        }
    }

    fn within(&self, node_id: u64, window: Duration) -> bool {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(&node_id).is_some_and(|(_, at)| at.elapsed() <= window)
    }
}

/// Hands over when another member has had more connections for as long as an election may take.
pub(super) async fn to_better_connected(inner: Arc<Inner>) {
    let timeout = Duration::from_millis(inner.config.election_max_ms);
    let mut candidate: Option<(u64, Instant)> = None;
    loop {
        inner.probes.updated.notified().await;
        inner.confirmed.update(inner.raft.metrics().borrow_watched().replication.as_ref());
        let Some(to) = inner.better_connected() else {
            candidate = None;
            continue;
        };
        let since = candidate.filter(|(node_id, _)| *node_id == to).map_or_else(Instant::now, |(_, since)| since);
        candidate = Some((to, since));
        if since.elapsed() < timeout {
            continue;
        }
        let region = inner.region_of(to);
        tracing::warn!(to = ?region, "this leader has lost the link to a member that another one reaches, and hands over");
        if let Err(fatal) = inner.raft.trigger().transfer_leader(to).await {
            tracing::debug!(%fatal, "the control log has stopped before leadership was handed over");
            return;
        }
        candidate = None;
        tokio::time::sleep(HANDOVER_PAUSE).await;
    }
}

impl Inner {
    /// Returns the numbers of the members whose probes arrive here and that answer this node's probes, or confirm its
    /// entries.
    pub(crate) fn connected(&self) -> Vec<u64> {
        let window = (self.config.probe_interval() + self.config.call_deadline()) * 2;
        let answers = |peer: &PeerProbe| peer.reachable || self.confirmed.within(peer.node_id, CONFIRMATION_MAX);
        let peers = self.peer_probes().into_iter();
        peers.filter(|peer| self.heard.within(peer.node_id, window) && answers(peer)).map(|peer| peer.node_id).collect()
    }

    /// Returns the member with the most connections, if this node leads and has fewer. While members are given up, only
    /// this node can lead.
    fn better_connected(&self) -> Option<u64> {
        let status = self.status();
        if status.role != ControlRole::Leader || !self.given_up.nodes().is_empty() {
            return None;
        }
        let own = self.connected();
        let others = status.peers.iter().filter(|peer| peer.voter && !peer.joining && own.contains(&peer.node_id));
        let others = others.filter(|peer| self.lacks_at_most(peer.node_id, MISSING_ENTRIES_MAX));
        let best = others.max_by_key(|peer| (peer.connected.len(), std::cmp::Reverse(peer.node_id)))?;
        (best.connected.len() > own.len()).then_some(best.node_id)
    }

    /// Returns whether a member lacks no more of this leader's entries than the limit.
    pub(super) fn lacks_at_most(&self, node_id: u64, entries: u64) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().and_then(|all| all.get(&node_id)).and_then(Option::as_ref);
        matched.is_some_and(|id| id.index.saturating_add(entries) >= metrics.last_log_index.unwrap_or_default())
    }
}
