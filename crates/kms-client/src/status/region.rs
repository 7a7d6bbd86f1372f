//! What one Region reports about itself. Points in time are milliseconds since 1970.

use super::{FileDifference, Finding, RootKeyChange, VolumeSpace};
use crate::text::non_empty;
use crate::{Doubt, FolderState, RaftRole, Role};
use kms_proto::cluster::v1 as pb;
use serde::Serialize;
use std::collections::BTreeMap;

/// The status of one Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RegionStatus {
    /// The Region's name.
    pub region: String,
    /// What is wrong with it, worst first.
    pub findings: Vec<Finding>,
    /// The further findings that it gets when the upgrade is finished.
    #[serde(skip)]
    pub upcoming_findings: Vec<Finding>,
    /// The cluster's name.
    pub cluster_id: String,
    /// The number of its node.
    pub node_id: u64,
    /// What it does for the cluster.
    pub role: Role,
    /// Its role in the control log.
    pub raft_role: RaftRole,
    /// Its term in the control log.
    pub term: u64,
    /// The leader that it follows; empty if it knows none.
    pub leader_region: String,
    /// The last entry of its log.
    pub last_log_index: u64,
    /// The last entry that it knows to be committed.
    pub committed_index: u64,
    /// The last entry that it has applied.
    pub applied_index: u64,
    /// The last entry in its snapshot.
    pub snapshot_index: u64,
    /// How much of a snapshot it has received; `None` while it receives none.
    pub snapshot_received_bytes: Option<u64>,
    /// The size of that snapshot.
    pub snapshot_total_bytes: Option<u64>,
    /// Time since it heard from a majority; `None` unless it leads.
    pub quorum_ack_ms: Option<u64>,
    /// How often a new group was formed after the loss of a majority.
    pub group_epoch: u64,
    /// Removed or replaced nodes that still count towards a majority. They are not among the peers.
    #[serde(skip)]
    pub former_voters: u64,
    /// The other members, as of its last probes.
    pub peers: Vec<PeerStatus>,
    /// Whether it takes no part in elections yet.
    pub joining: bool,
    /// Why its store is not trusted in elections; `None` if it is.
    pub doubt: Option<Doubt>,
    /// The same reason as text.
    pub doubt_reason: Option<String>,
    /// Whether it has new keys that an operator must confirm.
    pub awaits_trust: bool,
    /// Keys that it holds.
    pub key_count: u64,
    /// Multi-Region keys that it holds.
    pub multi_region_key_count: u64,
    /// Keys that exist only here.
    pub single_region_key_count: u64,
    /// Multi-Region keys in the control log, whether held here or not.
    pub key_set_count: u64,
    /// The fewest reachable Regions that have the newest material of a multi-Region key, and have not disabled it.
    pub least_living_holders: Option<u64>,
    /// Keys whose current material it lacks.
    pub keys_behind: u64,
    /// Those of them that do not wait for an import by their owner.
    pub keys_not_installed: u64,
    /// Keys with a rotation in progress.
    pub keys_staged: u64,
    /// For each Region that it does not reach, the number of keys whose primary Region that is.
    pub keys_by_unreachable_primary: BTreeMap<String, u64>,
    /// Steps that it still has to take for the control log, such as installing material.
    pub pending_steps: u64,
    /// How long it accepts users and roles without confirmation by a majority; `None` on a witness.
    pub identity_lease_ms: Option<u64>,
    /// Time since the last confirmation that it trusts.
    pub identity_confirmed_age_ms: Option<u64>,
    /// Whether it accepts users and roles now.
    pub identity_lease_holds: bool,
    /// What is left of an operator's extension of the lease.
    pub identity_extension_left_ms: Option<u64>,
    /// The accounts in its principals file, ascending.
    #[serde(skip)]
    pub accounts: Vec<String>,
    /// Deletion and expiry dates from a copy of its data directory, which wait for a decision.
    #[serde(rename = "held_dates")]
    pub held_date_count: u64,
    /// Keys that the control log no longer names it for, and that wait for their return or their destruction.
    pub keys_set_aside: u64,
    /// Keys that wait for their deletion.
    pub keys_pending_deletion: u64,
    /// The earliest of these deletions that has a date and is not held.
    pub next_deletion: Option<ScheduledDeletion>,
    /// Its files that are not those of the other Regions, or not its latest.
    pub file_differences: Vec<FileDifference>,
    /// Why files could not be used at the last reload.
    pub reload_faults: Vec<String>,
    /// The identity providers whose keys it cannot fetch or use, with the reasons.
    pub issuer_faults: Vec<String>,
    /// The change of its root key; `None` unless its `node.toml` names a previous one.
    pub root_key_change: Option<RootKeyChange>,
    /// The settings that should be the same in every Region, by their keys in `node.toml`.
    #[serde(skip)]
    pub settings: BTreeMap<String, String>,
    /// When it last started with an empty store; `None` if that was more than 30 days ago.
    pub store_lost_at_ms: Option<u64>,
    /// When the last complete backup of its present store was made.
    pub last_backup_at_ms: Option<u64>,
    /// Keys with material that is on its disk only.
    pub keys_without_backup: Option<u64>,
    /// Its backup folder, if it has one.
    pub backup_folder: Option<BackupFolder>,
    /// The format level that it has applied.
    pub format_level: Option<u32>,
    /// The highest format level that its version reads.
    pub readable_format_level: Option<u32>,
    /// The state of its audit log.
    pub audit: AuditStatus,
    /// The space on its volumes, and on its mirror's.
    pub volumes: Vec<VolumeSpace>,
    /// The version of its program.
    pub version: String,
    /// The commit from which its program was built, if it reports one.
    pub commit: Option<String>,
    /// Time since its start.
    pub uptime_ms: u64,
}

