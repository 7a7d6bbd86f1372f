//! `meridian dev`: a development cluster on this machine, and its environment for AWS tools.

mod banner;

use super::program::Hangup;
use super::region::accept_copied_cluster;
use super::time;
use super::{console, signals};
use crate::exit::{ExitOfProgram, Failure};
use crate::output;
use clap::{Args, Subcommand};
use futures::FutureExt as _;
use kms_client::advice::quoted;
use kms_client::{Client, restore};
use kms_dev::environment::{Choices, Environment};
use kms_dev::ports::{DEFAULT_BASE, REGIONS_MAX, default_base};
use kms_dev::runtime_file::{self, RuntimeFile};
use kms_dev::seed::Seed;
use kms_dev::{DevOptions, Owner, Running, demo, guard};
use kms_node::config::{IDENTITY_LEASE_MIN, LogConfig, LogFormat, OidcIssuer, is_otlp_endpoint, parse_quota};
use kms_node::{hardening, logging};
use kms_types::{DayLength, RegionName};
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Run a whole cluster on this machine: three Regions, one endpoint for all, faults on demand.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  meridian dev                                      three Regions, until Ctrl-C
  meridian dev --demo                               with keys and traffic, to try the console
  meridian dev --seed keys.toml -- pytest           on free ports, for the length of one command
  meridian dev --kms-only -- pytest                 S3 and other services stay where they are
  meridian dev --listen 0.0.0.0                     containers can reach it
  meridian dev --data-dir ./cluster                 kept, and used again by the next start
  meridian dev --regions us-east-1,eu-west-1,ap-southeast-1,sa-east-1,eu-north-1
  meridian dev --latency 50 --day-length 1s         distant Regions; a year takes six minutes
  eval \"$(meridian dev env)\"                        then use the AWS CLI and any AWS SDK

Ports: BASE is the shared endpoint, which serves all Regions. Region i (1, 2, ...) has its KMS API
on BASE+10+i, gRPC on BASE+20+i, metrics and health on BASE+30+i. Its node also uses BASE+i."
)]
pub(crate) struct DevArgs {
    #[command(subcommand)]
    command: Option<DevCommand>,
    /// Create example keys, a role and a residency rule, and call the keys a few times per second.
    #[arg(long, conflicts_with_all = ["regions", "principals", "seed"])]
    demo: bool,
    /// Keys, users and roles that the cluster starts with: a TOML file, or the YAML file of local-kms.
    #[arg(long, value_name = "FILE")]
    seed: Option<PathBuf>,
    /// Keep the cluster here [default: a temporary directory, removed at the end].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Base of all port numbers, by which other commands find the cluster; 0 chooses free ports [default: 8700, or 0
    /// with a COMMAND].
    #[arg(long, value_name = "BASE")]
    port: Option<u16>,
    /// Serve the KMS API at this address too, such as 0.0.0.0 for containers. Whoever reaches it controls the cluster.
    #[arg(long, value_name = "IP")]
    listen: Option<IpAddr>,
    /// Serve the KMS API with TLS, as policies with aws:SecureTransport need.
    #[arg(long)]
    tls: bool,
    /// Put `meridian agent` behind the shared endpoint, so that calls fail over between Regions.
    #[arg(long)]
    agent: bool,
    /// Has no effect: a dead Region always closes the connection. `chaos fail --error unavailable` gives status 503.
    #[arg(long)]
    real_outages: bool,
    /// The Regions, at most nine [default: us-east-1,eu-west-1,ap-southeast-1, or those of the cluster in --data-dir].
    #[arg(long, value_delimiter = ',', value_name = "A,B,C", value_parser = region)]
    regions: Vec<RegionName>,
    /// One-way latency between Regions, such as 50ms: an answer from another Region takes twice as long. A bare number
    /// means milliseconds. At most 500ms; `meridian chaos latency` can add more to a running cluster.
    #[arg(long, value_name = "DURATION", default_value = "0ms", value_parser = time::whole(time::MILLISECONDS, 0..=500_u64))]
    latency: u64,
    /// How long a day of waiting and rotation periods lasts: 1s, 250ms, 24h [default: 24h].
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| setting(DayLength::MIN, text))]
    day_length: Option<String>,
    /// How long a disconnected Region accepts users and access keys of the directory: 10s, 1h [default: 1h].
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| setting(IDENTITY_LEASE_MIN, text))]
    identity_lease: Option<String>,
    /// Quota of every Region instead of AWS's: keys_per_account, aliases_per_key, grants_per_key or
    /// on_demand_rotations_per_key. May be repeated.
    #[arg(long = "quota", value_name = "NAME=NUMBER", value_parser = parse_quota)]
    quotas: Vec<(&'static str, u64)>,
    /// Throttle each account at AWS's default request quotas, such as 5 CreateKey calls a second.
    #[arg(long)]
    aws_request_rates: bool,
    /// PEM root of simulated enclaves, accepted besides AWS's. May be repeated.
    #[arg(long = "attestation-root", value_name = "FILE")]
    attestation_roots: Vec<PathBuf>,
    /// Identity provider whose tokens for sts.amazonaws.com become sessions of roles, with its keys as a JWK set:
    /// `https://ci.example.com=keys.json`. May be repeated.
    #[arg(long = "oidc-issuer", value_name = "URL=FILE", value_parser = OidcIssuer::parse)]
    oidc_issuers: Vec<OidcIssuer>,
    /// Send traces to an OpenTelemetry collector, as at http://127.0.0.1:4317.
    #[arg(long, value_name = "URL", value_parser = otlp_endpoint)]
    otlp_endpoint: Option<String>,
    /// Principals file instead of the development credentials.
    #[arg(long, value_name = "FILE")]
    principals: Option<PathBuf>,
    #[command(flatten)]
    environment: ProgramArgs,
    /// Run this with the environment of `dev env`, then end the cluster, and exit with the same code.
    #[arg(last = true, value_name = "COMMAND")]
    program: Vec<OsString>,
}

