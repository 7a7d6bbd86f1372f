//! Interfaces that the binary implements for the control log.

use futures::future::BoxFuture;
use kms_core::control::{ControlChange, ControlEffect, ControlState, RestoreMaterial};
use kms_core::recovery::copies::StoredKey;
use kms_service::{KeyRoom, ReplicaReport};
use kms_types::{AccountId, KeyId, RegionName};
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::Channel;

/// Gets every applied entry, in order, after its rows are written. Called on the state machine's task: it must return
/// quickly and must not wait for the control log.
pub trait ControlObserver: Send + Sync + std::fmt::Debug + 'static {
    /// Called after the entry at `index` was applied. Both lists are empty for entries that change nothing.
    fn applied(&self, index: u64, changes: &[ControlChange], effects: &[ControlEffect]);

    /// Called after the whole state was replaced: at the start of the node, or by a snapshot. `index` is the last
    /// applied one.
    fn replaced(&self, index: u64, state: &ControlState);

    /// Called with `true` when the state turns out to have changes that the leader lacks, and with `false` once it is the
    /// leader's. Nothing may be granted by the state in between.
    fn diverged(&self, _has_diverged: bool) {}
}

/// Reaches the other Regions.
pub trait PeerDialer: Send + Sync + std::fmt::Debug + 'static {
    /// Returns a channel that connects on first use and again after a failure, and to that Region only. Called when a
    /// member appears, and again when its address in the control log changes. Until the control log names the members,
    /// `address` is the configured one.
    fn channel(&self, region: &RegionName, address: &str) -> Channel;

    /// Returns a second channel for snapshots, behind which heartbeats and votes must not wait. Its time limits suit a
    /// slow link. Called together with [`PeerDialer::channel`].
    fn snapshot_channel(&self, region: &RegionName, address: &str) -> Channel {
        self.channel(region, address)
    }

    /// Returns a channel to a Region whose connections come from `tunnel`. It must authenticate both ends as a direct
    /// channel does.
    fn relayed_channel(&self, region: &RegionName, tunnel: OpenTunnel) -> Channel;

    /// Returns a number that changes with this node's certificates. Channels from before are replaced, because their
    /// connections keep the former ones.
    fn generation(&self) -> u64 {
        0
    }

    /// Connects to a Region without TLS, for another Region's tunnel.
    fn connect(&self, region: &RegionName, address: &str) -> Connecting;
}

/// A connection that carries bytes in both directions.
pub trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for S {}

/// A connection that is being opened.
pub type Connecting = BoxFuture<'static, io::Result<Box<dyn ByteStream>>>;

/// Opens a connection to one Region through another one.
pub type OpenTunnel = Arc<dyn Fn() -> Connecting + Send + Sync>;

/// Answers what this Region holds.
pub trait LocalReplicas: Send + Sync + std::fmt::Debug + 'static {
    /// Describes the replica of a key in this Region.
    fn report(&self, key_id: &KeyId) -> ReplicaReport;

    /// Holds a place for a replica if the account's quota of keys has one. Returns the room without that replica.
    fn reserve(&self, key_id: KeyId, account: AccountId) -> KeyRoom;

    /// Returns the multi-Region keys held here without their newest material. Called for every probe, so it must be
    /// quick.
    fn missing_material(&self) -> MissingMaterial;

    /// Lists the keys in this Region's store that follow `after`, about 1 MiB of them.
    fn inventory(&self, after: Option<KeyId>, with_single_region: bool) -> InventoryPage;

    /// Returns the command with which this Region confirms what another one's backup adds to a key, or `None` if it does
    /// not. See [`ControlState::confirmation`].
    fn confirmation(&self, _from: &RegionName, _request: RestoreMaterial) -> Option<RestoreMaterial> {
        None
    }

    /// Returns whether this Region has seen signs of an earlier cluster of this installation outside its store, or has yet to
    /// look for them. No cluster is bootstrapped then. Called for every probe, so it must be quick.
    fn prevents_founding(&self) -> bool {
        false
    }

    /// Closes this Region's store for new key material, or opens it again. Ends when no such change is in progress.
    fn set_closed(&self, closed: bool) -> BoxFuture<'_, ()>;
}

/// A part of the keys in a Region's store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InventoryPage {
    /// The keys, by key ID.
    pub keys: Vec<(KeyId, StoredKey)>,
    /// Whether more keys follow.
    pub truncated: bool,
}

/// Keys that a Region holds without their newest material. Cryptography with them fails there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissingMaterial {
    /// Number of keys.
    pub count: u64,
    /// The first of them, at most [`MissingMaterial::KEYS_MAX`].
    pub keys: BTreeSet<KeyId>,
}

impl MissingMaterial {
    /// Most keys that a probe names.
    pub const KEYS_MAX: usize = 100;

    /// Returns whether a key may be among them. With more keys than are named, any key may be.
    #[must_use]
    pub fn may_include(&self, key_id: &KeyId) -> bool {
        self.keys.contains(key_id) || self.count > self.keys.len() as u64
    }
}

/// The Region in a peer's certificate. The TLS layer puts it into the request's extensions; the peer service refuses
/// calls without it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerRegion(pub RegionName);

/// The Region in a peer's revoked certificate, in place of a [`PeerRegion`]. Such a peer can only learn that it is a former
/// member. Otherwise a replaced or removed node that returns would continue to serve its callers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevokedPeer {
    /// The Region.
    pub region: RegionName,
    /// The text with which any other call is refused.
    pub refusal: String,
}
