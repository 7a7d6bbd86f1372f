//! `meridian agent`: runs a local endpoint that fails over between Regions, in this process.

mod environment;
mod status;

pub(super) use environment::sources;

use super::node::logged;
use super::program::Hangup;
use super::signals;
use super::time;
use crate::exit::{ExitOfProgram, Failure};
use clap::{Args, Subcommand};
use futures::FutureExt as _;
use kms_agent::{Agent, AgentError, Config, Endpoint, Sources};
use kms_node::config::{LogConfig, LogFormat};
use kms_node::hardening;
use kms_node::logging::Log;
use kms_types::RegionName;
use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const USUAL_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8760);
/// The bounds of `--patience`.
const PATIENCE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(10);
/// Threads for name lookups and files.
const LOOKUPS_MAX: usize = 16;
/// How long the end of the process waits for a name lookup that hangs.
const LOOKUP_DEADLINE: Duration = Duration::from_millis(500);

/// Run a local endpoint that fails over between Regions for an unchanged program, until SIGTERM or Ctrl-C.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  AWS_CONFIG_FILE=prod/aws.config meridian agent      with the Regions of `meridian init`
  meridian agent --ca ca.pem --endpoint us-east-1=https://kms-use1.example.net:8710 \\
      --endpoint eu-west-1=https://kms-euw1.example.net:8710
  meridian agent --kms-only -- sops decrypt app.yaml  for one program, until it ends
  meridian agent status                               can every call fail over?
  kill -HUP PID                                       read access keys and CAs again

Give the agent the program's access key: in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or in a
profile of AWS_CONFIG_FILE or AWS_SHARED_CREDENTIALS_FILE. A web identity needs none. Behind the
agent, a key is disabled only when it is disabled in every listed Region. docs/agent.md says
what fails over."
)]
pub(crate) struct AgentArgs {
    #[command(subcommand)]
    command: Option<AgentCommand>,
    /// Address on loopback for the program, and for /healthz, /readyz and /metrics [default: 127.0.0.1:8760; with a
    /// PROGRAM, a free port].
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// A Region's endpoint; repeat it in order of preference [default: the profiles of AWS_CONFIG_FILE that are named
    /// after their Region].
    #[arg(long = "endpoint", value_name = "REGION=URL")]
    endpoints: Vec<Endpoint>,
    /// Use only this Region of AWS_CONFIG_FILE; repeat it in order of preference.
    #[arg(long = "region", value_name = "REGION", value_parser = RegionName::parse, conflicts_with = "endpoints")]
    regions: Vec<RegionName>,
    /// A profile with an access key of the program; may be repeated [default: AWS_PROFILE, or default].
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
    /// CAs of the Regions' certificates [default: AWS_CA_BUNDLE, the profile's ca_bundle, or the system's].
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// How long a Region may be silent before the next one is asked. Keep it above three round trips [default: 800ms].
    #[arg(long, value_name = "DURATION", value_parser = time::within(PATIENCE))]
    patience: Option<Duration>,
    /// Send only the PROGRAM's calls for KMS to the agent, and those for STS if its credentials are a role's. Its other
    /// services keep their endpoints.
    #[arg(long)]
    kms_only: bool,
    /// Run this program with the agent as its endpoint, and exit with its exit code.
    #[arg(last = true, value_name = "PROGRAM")]
    program: Vec<OsString>,
}

#[derive(Debug, Subcommand)]
enum AgentCommand {
    Status(status::StatusArgs),
}

pub(crate) fn run(args: AgentArgs) -> anyhow::Result<()> {
    if let Some(AgentCommand::Status(args)) = &args.command {
        return status::run(args);
    }

    hardening::raise_lock_capability();
    // One thread serves a program, and saves each call the wake-ups between threads.
    let runtime =
        tokio::runtime::Builder::new_current_thread().max_blocking_threads(LOOKUPS_MAX).enable_all().build()?;
    let format = if std::io::stderr().is_terminal() { LogFormat::Text } else { LogFormat::Json };
    // A program shares the agent's standard error.
    let filter = if args.program.is_empty() { "info" } else { "warn" };
    let log = Log::start(&LogConfig { format, filter: filter.to_owned() }, None)?;
    if args.program.is_empty() {
        set_limits();
    }

    let outcome = runtime.block_on(serve(args).boxed_local());
    runtime.shutdown_timeout(LOOKUP_DEADLINE);
    match outcome.map_err(|error| logged(&log, &error))? {
        0 => Ok(()),
        code => Err(ExitOfProgram(code).into()),
    }
}

/// Sets the limits of this process. A program would inherit them, so it must have started before.
fn set_limits() {
    hardening::harden_process();
    hardening::raise_descriptor_limit();
}

/// Serves until a signal or the end of the program, and returns the exit code.
async fn serve(args: AgentArgs) -> anyhow::Result<u8> {
    let signals = signals::listen()?;
    let agent = Agent::open(args.config()).await.map_err(|error| match error {
        AgentError::Configuration(message) => Failure::configuration(message),
        AgentError::Listener(message) => Failure::failed(message),
    })?;
    if args.program.is_empty() {
        agent.run(signals.reloads, signals.shutdown).await;
        return Ok(0);
    }

    if args.kms_only {
        for name in environment::overridden() {
            tracing::warn!("the program runs without {name}, also for other services; set it in their clients instead");
        }
    }

    // The program may need its keys while it shuts down, so the agent ends after it.
    let environment = environment::for_program(&agent, args.profiles.first(), args.kms_only);
    let ended = CancellationToken::new();
    let program = super::program::run(args.program, &environment, &signals.shutdown, Hangup::Kept, set_limits);
    let (code, ()) = tokio::join!(program.inspect(|_| ended.cancel()), agent.run(signals.reloads, ended.clone()));
    code
}

impl AgentArgs {
    fn config(&self) -> Config {
        let found = sources();
        let sources = Sources {
            endpoints: self.endpoints.clone(),
            regions: self.regions.clone(),
            profiles: if self.profiles.is_empty() { found.profiles } else { self.profiles.clone() },
            authorities: self.ca.clone().or(found.authorities),
            ..found
        };

        let usual = if self.program.is_empty() { USUAL_ADDRESS } else { SocketAddr::new(USUAL_ADDRESS.ip(), 0) };
        Config { listen: self.listen.unwrap_or(usual), sources, patience: self.patience.unwrap_or(kms_agent::PATIENCE) }
    }
}
