//! Probes from Regions that this node has never heard of.
//!
//! All members that a node knows may have left while it was away, or since its configuration was written. The present
//! members then introduce themselves with their probes. The certificate proves that such a Region was admitted to the
//! cluster at some time, but not that it is still a member, so a node accepts an introduction only when it needs one.

use super::Inner;
use crate::members::Progress;
use kms_proto::peer::v1 as pb;
use kms_types::RegionName;

impl Inner {
    /// Evaluates a probe before its caller is checked: it may show that the cluster exists, and name the members.
    pub(crate) fn take_introduction(&self, region: &RegionName, request: &pb::ProbeRequest) {
        if request.applied_index > 0 {
            self.bootstrap.note_existing();
        }
        if !request.members.is_empty() && self.accepts_introduction(region, request) {
            let progress = Progress { group_epoch: request.group_epoch, applied: request.applied_index };
            self.members.take_report(request.node_id, progress, &request.members);
        }
    }

    fn accepts_introduction(&self, region: &RegionName, request: &pb::ProbeRequest) -> bool {
        let state = self.shared.state();
        // A Region that has left keeps its certificate.
        if *region == self.config.region || state.members().any(|entry| entry.node.region == *region) {
            return false;
        }
        // A second cluster of the same name has another key for this Region. Its log must not mix with this one.
        let own_key = state.region(&self.config.region).map(|entry| entry.signing_public_key.as_slice());
        let is_known = |key: &[u8]| key.is_empty() || request.signing_keys.iter().any(|known| known[..] == *key);
        let peers = self.peer_probes();
        let reaches_majority = peers.iter().filter(|peer| peer.reachable).count() >= peers.len().div_ceil(2);
        own_key.is_none_or(is_known) && !(self.joining.is_done() && reaches_majority)
    }

    /// Returns the present and former signing keys of a member's Region, by which the member recognises its cluster.
    pub(super) fn signing_keys_of(&self, node_id: u64) -> Vec<Vec<u8>> {
        let state = self.shared.state();
        let entry = state.member(node_id).and_then(|member| state.region(&member.node.region));
        let keys =
            entry.into_iter().flat_map(|entry| entry.former_signing_keys.iter().chain([&entry.signing_public_key]));
        keys.cloned().collect()
    }
}
