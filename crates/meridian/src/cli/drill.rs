//! `meridian drill`: the arguments of `kms-drill`, its question and its exit code.

mod host;
mod shell;
mod show;
mod verify;

pub(super) use verify::for_console as check_for_console;

use super::cluster::{ClusterArgs, principal_files};
use super::confirm::confirm;
use super::signals;
use super::time;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::{Args, Subcommand, ValueEnum};
use host::Program;
use kms_client::Cluster;
use kms_console::DRILL_CHART;
use kms_dev::scenario::Probe;
use kms_dev::{backups, runtime_file};
use kms_drill::journal::Watcher;
use kms_drill::{Asked, Backup, Commands, Drill, Loss, Scope};
use kms_types::RegionName;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Longest outage. A drill keeps a sample of every call in memory.
const HOLD_MAX: Duration = Duration::from_secs(3_600);
/// The defaults of `--patience`.
const PATIENCE_WITH_PERSON: Duration = Duration::from_secs(600);
const PATIENCE_WITH_COMMAND: Duration = Duration::from_secs(120);

/// Practise a disaster under load, and check that the cluster recovers.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian drill region-loss --from us-east-1 --to eu-west-1 --fail-back --report lost-region
  meridian drill region-loss --from us-east-1 --to eu-west-1 --key alias/orders \\
      --cut pause --hold 5m --all-keys
  meridian drill region-loss --from us-east-1 --to eu-west-1 --cluster prod --yes \\
      --cut-command ./cut --heal-command ./heal --probe http://shop.example.net/orders
  meridian drill rotation --key alias/orders
  meridian drill restore --region eu-west-1
  meridian drill verify lost-region --cluster prod

A drill needs the permission `failover`, or `admin` with --backup. On a development cluster it cuts
the Region off itself. On any other it runs your commands, or asks you and waits until the cluster
sees the outage. Ctrl-C ends a drill and brings back what it has cut off.

Exit codes: 0 no check and no probe failed   1 otherwise, or it could not be completed")]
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
        #[command(flatten)]
        loss: LossArgs,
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
        /// The Region that loses its disk, with its audit log. Without a backup folder its single-Region keys are lost.
        #[arg(long, value_name = "REGION")]
        region: String,
        /// The Region's backup folder, as this machine sees it, for `meridian restore` [default: the Region restores itself].
        #[arg(long, value_name = "DIR", requires = "identity")]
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

/// The options of `region-loss`.
#[derive(Debug, Args)]
struct LossArgs {
    /// The Region to lose. With --key it must be the primary Region of that key.
    #[arg(long, value_name = "REGION")]
    from: String,
    /// The Region to promote.
    #[arg(long, value_name = "REGION")]
    to: String,
    /// How the Region is lost.
    #[arg(long, value_enum, default_value_t)]
    cut: Cut,
    /// A line for the shell that causes the outage.
    #[arg(long, value_name = "COMMAND", requires = "heal_command", conflicts_with = "cut", value_parser = command)]
    cut_command: Option<String>,
    /// A line for the shell that ends it. Once the cut has begun, it runs however the drill ends.
    #[arg(long, value_name = "COMMAND", requires = "cut_command", value_parser = command)]
    heal_command: Option<String>,
    /// Ask an application again and again whether it serves: a URL that must answer 2xx, or a line for the shell that
    /// must exit with 0. A gap beyond --within ends the outage and fails the drill. May be repeated.
    #[arg(long = "probe", value_name = "URL|COMMAND", value_parser = Probe::parse)]
    probes: Vec<Probe>,
    /// Keep the Region lost for at least this long, up to 1h, so that rare jobs and alerts meet the outage.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = time::within(Duration::ZERO..=HOLD_MAX))]
    hold: Duration,
    /// Do not rotate the key.
    #[arg(long)]
    no_rotation: bool,
    /// Move all enabled keys away from the lost Region, as `meridian promote --from` does.
    #[arg(long)]
    all_keys: bool,
    /// Return the keys to the Region at the end.
    #[arg(long)]
    fail_back: bool,
}

/// What all drills have in common.
#[derive(Clone, Debug, Args)]
struct Settings {
    /// Multi-Region key to use: key ID, key ARN, alias name or alias ARN. It needs --principal or AWS credentials
    /// [default: the drills' own key and user].
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Longest time for the recovery of the cluster, of each application and of each probe.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = time::duration)]
    within: Duration,
    /// Time under load before anything happens.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = time::duration)]
    measure: Duration,
    /// Callers that use the key over gRPC, in each Region that holds it. Each makes up to 50 calls per second.
    #[arg(long, value_name = "COUNT", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=100))]
    callers: u32,
    /// Longest wait for each step that you or your commands take [default: 10m, and 2m with --cut-command].
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    patience: Option<Duration>,
    /// How long before the outage a principal's call counts as a use of the lost Region.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = time::duration)]
    look_back: Duration,
    /// URL at which applications call a Region's AWS API; repeat per Region [default: the one that the Region reports].
    #[arg(long = "endpoint", value_name = "REGION=URL", value_parser = endpoint)]
    endpoints: Vec<(String, String)>,
    /// Do not call the AWS API, because this machine cannot reach it. The report says so.
    #[arg(long, conflicts_with = "endpoints")]
    no_api: bool,
    /// Client certificate of the principal that uses the key over gRPC: NAME.pem, with NAME-key.pem beside it
    /// [default: that of the development cluster; otherwise gRPC is not tried].
    #[arg(long, value_name = "FILE")]
    principal: Option<PathBuf>,
    /// Write the report into this directory: drill.json, drill.html and a Region's signature. An earlier report moves
    /// to DIR/earlier-N.
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// Shows a journal on standard error.
#[derive(Debug)]
pub(crate) struct Terminal;

