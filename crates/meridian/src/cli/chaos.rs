//! `meridian chaos`: faults in a running development cluster, and scenarios that test a program.

mod run;
mod verdict;

use super::cluster;
use super::confirm::confirm;
use super::time;
use crate::exit::Failure;
use crate::output::{self, Format};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use kms_dev::chaos_socket::{self, ChaosReply, ChaosRequest};
use kms_dev::ports::default_base;
use kms_dev::traffic::{CallFault, DELAY_MS_MAX, Effect, InjectedError, parse_operation, parse_share};
use kms_dev::{FAULT_LENGTH_MAX, groups_of, runtime_file};
use kms_drill::verdict::{millis, seconds};
use std::time::Duration;

/// Test a program against a scenario of faults, or inject single faults into a running development cluster.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian chaos run region-outage --repeat -- ./job   does it survive the loss of its Region?
  meridian chaos throttle us-east-1 --share 30% --operations Decrypt --for 1m
  meridian chaos pause us-east-1 --for 20s          freeze it, and let it continue after 20 s
  meridian chaos kill us-east-1                     end the process, like kill -9
  meridian chaos restart us-east-1                  start it again
  meridian chaos destroy-disk us-east-1             it starts empty and restores itself
  meridian chaos isolate eu-west-1                  disconnect it from all other Regions
  meridian chaos block eu-west-1                    no Region can connect to it, but it can to them
  meridian chaos block eu-west-1 --from us-east-1   only us-east-1 cannot connect to it
  meridian chaos partition 'us-east-1,eu-west-1|ap-southeast-1'
  meridian chaos latency 80ms                       every answer between Regions takes 160 ms more
  meridian chaos latency 0ms --between us-east-1 eu-west-1
  meridian chaos bandwidth 300                      300 KiB per second in each direction
  meridian chaos reset                              end every fault, and start dead Regions