/// Another member, as a Region sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PeerStatus {
    /// The peer's Region.
    pub region: String,
    /// The number of its node.
    pub node_id: u64,
    /// What it does for the cluster.
    pub role: Role,
    /// Whether it votes.
    pub voter: bool,
    /// Whether it answered the last probe, directly or through a relay.
    pub reachable: bool,
    /// Whether it answers only through a third Region.
    pub relayed: bool,
    /// Round trip of the last answered probe.
    pub round_trip_us: u64,
    /// The last entry that it reported as applied.
    pub applied_index: u64,
    /// Time since it last answered; `None` if it never did.
    pub last_seen_ms: Option<u64>,
    /// Whether it takes no part in elections yet.
    pub joining: bool,
    /// Keys whose newest material it lacks.
    pub keys_behind: Option<u64>,
    /// How far its wall clock is ahead, accurate to half the round trip; negative if it is behind.
    pub clock_ahead_ms: Option<i64>,
}

/// The backup folder of a Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BackupFolder {
    /// Its path on the Region's machine.
    pub directory: String,
    /// Whether it has every change.
    pub state: FolderState,
    /// Why the Region refuses new key material.
    pub refusal: Option<String>,
    /// Why the last full backup could not be written.
    pub full_backup_fault: Option<String>,
    /// The generation that this store writes; `None` until the folder has been opened.
    pub generation: Option<String>,
    /// Generations with changes that this store has not merged.
    pub unrestored_generations: Vec<String>,
    /// Generations that another cluster of the same name has written.
    pub foreign_generations: Vec<String>,
    /// Whether the Region merges the folder automatically.
    pub self_restore: bool,
    /// Whether the Region answers with a retryable error for keys and aliases that it does not know.
    pub waits: bool,
    /// The last merge into this store.
    pub last_merge: Option<FolderMerge>,
}

/// The scheduled deletion of a key in one Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ScheduledDeletion {
    /// The key.
    pub key_id: String,
    /// When its waiting period ends, in milliseconds since 1970.
    pub at_ms: u64,
}

/// A merge of a backup folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FolderMerge {
    /// When it ended, in milliseconds since 1970.
    pub at_ms: u64,
    /// What was merged.
    pub summary: String,
    /// What could not be merged.
    pub problems: Vec<String>,
}

/// The audit log of a Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct AuditStatus {
    /// `writing`, `full`, `exhausted` or `device-failed`.
    pub state: String,
    /// Why requests are refused because they cannot be recorded.
    pub refusal: Option<String>,
    /// Records that are not durable yet.
    pub waiting: u64,
    /// Requests that were served without a record and are not covered by a gap record yet.
    pub unrecorded: u64,
    /// The last durable record.
    pub head: AuditHead,
    /// Time since a mirror last had the whole log; `None` if no mirror has ever reported.
    pub mirror_lag_ms: Option<u64>,
    /// When the day's file was last found deleted, renamed or truncated; `None` if not since the node's start.
    pub file_taken_at_ms: Option<u64>,
    /// Whether such a file has taken records with it.
    pub file_lost_records: bool,
}

/// The last durable record of an audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct AuditHead {
    /// Its sequence number.
    pub sequence: u64,
    /// Its hash, in hexadecimal.
    pub hash: String,
}

