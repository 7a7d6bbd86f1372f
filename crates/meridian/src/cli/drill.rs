//! `meridian drill`: causes a disaster under load, leads through the recovery, and judges what clients saw.
//!
//! `load.rs` calls every Region and collects samples; `figures.rs`, `registers.rs` and `verdict.rs` compute from them
//! whether the cluster kept its promises. `stage.rs` prepares a drill and cleans up after it, `fault.rs` causes the
//! disaster, `steps.rs` has what the three drills share. `report.rs`, `page.rs` and `timeline.rs` write the report.

mod console;
mod fault;
mod figures;
mod journal;
mod load;
mod page;
mod region_loss;
mod registers;
mod report;
mod restore;
mod rotation;
mod samples;
mod stage;
mod steps;
mod timeline;
mod users;
mod verdict;
mod verify;

pub(super) use console::check as check_for_console;

use super::cluster::ClusterArgs;
use super::confirm::confirm;
use super::signals;
use crate::exit::Failure;
use crate::output::Format;
use clap::{Args, Subcommand};
use fault::{Cut, Fault};
use kms_node::config::parse_duration;
use kms_types::RegionName;
use region_loss::Scope;
use report::{Conducted, Report};
use restore::single_region::Folder;
use stage::Stage;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Practise a disaster under load, and check that the cluster keeps its promises.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian drill region-loss --key alias/orders --from us-east-1 --to eu-west-1 --report lost-region
  meridian drill region-loss --key alias/orders --from us-east-1 --to eu-west-1 \\
      --cut isolate --all-keys
  meridian drill rotation --key alias/orders
  meridian drill restore --key alias/orders --region eu-west-1
  meridian drill verify lost-region --cluster prod

On a development cluster the drill cuts the Region off itself. On any other it asks the operator to
do so, and waits until the cluster sees it. --principal then names a client certificate that may
encrypt and decrypt with the key, and rotate it. Ctrl-C ends a drill and brings back what it has cut
off.

Every call of a drill is in the audit log. A rotation counts as one of the key's rotations on
demand.

