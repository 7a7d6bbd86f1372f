//! `meridian dev`: a development cluster on this machine, and its environment for AWS tools.

use super::region::accept_copied_cluster;
use super::{console, demo, signals};
use crate::dev::ports::{DEFAULT_BASE, REGIONS_MAX};
use crate::dev::{self, Commands, DevOptions, Requests, runtime_file};
use crate::exit::Failure;
use crate::output;
use clap::{Args, Subcommand};
use kms_node::config::{
    IDENTITY_LEASE_MIN, LogConfig, LogFormat, OidcIssuer, is_otlp_endpoint, load_principals, parse_duration,
    parse_quota,
};
use kms_node::logging;
use kms_types::{DayLength, RegionName};
use std::path::PathBuf;
use tokio::time::Instant;

/// Run a whole cluster on this machine: three Regions, one endpoint for all, faults on demand.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  meridian dev                                      three Regions, until Ctrl-C
  meridian dev --demo                               with keys and traffic, to try the console
  meridian dev --data-dir ./cluster                 kept, and used again by the next start
  meridian dev --regions us-east-1,eu-west-1,ap-southeast-1,sa-east-1,eu-north-1
  meridian dev --latency 50 --day-length 1s         distant Regions; a year takes six minutes
  eval \"$(meridian dev env)\"                        then use the AWS CLI and any AWS SDK

