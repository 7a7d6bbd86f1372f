//! Merges a backup file or a backup folder into its Region. `kms_backup` reads them.
//!
//! The order is that of `kms_core::recovery::restore::Source::batches`. The Region decides about each key, so [`apply`] continues
//! wherever an interrupted one has stopped.

mod findings;
mod folder;
mod founding;
mod sending;

pub use findings::{Findings, Names};
pub use folder::{FolderFacts, folder_status, stop_waiting};
pub use founding::{found_again, unfounded};

use crate::{Client, ClientError, Result};
use kms_backup::{Backup, Folder};
use kms_core::recovery::restore::{Answer, Preference};
use kms_crypto::{BackupIdentity, Entropy};
use kms_proto::cluster::v1::BackupFolderStatus;
use kms_types::{KeyId, RegionName, Timestamp};
use sending::{Agreement, Sending};
use std::collections::{BTreeMap, BTreeSet};

/// What to restore from.
#[derive(Debug)]
pub enum Input {
    /// A file of `meridian backup`.
    File(Box<Backup>),
    /// The Region's files in a folder, and the [`folder_status`] from before they were read.
    Folder(Box<Folder>, Box<BackupFolderStatus>),
}

/// The operator's choices.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The whole cluster was lost and created again, so another cluster has signed the backup.
    pub new_cluster: bool,
    /// Only single-Region keys return, without aliases and grants.
    pub keys_only: bool,
    /// Keys that return although they, or their imported material, count as destroyed.
    pub brought_back: BTreeSet<KeyId>,
    /// How the replicas in the backup and the Region relate, where older data leaves that open.
    pub answers: BTreeMap<KeyId, Answer>,
    /// What wins where older data contradicts the control log.
    pub preference: Option<Preference>,
}

/// What a restore would do.
#[derive(Debug)]
pub struct Plan {
    /// The Region.
    pub region: RegionName,
    /// When the newest source was last written.
    pub written_at: Timestamp,
    /// What changes.
    pub findings: Findings,
    /// What was read, if it is a folder.
    pub folder: Option<FolderFacts>,
    /// The options with which it was made.
    pub options: Options,
    /// Newest first.
    sources: Vec<Source>,
}

/// A backup, and how it relates to the Region.
#[derive(Debug)]
struct Source {
    backup: Backup,
    is_foreign: bool,
    /// Whether the Region's present store has written to it.
    is_current: bool,
    is_folder: bool,
}

/// Asks the Region what a restore would do.
///
/// # Errors
/// Fails when the backup is of another Region or cluster, or the Region has no majority.
pub async fn plan(client: &Client, region: &RegionName, input: Input, options: Options) -> Result<Plan> {
    let (mut sources, mut folder) = match input {
        Input::File(backup) => (
            vec![Source { backup: *backup, is_foreign: options.new_cluster, is_current: false, is_folder: false }],
            None,
        ),
        Input::Folder(folder, status) => {
            let (sources, facts) = folder::sources(client, region, *folder, &status, &options).await?;
            (sources, Some(facts))
        }
    };
    let mut findings = Findings::default();
    for index in 0..sources.len() {
        let Some((source, later)) = sources.get_mut(..=index).and_then(<[_]>::split_last_mut) else { continue };
        let header = &source.backup.signed.header;
        if header.region != *region || header.cluster_id != *client.cluster_id() {
            let (of, cluster) = (&header.region, &header.cluster_id);
            let text =
                format!("this is a backup of {of} in the cluster {cluster}; if that Region was removed, add it again");
            return Err(ClientError::failed(text));
        }
        // The Region compares each source with its store alone, which lacks the tombstones of the others so far.
        later.iter().for_each(|later| source.backup.source.add_removals(&later.backup.source));
        Sending { client, region, source, options: &options, agreed: None }.send(&mut findings).await?;
    }
    for named in options.brought_back.iter().chain(options.answers.keys()) {
        let key_id = named.as_str();
        if options.brought_back.contains(named) && findings.destroyed.contains(key_id) {
            findings
                .obstacles
                .insert(key_id.to_owned(), "a multi-Region key that its owner deleted is never restored".to_owned());
        } else if !findings.mentions(key_id) {
            findings.obstacles.insert(key_id.to_owned(), "it is not among the keys of this restore".to_owned());
        }
    }
    if let Some(folder) = &mut folder {
        folder.check(region, &sources, &findings)?;
    }
    let written_at = sources.iter().map(|it| it.backup.signed.header.origin.taken_at).max().unwrap_or_default();
    Ok(Plan { region: region.clone(), written_at, findings, folder, options, sources })
}

/// Carries out a plan, and returns what has changed. `identity` opens the secrets of access keys.
///
/// # Errors
/// Fails when the Region cannot be reached. A key that it refuses is among the obstacles of the result instead.
pub async fn apply(client: &Client, plan: &Plan, identity: &BackupIdentity, entropy: &dyn Entropy) -> Result<Findings> {
    let (region, options, mut report) = (&plan.region, &plan.options, Findings::default());
    let key = sending::sealing_key(client, region).await?;
    let agreed = Some(Agreement { plan: &plan.findings, key: &key, identity, entropy });
    for source in &plan.sources {
        Sending { client, region, source, options, agreed }.send(&mut report).await?;
    }
    for key_id in &report.returned_late {
        report
            .obstacles
            .insert(key_id.clone(), "it lacks later changes from the folder: repeat the restore".to_owned());
    }
    report.complete_from(&plan.findings);
    let is_complete = report.obstacles.is_empty() && !options.keys_only;
    if let Some(facts) = plan.folder.as_ref().filter(|it| it.has_own_folder && is_complete) {
        folder::confirm(client, region, &plan.sources, facts).await?;
    }
    Ok(report)
}
