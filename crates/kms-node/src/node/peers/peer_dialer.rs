//! Channels to the other Regions over mutual TLS.

use super::peer_addresses::PeerAddresses;
use super::peer_partitions::user_agent;
use crate::config::NodeConfig;
use crate::node::storage::start_reserve::StartReserve;
use crate::tls::NodeTls;
use futures::{FutureExt as _, TryFutureExt as _};
use kms_control::{Connecting, OpenTunnel};
use kms_tls::{AddressLookup, ChannelError, PeerCalls};
use kms_types::RegionName;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::runtime::Handle;
use tonic::transport::{Channel, Endpoint};

/// Prepares channels to the other Regions. They connect when they are used, to the address that counts then.
#[derive(Clone, Debug)]
pub(crate) struct TlsDialer {
    calls: PeerCalls,
    generation: Arc<AtomicU64>,
    addresses: Arc<PeerAddresses>,
    reserve: Arc<StartReserve>,
    /// A channel runs on the runtime that has created it. A caller's request can be the first to need one that Raft uses too.
    runtime: Handle,
}

impl TlsDialer {
    /// Dials as the node with this configuration. The channels run on the current runtime.
    pub(crate) fn new(
        config: &NodeConfig,
        tls: &NodeTls,
        addresses: Arc<PeerAddresses>,
        reserve: Arc<StartReserve>,
    ) -> Self {
        let calls = PeerCalls {
            cluster_id: config.cluster_id.clone(),
            tls: Arc::clone(tls.client()),
            revocations: tls.revocations().clone(),
            user_agent: user_agent(config.partition),
            // A heartbeat is longer than a round trip.
            connect_timeout: kms_tls::CONNECT_TIMEOUT.max(config.raft.heartbeat * 3),
        };
        Self { calls, generation: Arc::clone(tls.generation()), addresses, reserve, runtime: Handle::current() }
    }

    /// Returns the lookup of a Region's address. `recorded` is its address in the control log. While this node waits for
    /// space the address is empty, so that no connection is made.
    fn lookup(&self, region: &RegionName, recorded: &str) -> AddressLookup {
        let (addresses, of, recorded) = (Arc::clone(&self.addresses), region.clone(), recorded.to_owned());
        let reserve = Arc::clone(&self.reserve);
        Arc::new(move || if reserve.is_waiting() { String::new() } else { addresses.address_of(&of, &recorded) })
    }
}

impl kms_control::PeerDialer for TlsDialer {
    fn channel(&self, region: &RegionName, address: &str) -> Channel {
        let _entered = self.runtime.enter();
        or_failing(region, kms_tls::channel(self.lookup(region, address), region, &self.calls))
    }

    fn snapshot_channel(&self, region: &RegionName, address: &str) -> Channel {
        let _entered = self.runtime.enter();
        or_failing(region, kms_tls::snapshot_channel(self.lookup(region, address), region, &self.calls))
    }

    fn relayed_channel(&self, region: &RegionName, tunnel: OpenTunnel) -> Channel {
        let _entered = self.runtime.enter();
        let tunnel: kms_tls::Tunnel = Arc::new(move || tunnel().map_ok(|stream| Box::new(stream) as _).boxed());
        or_failing(region, kms_tls::relayed_channel(tunnel, region, &self.calls))
    }

    fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    fn connect(&self, region: &RegionName, address: &str) -> Connecting {
        kms_tls::connect_for_relay(self.addresses.address_of(region, address))
            .map_ok(|socket| Box::new(socket) as _)
            .boxed()
    }
}

/// Returns the channel, or one on which every call fails if the Region's name cannot be that of a server.
fn or_failing(region: &RegionName, channel: Result<Channel, ChannelError>) -> Channel {
    channel.unwrap_or_else(|error| {
        tracing::error!(%region, %error, "this Region cannot be called");
        Endpoint::from_static("http://unknown.invalid").connect_lazy()
    })
}
