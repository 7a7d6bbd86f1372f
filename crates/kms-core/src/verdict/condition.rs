//! The facts about a Region from which its findings follow. The default is a healthy Region.

use crate::control::{FileKind, FormatLevel};
use kms_types::KeyId;
use std::collections::BTreeSet;

/// What a Region knows about itself at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// Its name.
    pub region: String,
    /// Whether its node has begun to stop.
    pub is_stopping: bool,
    /// Whether a fault has stopped its control log.
    pub is_log_stopped: bool,
    /// How its partition differs from that of the other Regions.
    pub partition_fault: Option<String>,
    /// The Regions that it refuses, because they belong to another bootstrap.
    pub of_other_bootstrap: Vec<String>,
    /// The Regions in whose name a second node calls it.
    pub cloned_regions: Vec<String>,
    /// The format level of its data, if that is below the floor although it has caught up.
    pub migrates_from: Option<FormatLevel>,
    /// Why it takes no part in elections.
    pub distrust: Option<Distrust>,
    /// Why it can make no shared change.
    pub commit_obstacle: Option<Obstacle>,
    /// Whether it has started on a full volume, and stays apart from the other Regions.
    pub waits_for_space: bool,
    /// The Regions whose control states differed at its latest comparison.
    pub differing_states: Option<DifferingStates>,
    /// Whether the other Regions accept its keys.
    pub trust: Trust,
    /// The first step of a start that it has not completed.
    pub start: Option<Start>,
    /// Why it cannot record requests.
    pub audit_refusal: Option<String>,
    /// The listeners whose certificates have expired.
    pub expired_certificates: Vec<Listener>,
    /// The host of `api.url`, if clients get the API's own certificate there and it lacks that name.
    pub uncertified_api_host: Option<String>,
    /// Multi-Region keys whose newest material it should have installed by now.
    pub keys_without_material: u64,
    /// Whether it has not tried to install them yet, or has no usable multi-Region key at all.
    pub has_too_little_material: bool,
    /// See [`crate::recovery::legacy::presumed_expiries`].
    pub presumed_expiries: BTreeSet<KeyId>,
    /// How its wall clock differs from others by more than a signature allows, and whether a majority contradicts it.
    pub wrong_clock: Option<(String, bool)>,
    /// Whether its lease on the directory of principals has expired.
    pub is_lease_over: bool,
    /// Whether it is of little use without that directory: it has no other principals, or an external key store.
    pub needs_directory: bool,
    /// The changes that the control log knows of, and that its store lacks.
    pub missing: Option<Missing>,
    /// Whether its store is [stale](crate::recovery::stale), so that it serves no key.
    pub is_stale: bool,
    /// Whether its cluster was restored from a lost one that had this Region, and the Region itself was not.
    pub awaits_restore: bool,
    /// The changes that its backups have, and that the control log has lost.
    pub lost_changes: Vec<String>,
    /// The roles that every customer of a shared issuer can assume: each ARN, and the condition key that it does not test.
    pub open_roles: Vec<(String, String)>,
    /// Whether the cluster has an audit mirror that has never fetched this node's log.
    pub lacks_mirror: bool,
    /// The formatted time since which no mirror has its audit records, if that is over a day ago and a mirror is required.
    pub without_mirror_since: Option<String>,
    /// Why it is not backed up, if a backup is required.
    pub backup_gap: Option<BackupGap>,
    /// Why the node does not archive or delete old audit records.
    pub retention_failure: Option<String>,
    /// Why the mirror of its audit log does not.
    pub mirror_retention_failure: Option<String>,
    /// Its backup folder.
    pub folder: Option<Folder>,
    /// Whether it uses a root key that it has replaced.
    pub has_former_root_key: bool,
    /// The other kinds of file of which it uses one that it has replaced.
    pub former_files: Vec<FileKind>,
    /// Its files with a secret that was withdrawn.
    pub outdated_files: BTreeSet<FileKind>,
}

/// Why a Region is not backed up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupGap {
    /// It has no backup folder.
    NoFolder,
    /// Its backup folder has this path, and would be lost together with its data.
    OnDataFileSystem(String),
    /// Its backup folder has this path, and would be lost together with its container.
    InContainer(String),
    /// Its backup folder has this path, and would be empty after a restart of the machine.
    InMemory(String),
}

/// What keeps a Region from committing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obstacle {
    /// The Region that leads or has led last.
    pub leader: Option<String>,
    /// The links that cause it, each from the Region that opens connections to the one that should accept them.
    pub broken_links: Vec<(String, String)>,
    /// Whether the links seem to work, and the Region does not get the leader's entries.
    pub is_left_behind: bool,
}

/// Control states that differ after the same entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DifferingStates {
    /// The Regions that differ from the majority; all that were compared if there is none.
    pub regions: Vec<String>,
    /// Whether a majority has the same state, which the others then take.
    pub has_majority: bool,
}

/// A listener for callers that has a certificate of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// The AWS API.
    Api,
    /// The external key store.
    ExternalKeyStore,
}

/// Why a Region takes no part in elections. The texts are reasons for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Distrust {
    /// It has just started.
    Joining,
    /// Its disk is new.
    NewDisk(String),
    /// Its store may be an older copy.
    OlderStore(String),
    /// Its control state differs from the majority's.
    StateDiffers(String),
    /// It has applied changes that the leader lacks.
    Diverged(String),
}

/// Whether the other Regions accept a Region's keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// They do.
    #[default]
    Confirmed,
    /// They refuse its signatures until an operator confirms its key.
    NewSigningKey,
    /// They seal nothing to it until an operator confirms its key.
    NewSealingKey,
}

/// A step of a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The Region merges its backup folder.
    Merging,
    /// It catches up with the control log, perhaps with the received and the total bytes of a snapshot.
    CatchingUp(Option<(u64, u64)>),
    /// The control log does not have its keys.
    Unregistered,
    /// It has a new disk, and cannot put its new keys on record during a migration.
    AwaitingMigration,
    /// It compares its audit log with the checkpoints.
    CheckingAudit,
    /// It serves, and a majority lets it finish its start within moments. The text says what it does.
    Settling(&'static str),
    /// It serves, but has not compared its store with the control log.
    Unreviewed,
    /// It serves, but has not read its backup folder.
    FolderUnread,
}

/// The period in which the changes were made that a store lacks, as formatted times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The store has the changes before this time.
    pub from: String,
    /// The time of the last change that it lacks.
    pub until: String,
}

/// What a Region knows about its backup folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Folder {
    /// Its path.
    pub directory: String,
    /// Whether the store is empty, the cluster unknown, and the folder has files of this installation.
    pub prevents_founding: bool,
    /// Why changes cannot be written to it.
    pub write_fault: Option<String>,
    /// Why the last full backup could not be written.
    pub full_backup_fault: Option<String>,
    /// Why a file that the store lacks cannot be read.
    pub read_fault: Option<String>,
    /// Why old files could not be removed.
    pub removal_fault: Option<String>,
    /// See [`crate::recovery::backup_folder::Evidence::lacks_changes`].
    pub lacks_changes: bool,
    /// Whether callers get a retryable error for what the Region does not know.
    pub waits: bool,
    /// Whether it has files of this cluster that the store lacks.
    pub has_unmerged_files: bool,
    /// Whether it has files of a lost cluster: one that this installation had bootstrapped before, or that this one is
    /// restored from.
    pub has_lost_cluster: bool,
    /// Generations that another node with the Region's keys has begun while this one was writing the folder.
    pub of_second_writer: Vec<String>,
    /// Generations that another cluster of the same name has begun after this Region.
    pub of_later_cluster: Vec<String>,
}
