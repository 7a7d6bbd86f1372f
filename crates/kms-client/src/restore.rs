//! Merges a backup file or a backup folder into its Region. `kms_backup` reads them.
//!
//! The order is that of `kms_core::recovery::restore::Source::batches`. The Region decides about each key, so [`apply`] continues
//! wherever an interrupted one has stopped.

mod bootstrap;
mod clusters;
mod findings;
mod folder;
mod sending;

pub use bootstrap::{found_again, unbootstrapped};
pub use clusters::{Choice, FoundCluster, clusters_in};
pub use findings::{Findings, Names};
pub use folder::{FolderFacts, folder_status, stop_waiting};

use crate::{Client, ClientError, Result};
use kms_backup::{Backup, Folder};
use kms_core::control::ShortKeyId;
use kms_core::recovery::restore::{Answer, Preference};
use kms_core::verdict::Finding;
use kms_crypto::{BackupIdentity, Entropy};
use kms_proto::cluster::v1::BackupFolderStatus;
use kms_types::{KeyId, RegionName, Timestamp};
use sending::{Agreement, Sending};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Longest time that a Region needs to notice that a restore has completed it, and the pause between two questions.
const NOTICE_TIME: Duration = Duration::from_secs(4);
const NOTICE_PAUSE: Duration = Duration::from_millis(100);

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
    /// The lost cluster, by one of its signing keys. Needed if a folder has several.
    pub source_cluster: Option<ShortKeyId>,
    /// The backup is merged although the cluster was restored from another lost one.
    pub second_cluster: bool,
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
    /// When the source was last written. If it is of a lost cluster, the new cluster's files do not count.
    pub written_at: Timestamp,
    /// Whether the Region was `incomplete` when it wrote the source. Such a source ends no wait.
    pub is_partial: bool,
    /// What changes.
    pub findings: Findings,
    /// What was read, if it is a folder.
    pub folder: Option<FolderFacts>,
    /// The options with which it was made.
    pub options: Options,
    /// The Regions of the lost cluster; empty unless its whole state is restored.
    pub lost_regions: BTreeSet<RegionName>,
    /// Those of them that the new cluster does not have.
    pub absent_regions: BTreeSet<RegionName>,
    /// Newest first.
    sources: Vec<Source>,
}

/// A backup, and how it relates to the Region.
#[derive(Debug)]
struct Source {
    backup: Backup,
    is_foreign: bool,
    /// Whether a plan has shown that it has no key, user or role of the cluster.
    is_unrelated: bool,
    /// Whether the Region's present store has written to it.
    is_current: bool,
    is_folder: bool,
}

/// Asks the Region what a restore would do.
///
/// # Errors
/// Fails when the backup is of another Region or cluster, or the Region has no majority.
pub async fn plan(client: &Client, region: &RegionName, input: Input, options: Options) -> Result<Plan> {
    // An unsupported version would ignore some of the options.
    client.check_version(region).await?;

    let (mut sources, mut folder) = match input {
        Input::File(backup) => {
            let cluster = backup.signed.header.cluster(&backup.signed.end.signing_key_id);
            if let Some(named) = options.source_cluster.filter(|named| !cluster.0.contains(named)) {
                return Err(ClientError::failed(format!("this is not a backup of the cluster {named}")));
            }
            (
                vec![Source {
                    backup: *backup,
                    is_foreign: options.new_cluster,
                    is_unrelated: false,
                    is_current: false,
                    is_folder: false,
                }],
                None,
            )
        }
        Input::Folder(folder, status) => {
            let (sources, facts) = folder::sources(client, region, *folder, &status, &options).await?;
            (sources, Some(facts))
        }
    };

    let mut findings = compare(client, region, &mut sources, &options).await?;
    if options.second_cluster && !findings.has_own_items {
        sources.iter_mut().for_each(|source| source.is_unrelated = true);
        findings = compare(client, region, &mut sources, &options).await?;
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

    let has_lost_cluster = sources.iter().any(|source| source.is_foreign);
    let dated = sources.iter().filter(|source| source.is_foreign == has_lost_cluster);
    let written_at = dated.map(|source| source.backup.signed.header.origin.taken_at).max().unwrap_or_default();
    let is_partial = match &folder {
        Some(folder) => folder.is_partial,
        None => sources.iter().any(|source| source.backup.signed.header.is_partial),
    };

    let newest_lost = sources.iter().find(|source| source.is_foreign && !options.keys_only);
    let lost_regions = newest_lost.map(|source| clusters::regions_of(&source.backup)).unwrap_or_default();
    let absent_regions = lost_regions.iter().filter(|lost| client.regions().all(|own| own != *lost)).cloned().collect();
    Ok(Plan {
        region: region.clone(),
        written_at,
        is_partial,
        findings,
        folder,
        options,
        lost_regions,
        absent_regions,
        sources,
    })
}

/// Lets the Region compare each source with its state.
async fn compare(client: &Client, region: &RegionName, sources: &mut [Source], options: &Options) -> Result<Findings> {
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
        Sending { client, region, source, options, agreed: None }.send(&mut findings).await?;
    }
    Ok(findings)
}

/// Carries out a plan, and returns what has changed. `identity` opens the secrets of access keys.
///
/// # Errors
/// Fails when the Region cannot be reached. A key that it refuses is among the obstacles of the result instead.
pub async fn apply(client: &Client, plan: &Plan, identity: &BackupIdentity, entropy: &dyn Entropy) -> Result<Findings> {
    let (region, options, mut report) = (&plan.region, &plan.options, Findings::default());
    let key = sending::sealing_key(client, region).await?;
    let agreed = Some(Agreement { plan: &plan.findings, key: &key, identity, entropy });
    let newest_lost = plan.sources.iter().find(|source| source.is_foreign && !options.keys_only);
    let lost_cluster = newest_lost.map(|source| Sending { client, region, source, options, agreed });

    if let Some(lost_cluster) = &lost_cluster {
        lost_cluster.record(&plan.lost_regions, false).await?;
    }
    for source in &plan.sources {
        Sending { client, region, source, options, agreed }.send(&mut report).await?;
    }
    for key_id in &report.returned_late {
        report
            .obstacles
            .insert(key_id.clone(), "it lacks later changes from the folder: repeat the restore".to_owned());
    }
    report.complete_from(&plan.findings);
    if !report.obstacles.is_empty() || options.keys_only {
        return Ok(report);
    }

    let lacks_files = |facts: &FolderFacts| !facts.damage.is_empty() || !facts.locked.is_empty();
    let is_whole = !plan.is_partial && !plan.folder.as_ref().is_some_and(lacks_files);
    if let Some(lost_cluster) = lost_cluster
        && is_whole
    {
        lost_cluster.record(&plan.lost_regions, true).await?;
    }
    folder::confirm(client, region, &plan.sources, plan.folder.as_ref()).await?;
    Ok(report)
}

/// Returns what a Region still lacks after a restore, as its finding `incomplete`; `None` if it is complete.
///
/// # Errors
/// Fails when the Region cannot be reached.
pub async fn remaining_lack(client: &Client, region: &RegionName) -> Result<Option<crate::status::Finding>> {
    let deadline = Instant::now() + NOTICE_TIME;
    loop {
        let findings = client.status_of(region).await?.findings;
        let lack = findings.into_iter().find(|finding| finding.name == Finding::INCOMPLETE);
        if lack.is_none() || Instant::now() >= deadline {
            return Ok(lack);
        }
        tokio::time::sleep(NOTICE_PAUSE).await;
    }
}
