//! `meridian bench`: measures a running node beside servers that do less, in alternating rounds.

mod baseline;
pub(super) mod client;
mod floor;
mod load;
mod node;
mod report;

use super::cluster::{none_running, principal_files};
use super::signals;
use super::time;
use crate::exit::Failure;
use crate::output::{self, Format};
use baseline::Baselines;
use clap::{Args, value_parser};
use client::{Call, Operation, Protocol};
use futures::FutureExt as _;
use kms_dev::ports::default_base;
use kms_dev::runtime_file::{self, RuntimeFile};
use kms_node::config::NodeConfig;
use kms_node::hardening;
use kms_tls::{ClientTls, Credentials};
use load::{Load, Pace, Tally};
use node::Node;
use report::Comparison;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Each server gets its time in this many parts, so that other work on the machine affects all of them alike.
const ROUNDS: u32 = 3;
/// A node counts requests and saves last uses within this time after the answer. That work is part of their cost.
const DEFERRED_WORK: Duration = Duration::from_secs(6);
/// Longest data key (API reference of GenerateDataKey).
const DATA_KEY_BYTES_MAX: u16 = 1024;

/// Measure throughput, latency and CPU time per request of a Region on this machine.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian bench                                    Encrypt in the development cluster at full speed
  meridian bench --operation encrypt,decrypt --protocol http1,http2,grpc
  meridian bench --rate 2000 --duration 30s         latency at a set rate
  meridian bench --config /etc/meridian/node.toml --key alias/bench

The same load goes to two servers inside this command. The floor verifies the signature and
encrypts, without policies and audit log. The empty handler only answers. Requests are signed as the
first principal of the node's principals file, and each one adds a record to the audit log.")]
pub(crate) struct BenchArgs {
    /// Base port of a development cluster on this machine.
    #[arg(long, value_name = "BASE", default_value_t = default_base())]
    port: u16,
    /// Region of the development cluster [default: its first].
    #[arg(long, value_name = "REGION")]
    region: Option<String>,
    /// Configuration of a node on this machine, instead of a development cluster.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["port", "region"])]
    config: Option<PathBuf>,
    /// Symmetric key to use [default: a new one, whose deletion is scheduled afterwards].
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Operations to measure, one after the other.
    #[arg(long, value_delimiter = ',', value_name = "A,B", default_value = "encrypt")]
    operation: Vec<Operation>,
    /// Protocols to measure, one after the other.
    #[arg(long, value_delimiter = ',', value_name = "A,B", default_value = "http1")]
    protocol: Vec<Protocol>,
    /// Length of the plaintext or data key.
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = value_parser!(u16).range(1..=4096))]
    bytes: u16,
    /// Connections, each with one request at a time.
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = value_parser!(u32).range(1..=4096))]
    connections: u32,
    /// Requests per second of all connections [default: the next request after each answer].
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=10_000_000))]
    rate: Option<u32>,
    /// Time under load for each server.
    #[arg(long, value_name = "DURATION", default_value = "6s", value_parser = time::positive)]
    duration: Duration,
    /// Client certificate for gRPC: NAME.pem, with NAME-key.pem beside it.
    #[arg(long, value_name = "FILE")]
    principal: Option<PathBuf>,
    /// CA of the API's certificate [default: the cluster's].
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// A name in the API's certificate.
    #[arg(long, value_name = "NAME", default_value = "localhost")]
    server_name: String,
    /// Form of the answer.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

pub(crate) fn run(args: &BenchArgs) -> anyhow::Result<()> {
    if args.operation.contains(&Operation::GenerateDataKey) && args.bytes > DATA_KEY_BYTES_MAX {
        return Err(Failure::usage(format!("a data key has at most {DATA_KEY_BYTES_MAX} bytes")).into());
    }
    if cfg!(debug_assertions) {
        output::note(
            "Warning: this is a debug build, so its results mean nothing. Measure with `cargo build --release`.",
        );
    }

    check_open_files(args.connections, hardening::raise_descriptor_limit())?;
    let (config, development) = find_node(args)?;
    let certificate = if args.protocol.contains(&Protocol::Grpc) {
        let files = principal_files(args.principal.as_deref(), development.as_ref(), &config.tls.ca)?;
        Some(Arc::new(ClientTls::new(Credentials::load(&files)?.client_config()?)))
    } else {
        None
    };
    let node = Node::new(&config, args.ca.as_deref(), &args.server_name, certificate)?;
    let baselines = Baselines::start(&config, &node.server)?;
    // All clients run on this thread, so the other threads' CPU time is that of the baselines.
    let clients = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    clients.block_on(with_key(args, &node, &baselines).boxed_local())
}

