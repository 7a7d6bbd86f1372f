//! `meridian region`: the Regions of the cluster, and what belongs to one alone, such as the epochs of its KEK.

mod accept_files;
mod add;
mod extend_lease;
mod held_dates;
mod list;
mod placement;
mod remove;
mod replace;
mod restored;
mod sealing_key;
mod set_aside;
mod stop_waiting;

pub(crate) use restored::accept_copied_cluster;

use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::output::{self, Format};
use clap::{Args, Subcommand};
use kms_client::Client;
use kms_client::text::time;
use kms_proto::cluster::v1::{DescribeKeksRequest, DescribeKeksResponse, RotateKekRequest};
use kms_types::RegionName;
use serde_json::{Value, json};
use std::time::Duration;

/// Time between two polls of a rotation in progress.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// Polls between two lines of progress.
const POLLS_PER_LINE: u32 = 50;

/// Add, replace and remove Regions, rotate the Region KEK, and confirm a Region's new keys.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian region list                               the members of the cluster
  meridian region add sa-east-1                      add a Region to a development cluster
  meridian region add sa-east-1=10.3.0.1 --cluster prod/cluster.toml
  meridian region remove sa-east-1 --plan            what the removal would mean for each key
  meridian region keks                               the epochs of the Region KEK, in every Region
  meridian region rotate-kek eu-west-1               begin a new epoch; the old one ends a day later
  meridian region rotate-kek eu-west-1 --destroy-old destroy it as soon as everything is re-wrapped
  meridian region trust eu-west-1                    confirm new keys after the loss of the disk
  meridian region accept-restored                    start a cluster from copied data directories
  meridian region held-dates eu-west-1               deletions and expiries from a copied directory
  meridian region extend-lease eu-west-1 --for 8h    accept users and roles during a long outage

