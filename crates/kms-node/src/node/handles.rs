//! The running parts of a node, for its listeners, its tasks and operators' calls.

use super::audit::RegionAudit;
use super::audit::store_trouble::StoreTrouble;
use super::backup_folder::BackupFolder;
use super::backups::Backups;
use super::catch_up::CaughtUp;
use super::fingerprints::OwnFingerprints;
use super::identities::KnownPrincipals;
use super::issuers::Issuers;
use super::kek_rotation::KekRotation;
use super::lease::StoredLease;
use super::metrics::CallMetrics;
use super::missing_material::MissingMaterial;
use super::peer_addresses::PeerAddresses;
use super::peer_partitions::PeerPartitions;
use super::reconciler::PendingKeys;
use super::registration::Registration;
use super::review::Review;
use super::root_key_change::RootKeyChange;
use super::set_aside::SetAside;
use super::traces::Traces;
use super::unacknowledged::Unacknowledged;
use crate::config::NodeConfig;
use crate::listen::{Admission, Stopping};
use crate::signatures::RegionSigner;
use crate::tls::NodeTls;
use kms_control::{ControlNode, ControlRole, Doubt, SnapshotProgress};
use kms_core::control::RegionRole;
use kms_service::{CallLog, Clock, Service};
use kms_types::ClusterId;
use parking_lot::Mutex;
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tokio_util::sync::CancellationToken;

#[derive(Debug)]
pub(crate) struct Handles {
    pub(crate) cluster_id: ClusterId,
    pub(crate) node_id: u64,
    /// The configuration in force.
    pub(crate) config: Mutex<Arc<NodeConfig>>,
    /// The commit from which the program was built; empty if unknown.
    pub(crate) commit: &'static str,
    pub(crate) started: Instant,
    pub(crate) service: Arc<Service>,
    pub(crate) control: ControlNode,
    pub(crate) pending: Arc<PendingKeys>,
    pub(crate) clock: Arc<dyn Clock>,
    /// This Region's entry in the list of Regions.
    pub(crate) registration: Registration,
    /// Signs in the name of this Region.
    pub(crate) signer: Arc<RegionSigner>,
    pub(crate) audit: Arc<RegionAudit>,
    /// The requests in work, over both APIs.
    pub(crate) admission: Arc<Admission>,
    /// Whether the node is stopping.
    pub(crate) stopping: Arc<Stopping>,
    pub(crate) keks: Arc<KekRotation>,
    pub(crate) root_key_change: RootKeyChange,
    /// Cancelled when this node has left the cluster and has destroyed its Region KEKs.
    pub(crate) keks_destroyed: CancellationToken,
    /// Until when an operator allows this node to destroy its keys as soon as it is removed.
    pub(crate) may_destroy_until: Mutex<Option<Instant>>,
    /// Keys that wait for their return or their destruction.
    pub(crate) set_aside: SetAside,
    /// The fingerprints of this node's files.
    pub(crate) fingerprints: OwnFingerprints,
    /// The last complete backup.
    pub(crate) backups: Backups,
    /// Absent unless configured.
    pub(crate) backup_folder: Option<Arc<BackupFolder>>,
    /// The directory of principals.
    pub(crate) identity: Arc<KnownPrincipals>,
    /// The keys of identity providers.
    pub(crate) issuers: Arc<Issuers>,
    /// The lease on that directory.
    pub(crate) lease: Arc<StoredLease>,
    /// Whether this Region has caught up with the control log since the start.
    pub(crate) caught_up: CaughtUp,
    /// Compares the store with the control log.
    pub(crate) review: Arc<Review>,
    /// Whether this Region has compared its audit log with the checkpoints in the control log, and declared a loss.
    pub(crate) audit_settled: AtomicBool,
    /// Spans of requests; absent when traces are off.
    pub(crate) traces: Option<Arc<Traces>>,
    /// The fault of the store, if any.
    pub(crate) store_trouble: Arc<StoreTrouble>,
    /// Changes that some Region may not have applied yet.
    pub(crate) unacknowledged: Arc<Unacknowledged>,
    /// Keys of this Region without their newest material.
    pub(crate) missing: Arc<MissingMaterial>,
    /// Where this node reaches the others.
    pub(crate) addresses: Arc<PeerAddresses>,
    /// The partitions of the other Regions.
    pub(crate) partitions: Arc<PeerPartitions>,
    /// The certificates in force.
    pub(crate) tls: Arc<NodeTls>,
    /// Why files could not be read again at the last reload; their former contents are in force.
    pub(crate) reload_faults: Mutex<Vec<String>>,
    /// Records calls in the audit log.
    pub(crate) call_log: Arc<CallLog>,
    /// Counters of gRPC calls.
    pub(crate) calls: CallMetrics,
}