/// Checks that this process may open enough files. Each connection takes a socket for each of the three clients, and one
/// in each of the two servers of this process.
fn check_open_files(connections: u32, limit: usize) -> Result<(), Failure> {
    const OTHER_FILES: usize = 64;
    let needed = connections as usize * 5 + OTHER_FILES;
    if needed > limit {
        return Err(Failure::failed(format!(
            "{connections} connections need {needed} open files, but the limit is {limit} (ulimit -Hn)"
        )));
    }
    Ok(())
}

fn find_node(args: &BenchArgs) -> anyhow::Result<(NodeConfig, Option<RuntimeFile>)> {
    if let Some(file) = &args.config {
        return Ok((NodeConfig::load(file)?, None));
    }
    let cluster = runtime_file::read(args.port)?.ok_or_else(|| none_running(args.port))?;
    let file = cluster.data_dir.join(cluster.region_or_first(args.region.as_deref())?).join("node.toml");
    Ok((NodeConfig::load(&file)?, Some(cluster)))
}

/// Measures with the given key or a new one. Schedules the deletion of a new one, also after a failure or Ctrl-C.
async fn with_key(args: &BenchArgs, node: &Node, baselines: &Baselines) -> anyhow::Result<()> {
    let interrupted = signals::listen()?.shutdown;
    let key = match &args.key {
        Some(key) => key.clone(),
        None => node.create_key("meridian bench").await?,
    };
    let outcome = interrupted.run_until_cancelled(compare_all(args, node, baselines, &key).boxed_local()).await;
    if args.key.is_none()
        && let Err(error) = node.delete_key(&key).await
    {
        output::note(format_args!("meridian: the deletion of key {key} could not be scheduled: {error:#}"));
    }
    outcome.unwrap_or_else(|| Err(Failure::failed("interrupted").into()))
}

async fn compare_all(args: &BenchArgs, node: &Node, baselines: &Baselines, key: &str) -> anyhow::Result<()> {
    let mut comparisons = Vec::new();
    for operation in &args.operation {
        let encrypt = Call::encrypt(key, args.bytes);
        let call = match operation {
            Operation::Encrypt => encrypt.clone(),
            Operation::Decrypt => Call::decrypt(node.ciphertext(&encrypt).await?),
            Operation::GenerateDataKey => Call::generate_data_key(key, args.bytes),
        };
        for protocol in &args.protocol {
            output::note(format_args!("Measuring {} over {} ...", operation.name(), protocol.name()));
            let pace = Pace { connections: args.connections, rate: args.rate };
            let loads = [
                Load::connect(&node.server, *protocol, &call, pace).await?,
                Load::connect(&baselines.floor, *protocol, &encrypt, pace).await?,
                Load::connect(&baselines.empty, *protocol, &encrypt, pace).await?,
            ];
            let tallies = alternate(node, loads, args.duration).await?;
            let comparison = Comparison::new(*operation, *protocol, args.bytes, pace, &tallies);
            if args.output == Format::Table {
                output::line(&comparison);
            }
            comparisons.push(comparison);
        }
    }
    if args.output == Format::Json {
        output::json(&comparisons)?;
    }
    Ok(())
}

/// Runs the loads of the node, the floor and the empty handler in turn.
async fn alternate(node: &Node, mut loads: [Load; 3], duration: Duration) -> anyhow::Result<[Tally; 3]> {
    let [of_node, of_baselines @ ..] = &mut loads;
    // A longer round would leave the other servers' connections idle until they are closed.
    let rounds = u32::try_from(duration.as_secs() / 2)?.max(ROUNDS);
    let (before, mut last_request) = (node.cpu_time().await?, Instant::now());
    for _ in 0..rounds {
        of_node.run(duration / rounds).await?;
        last_request = Instant::now();
        for load in &mut *of_baselines {
            let before = Baselines::cpu_time();
            load.run(duration / rounds).await?;
            load.tally.cpu += Baselines::cpu_time().saturating_sub(before);
        }
    }
    tokio::time::sleep_until(last_request + DEFERRED_WORK.min(duration)).await;
    of_node.tally.cpu = node.cpu_time().await?.saturating_sub(before);
    Ok(loads.map(|load| load.tally))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_connections_than_the_open_files_allow_are_refused() {
        check_open_files(3_900, 20_000).unwrap();
        let refusal = check_open_files(4_096, 20_000).unwrap_err().to_string();
        assert_eq!(refusal, "4096 connections need 20544 open files, but the limit is 20000 (ulimit -Hn)");
    }
}