Exit codes: 0 every promise was kept   1 a promise was broken, or the drill could not be completed")]
pub(crate) struct DrillArgs {
    #[command(subcommand)]
    command: DrillCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum DrillCommand {
    /// Lose the primary Region of a key, promote another one, rotate the key, and bring the lost Region back.
    RegionLoss {
        /// The Region to lose, which must be the primary Region of the key.
        #[arg(long, value_name = "REGION")]
        from: String,
        /// The Region to promote.
        #[arg(long, value_name = "REGION")]
        to: String,
        /// How a development cluster loses the Region.
        #[arg(long, value_enum, default_value_t)]
        cut: Cut,
        /// Do not rotate the key.
        #[arg(long)]
        no_rotation: bool,
        /// Move all keys away from the lost Region, as `meridian promote --from` does.
        #[arg(long)]
        all_keys: bool,
        #[command(flatten)]
        settings: Settings,
    },
    /// Rotate a key while all Regions use it.
    Rotation {
        #[command(flatten)]
        settings: Settings,
    },
    /// Lose the disk of a Region, wait until its multi-Region keys are back, and restore the rest from its backup folder.
    Restore {
        /// The Region that loses its disk. Without a backup folder its single-Region keys are lost.
        #[arg(long, value_name = "REGION")]
        region: String,
        /// The Region's backup folder, as this machine sees it, for `meridian restore` [default: the Region restores itself].
        #[arg(long, value_name = "FOLDER", requires = "identity")]
        backup: Option<PathBuf>,
        /// File with the private key of the folder's recipient.
        #[arg(long, value_name = "FILE", requires = "backup")]
        identity: Option<PathBuf>,
        #[command(flatten)]
        settings: Settings,
    },
    /// Check that a saved report is unchanged and signed by a Region. With --cluster, the public keys are those that
    /// most Regions report. Otherwise it needs no running Region.
    Verify {
        /// Directory of the report.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Directory of a development cluster, a node's data_dir, or one with a copy of its witnesses.jsonl [default:
        /// the development cluster that runs at --port].
        #[arg(long, value_name = "DIR", conflicts_with = "cluster")]
        data_dir: Option<PathBuf>,
    },
}

/// What all drills have in common.
#[derive(Clone, Debug, Args)]
struct Settings {
    /// Multi-Region key to use: key ID, key ARN, alias name or alias ARN.
    #[arg(long, value_name = "KEY")]
    key: String,
    /// Longest time for the recovery. If it takes longer, a promise is broken.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = length)]
    within: Duration,
    /// Time under load before anything happens.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = length)]
    measure: Duration,
    /// Callers that use the key, in each Region that holds it. Each makes up to 50 calls per second.
    #[arg(long, value_name = "COUNT", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=100))]
    callers: u32,
    /// Longest wait for each step that an operator takes.
    #[arg(long = "patience", value_name = "TIME", default_value = "10m", value_parser = length)]
    step_timeout: Duration,
    /// Client certificate of the principal that uses the key: NAME.pem, with NAME-key.pem beside it [default: that of
    /// the development cluster].
    #[arg(long, value_name = "FILE")]
    principal: Option<PathBuf>,
    /// Write the report into this directory: drill.json, drill.html and a Region's signature.
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

impl Settings {
    /// Returns how long a step is tried. Longer than it may take, so that the report has the real time.
    fn give_up(&self) -> Duration {
        self.within.saturating_mul(2).max(STEP_TIMEOUT)
    }
}

/// Shortest time after which a step that does not succeed is given up.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

fn length(text: &str) -> Result<Duration, String> {
    parse_duration(text).ok_or_else(|| "must be a length of time such as 500ms, 30s or 2m".to_owned())
}

pub(crate) fn run(args: DrillArgs) -> anyhow::Result<()> {
    let DrillArgs { command, cluster, output } = args;
    let (asked, settings) = match command {
        DrillCommand::Verify { directory, data_dir } => {
            return verify::run(&directory, data_dir.as_deref(), &cluster, output);
        }
        DrillCommand::RegionLoss { from, to, cut, no_rotation, all_keys, settings } => {
            (Asked::RegionLoss { from, to, cut, scope: Scope { is_rotating: !no_rotation, all_keys } }, settings)
        }
        DrillCommand::Rotation { settings } => (Asked::Rotation, settings),
        DrillCommand::Restore { region, backup, identity, settings } => {
            (Asked::Restore { region, folder: backup.zip(identity) }, settings)
        }
    };
    super::runtime()?.block_on(async {
        let stage = Stage::connect(&cluster, &settings).await?;
        let plan = plan(&stage, asked, &settings, &cluster).await?;
        perform(&stage, &plan, &settings, output).await
    })
}

/// A drill as asked for.
enum Asked {
    RegionLoss { from: String, to: String, cut: Cut, scope: Scope },
    Rotation,
    Restore { region: String, folder: Option<(PathBuf, PathBuf)> },
}

/// A drill that the cluster can bear and the operator has agreed to.
enum Plan {
    RegionLoss { fault: Fault, to: RegionName, scope: Scope },
    Rotation,
    Restore { fault: Fault, folder: Option<Folder> },
}

impl Plan {
    const fn name(&self) -> &'static str {
        match self {
            Self::RegionLoss { .. } => "region-loss",
            Self::Rotation => "rotation",
            Self::Restore { .. } => "restore",
        }
    }

    const fn fault(&self) -> Option<&Fault> {
        match self {
            Self::RegionLoss { fault, .. } | Self::Restore { fault, .. } => Some(fault),
            Self::Rotation => None,
        }
    }

