//! Connections to the other Regions: their addresses, the channels, and the requests that are forwarded over them.

pub(crate) mod forwarding;
pub(crate) mod peer_addresses;
pub(crate) mod peer_dialer;
pub(crate) mod peer_partitions;

use peer_addresses::PeerAddresses;
use peer_partitions::PeerPartitions;
use std::sync::Arc;

/// What this node knows about the other Regions, apart from the control state.
#[derive(Debug)]
pub(crate) struct Peers {
    /// Where this node reaches them.
    pub(crate) addresses: Arc<PeerAddresses>,
    pub(crate) partitions: Arc<PeerPartitions>,
}
