//! `meridian chaos`: faults in a running development cluster.

use super::cluster;
use super::confirm::confirm;
use crate::dev::chaos_socket::{self, ChaosReply, ChaosRequest};
use crate::dev::ports::DEFAULT_BASE;
use crate::dev::runtime_file;
use crate::exit::Failure;
use crate::output::{self, Format};
use anyhow::Context as _;
use clap::{Args, Subcommand};

/// Inject faults into a running development cluster: killed and paused processes, lost disks, broken and slow links.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian chaos kill us-east-1                     end the process, like kill -9
  meridian chaos restart us-east-1                  start it again
  meridian chaos destroy-disk us-east-1             it starts empty and restores itself
  meridian chaos isolate eu-west-1                  disconnect it from all other Regions
  meridian chaos partition 'us-east-1,eu-west-1|ap-southeast-1'
  meridian chaos latency 80                         every answer between Regions takes 160 ms more
  meridian chaos latency 0 --between us-east-1 eu-west-1
  meridian chaos bandwidth 300                      300 KiB per second in each direction
  meridian chaos heal && meridian chaos status

A partition discards data without an error, like a real one. It does not affect the requests of
clients.")]
pub(crate) struct ChaosArgs {
    #[command(subcommand)]
    command: ChaosCommand,
    /// Base port of the development cluster.
    #[arg(long, value_name = "BASE", default_value_t = DEFAULT_BASE, global = true)]
    port: u16,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum ChaosCommand {
    /// Kill a Region's process (SIGKILL).
    Kill {
        /// Region.
        region: String,
    },
    /// Pause a Region's process (SIGSTOP).
    Pause {
        /// Region.
        region: String,
    },
    /// Continue a paused process (SIGCONT).
    Resume {
        /// Region.
        region: String,
    },
    /// Start a Region's process and wait until it is ready. Ends a running one first.
    Restart {
        /// Region.
        region: String,
    },
    /// Kill a Region, delete its data and its audit log, and wait until it has restored itself.
    DestroyDisk {
        /// Region. All others must be ready.
        region: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Disconnect a Region from all others.
    Isolate {
        /// Region.
        region: String,
    },
    /// Disconnect groups of Regions from each other: A,B|C
    Partition {
        /// Names of Regions, with a comma between two of a group and `|` between two groups.
        #[arg(value_name = "GROUPS")]
        groups: String,
    },
    /// End every isolation and partition. Latency and bandwidth stay.
    Heal,
    /// Set the one-way latency between Regions.
    Latency {
        /// One-way latency in milliseconds.
        #[arg(value_parser = clap::value_parser!(u64).range(0..=10_000))]
        ms: u64,
        /// Only between these two Regions.
        #[arg(long, num_args = 2, value_names = ["A", "B"])]
        between: Option<Vec<String>>,
    },
    /// Limit the bandwidth between Regions.
    Bandwidth {
        /// KiB per second in each direction, for all connections together; 0 removes the limit.
        #[arg(value_parser = clap::value_parser!(u64).range(0..=10_000_000))]
        kib: u64,
        /// Only between these two Regions.
        #[arg(long, num_args = 2, value_names = ["A", "B"])]
        between: Option<Vec<String>>,
    },
    /// Show processes and links.
    Status,
}

pub(crate) fn run(args: ChaosArgs) -> anyhow::Result<()> {
    let cluster = runtime_file::read(args.port)?.ok_or_else(|| cluster::none_running(args.port))?;
    let request = request(args.command)?;
    let reply = super::runtime()?
        .block_on(chaos_socket::call(&cluster.control_socket, &request))
        .map_err(|error| Failure::unavailable(format!("{error:#}")))?;
    if args.output == Format::Json {
        output::json(&reply)?;
    }
    match (reply, args.output) {
        (ChaosReply::Refused { message }, _) => Err(Failure::failed(message).into()),
        (_, Format::Json) => Ok(()),
        (ChaosReply::Done { message }, Format::Table) => {
            output::line(message);
            Ok(())
        }
        (ChaosReply::Added { node_id, address }, Format::Table) => {
            output::line(format_args!("The node has number {node_id} and listens at {address}."));
            Ok(())
        }
        (ChaosReply::Status { regions, links }, Format::Table) => {
            let rows = regions.into_iter().map(|region| {
                let pid = region.pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string());
                vec![region.region, region.state, pid, region.api, region.grpc, region.ops]
            });
            output::line(output::table(&["REGION", "PROCESS", "PID", "API", "GRPC", "OPERATIONS"], rows));
            output::line("");
            let rows = links.into_iter().map(|link| {
                let state = if link.blocked { "blocked" } else { "open" };
                let bandwidth = link.bandwidth_kib.map_or_else(|| "-".to_owned(), |kib| format!("{kib} KiB/s"));
                vec![link.between.join(" <-> "), state.to_owned(), format!("{} ms", link.latency_ms), bandwidth]
            });
            output::line(output::table(&["LINK", "STATE", "ONE-WAY LATENCY", "BANDWIDTH"], rows));
            Ok(())
        }
    }
}

fn request(command: ChaosCommand) -> anyhow::Result<ChaosRequest> {
    Ok(match command {
        ChaosCommand::Kill { region } => ChaosRequest::Kill { region },
        ChaosCommand::Pause { region } => ChaosRequest::Pause { region },
        ChaosCommand::Resume { region } => ChaosRequest::Resume { region },
        ChaosCommand::Restart { region } => ChaosRequest::Restart { region },
        ChaosCommand::DestroyDisk { region, yes } => {
            confirm(&format!("Delete the data directory of {region}, with its audit log?"), yes)?;
            ChaosRequest::DestroyDisk { region }
        }
        ChaosCommand::Isolate { region } => ChaosRequest::Isolate { region },
        ChaosCommand::Partition { groups } => {
            let groups = groups.split('|').map(|group| {
                group.split(',').map(str::trim).filter(|region| !region.is_empty()).map(str::to_owned).collect()
            });
            ChaosRequest::Partition { groups: groups.collect() }
        }
        ChaosCommand::Heal => ChaosRequest::Heal,
        ChaosCommand::Latency { ms, between } => ChaosRequest::Latency { ms, between: pair(between)? },
        ChaosCommand::Bandwidth { kib, between } => {
            ChaosRequest::Bandwidth { kib: Some(kib).filter(|kib| *kib > 0), between: pair(between)? }
        }
        ChaosCommand::Status => ChaosRequest::Status,
    })
}

fn pair(between: Option<Vec<String>>) -> anyhow::Result<Option<[String; 2]>> {
    let pair = |regions: Vec<String>| <[String; 2]>::try_from(regions).ok();
    between.map(|regions| pair(regions).context("--between needs two Regions")).transpose()
}