isolate, block and partition discard data without an error, like a firewall. They, latency and
bandwidth are between Regions. delay, throttle, fail, silence and lose-answers are between clients
and a Region.")]
pub(crate) struct ChaosArgs {
    #[command(subcommand)]
    command: ChaosCommand,
    /// Base port of the development cluster [default: $MERIDIAN_DEV_PORT, or 8700; a free one for `run`].
    #[arg(long, value_name = "BASE", global = true)]
    port: Option<u16>,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum ChaosCommand {
    /// Run a program in a cluster of its own, cause the faults of a scenario, and judge its answers and calls.
    Run(Box<run::RunArgs>),
    /// List the built-in scenarios, or print one.
    Scenarios {
        /// The scenario to print.
        name: Option<String>,
    },
    #[command(flatten)]
    Request(Request),
}

/// How long a fault lasts.
#[derive(Debug, Args)]
struct Length {
    /// End the fault after this time, such as 30s. The command returns at once.
    #[arg(long = "for", value_name = "DURATION", value_parser = time::within(Duration::from_millis(1)..=FAULT_LENGTH_MAX))]
    length: Option<Duration>,
}

/// Which calls a fault strikes.
#[derive(Debug, Args)]
struct Calls {
    /// Region.
    region: String,
    /// Only these operations of KMS or STS, such as Encrypt,Decrypt.
    #[arg(long, value_delimiter = ',', value_name = "A,B", value_parser = |text: &str| parse_operation(kms_audit::event_name(text).unwrap_or(text)))]
    operations: Vec<String>,
    /// Only this share of the calls, such as 30%.
    #[arg(long, default_value = "100%", value_parser = parse_share)]
    share: f64,
    /// Chooses the calls of a share. The same number strikes the same calls of a sequence again.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    random_seed: u64,
    #[command(flatten)]
    length: Length,
}

#[derive(Debug, Subcommand)]
enum Request {
    /// Kill a Region's process (SIGKILL).
    Kill {
        /// Region.
        region: String,
        #[command(flatten)]
        length: Length,
    },
    /// Pause a Region's process (SIGSTOP).
    Pause {
        /// Region.
        region: String,
        #[command(flatten)]
        length: Length,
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
        #[command(flatten)]
        length: Length,
    },
    /// Disconnect a Region from all others.
    Isolate {
        /// Region.
        region: String,
        #[command(flatten)]
        length: Length,
    },
    /// Block the connections that other Regions open to a Region. Its own connections still work.
    Block {
        /// Region.
        region: String,
        /// Only the connections that this Region opens.
        #[arg(long, value_name = "REGION")]
        from: Option<String>,
        #[command(flatten)]
        length: Length,
    },
    /// Disconnect groups of Regions from each other: A,B|C
    Partition {
        /// Names of Regions, with a comma between two of a group and `|` between two groups.
        #[arg(value_name = "GROUPS")]
        groups: String,
        #[command(flatten)]
        length: Length,
    },
    /// Delay the calls of clients to a Region.
    Delay {
        #[command(flatten)]
        calls: Calls,
        /// How much longer each call takes, such as 2s. A bare number means milliseconds.
        #[arg(value_name = "DURATION", value_parser = time::whole(time::MILLISECONDS, 1..=DELAY_MS_MAX))]
        ms: u64,
    },
    /// Answer calls to a Region with ThrottlingException.
    Throttle(Calls),
    /// Answer calls to a Region with an error of AWS.
    Fail {
        #[command(flatten)]
        calls: Calls,
        /// `internal` (status 500), `unavailable` (status 503), or a code of AWS such as DisabledException.
        #[arg(long, default_value = "internal", value_parser = InjectedError::parse)]
        error: InjectedError,
    },
    /// Accept calls to a Region, and neither carry them out nor answer them.
    Silence(Calls),
    /// Carry out calls to a Region, and close their connections without the answers.
    LoseAnswers(Calls),
    /// End every isolation, block, partition and fault for clients. Latency and bandwidth stay.
    Heal,
    /// End every fault, start dead Regions, and wait until the cluster works. Keys stay as they are.
    Reset,
    /// Set the one-way latency between Regions.
    Latency {
        /// One-way latency, such as 80ms. A bare number means milliseconds.
        #[arg(value_name = "DURATION", value_parser = time::whole(time::MILLISECONDS, 0..=10_000_u64))]
        ms: u64,
        /// Only between these two Regions.
        #[arg(long, num_args = 2, value_names = ["A", "B"])]
        between: Option<Vec<String>>,
        #[command(flatten)]
        length: Length,
    },
    /// Limit the bandwidth between Regions.
    Bandwidth {
        /// KiB per second in each direction, for all connections together; 0 removes the limit.
        #[arg(value_parser = clap::value_parser!(u64).range(0..=10_000_000))]
        kib: u64,
        /// Only between these two Regions.
        #[arg(long, num_args = 2, value_names = ["A", "B"])]
        between: Option<Vec<String>>,
        #[command(flatten)]
        length: Length,
    },
    /// Show processes, links and faults.
    Status,
}

pub(crate) fn run(args: ChaosArgs) -> anyhow::Result<()> {
    let command = match args.command {
        ChaosCommand::Run(scenario) => return run::run(&scenario, args.port.unwrap_or(0), args.output),
        ChaosCommand::Scenarios { name } => return run::show(name.as_deref(), args.output),
        ChaosCommand::Request(command) => command,
    };
    let port = args.port.unwrap_or_else(default_base);
    let cluster = runtime_file::read(port)?.ok_or_else(|| cluster::none_running(port))?;
    output::set_cluster(&cluster.cluster_id, cluster::advice(None, port));
    let request = request(command)?;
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
        (ChaosReply::Status { regions, links, faults }, Format::Table) => {
            let rows = regions.into_iter().map(|region| {
                let pid = region.pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string());
                vec![region.region, region.state, pid, region.api, region.grpc, region.ops]
            });
            output::line(output::table(&["REGION", "PROCESS", "PID", "API", "GRPC", "OPERATIONS"], rows));
            output::line("");
            let rows = links.into_iter().map(|link| {
                let state = match &link.blocked_from {
                    Some(from) => format!("blocked from {from}"),
                    None if link.blocked => "blocked".to_owned(),
                    None => "open".to_owned(),
                };
                let bandwidth = link.bandwidth_kib.map_or_else(|| "-".to_owned(), |kib| format!("{kib} KiB/s"));
                vec![link.between.join(" <-> "), state, format!("{} ms", link.latency_ms), bandwidth]
            });
            output::line(output::table(&["LINK", "STATE", "ONE-WAY LATENCY", "BANDWIDTH"], rows));
            for fault in faults {
                let remaining =
                    fault.remaining_ms.map(|ms| format!(" This ends in {}.", seconds(Duration::from_millis(ms))));
                output::line(format_args!("\n{}{}", fault.fault, remaining.unwrap_or_default()));
            }
            Ok(())
        }
    }
}