/// The choices in the environment of a program.
#[derive(Debug, Args)]
pub(super) struct ProgramArgs {
    /// Default Region in the environment [default: AWS_REGION if the cluster has it, or the cluster's first].
    #[arg(long, value_name = "REGION")]
    pub(super) region: Option<String>,
    /// User of the seed file whose credentials the environment has [default: the administrator].
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Send only KMS to the cluster. Other services, profiles, credentials and the Region stay as they are.
    #[arg(long)]
    pub(super) kms_only: bool,
}

impl ProgramArgs {
    /// Checks that the seed has the user.
    pub(super) fn check(&self, seed: Option<&Seed>) -> Result<(), Failure> {
        match &self.user {
            Some(user) if !seed.is_some_and(|seed| seed.has_user(user)) => {
                Err(Failure::usage(format!("--user needs a --seed file with the user {user}")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the environment for the cluster at this base port.
    pub(super) fn environment(&self, cluster: &RuntimeFile, port: u16) -> anyhow::Result<Environment> {
        let choices = Choices { region: self.region.as_deref(), user: self.user.as_deref(), kms_only: self.kms_only };
        Environment::of(cluster, port, choices)
    }
}

#[derive(Debug, Subcommand)]
enum DevCommand {
    /// Print `export` lines with which AWS tools use the running development cluster.
    Env {
        /// Base port of the cluster.
        #[arg(long, value_name = "BASE", default_value_t = default_base())]
        port: u16,
        #[command(flatten)]
        environment: ProgramArgs,
    },
}

pub(crate) fn run(args: DevArgs, started: Instant) -> anyhow::Result<()> {
    if let Some(DevCommand::Env { port, environment }) = args.command {
        return print_environment(port, &environment);
    }
    if args.program.is_empty() && (args.environment.region.is_some() || args.environment.user.is_some()) {
        return Err(Failure::usage("--region and --user need a command after `--`, or `meridian dev env`").into());
    }
    let seed = if args.demo { Some(demo::seed()?) } else { args.seed.as_deref().map(Seed::read).transpose()? };
    args.environment.check(seed.as_ref())?;
    let options = DevOptions {
        data_dir: args.data_dir,
        base_port: args.port.unwrap_or(if args.program.is_empty() { DEFAULT_BASE } else { 0 }),
        listen: args.listen,
        tls: args.tls,
        agent: args.agent,
        regions: checked_regions(args.regions)?,
        latency_ms: args.latency,
        attestation_roots: args.attestation_roots,
        oidc_issuers: args.oidc_issuers,
        day_length: args.day_length,
        identity_lease: args.identity_lease,
        quotas: args.quotas,
        aws_request_rates: args.aws_request_rates,
        otlp_endpoint: args.otlp_endpoint,
        principals: args.principals,
        seed,
    };
    if let Some(address) = args.listen.filter(|address| !address.is_loopback()) {
        output::note(format_args!(
            "Warning: this cluster listens at {address}. Whoever reaches it can use its keys with the public development \
             credentials, and cause faults. Keep real data out of it."
        ));
    }

    if args.program.is_empty() {
        let about =
            banner::About { seed: options.seed.as_ref(), is_demo: args.demo, kms_only: args.environment.kms_only };
        let session = async |running, shutdown| serve(running, about, started, shutdown).await;
        return with_cluster(&options, session).map(drop);
    }
    let code = with_cluster(&options, async |running: Running, shutdown| {
        let environment = args.environment.environment(&running.cluster, running.base_port)?;
        let environment = environment.for_command(args.seed.as_deref());
        let mut tasks = JoinSet::new();
        if args.demo {
            tasks.spawn(demo::application(&running.cluster)?);
        }

        let code = super::program::run(args.program, &environment, &shutdown, Hangup::Passed, || ()).await?;
        if args.environment.kms_only && !running.has_kms_call() {
            output::note(
                "Warning: the command made no KMS call to this cluster, so its keys may be in another emulator. A client with \
                 an endpoint of its own, such as awslocal, ignores AWS_ENDPOINT_URL_KMS.",
            );
        }
        Ok(code)
    })?;
    match code.ok_or_else(|| Failure::failed("interrupted before the command was started"))? {
        0 => Ok(()),
        code => Err(ExitOfProgram(code).into()),
    }
}

/// Checks the value of `--regions`. Returns `None` if it is absent.
pub(super) fn checked_regions(regions: Vec<RegionName>) -> Result<Option<Vec<RegionName>>, Failure> {
    if regions.len() > REGIONS_MAX {
        return Err(Failure::usage(format!("at most {REGIONS_MAX} Regions are possible")));
    }
    let mut sorted = regions.clone();
    sorted.sort();
    if let Some(twice) = sorted.windows(2).find(|pair| pair.first() == pair.last()).and_then(<[_]>::first) {
        return Err(Failure::usage(format!("Region {twice} is named twice")));
    }
    Ok(Some(regions).filter(|regions| !regions.is_empty()))
}

/// Runs a cluster for the length of `session`, whose token a signal cancels. Returns `None` if the signal came earlier.
pub(super) fn with_cluster<T>(
    options: &DevOptions,
    session: impl AsyncFnOnce(Running, CancellationToken) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    with_signals(async |signals| run_cluster(options, signals, session).await)
}

/// Sets this process up for development clusters, once, and does its work.
pub(super) fn with_signals<T>(work: impl AsyncFnOnce(signals::Signals) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let _log = logging::Log::start(&LogConfig { format: LogFormat::Text, filter: "warn".to_owned() }, None)?;
    hardening::raise_descriptor_limit();
    guard::start()?;
    super::server_runtime()?.block_on(async { work(signals::listen()?).await })
}

/// Runs one cluster within [`with_signals`]. Returns `None` if a signal has ended its start.
pub(super) async fn run_cluster<T>(
    options: &DevOptions,
    signals: signals::Signals,
    session: impl AsyncFnOnce(Running, CancellationToken) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    let owner = Owner {
        shutdown: signals.shutdown.clone(),
        reloads: signals.reloads,
        unblock: |port| unblock(port).boxed(),
        migrate: |port| migrate(port).boxed(),
        note: output::note,
    };
    kms_dev::run(options, owner, async |running| session(running, signals.shutdown).await).await
}

/// Lets a cluster start whose directory is a copy, or whose stores were all deleted. Its owner has asked for that start.
async fn unblock(port: u16) -> anyhow::Result<Option<&'static str>> {
    if accept_copied_cluster(port).await? {
        return Ok(Some("The cluster's directory is a copy; all Regions continue with its data."));
    }
    let client = Client::new(super::cluster::in_development(port)?)?;
    let unbootstrapped = restore::unbootstrapped(&client).await?;
    if unbootstrapped.len() < client.regions().count() {
        return Ok(None);
    }
    restore::found_again(&client, &unbootstrapped).await?;
    Ok(Some(
        "All stores were empty, so this is a new cluster. `meridian restore --help` shows how to restore its keys.",
    ))
}

/// Finishes the migration of a cluster from before the previous release. Any other upgrade is left to its owner.
async fn migrate(port: u16) -> anyhow::Result<Option<&'static str>> {
    let client = Client::new(super::cluster::in_development(port)?)?;
    let plan = kms_client::upgrade::plan(&client, &[]).await?;
    if !plan.is_migration() {
        return Ok(None);
    }

    kms_client::upgrade::apply(&client, &plan).await?;
    Ok(Some("The cluster's data was migrated to this version. Earlier versions cannot open it any more."))
}

/// Announces a cluster, and serves its console until a signal ends it.
async fn serve(
    running: Running,
    about: banner::About<'_>,
    started: Instant,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let mut tasks = JoinSet::new();
    if about.is_demo {
        tasks.spawn(demo::application(&running.cluster)?);
    }
    // Only now, so that its free port is none that a Region is about to take.
    let console = console::for_development(running.base_port).await?;
    let _mirror = super::audit::DevelopmentMirror::start(running.base_port);
    banner::print(&running, &console.link(), about, started.elapsed())?;
    output::set_cluster(&running.cluster.cluster_id, super::cluster::advice(None, running.base_port));
    tasks.spawn(console.serve().map(drop).boxed());
    shutdown.cancelled().await;
    output::note("Stopping all Regions.");
    Ok(())
}

fn print_environment(port: u16, args: &ProgramArgs) -> anyhow::Result<()> {
    let find = || args.environment(&runtime_file::read(port)?.ok_or_else(|| super::cluster::none_running(port))?, port);
    let found = find();
    match &found {
        Ok(environment) => print_for_shell(environment),
        Err(_) => {
            // `eval` succeeds for no output, and the next commands would reach the user's real account.
            print_for_shell(&Environment::without_cluster(port, args.kms_only));
            output::line("false");
        }
    }
    found.map(drop)
}

fn print_for_shell(Environment { set, unset }: &Environment) {
    for (name, value) in set {
        output::line(format_args!("export {name}={}", quoted(value)));
    }
    for name in unset {
        output::line(format_args!("unset {name}"));
    }
}

pub(super) fn region(value: &str) -> Result<RegionName, String> {
    RegionName::parse(value).map_err(|_invalid| "not a Region name such as eu-west-1".to_owned())
}

fn otlp_endpoint(value: &str) -> Result<String, String> {
    let is_one = is_otlp_endpoint(value).then(|| value.to_owned());
    is_one.ok_or_else(|| "not an address such as http://127.0.0.1:4317".to_owned())
}

/// Checks a duration for `node.toml`, which gets it as it was written.
fn setting(least: Duration, text: &str) -> Result<String, String> {
    time::at_least(least, text).map(|_| text.to_owned())
}