The Region KEK wraps all key material in a Region's store. Once the epoch that wrapped a deleted key
is destroyed, the key cannot be recovered, not even with the disk and the root key. Each Region also
rotates by schedule ([region_kek] rotation_days in node.toml). Requests continue during a rotation.")]
pub(crate) struct RegionArgs {
    #[command(subcommand)]
    command: RegionCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum RegionCommand {
    /// List the members of the cluster: where they are, how far, and what they hold.
    #[command(after_help = "Examples:
  meridian region list --cluster prod")]
    List,
    #[command(after_help = "Examples:
  meridian region add sa-east-1=kms-sae1.example.net --systemd --no-wait --cluster prod
  meridian region add eu-north-1=kms-eun1.example.net --witness --cluster prod")]
    Add(add::AddArgs),
    #[command(after_help = "Examples:
  meridian region replace eu-west-1 --plan --cluster prod
  meridian region replace eu-west-1=kms-euw1b.example.net --systemd --no-wait --cluster prod")]
    Replace(replace::ReplaceArgs),
    #[command(after_help = "Examples:
  meridian region remove sa-east-1 --plan --cluster prod
  meridian region remove sa-east-1 --to eu-west-1 --cluster prod")]
    Remove(remove::RemoveArgs),
    /// Show the epochs of the Region KEK.
    #[command(after_help = "Examples:
  meridian region keks eu-west-1 --cluster prod")]
    Keks {
        /// Region [default: all Regions].
        region: Option<String>,
    },
    /// Show the fingerprint of a Region's sealing and signing key, of new ones that wait for confirmation, and when the
    /// Region last lost its store.
    #[command(after_help = "Examples:
  meridian region sealing-key eu-west-1 --cluster prod")]
    SealingKey {
        /// Region.
        region: String,
    },
    /// Confirm the new sealing and signing key of a Region that lost both its disk and its root key.
    ///
    /// Until then nothing is sealed to the Region, and its signatures under the audit log are invalid: a stolen
    /// certificate would otherwise be enough to collect every key, and to forge the log.
    /// Compare the fingerprint with the one in the log of the Region's own node.
    #[command(after_help = "Examples:
  meridian region trust eu-west-1 --cluster prod")]
    Trust {
        /// Region.
        region: String,
        /// Fingerprint of the new keys, from the log of the Region's own node.
        #[arg(long)]
        fingerprint: Option<String>,
        /// Do not ask for confirmation.
        #[arg(long, requires = "fingerprint")]
        yes: bool,
    },
    /// Trust data directories that were restored from copies, in a cluster that was restored as a whole.
    ///
    /// A Region whose data directory is a copy does not vote until a leader has brought it up to date. If a majority
    /// was restored, there is no leader until this command. All changes after the copies are lost, such as changes of
    /// keys and the disabling of users. Older data can overwrite newer data of another Region, so first start every
    /// Region that was not restored.
    #[command(after_help = "Examples:
  meridian region accept-restored --cluster prod")]
    AcceptRestored {
        /// Regions [default: all whose store may be rolled back].
        regions: Vec<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    #[command(after_help = "Examples:
  meridian region extend-lease eu-west-1 --for 8h --cluster prod")]
    ExtendLease(extend_lease::ExtendLeaseArgs),
    #[command(after_help = "Examples:
  meridian region held-dates eu-west-1 --cluster prod
  meridian region held-dates eu-west-1 --discard --cluster prod")]
    HeldDates(held_dates::HeldDatesArgs),
    #[command(after_help = "Examples:
  meridian region set-aside eu-west-1 --cluster prod
  meridian region set-aside eu-west-1 --return --cluster prod")]
    SetAside(set_aside::SetAsideArgs),
    #[command(after_help = "Examples:
  meridian region stop-waiting eu-west-1 --cluster prod")]
    StopWaiting(stop_waiting::StopWaitingArgs),
    AcceptFiles(accept_files::AcceptFilesArgs),
    /// Begin a new epoch of the Region KEK and wait until everything is re-wrapped.
    #[command(after_help = "Examples:
  meridian region rotate-kek eu-west-1 --destroy-old --cluster prod")]
    RotateKek {
        /// Region.
        region: String,
        /// Destroy the old epochs immediately after that. Earlier import and grant tokens become invalid.
        #[arg(long)]
        destroy_old: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) fn run(args: RegionArgs) -> anyhow::Result<()> {
    let connect = || args.cluster.connect();
    let runtime = super::runtime()?;
    match args.command {
        RegionCommand::List => runtime.block_on(list::run(&connect()?, args.output)),
        RegionCommand::Add(add) => runtime.block_on(add::run(&args.cluster, add, args.output)),
        RegionCommand::Replace(replace) => runtime.block_on(replace::run(&args.cluster, replace, args.output)),
        RegionCommand::Remove(remove) => runtime.block_on(remove::run(&args.cluster, remove, args.output)),
        RegionCommand::Keks { region } => {
            let client = connect()?;
            let regions = match region {
                Some(region) => vec![client.known(&region)?],
                None => client.regions().cloned().collect(),
            };
            runtime.block_on(show(&client, &regions, args.output))
        }
        RegionCommand::SealingKey { region } => {
            let client = connect()?;
            let region = client.known(&region)?;
            runtime.block_on(sealing_key::show(&client, &region, args.output))
        }
        RegionCommand::Trust { region, fingerprint, yes } => {
            let client = connect()?;
            let region = client.known(&region)?;
            runtime.block_on(sealing_key::trust(&client, &region, fingerprint.as_deref(), yes, args.output))
        }
        RegionCommand::AcceptRestored { regions, yes } => {
            let client = connect()?;
            let named = regions.iter().map(|region| client.known(region)).collect::<Result<Vec<_>, _>>()?;
            let regions = if named.is_empty() { client.regions().cloned().collect() } else { named };
            runtime.block_on(restored::accept(&client, &regions, yes, args.output))
        }
        RegionCommand::ExtendLease(extend) => runtime.block_on(extend_lease::run(&connect()?, &extend, args.output)),
        RegionCommand::SetAside(keys) => runtime.block_on(set_aside::run(&connect()?, &keys, args.output)),
        RegionCommand::HeldDates(held) => runtime.block_on(held_dates::run(&connect()?, &held, args.output)),
        RegionCommand::AcceptFiles(accept) => runtime.block_on(accept_files::run(&connect()?, &accept, args.output)),
        RegionCommand::StopWaiting(stop) => runtime.block_on(stop_waiting::run(&connect()?, &stop, args.output)),
        RegionCommand::RotateKek { region, destroy_old, yes } => {
            let client = connect()?;
            let region = client.known(&region)?;
            if destroy_old {
                let question = format!("Destroy the old Region KEK of {region} and the tokens made under it?");
                confirm(&question, yes)?;
            }
            runtime.block_on(rotate(&client, &region, destroy_old, args.output))
        }
    }
}

async fn describe(client: &Client, region: &RegionName) -> anyhow::Result<DescribeKeksResponse> {
    let mut keys = client.region_keys(region)?;
    Ok(client.ask(region, keys.describe_keks(DescribeKeksRequest {})).await?)
}

async fn show(client: &Client, regions: &[RegionName], format: Format) -> anyhow::Result<()> {
    let (mut answers, mut failure) = (Vec::new(), None);
    for region in regions {
        match describe(client, region).await {
            Ok(answer) => answers.push((region, answer)),
            Err(error) => {
                output::note(format_args!("meridian: {error}"));
                failure = failure.or(Some(error));
            }
        }
    }
    match format {
        Format::Json => output::json(&answers.iter().map(|(region, keks)| as_json(region, keks)).collect::<Vec<_>>())?,
        Format::Table => {
            let rows = answers.iter().flat_map(|(region, keks)| {
                keks.epochs.iter().enumerate().map(move |(index, epoch)| {
                    let newest = index + 1 == keks.epochs.len();
                    let state = match (newest, keks.unfinished) {
                        (true, _) => "wraps",
                        (false, true) => "being replaced",
                        (false, false) => "waits for its end",
                    };
                    let next = keks.next_rotation_ms.filter(|_| newest).map_or_else(|| "-".to_owned(), time);
                    let began = epoch.began_at_ms.map_or_else(|| "-".to_owned(), time);
                    vec![region.to_string(), epoch.epoch.to_string(), state.to_owned(), began, next]
                })
            });
            output::line(output::table(&["REGION", "EPOCH", "STATE", "BEGAN", "NEXT EPOCH"], rows));
        }
    }
    failure.map_or(Ok(()), Err)
}

async fn rotate(client: &Client, region: &RegionName, destroy_old: bool, format: Format) -> anyhow::Result<()> {
    let mut keys = client.region_keys(region)?;
    let request = RotateKekRequest { destroy_at_once: destroy_old };
    let begun = client.change(region, keys.rotate_kek(request)).await?;
    let mut polls = 0_u32;
    let keks = loop {
        let keks = describe(client, region).await?;
        if !(keks.unfinished || destroy_old && keks.epochs.len() > 1) {
            break keks;
        }
        polls = polls.saturating_add(1);
        if polls.is_multiple_of(POLLS_PER_LINE) {
            output::note(format_args!("{} key materials re-wrapped so far …", keks.rewrapped));
        }
        tokio::time::sleep(LOOK_PAUSE).await;
    };
    match format {
        Format::Json => output::json(&as_json(region, &keks)),
        Format::Table => {
            let old = if destroy_old { "older ones are destroyed" } else { "older ones are destroyed in a day" };
            output::line(format_args!(
                "Everything in {region} is wrapped under epoch {} of its Region KEK; {old}.",
                begun.epoch
            ));
            Ok(())
        }
    }
}

fn as_json(region: &RegionName, keks: &DescribeKeksResponse) -> Value {
    json!({
        "region": region.as_str(),
        "epochs": keks.epochs.iter().map(|epoch| json!({
            "epoch": epoch.epoch,
            "began_at": epoch.began_at_ms.map(time),
        })).collect::<Vec<_>>(),
        "unfinished": keks.unfinished,
        "rewrapped": keks.rewrapped,
        "next_epoch_at": keks.next_rotation_ms.map(time),
    })
}