    async fn conduct(&self, stage: &Stage, settings: &Settings) -> anyhow::Result<Conducted> {
        match self {
            Self::RegionLoss { fault, to, scope } => region_loss::conduct(stage, fault, to, *scope, settings).await,
            Self::Rotation => Ok(rotation::conduct(stage, settings).await),
            Self::Restore { fault, folder } => restore::conduct(stage, fault, folder.as_ref(), settings).await,
        }
    }
}

/// Checks what was asked for, and asks for confirmation where the drill concerns more than its own key. Changes
/// nothing.
async fn plan(stage: &Stage, asked: Asked, settings: &Settings, cluster: &ClusterArgs) -> anyhow::Result<Plan> {
    let key = &stage.key;
    let is_held = |region: &RegionName| {
        let refused = || Failure::failed(format!("{region} holds no replica of {}", key.id()));
        key.holders.contains(region).then_some(()).ok_or_else(refused)
    };
    let fault = |region: RegionName, cut: Cut| {
        let (development, journal) = (stage.development.clone(), Arc::clone(&stage.journal));
        Fault::new(region, cut, development, settings.step_timeout, journal)
    };
    match asked {
        Asked::Rotation => Ok(Plan::Rotation),
        Asked::RegionLoss { from, to, cut, scope } => {
            let (from, to) = (stage.operator.known(&from)?, stage.operator.known(&to)?);
            if from != key.primary {
                let primary = &key.primary;
                let reason =
                    format!("the primary Region of {} is {primary}, not {from}: use --from {primary}", key.id());
                return Err(Failure::failed(reason).into());
            }
            if from == to {
                return Err(Failure::usage("--from and --to must be different Regions").into());
            }
            is_held(&to)?;
            stage.check_loss_of(&from).await?;
            if stage.development.is_none() {
                let keys = if scope.all_keys { ", and all keys leave it" } else { "" };
                confirm(&format!("Begin a drill in which you cut {from} off from its clients{keys}?"), settings.yes)?;
            }
            Ok(Plan::RegionLoss { fault: fault(from, cut), to, scope })
        }
        Asked::Restore { region, folder } => {
            let region = stage.operator.known(&region)?;
            is_held(&region)?;
            stage.check_loss_of(&region).await?;
            let status = fault::status(&stage.operator, &region).await?.unwrap_or_default();
            let folder = Folder::find(stage, (&region, &status), folder, cluster);
            if let Some(folder) = &folder {
                folder.check(&status).await.map_err(Failure::failed)?;
            }
            let single = status.single_region_key_count;
            if (single > 0 && folder.is_none()) || stage.development.is_none() {
                let fate = if folder.is_some() { "return from the backup folder" } else { "are lost then" };
                let question =
                    format!("Begin a drill in which {region} loses its disk? Its {single} single-Region keys {fate}.");
                confirm(&question, settings.yes)?;
            }
            Ok(Plan::Restore { fault: fault(region, Cut::Kill), folder })
        }
    }
}

/// Conducts a drill, cleans up after it however it ended, and reports.
async fn perform(stage: &Stage, plan: &Plan, settings: &Settings, format: Format) -> anyhow::Result<()> {
    let signals = signals::listen()?;
    let conducted = async {
        stage.set_up().await?;
        Box::pin(plan.conduct(stage, settings)).await
    };
    let conducted = tokio::select! {
        conducted = conducted => conducted,
        never = console::draw(stage, settings.report.as_deref()) => match never {},
        () = signals.shutdown.cancelled() => Err(Failure::failed("the drill was interrupted").into()),
    };
    if let Some(fault) = plan.fault()
        && let Err(error) = fault.clear(&stage.operator).await
    {
        stage.journal.say(&format!("meridian: {} was not brought back: {error:#}", fault.region()));
    }
    stage.load.stop().await;
    stage.journal.end();
    stage.remove_users().await;
    let report = Report::of(plan.name(), stage, conducted?);
    report.print(format)?;
    if let Some(directory) = &settings.report {
        report.save(stage, directory).await?;
    }
    let broken = report.promises.iter().filter(|promise| !promise.kept);
    let broken: Vec<String> =
        broken.map(|promise| format!("broken promise: {}. {}", promise.promise, promise.finding)).collect();
    if broken.is_empty() { Ok(()) } else { Err(Failure::failed(broken.join("\nmeridian: ")).into()) }
}