Ports: BASE is the front door, which serves all Regions. Region i (1, 2, ...) has its KMS API on
BASE+10+i, gRPC on BASE+20+i, metrics and health on BASE+30+i."
)]
pub(crate) struct DevArgs {
    #[command(subcommand)]
    command: Option<DevCommand>,
    /// Create example keys, a role and a residency rule, and call the keys a few times per second.
    #[arg(long, conflicts_with_all = ["regions", "principals"])]
    demo: bool,
    /// Keep the cluster here [default: a temporary directory, removed at the end].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Base of all port numbers; other commands find the cluster by it.
    #[arg(long, value_name = "BASE", default_value_t = DEFAULT_BASE)]
    port: u16,
    /// The Regions, at most nine [default: us-east-1,eu-west-1,ap-southeast-1, or those of the cluster in --data-dir].
    #[arg(long, value_delimiter = ',', value_name = "A,B,C", value_parser = region)]
    regions: Vec<RegionName>,
    /// One-way latency between Regions in milliseconds: an answer from another Region takes twice as long.
    #[arg(long, value_name = "MS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=10_000))]
    latency: u64,
    /// How long a day of waiting and rotation periods lasts: 1s, 250ms, 24h [default: 24h].
    #[arg(long, value_name = "LENGTH", value_parser = day_length)]
    day_length: Option<String>,
    /// How long a disconnected Region accepts users and access keys of the directory: 10s, 1h [default: 1h].
    #[arg(long, value_name = "LENGTH", value_parser = identity_lease)]
    identity_lease: Option<String>,
    /// Quota of every Region instead of AWS's: keys_per_account, aliases_per_key, grants_per_key or
    /// on_demand_rotations_per_key. May be repeated.
    #[arg(long = "quota", value_name = "NAME=NUMBER", value_parser = parse_quota)]
    quotas: Vec<(&'static str, u64)>,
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
}

#[derive(Debug, Subcommand)]
enum DevCommand {
    /// Print `export` lines with which AWS tools use the running development cluster.
    Env {
        /// Base port of the cluster.
        #[arg(long, value_name = "BASE", default_value_t = DEFAULT_BASE)]
        port: u16,
        /// Region to use [default: the cluster's first].
        #[arg(long, value_name = "REGION")]
        region: Option<String>,
    },
}

pub(crate) fn run(args: DevArgs, started: Instant) -> anyhow::Result<()> {
    if let Some(DevCommand::Env { port, region }) = args.command {
        return environment(port, region);
    }
    if args.regions.len() > REGIONS_MAX {
        return Err(Failure::usage(format!("at most {REGIONS_MAX} Regions are possible")).into());
    }
    let mut sorted = args.regions.clone();
    sorted.sort();
    if let Some(twice) = sorted.windows(2).find(|pair| pair.first() == pair.last()).and_then(<[_]>::first) {
        return Err(Failure::usage(format!("Region {twice} is named twice")).into());
    }
    let _log = logging::Log::start(&LogConfig { format: LogFormat::Text, filter: "warn".to_owned() }, None)?;
    let options = DevOptions {
        data_dir: args.data_dir,
        base_port: args.port,
        regions: Some(args.regions).filter(|regions| !regions.is_empty()),
        latency_ms: args.latency,
        attestation_roots: args.attestation_roots,
        oidc_issuers: args.oidc_issuers,
        day_length: args.day_length,
        identity_lease: args.identity_lease,
        quotas: args.quotas,
        otlp_endpoint: args.otlp_endpoint,
        principals: args.principals,
    };
    super::server_runtime()?.block_on(async {
        let signals = signals::listen()?;
        let requests = Requests { shutdown: signals.shutdown, reloads: signals.reloads };
        let commands = Commands {
            accept_copy: |port| Box::pin(accept_copied_cluster(port)),
            console: |port| Box::pin(console::for_development(port)),
            demo: args.demo.then_some(|port| Box::pin(demo::prepare(port))),
        };
        dev::run(options, commands, requests, started).await
    })
}

fn environment(port: u16, region: Option<String>) -> anyhow::Result<()> {
    let cluster = runtime_file::read(port)?.ok_or_else(|| super::cluster::none_running(port))?;
    let region = cluster.region_or_first(region.as_deref())?;
    let principals = load_principals(&cluster.principals_file, None)?;
    let principal = principals.first().ok_or_else(|| Failure::configuration("the principals file is empty"))?;
    let exports = [
        ("AWS_ENDPOINT_URL", cluster.front_door.as_str()),
        ("AWS_ACCESS_KEY_ID", principal.access_key.as_str()),
        ("AWS_SECRET_ACCESS_KEY", principal.secret_key.expose()),
        ("AWS_REGION", region),
        ("AWS_DEFAULT_REGION", region),
    ];
    for (name, value) in exports {
        output::line(format_args!("export {name}={}", shell_quote(value)));
    }
    // A session token of another account would be sent along with these keys.
    output::line("unset AWS_SESSION_TOKEN AWS_PROFILE");
    // Otherwise `aws` would use the development cluster, and `meridian` another one.
    output::line(format_args!("unset {}", super::cluster::VARIABLE));
    Ok(())
}

fn shell_quote(value: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/' | ':');
    if value.chars().all(plain) { value.to_owned() } else { format!("'{}'", value.replace('\'', r"'\''")) }
}

fn region(value: &str) -> Result<RegionName, String> {
    RegionName::parse(value).map_err(|_invalid| "not a Region name such as eu-west-1".to_owned())
}

fn otlp_endpoint(value: &str) -> Result<String, String> {
    let is_one = is_otlp_endpoint(value).then(|| value.to_owned());
    is_one.ok_or_else(|| "not an address such as http://127.0.0.1:4317".to_owned())
}

fn identity_lease(value: &str) -> Result<String, String> {
    match parse_duration(value) {
        Some(lease) if lease >= IDENTITY_LEASE_MIN => Ok(value.to_owned()),
        Some(_) => Err("must be 1s or more".to_owned()),
        None => Err("not a length of time such as 1h, 90s or 10s".to_owned()),
    }
}

fn day_length(value: &str) -> Result<String, String> {
    match parse_duration(value) {
        Some(length) if length >= DayLength::MIN => Ok(value.to_owned()),
        Some(_) => Err("must be 10ms or more".to_owned()),
        None => Err("not a length of time such as 24h, 1s or 250ms".to_owned()),
    }
}
