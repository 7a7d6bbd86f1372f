//! Where this node reaches the other Regions.
//!
//! The control log records an address for each member. An address in this node's own node.toml has priority, so that a
//! node can reach another one through a proxy. It belongs to the node number beside it: once another node serves the
//! Region, the recorded address counts.

use crate::config::Peer;
use kms_core::control::{ControlChange, MemberEntry, MemberStanding};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// See the module. Read for each new connection, so that a Region can move without a restart of the others.
#[derive(Debug)]
pub(crate) struct PeerAddresses(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    configured: BTreeMap<RegionName, (u64, String)>,
    /// Nodes that are no longer members.
    removed: BTreeSet<u64>,
    /// The latest node of each Region. A cluster that was bootstrapped again has no record of the nodes before it.
    latest: BTreeMap<RegionName, u64>,
}

impl PeerAddresses {
    /// Starts with the `[[peer]]` sections of node.toml.
    pub(crate) fn new(peers: &[Peer]) -> Self {
        let addresses = Self(Mutex::default());
        addresses.configure(peers);
        addresses
    }

    /// Replaces the configured addresses. Returns the Regions whose address has changed.
    pub(crate) fn configure(&self, peers: &[Peer]) -> Vec<RegionName> {
        let new: BTreeMap<_, _> =
            peers.iter().map(|peer| (peer.region.clone(), (peer.node_id, peer.address.clone()))).collect();
        let mut known = self.0.lock();
        let changed = new.iter().filter(|(region, place)| known.configured.get(*region) != Some(*place));
        let changed = changed.map(|(region, _)| region.clone()).collect();
        known.configured = new;
        changed
    }

    /// Returns the address of a Region. `recorded` is the one in the control log.
    pub(crate) fn address_of(&self, region: &RegionName, recorded: &str) -> String {
        let known = self.0.lock();
        let serves = |node_id: &u64| !known.removed.contains(node_id) && known.latest.get(region) <= Some(node_id);
        let configured = known.configured.get(region).filter(|(node_id, _)| serves(node_id));
        configured.map_or(recorded, |(_, address)| address).to_owned()
    }

    /// Records nodes that are no longer members.
    pub(crate) fn applied(&self, changes: &[ControlChange]) {
        for change in changes {
            if let ControlChange::PutMember(entry) = change {
                self.note(entry);
            }
        }
    }

    /// Records a member as the control log has it.
    pub(crate) fn note(&self, entry: &MemberEntry) {
        if entry.standing == MemberStanding::Removed {
            self.0.lock().removed.insert(entry.node.node_id);
        }
        self.note_node(&entry.node.region, entry.node.node_id);
    }

    /// Records that a node serves a Region, or has served it. Node numbers only grow.
    pub(crate) fn note_node(&self, region: &RegionName, node_id: u64) {
        let mut known = self.0.lock();
        let latest = known.latest.entry(region.clone()).or_default();
        *latest = node_id.max(*latest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_core::control::{NewMember, RegionRole};
    use kms_types::Timestamp;

    fn region() -> RegionName {
        RegionName::parse("eu-west-1").unwrap()
    }

    fn peer(node_id: u64, address: &str) -> Peer {
        Peer { region: region(), node_id, address: address.to_owned(), role: RegionRole::Full }
    }

    #[test]
    fn the_configured_address_counts_until_another_node_serves_the_region() {
        let addresses = PeerAddresses::new(&[peer(2, "proxy:1")]);
        assert_eq!(addresses.address_of(&region(), "direct:1"), "proxy:1");
        let other = RegionName::parse("sa-east-1").unwrap();
        assert_eq!(addresses.address_of(&other, "direct:2"), "direct:2", "node.toml does not name it");
        assert_eq!(addresses.configure(&[peer(2, "proxy:2")]), [region()]);
        assert_eq!(addresses.configure(&[peer(2, "proxy:2")]), []);
        assert_eq!(addresses.address_of(&region(), "direct:1"), "proxy:2");

        let node = NewMember { node_id: 2, region: region(), address: "direct:1".to_owned(), witness: false };
        addresses.note(&MemberEntry { node, standing: MemberStanding::Removed, since: Timestamp::default() });
        assert_eq!(addresses.address_of(&region(), "new:1"), "new:1");
        addresses.configure(&[peer(4, "proxy:4")]);
        assert_eq!(addresses.address_of(&region(), "new:1"), "proxy:4");
    }
}