fn request(command: Request) -> anyhow::Result<ChaosRequest> {
    let of_calls = |Calls { region, operations, share, random_seed, length }, effect| {
        (ChaosRequest::Calls(CallFault { region, effect, operations, share, random_seed }), length)
    };
    let (fault, Length { length }) = match command {
        Request::Resume { region } => return Ok(ChaosRequest::Resume { region }),
        Request::Restart { region } => return Ok(ChaosRequest::Restart { region }),
        Request::Heal => return Ok(ChaosRequest::Heal),
        Request::Reset => return Ok(ChaosRequest::Reset),
        Request::Status => return Ok(ChaosRequest::Status),
        Request::Kill { region, length } => (ChaosRequest::Kill { region }, length),
        Request::Pause { region, length } => (ChaosRequest::Pause { region }, length),
        Request::DestroyDisk { region, yes, length } => {
            confirm(&format!("Delete the data directory of {region}, with its audit log?"), yes)?;
            (ChaosRequest::DestroyDisk { region }, length)
        }
        Request::Isolate { region, length } => (ChaosRequest::Isolate { region }, length),
        Request::Block { region, from, length } => (ChaosRequest::Block { region, from }, length),
        Request::Partition { groups, length } => (ChaosRequest::Partition { groups: groups_of(&groups) }, length),
        Request::Latency { ms, between, length } => (ChaosRequest::Latency { ms, between: pair(between)? }, length),
        Request::Bandwidth { kib, between, length } => {
            (ChaosRequest::Bandwidth { kib: Some(kib).filter(|kib| *kib > 0), between: pair(between)? }, length)
        }
        Request::Delay { calls, ms } => of_calls(calls, Effect::Delay { ms }),
        Request::Throttle(calls) => of_calls(calls, Effect::Throttle),
        Request::Fail { calls, error } => of_calls(calls, Effect::Fail { error }),
        Request::Silence(calls) => of_calls(calls, Effect::Silence),
        Request::LoseAnswers(calls) => of_calls(calls, Effect::LoseAnswers),
    };
    Ok(match length {
        Some(length) => ChaosRequest::Timed { fault: Box::new(fault), ms: millis(length) },
        None => fault,
    })
}

/// Returns the request for the arguments of `meridian chaos` that cause one fault, or the first line of their error.
pub(super) fn parse_request(words: &[String]) -> Result<ChaosRequest, String> {
    #[derive(clap::Parser)]
    #[command(no_binary_name = true)]
    struct Line {
        #[command(subcommand)]
        request: Request,
    }
    let first_line = |error: clap::Error| error.to_string().lines().next().unwrap_or_default().replace("error: ", "");
    let line = <Line as clap::Parser>::try_parse_from(words).map_err(first_line)?;
    request(line.request).map_err(|error| error.to_string())
}

fn pair(between: Option<Vec<String>>) -> anyhow::Result<Option<[String; 2]>> {
    let pair = |regions: Vec<String>| <[String; 2]>::try_from(regions).ok();
    between.map(|regions| pair(regions).context("--between needs two Regions")).transpose()
}
