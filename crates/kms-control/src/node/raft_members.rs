//! Raft's own membership, which the leader brings in line with the control state.

use super::Inner;
use crate::types::StoredMembership;
use kms_types::RegionName;
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Inner {
    /// Returns the latest membership in this node's log, committed or not.
    pub(super) fn raft_membership(&self) -> Arc<StoredMembership> {
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        Arc::clone(&now.membership_config)
    }

    /// Returns the nodes that vote; those of both sets while the membership changes.
    pub(super) fn voters(&self) -> BTreeSet<u64> {
        self.raft_membership().voter_ids().collect()
    }

    /// Returns whether a member lacks no more of this leader's entries than the limit.
    pub(super) fn lacks_at_most(&self, node_id: u64, entries: u64) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().and_then(|all| all.get(&node_id)).and_then(Option::as_ref);
        matched.is_some_and(|id| id.index.saturating_add(entries) >= metrics.last_log_index.unwrap_or_default())
    }

    /// Returns the Region that a node serves or served.
    pub(crate) fn region_of(&self, node_id: u64) -> Option<RegionName> {
        let known = self.members.view().find(node_id).map(|member| member.region.clone());
        known.or_else(|| RegionName::parse(&self.raft_membership().membership().get_node(&node_id)?.region).ok())
    }

    /// Returns whether another node serves a Region, or served it and still takes part in Raft. An unknown number
    /// belongs to a later node, because a Region's earlier nodes are in the control state.
    pub(crate) fn is_node_of(&self, node_id: u64, region: &RegionName) -> bool {
        let members = self.members.view();
        if node_id == self.config.node_id {
            return false;
        }
        if let Some(member) = members.get(node_id) {
            return member.region == *region;
        }
        let is_later = members.find(node_id).is_none() && self.members.peer_in(region).is_some();
        let membership = self.raft_membership();
        let in_raft = membership.membership().get_node(&node_id);
        in_raft.map_or(is_later, |node| node.region == region.as_str())
    }

    /// Returns whether another node of a Region takes part in Raft.
    pub(crate) fn is_in_raft(&self, region: &RegionName) -> bool {
        let membership = self.raft_membership();
        let mut nodes = membership.membership().nodes();
        nodes.any(|(node_id, node)| *node_id != self.config.node_id && node.region == region.as_str())
    }

    /// Returns whether the node of a Region was given up after the loss of a majority.
    pub(crate) fn is_given_up(&self, region: &RegionName) -> bool {
        let membership = self.raft_membership();
        let mut nodes = membership.membership().nodes();
        nodes.any(|(node_id, node)| node.region == region.as_str() && self.given_up.includes(*node_id))
    }

    /// Returns whether the others may still need a node's vote.
    pub(super) fn is_needed_by_raft(&self, node_id: u64) -> bool {
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        let includes = |stored: &StoredMembership| stored.membership().get_node(&node_id).is_some();
        includes(&now.membership_config) || includes(&now.committed_membership_config)
    }
}
