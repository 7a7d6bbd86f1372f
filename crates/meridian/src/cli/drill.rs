//! `meridian drill`: the arguments of `kms-drill`, its question and its exit code.

mod host;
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
use kms_dev::{backups, runtime_file};
use kms_drill::journal::Watcher;
use kms_drill::{Asked, Backup, Drill, Scope};
use kms_types::RegionName;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Longest outage. A drill keeps a sample of every call in memory.
const HOLD_MAX: Duration = Duration::from_secs(3_600);

/// Practise a disaster under load, and check that the cluster keeps its promises.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian drill region-loss --key alias/orders --from us-east-1 --to eu-west-1 --report lost-region
  meridian drill region-loss --key alias/orders --from us-east-1 --to eu-west-1 \\
      --cut pause --hold 5m --all-keys
  meridian drill rotation --key alias/orders
  meridian drill restore --key alias/orders --region eu-west-1
  meridian drill verify lost-region --cluster prod

On a development cluster the drill cuts the Region off itself. On any other it asks the operator to
do so, and waits until the cluster sees it. --principal then names a client certificate that may
encrypt and decrypt with the key, and rotate it. With AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
the drill also encrypts and decrypts through the AWS API; without them it checks that each endpoint
answers. Ctrl-C ends a drill and brings back what it has cut off.

Exit codes: 0 no promise was broken   1 a promise was broken, or the drill could not be completed")]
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
        /// How the Region is lost.
        #[arg(long, value_enum, default_value_t)]
        cut: Cut,
        /// Keep the Region lost for at least this long, up to 1h, so that applications and alerts react.
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = time::within(Duration::ZERO..=HOLD_MAX))]
        hold: Duration,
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

/// What all drills have in common.
#[derive(Clone, Debug, Args)]
struct Settings {
    /// Multi-Region key to use: key ID, key ARN, alias name or alias ARN.
    #[arg(long, value_name = "KEY")]
    key: String,
    /// Longest time for the recovery. If it takes longer, a promise is broken.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = time::duration)]
    within: Duration,
    /// Time under load before anything happens.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = time::duration)]
    measure: Duration,
    /// Callers that use the key over gRPC, in each Region that holds it. Each makes up to 50 calls per second.
    #[arg(long, value_name = "COUNT", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=100))]
    callers: u32,
    /// Longest wait for each step that an operator takes.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = time::duration)]
    patience: Duration,
    /// How long before the outage a principal's call counts as a use of the lost Region.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = time::duration)]
    look_back: Duration,
    /// URL at which applications call a Region's AWS API; repeat per Region [default: the one that the Region reports].
    #[arg(long = "endpoint", value_name = "REGION=URL", value_parser = endpoint)]
    endpoints: Vec<(String, String)>,
    /// Do not call the AWS API, because this machine cannot reach it. The report says so.
    #[arg(long, conflicts_with = "endpoints")]
    no_api: bool,
    /// Client certificate of the principal that uses the key: NAME.pem, with NAME-key.pem beside it [default: that of
    /// the development cluster].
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

pub(crate) fn run(args: DrillArgs) -> anyhow::Result<()> {
    let DrillArgs { command, cluster, output } = args;
    let development = || if cluster.names_file() { Ok(None) } else { runtime_file::read(cluster.port()) };
    let (asked, settings) = match command {
        DrillCommand::Verify { directory, data_dir } => {
            return verify::run(&directory, data_dir.as_deref(), &cluster, output);
        }
        DrillCommand::RegionLoss { from, to, cut, hold, no_rotation, all_keys, settings } => {
            let cut = match cut {
                Cut::Kill => kms_drill::Cut::Kill,
                Cut::Isolate => kms_drill::Cut::Isolate,
                Cut::Block => kms_drill::Cut::Block,
                Cut::Pause => kms_drill::Cut::Pause,
            };
            (Asked::RegionLoss { from, to, cut, scope: Scope { is_rotating: !no_rotation, all_keys, hold } }, settings)
        }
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
    let tls = principal_files(given.principal.as_deref(), program.development.as_ref(), &found.tls.ca)?;
    let settings = kms_drill::Settings {
        key: given.key,
        within: given.within,
        measure: given.measure,
        callers: given.callers,
        patience: given.patience,
        look_back: given.look_back,
        mirror: super::audit::usual_mirror(cluster),
        api: (!given.no_api).then(|| program.api(given.endpoints, &found.tls.ca)).transpose()?,
        live_chart: given.report.as_ref().map(|directory| directory.join(DRILL_CHART)),
        report: given.report,
        advice: cluster.advice(),
    };
    let principal = cluster.connect_to(Cluster { tls, ..found })?;
    Box::pin(Drill::prepare(operator, principal, Arc::new(program), asked, settings)).await
}

/// Says what the drill will do, asks, conducts it and reports.
async fn perform(drill: &Drill, yes: bool, format: Format) -> anyhow::Result<()> {
    output::note(format_args!("{}\n{}\n", output::plan_heading(0), drill.effects.join("\n")));
    if let Some(question) = &drill.question {
        confirm(question, yes)?;
    }
    let report = drill.perform(&signals::listen()?.shutdown).await?;
    match format {
        Format::Json => output::json(&report)?,
        Format::Table => show::print(&report),
    }
    drill.save(&report).await?;
    let broken = report.promises.iter().filter(|promise| promise.is_broken());
    let broken: Vec<String> =
        broken.map(|promise| format!("broken promise: {}. {}", promise.promise, promise.finding)).collect();
    if broken.is_empty() { Ok(()) } else { Err(Failure::failed(broken.join("\nmeridian: ")).into()) }
}
