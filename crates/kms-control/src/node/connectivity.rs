//! Which members this node can call, and which ones the others report that they can call.

use super::Inner;
use super::status::{ControlRole, PeerProbe};
use kms_proto::peer::v1 as pb;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// What a member has reported in its latest answer, direct or relayed.
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    /// The members that it is connected to in both directions.
    pub(super) connected: Vec<u64>,
    /// Whether it takes no part in elections.
    pub(super) joining: bool,
    /// `None` from version 0.6 and earlier.
    pub(super) connectivity: Option<pb::Connectivity>,
}

impl Report {
    /// Returns whether a node answers the member's direct calls.
    pub(super) fn calls_directly(&self, node_id: u64) -> bool {
        let direct = self.connectivity.as_ref().map_or(&self.connected, |connectivity| &connectivity.direct);
        direct.contains(&node_id)
    }

    /// Returns whether the member reports that it cannot call a node, not even through a relay.
    pub(super) fn misses(&self, node_id: u64) -> bool {
        let calls = |known: &pb::Connectivity| known.direct.contains(&node_id) || known.relayed.contains(&node_id);
        self.connectivity.as_ref().is_some_and(|connectivity| !calls(connectivity))
    }

    pub(super) fn leads_majority(&self) -> bool {
        self.connectivity.as_ref().is_some_and(|connectivity| connectivity.leads_majority)
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.connectivity.as_ref().is_some_and(|connectivity| connectivity.stalled)
    }
}

/// The latest report of each member.
#[derive(Debug, Default)]
pub(super) struct Reports(Mutex<BTreeMap<u64, Report>>);

impl Reports {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Report>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a member's answer to a probe.
    pub(super) fn record(&self, answer: &pb::ProbeResponse) {
        let report = Report {
            connected: answer.connected.clone(),
            joining: answer.joining,
            connectivity: answer.connectivity.clone(),
        };
        self.lock().insert(answer.node_id, report);
    }

    /// Returns a member's report; an empty one if it has never answered.
    pub(super) fn of(&self, node_id: u64) -> Report {
        self.lock().get(&node_id).cloned().unwrap_or_default()
    }
}

impl Inner {
    /// Returns whether a member answers this node's direct calls. On a slow link, probes wait behind entries for longer
    /// than their deadline, so they do not count while those entries are within their time.
    fn calls_directly(&self, peer: &PeerProbe) -> bool {
        let is_carrying = || {
            let link = self.links.direct(peer.node_id);
            link.is_some_and(|link| link.backlog.is_within_time(self.config.call_deadline()))
        };
        peer.is_direct() || is_carrying()
    }

    /// Returns whether a member answers this node's calls, directly or through a relay.
    pub(super) fn calls(&self, peer: &PeerProbe) -> bool {
        peer.relayed || self.calls_directly(peer)
    }

    /// Returns the members that this node calls directly and that call it directly. A stalled leader is left out, because
    /// a connection to it is of no use.
    pub(super) fn connected(&self) -> Vec<u64> {
        let is_connected = |peer: &PeerProbe| {
            let report = self.reports.of(peer.node_id);
            self.calls_directly(peer) && report.calls_directly(self.config.node_id) && !report.is_stalled()
        };
        self.peer_probes().into_iter().filter(is_connected).map(|peer| peer.node_id).collect()
    }

    /// Returns whether this node leads, and a majority has answered it lately or it is the only voter.
    pub(super) fn leads_with_majority(&self) -> bool {
        let status = self.status();
        let is_only_voter = !status.peers.iter().any(|peer| peer.voter);
        let silence_max = self.config.election_max_ms.saturating_mul(2);
        let is_answered = status.quorum_ack_ms.is_some_and(|silence| silence <= silence_max);
        status.role == ControlRole::Leader && (is_answered || is_only_voter)
    }

    /// Builds this node's report for the answer to a probe.
    pub(super) fn connectivity(&self) -> pb::Connectivity {
        let mut connectivity = pb::Connectivity {
            refused: self.progress.refused_as_hub(),
            leads_majority: self.leads_with_majority(),
            stalled: self.progress.is_stalled(),
            ..pb::Connectivity::default()
        };

        for peer in self.peer_probes() {
            if self.calls_directly(&peer) {
                connectivity.direct.push(peer.node_id);
            } else if peer.relayed {
                connectivity.relayed.push(peer.node_id);
            }
        }
        connectivity
    }
}
