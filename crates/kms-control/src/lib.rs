//! The control log, which all Regions replicate: openraft over tonic and `kms-store`.
//!
//! [`ControlNode`] is one Region's member of it. No other crate uses openraft; the service sees the ports of
//! `kms-service`. `OVERVIEW.md` beside this crate describes the write flow, the read flow, recovery and failures.
//!
//! Invariants:
//! - A node acknowledges an entry or a vote to others only after the store's barrier has made it durable.
//! - The applied state and its position change in one batch; observers are called afterwards, in order.
//! - A command that this version cannot read halts the node; it is never skipped.
//! - A peer acts for the Region in its certificate and for no other.

mod backlog;
mod bootstrap_id;
mod config;
mod error;
mod links;
mod log_store;
mod marker;
mod members;
mod network;
mod node;
mod owner;
mod ports;
mod server;
mod snapshot;
mod state_machine;
mod stored_level;
mod tunnel;
mod types;
mod wire;

pub use config::{ControlConfig, Member};
pub use error::ControlError;
pub use log_store::{LogStore, time_of_entry};
pub use marker::is_new_copy;
pub use node::inventory::NoAnswer;
pub use node::{
    CommitObstacle, ControlNode, ControlPorts, ControlRole, ControlStatus, Doubt, GiveUpError, Hold, LogPosition,
    MemberPart, MemberStatus, PeerClocks, PeerProbe, StateFault, Survey, SurveyedMember,
};
pub use owner::StoreOwner;
pub use ports::{
    ByteStream, Connecting, ControlObserver, InventoryPage, LocalReplicas, MissingMaterial, OpenTunnel, PeerDialer,
    PeerRegion, RevokedPeer,
};
pub use snapshot::{SnapshotProgress, StoredSnapshot};
pub use state_machine::{SnapshotBuilder, SnapshotData, StateMachine};
pub use stored_level::level_to_migrate;
pub use types::{CommandBytes, MemberNode, OutcomeBytes, Reply, TypeConfig};