impl Watcher for Terminal {
    fn say(&self, text: &str) {
        output::note(text);
    }

    fn show(&self, text: &str) {
        if std::io::stderr().is_terminal() {
            output::live(text);
        }
    }
}

/// How a Region is lost.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Cut {
    /// Its process is killed (SIGKILL).
    #[default]
    Kill,
    /// Its links to all other Regions are blocked. Its process continues.
    Isolate,
    /// No other Region can connect to it. Its process continues, and its own connections work.
    Block,
    /// Its process is frozen (SIGSTOP). It accepts connections and never answers.
    Pause,
}

pub(super) fn endpoint(text: &str) -> Result<(String, String), String> {
    let (region, url) = text.split_once('=').filter(|(_, url)| !url.is_empty()).ok_or("must be REGION=URL")?;
    Ok((region.to_owned(), url.to_owned()))
}

/// Refuses an empty command, as from a variable that is not set.
fn command(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("must not be empty") } else { Ok(text.to_owned()) }
}

impl From<LossArgs> for Loss {
    fn from(args: LossArgs) -> Self {
        let cut = match args.cut {
            Cut::Kill => kms_drill::Cut::Kill,
            Cut::Isolate => kms_drill::Cut::Isolate,
            Cut::Block => kms_drill::Cut::Block,
            Cut::Pause => kms_drill::Cut::Pause,
        };
        let LossArgs { from, to, hold, no_rotation, all_keys, fail_back, .. } = args;
        Self {
            from,
            to,
            cut,
            commands: args.cut_command.zip(args.heal_command).map(|(cut, heal)| Commands { cut, heal }),
            probes: args.probes.into_iter().map(|probe| Box::new(probe) as _).collect(),
            scope: Scope { is_rotating: !no_rotation, all_keys, hold, fails_back: fail_back },
        }
    }
}

pub(crate) fn run(args: DrillArgs) -> anyhow::Result<()> {
    let DrillArgs { command, cluster, output } = args;
    let development = || if cluster.names_file() { Ok(None) } else { runtime_file::read(cluster.port()) };
    let (asked, settings) = match command {
        DrillCommand::Verify { directory, data_dir } => {
            return verify::run(&directory, data_dir.as_deref(), &cluster, output);
        }
        DrillCommand::RegionLoss { loss, settings } => (Asked::RegionLoss(loss.into()), settings),
        DrillCommand::Rotation { settings } => (Asked::Rotation, settings),
        DrillCommand::Restore { region, backup, identity, settings } => {
            let named = backup.zip(identity).map(|(directory, identity)| Backup { directory, identity });
            let usual = development()?.zip(RegionName::parse(&region).ok()).map(|(running, region)| Backup {
                directory: backups::folder(&running.data_dir, &region),
                identity: backups::identity(&running.data_dir),
            });
            (Asked::Restore { region, named, usual }, settings)
        }
    };
    let (program, yes) = (Program { development: development()?, advice: cluster.advice() }, settings.yes);
    super::runtime()?
        .block_on(async { perform(&prepare(&cluster, program, asked, settings).await?, yes, output).await })
}

async fn prepare(cluster: &ClusterArgs, program: Program, asked: Asked, given: Settings) -> anyhow::Result<Drill> {
    let operator = cluster.connect()?;
    let found = operator.present_cluster();
    let mut principal = None;
    if given.principal.is_some() || program.development.is_some() {
        let tls = principal_files(given.principal.as_deref(), program.development.as_ref(), &found.tls.ca)?;
        principal = Some(cluster.connect_to(Cluster { tls, ..found })?);
    }

    let mut api = None;
    if !given.no_api {
        api = Some(program.api(&operator, given.endpoints, given.key.is_some()).await?);
    }

    let has_commands = matches!(asked, Asked::RegionLoss(Loss { commands: Some(_), .. }));
    let settings = kms_drill::Settings {
        key: given.key,
        within: given.within,
        measure: given.measure,
        callers: given.callers,
        patience: given.patience.unwrap_or(if has_commands { PATIENCE_WITH_COMMAND } else { PATIENCE_WITH_PERSON }),
        look_back: given.look_back,
        mirror: super::audit::usual_mirror(cluster),
        api,
        live_chart: given.report.as_ref().map(|directory| directory.join(DRILL_CHART)),
        report: given.report,
        advice: cluster.advice(),
    };
    Box::pin(Drill::prepare(operator, principal, Arc::new(program), asked, settings)).await
}

/// Says what the drill will do, asks, conducts it and reports.
async fn perform(drill: &Drill, yes: bool, format: Format) -> anyhow::Result<()> {
    output::note(format_args!("{}\n{}\n", output::plan_heading(0), drill.effects.join("\n")));
    if let Some(question) = &drill.question {
        confirm(question, yes)?;
    }
    let report = drill.perform(&signals::any()?).await?;
    match format {
        Format::Json => output::json(&report)?,
        Format::Table => show::print(&report),
    }
    drill.save(&report).await?;
    let broken = report.promises.iter().filter(|promise| promise.is_broken());
    let broken: Vec<String> =
        broken.map(|promise| format!("failed check: {}. {}", promise.promise, promise.finding)).collect();
    if broken.is_empty() { Ok(()) } else { Err(Failure::failed(broken.join("\nmeridian: ")).into()) }
}