impl From<pb::StatusResponse> for RegionStatus {
    fn from(status: pb::StatusResponse) -> Self {
        let doubt = non_empty(status.doubt).map(Doubt::from);
        let doubt_reason = doubt.is_some().then_some(status.doubt_reason);
        let verdict = status.verdict.unwrap_or_default();
        let audit = AuditStatus {
            state: status.audit_state,
            refusal: non_empty(status.audit_refusal),
            waiting: status.audit_waiting,
            unrecorded: status.audit_unrecorded,
            head: AuditHead { sequence: status.audit_sequence, hash: status.audit_head_hash },
            mirror_lag_ms: status.audit_mirror_lag_ms,
            file_taken_at_ms: status.audit_file_taken_at_ms,
            file_lost_records: status.audit_file_lost_records,
        };
        Self {
            region: status.region,
            cluster_id: status.cluster_id,
            node_id: status.node_id,
            role: status.role.into(),
            raft_role: status.raft_role.into(),
            term: status.term,
            leader_region: status.leader_region,
            last_log_index: status.last_log_index,
            committed_index: status.committed_index,
            applied_index: status.applied_index,
            snapshot_index: status.snapshot_index,
            snapshot_received_bytes: status.snapshot_received_bytes,
            snapshot_total_bytes: status.snapshot_total_bytes,
            quorum_ack_ms: status.quorum_ack_ms,
            group_epoch: status.group_epoch,
            former_voters: status.former_voters,
            peers: status.peers.into_iter().map(PeerStatus::from).collect(),
            joining: status.joining,
            doubt,
            doubt_reason,
            awaits_trust: status.awaits_trust,
            upcoming_findings: verdict.upcoming_findings.into_iter().map(Finding::from).collect(),
            findings: verdict.findings.into_iter().map(Finding::from).collect(),
            key_count: status.key_count,
            multi_region_key_count: status.multi_region_key_count,
            single_region_key_count: status.single_region_key_count,
            key_set_count: status.key_set_count,
            least_living_holders: status.least_living_holders,
            keys_behind: status.keys_behind,
            keys_not_installed: status.keys_not_installed,
            keys_staged: status.keys_staged,
            keys_by_unreachable_primary: status.keys_by_unreachable_primary.into_iter().collect(),
            pending_steps: status.pending_steps,
            identity_lease_ms: status.identity_lease_ms,
            identity_confirmed_age_ms: status.identity_confirmed_age_ms,
            identity_lease_holds: status.identity_lease_holds,
            identity_extension_left_ms: status.identity_extension_left_ms,
            accounts: status.accounts,
            held_date_count: status.held_date_count,
            keys_set_aside: status.set_aside_count,
            keys_pending_deletion: status.keys_pending_deletion.unwrap_or_default(),
            next_deletion: status.next_deletion.map(|it| ScheduledDeletion { key_id: it.key_id, at_ms: it.at_ms }),
            file_differences: status.file_differences.into_iter().map(FileDifference::from).collect(),
            reload_faults: status.reload_faults,
            issuer_faults: status.issuer_faults,
            root_key_change: RootKeyChange::of(status.root_key_change, status.root_key_fault),
            settings: status.settings.into_iter().collect(),
            store_lost_at_ms: status.store_lost_at_ms,
            last_backup_at_ms: status.last_backup_at_ms,
            keys_without_backup: status.keys_without_backup,
            backup_folder: status.backup_folder.map(BackupFolder::from),
            format_level: status.format_level,
            readable_format_level: status.readable_format_level,
            audit,
            volumes: status.volumes.into_iter().map(VolumeSpace::from).collect(),
            version: status.version,
            commit: non_empty(status.commit),
            uptime_ms: status.uptime_ms,
        }
    }
}

impl From<pb::PeerStatus> for PeerStatus {
    fn from(peer: pb::PeerStatus) -> Self {
        Self {
            region: peer.region,
            node_id: peer.node_id,
            role: peer.role.into(),
            voter: peer.voter,
            reachable: peer.reachable,
            relayed: peer.relayed,
            round_trip_us: peer.round_trip_us,
            applied_index: peer.applied_index,
            last_seen_ms: peer.last_seen_ms,
            joining: peer.joining,
            keys_behind: peer.keys_behind,
            clock_ahead_ms: peer.clock_ahead_ms,
        }
    }
}

impl From<pb::BackupFolderStatus> for BackupFolder {
    fn from(folder: pb::BackupFolderStatus) -> Self {
        Self {
            directory: folder.directory,
            state: folder.state.into(),
            refusal: non_empty(folder.refusal),
            full_backup_fault: non_empty(folder.full_backup_fault),
            generation: non_empty(folder.generation),
            unrestored_generations: folder.unrestored_generations,
            foreign_generations: folder.foreign_generations,
            self_restore: folder.self_restore,
            waits: folder.waits,
            last_merge: folder.last_merge.map(|it| FolderMerge {
                at_ms: it.at_ms,
                summary: it.summary,
                problems: it.problems,
            }),
        }
    }
}
