//! `meridian restore`: checks a backup without a cluster, and brings back what a Region has lost.

mod file;
mod plan;
mod sending;
mod survey;

use super::client::Client;
use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::config::read_private_text;
use crate::exit::Failure;
use crate::output::Format;
use anyhow::Context as _;
use clap::Args;
use kms_crypto::BackupIdentity;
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
  meridian restore us-east-1.backup --identity identity.key --to us-east-1  shows the plan, then asks

First rebuild the Region with an empty disk and wait until it is ready: it recovers its multi-Region keys from
the other Regions. The restore then adds what the backup has and the cluster lacks: single-Region keys, versions
of key material, aliases and grants. Keys that were destroyed after the backup are skipped. Backups can be restored
in any order. The plan names what may have been revoked since the backup. Repeat the command after an
interruption: it continues. It ends with 0 only if everything has returned that could.")]
pub(crate) struct RestoreArgs {
    /// The backup.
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
    /// version recorded as deleted when its Region was removed. May be repeated.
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
    let unreadable = || args.file.display().to_string();
    let file = File::open(&args.file).with_context(unreadable)?;
    let survey = Survey::of(BufReader::new(&file), &identity).with_context(unreadable)?;
    let Some(to) = args.to else { return survey.print(args.output) };
    let client = Client::new(args.cluster.find()?)?;
    let region = client.known(&to)?;
    let header = &survey.header;
    if header.region != region || header.cluster_id != *client.cluster_id() {
        let (of, cluster) = (&header.region, &header.cluster_id);
        let text =
            format!("this is a backup of {of} in the cluster {cluster}; if that Region was removed, add it again");
        return Err(Failure::failed(text).into());
    }
    let terms = Terms {
        new_cluster: args.new_cluster,
        keys_only: args.keys_only,
        is_current: false,
        brought_back: args.destroyed.into_iter().collect(),
    };
    let source = || {
        (&file).rewind()?;
        Ok(Box::new(BufReader::new(&file)) as Box<dyn Read>)
    };
    let sending = Sending {
        client: &client,
        region: &region,
        identity: &identity,
        source: &source,
        survey: &survey,
        terms: &terms,
    };
    let runtime = super::runtime()?;
    let plan = runtime.block_on(sending.plan())?;
    if plan.has_work() {
        if !args.yes || args.output == Format::Table {
            plan.print(&survey, &terms, false, args.output)?;
        }
        confirm(&format!("Restore this to {region}?"), args.yes)?;
    }
    let report = if sending.has_steps(&plan) { runtime.block_on(sending.restore(&plan))? } else { plan };
    report.print(&survey, &terms, true, args.output)?;
    Ok(report.outcome()?)
}

fn read_identity(path: &Path) -> anyhow::Result<BackupIdentity> {
    let wrong = |reason: String| Failure::configuration(format!("{}: {reason}", path.display()));
    let text = read_private_text(path).map_err(|problem| wrong(problem.message))?;
    Ok(BackupIdentity::parse(&text).map_err(|error| wrong(error.to_string()))?)
}

fn key_id(text: &str) -> Result<KeyId, String> {
    KeyId::parse(text).map_err(|_invalid| "must be a key ID".to_owned())
}
