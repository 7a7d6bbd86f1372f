//! The running parts of a node, grouped by role. The gRPC services, the operations port and reloads reach all groups. A
//! background task gets only the parts that it uses, in `background.rs`.

use super::audit::RegionAudit;
use super::audit::store_trouble::StoreTrouble;
use super::backups::Backups;
use super::backups::backup_file::BackupSource;
use super::identity::Identity;
use super::key_hierarchy::KeyHierarchy;
use super::keys::Keys;
use super::membership::Membership;
use super::membership::catch_up::CaughtUp;
use super::metrics::CallMetrics;
use super::peers::Peers;
use super::process::Process;
use super::settling::Settling;
use super::storage::start_reserve::StartReserve;
use super::traces::Traces;
use crate::listen::Stopping;
use crate::tls::NodeTls;
use kms_control::ControlNode;
use kms_core::control::RegionRole;
use kms_service::{CallLog, Clock, Service};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Handles {
    pub(crate) service: Arc<Service>,
    pub(crate) control: ControlNode,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) audit: Arc<RegionAudit>,
    /// The certificates in force.
    pub(crate) tls: Arc<NodeTls>,
    /// Whether this Region has caught up with the control log since the start.
    pub(crate) caught_up: Arc<CaughtUp>,
    /// The last steps of the start.
    pub(crate) settling: Settling,
    /// The fault of the store, if any.
    pub(crate) store_trouble: Arc<StoreTrouble>,
    /// The space for a start on a full volume.
    pub(crate) start_reserve: Arc<StartReserve>,

    pub(crate) backups: Backups,
    pub(crate) hierarchy: KeyHierarchy,
    pub(crate) identity: Identity,
    pub(crate) keys: Keys,
    pub(crate) member: Membership,
    pub(crate) peers: Peers,
    pub(crate) process: Process,
    pub(crate) requests: Requests,
}

/// What records and counts requests.
#[derive(Debug)]
pub(crate) struct Requests {
    /// Whether the node is stopping.
    pub(crate) stopping: Arc<Stopping>,
    /// Records calls in the audit log.
    pub(crate) call_log: Arc<CallLog>,
    /// Counters of gRPC calls.
    pub(crate) calls: CallMetrics,
    /// Spans of requests; absent when traces are off.
    pub(crate) traces: Option<Arc<Traces>>,
}

impl Handles {
    /// Returns whether this node only votes and has no keys.
    pub(crate) fn is_witness(&self) -> bool {
        self.member.registration.role == RegionRole::Witness
    }

    /// Returns the parts from which backups are written.
    pub(crate) fn backup_source(&self) -> BackupSource {
        BackupSource {
            cluster_id: self.member.cluster_id.clone(),
            service: Arc::clone(&self.service),
            control: self.control.clone(),
            clock: Arc::clone(&self.clock),
            audit: Arc::clone(&self.audit),
            registration: self.member.registration.clone(),
            history: Arc::clone(&self.backups.made),
            tls: Arc::clone(&self.tls),
        }
    }
}