impl Handles {
    /// Counts the keys with material that is on this Region's disk only, and in no backup.
    pub(crate) fn keys_without_backup(&self) -> usize {
        match &self.backup_folder {
            Some(folder) if folder.is_current() => 0,
            Some(_) | None => self.backups.keys_without_backup(self.service.published()),
        }
    }

    /// Returns whether this node only votes and has no keys.
    pub(crate) fn is_witness(&self) -> bool {
        self.registration.role == RegionRole::Witness
    }

    /// Returns the report of a ready Region. It serves its other keys when some lack material.
    pub(crate) fn ready_text(&self) -> String {
        if let Some(doubt) = self.control.doubt() {
            let users = if self.is_witness() { "" } else { ", and users of the directory are refused" };
            return format!("ready, but this Region takes no part in elections{users}: {doubt}\n");
        }
        let missing = self.missing.count().not_installed;
        if missing > 0 {
            return format!("ready, but {missing} multi-Region keys lack their newest material in this Region\n");
        }
        if !self.registration.can_sign(&self.control) {
            let reason = "the other Regions do not accept its signatures until an operator confirms its new keys";
            return format!("ready, but {reason}: see `meridian region trust --help`\n");
        }
        "ready\n".to_owned()
    }

    /// Returns why the Region should not get requests yet; `None` when it is ready.
    pub(crate) fn not_ready(&self) -> Option<Cow<'static, str>> {
        let reason = self.obstacle();
        if reason.is_none() {
            self.partitions.note_ready();
        }
        reason
    }

    fn obstacle(&self) -> Option<Cow<'static, str>> {
        if self.stopping.is_announced() {
            return Some("this node is stopping".into());
        }
        let status = self.control.status();
        if status.doubt == Some(Doubt::Diverged) {
            return Some(format!("this Region is not ready: {}", Doubt::Diverged).into());
        }
        if status.role == ControlRole::Stopped {
            return Some("the control log of this Region has stopped".into());
        }
        if let Some(reason) = self.partitions.disagreement() {
            return Some(reason.into());
        }
        if self.registration.awaits_trust(&self.control) {
            let reason = "this Region has new keys that no operator has confirmed: see `meridian region trust --help`";
            return Some(reason.into());
        }
        let merges = self.backup_folder.as_ref().is_some_and(|folder| folder.delays_start());
        if merges && self.caught_up.is_reviewed() && self.registration.can_sign(&self.control) {
            return Some("this Region merges its backup folder".into());
        }
        if !self.caught_up.is_done() {
            let reason = "this Region catches up with the control log";
            return Some(match status.receiving {
                Some(SnapshotProgress { received, total }) => {
                    format!("{reason}: {received} of {total} bytes of a snapshot have arrived").into()
                }
                None => reason.into(),
            });
        }
        if !self.registration.is_done(&self.control) {
            let reason = "this Region is not in the cluster's list of Regions yet: it waits for a majority of Regions";
            return Some(reason.into());
        }
        if !self.audit_settled.load(Ordering::Acquire) {
            return Some("this Region compares its audit log with the checkpoints in the control log".into());
        }
        self.audit.refusal().or_else(|| self.missing.not_ready()).map(Cow::Borrowed)
    }
}
