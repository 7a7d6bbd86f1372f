//! `meridian restore`: checks a backup without a cluster, and brings back what a Region has lost.

mod file;
mod folder;
mod plan;
mod sending;
mod survey;

use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::exit::Failure;
use crate::output::Format;
use anyhow::Context as _;
use clap::Args;
use folder::{Folder, InMemory};
use kms_crypto::BackupIdentity;
use kms_node::config::read_private_text;
use kms_types::KeyId;
use sending::{Sending, Terms};
use std::fs::File;
use std::io::{BufReader, Read, Seek as _};
use std::path::{Path, PathBuf};
use survey::Survey;

/// Check a backup, or bring back from it what its Region has lost.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian restore us-east-1.backup --identity identity.key --verify        needs no cluster
  meridian restore us-east-1.backup --identity identity.key --to us-east-1  shows a plan, then asks
  meridian restore /mnt/backup --identity identity.key --to us-east-1       from a backup folder

First rebuild the Region with an empty disk and wait until it is ready: it recovers its multi-Region
keys from the other Regions. The restore then adds what the backup has and the cluster lacks:
single-Region keys, versions of key material, aliases and grants. Keys that were destroyed after the
backup are skipped. Backups can be restored in any order. The plan names what may have been revoked
since the backup. Repeat the command after an interruption: it continues. It ends with 0 only if
everything has returned that could.

A backup folder has every change, so from it keys, aliases and grants return as they were last.")]
pub(crate) struct RestoreArgs {
    /// The backup: a file, or a backup folder.
    file: PathBuf,
    /// File with the recipient's private key.
    #[arg(long, value_name = "FILE")]
    identity: PathBuf,
    /// Read the whole file and report what it has, or the first damage. Changes nothing.
    #[arg(long, conflicts_with_all = ["to", "keys_only", "destroyed", "new_cluster", "yes"])]
    verify: bool,
    /// Region from which the backup is.
    #[arg(long, value_name = "REGION", required_unless_present = "verify")]
    to: Option<String>,
    /// Restore single-Region keys only, without aliases and grants.
    #[arg(long)]
    keys_only: bool,
    /// Bring back a single-Region key although it was destroyed after the backup, or a multi-Region key that an earlier
    /// version recorded as deleted when its Region was removed. Also brings back imported material of a multi-Region
    /// key that the plan skips as deleted. May be repeated.
    #[arg(long, value_name = "KEY-ID", value_parser = key_id)]
    destroyed: Vec<KeyId>,
    /// The whole cluster was lost and created again under its old name. Multi-Region keys, users, roles and
    /// residency rules return too.
    #[arg(long)]
    new_cluster: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

pub(crate) fn run(args: RestoreArgs) -> anyhow::Result<()> {
    let identity = read_identity(&args.identity)?;
    if args.file.is_dir() { from_folder(&args, &identity) } else { from_file(&args, &identity) }
}

fn from_file(args: &RestoreArgs, identity: &BackupIdentity) -> anyhow::Result<()> {
    let unreadable = || args.file.display().to_string();
    let file = File::open(&args.file).with_context(unreadable)?;
    let survey = Survey::of(BufReader::new(&file), identity).with_context(unreadable)?;
    let Some(to) = &args.to else { return survey.print(args.output) };
    let client = args.cluster.connect()?;
    let region = client.known(to)?;
    let header = &survey.header;
    if header.region != region || header.cluster_id != *client.cluster_id() {
        let (of, cluster) = (&header.region, &header.cluster_id);
        let text =
            format!("this is a backup of {of} in the cluster {cluster}; if that Region was removed, add it again");
        return Err(Failure::failed(text).into());
    }
    let source = || {
        (&file).rewind()?;
        Ok(Box::new(BufReader::new(&file)) as Box<dyn Read>)
    };
    let terms = args.terms();
    let sending =
        Sending { client: &client, region: &region, identity, source: &source, survey: &survey, terms: &terms };
    super::runtime()?.block_on(carry_out(args, &sending, None))
}

fn from_folder(args: &RestoreArgs, identity: &BackupIdentity) -> anyhow::Result<()> {
    let Some(to) = &args.to else { return folder::verify(&args.file, identity, args.output) };
    let (client, mut terms) = (args.cluster.connect()?, args.terms());
    let (region, runtime) = (client.known(to)?, super::runtime()?);
    let folder = runtime.block_on(Folder::read(&args.file, identity, &client, &region, &mut terms))?;
    let InMemory { bytes, survey } = folder.backup()?;
    let source = || Ok(Box::new(bytes.as_slice()) as Box<dyn Read>);
    let sending =
        Sending { client: &client, region: &region, identity, source: &source, survey: &survey, terms: &terms };
    runtime.block_on(carry_out(args, &sending, Some(&folder)))
}

/// Shows the plan, asks, restores and reports.
async fn carry_out(args: &RestoreArgs, sending: &Sending<'_>, folder: Option<&Folder<'_>>) -> anyhow::Result<()> {
    let mut plan = sending.plan().await?;
    plan.folder = folder.map(|folder| folder.plan(|key_id| plan.changes(key_id)));
    if plan.has_work() {
        if !args.yes || args.output == Format::Table {
            plan.print(sending.survey, sending.terms, false, args.output)?;
        }
        confirm(&format!("Restore this to {}?", sending.region), args.yes)?;
    }
    let mut report = if sending.has_steps(&plan) { sending.restore(&plan).await? } else { plan };
    if let Some(folder) = folder {
        report.folder = Some(folder.amend(|key_id| report.changes(key_id)).await?);
    }
    report.print(sending.survey, sending.terms, true, args.output)?;
    report.outcome()?;
    match folder {
        Some(folder) => folder.confirm().await,
        None => Ok(()),
    }
}

impl RestoreArgs {
    fn terms(&self) -> Terms {
        Terms {
            new_cluster: self.new_cluster,
            keys_only: self.keys_only,
            is_current: false,
            brought_back: self.destroyed.iter().copied().collect(),
        }
    }
}

fn read_identity(path: &Path) -> anyhow::Result<BackupIdentity> {
    let wrong = |reason: String| Failure::configuration(format!("{}: {reason}", path.display()));
    let text = read_private_text(path).map_err(|problem| wrong(problem.message))?;
    Ok(BackupIdentity::parse(&text).map_err(|error| wrong(error.to_string()))?)
}

fn key_id(text: &str) -> Result<KeyId, String> {
    KeyId::parse(text).map_err(|_invalid| "must be a key ID".to_owned())
}
