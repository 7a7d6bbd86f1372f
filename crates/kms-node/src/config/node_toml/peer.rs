//! `[[peer]]`: the members of the cluster.

use super::Checker;
use kms_core::control::RegionRole;
use kms_types::RegionName;
use serde::Deserialize;

/// Most members of one cluster. More voters make every commit slower and no failure more survivable.
const PEERS_MAX: usize = 15;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawPeer {
    pub(super) region: Option<String>,
    pub(super) node_id: Option<u64>,
    pub(super) address: Option<String>,
    pub(super) role: Option<String>,
}

/// A member of the cluster as others reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its name.
    pub region: RegionName,
    /// Its number in the control log's membership.
    pub node_id: u64,
    /// `host:port` of its gRPC services, as this node dials them.
    pub address: String,
    /// Whether it holds keys or only votes.
    pub role: RegionRole,
}

impl Checker {
    pub(super) fn peers(&mut self, raw: Vec<RawPeer>) -> Option<Vec<Peer>> {
        if raw.is_empty() || raw.len() > PEERS_MAX {
            self.problem("peer", format!("1 to {PEERS_MAX} [[peer]] sections are needed, this node included"));
            return None;
        }
        let mut peers: Vec<Peer> = Vec::with_capacity(raw.len());
        for (index, raw) in raw.into_iter().enumerate() {
            let Some(peer) = self.peer(&format!("peer[{index}]"), raw) else { continue };
            if peers.iter().any(|other| other.region == peer.region) {
                self.problem(format!("peer[{index}].region"), format!("{} is named twice", peer.region));
            }
            if peers.iter().any(|other| other.node_id == peer.node_id) {
                self.problem(format!("peer[{index}].node_id"), format!("{} is given twice", peer.node_id));
            }
            peers.push(peer);
        }
        Some(peers)
    }

    fn peer(&mut self, key: &str, raw: RawPeer) -> Option<Peer> {
        let region = self.region(&format!("{key}.region"), raw.region);
        let node_id = self.node_id(&format!("{key}.node_id"), raw.node_id);
        let address = self.dial_address(&format!("{key}.address"), raw.address);
        let role = match raw.role.as_deref() {
            None | Some("region") => Some(RegionRole::Full),
            Some("witness") => Some(RegionRole::Witness),
            Some(other) => {
                self.problem(format!("{key}.role"), format!("is `{other}`, must be region or witness"));
                None
            }
        };
        Some(Peer { region: region?, node_id: node_id?, address: address?, role: role? })
    }

    fn dial_address(&mut self, key: &str, value: Option<String>) -> Option<String> {
        let value = self.required(key, value)?;
        let parts = value.rsplit_once(':');
        let valid = parts.is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains(['/', '@', ' ']) && port.parse::<u16>().is_ok_and(|port| port != 0)
        });
        if !valid {
            self.problem(key, format!("`{value}` is not host:port"));
            return None;
        }
        Some(value)
    }

    pub(super) fn own_entry(&mut self, region: &RegionName, node_id: u64, peers: &[Peer]) {
        let found = peers.iter().any(|peer| peer.node_id == node_id && peer.region == *region);
        if !found {
            self.problem("peer", format!("none has region {region} and node_id {node_id}, which are this node's own"));
        }
    }
}
