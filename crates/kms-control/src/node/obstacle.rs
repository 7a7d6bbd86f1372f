//! What keeps this Region from committing, as far as its probes and the others' reports show.

use super::status::{ControlRole, ControlStatus, PeerProbe};
use super::{ControlNode, Inner};
use kms_types::RegionName;

/// Why a Region can make no shared change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitObstacle {
    /// The Region that leads or has led last; `None` if this node knows none.
    pub leader: Option<RegionName>,
    /// The links that cause it, each from the Region that opens connections to the one that should accept them. Empty if
    /// they all work, but too slowly, or too few Regions vote.
    pub broken_links: Vec<(RegionName, RegionName)>,
    /// Whether the links seem to work, and this Region does not get the leader's entries.
    pub is_left_behind: bool,
}

impl CommitObstacle {
    fn of(leader: Option<&RegionName>, broken_links: Vec<(RegionName, RegionName)>) -> Self {
        Self { leader: leader.cloned(), broken_links, is_left_behind: false }
    }
}

impl ControlNode {
    /// Returns what has kept this Region from committing for as long as an election may take. Sends no request.
    #[must_use]
    pub fn commit_obstacle(&self) -> Option<CommitObstacle> {
        if self.inner.progress.is_hindered() { self.inner.obstacle() } else { None }
    }
}

impl Inner {
    /// Returns what keeps this Region from committing at this moment.
    pub(super) fn obstacle(&self) -> Option<CommitObstacle> {
        let status = self.status();
        let own = &self.config.region;
        if status.role == ControlRole::Leader {
            if self.leads_with_majority() && !self.progress.is_stalled() {
                return None;
            }
            return Some(CommitObstacle::of(Some(own), self.broken_links(&status.peers)));
        }

        // A leader that cannot call this node is known only from its answers.
        let leads = |peer: &&PeerProbe| self.calls(peer) && self.reports.of(peer.node_id).leads_majority();
        let is_followed = |peer: &&PeerProbe| status.leader.as_ref() == Some(&peer.region);
        match status.peers.iter().find(leads).or_else(|| status.peers.iter().find(is_followed)) {
            Some(leader) => self.obstacle_of_follower(leader, &status),
            None => Some(CommitObstacle::of(None, self.broken_links(&status.peers))),
        }
    }

    fn obstacle_of_follower(&self, leader: &PeerProbe, status: &ControlStatus) -> Option<CommitObstacle> {
        let obstacle = |broken_links| Some(CommitObstacle::of(Some(&leader.region), broken_links));
        let broken_links = self.broken_links(std::slice::from_ref(leader));
        if !broken_links.is_empty() {
            return obstacle(broken_links);
        }

        if self.progress.is_left_behind() {
            return obstacle(Vec::new()).map(|obstacle| CommitObstacle { is_left_behind: true, ..obstacle });
        }

        let report = self.reports.of(leader.node_id);
        // The report may be from before the election. An entry that was committed after it shows the majority too.
        let has_majority = report.leads_majority() || leader.applied < Some(status.applied);
        // An earlier version does not report whether it can commit.
        if report.connectivity.is_none() || has_majority && !report.is_stalled() {
            return None;
        }
        let is_missed = |peer: &&PeerProbe| peer.node_id != leader.node_id && report.misses(peer.node_id);
        let missed = status.peers.iter().filter(is_missed);
        obstacle(missed.map(|peer| (leader.region.clone(), peer.region.clone())).collect())
    }

    /// Returns the links to and from these members that no relay replaces. Only a member that answers can report the link
    /// from it.
    fn broken_links(&self, peers: &[PeerProbe]) -> Vec<(RegionName, RegionName)> {
        let own = &self.config.region;
        let mut broken = Vec::new();
        for peer in peers {
            if !self.calls(peer) {
                broken.push((own.clone(), peer.region.clone()));
            } else if self.reports.of(peer.node_id).misses(self.config.node_id) {
                broken.push((peer.region.clone(), own.clone()));
            }
        }
        broken
    }
}
