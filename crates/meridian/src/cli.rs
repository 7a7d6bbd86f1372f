//! The command line: what can be asked for, and how its outcome becomes an exit code.

mod agent;
mod audit;
mod backup;
mod bench;
mod certificates;
mod chaos;
mod cluster;
mod completions;
mod confirm;
mod console;
mod describe;
mod dev;
mod drill;
mod explain_access;
mod health;
mod help;
mod identity;
mod init;
mod keys;
mod kubernetes_plugin;
mod names;
mod node;
mod node_args;
mod operator;
mod program;
mod promote;
mod readiness;
mod recover;
mod region;
mod residency;
mod restore;
mod rotation;
mod runtime;
mod signals;
mod signed;
mod status;
mod time;
mod upgrade;

#[cfg(test)]
mod tests;

use crate::exit::{Exit, ExitOfProgram, Reported, exit_of};
use crate::output;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use kms_types::with_causes;
use runtime::{runtime, server_runtime};
use std::ffi::OsString;
use std::process::ExitCode;

/// Key management service with the AWS KMS API, for keys in several Regions.
#[derive(Debug, Parser)]
#[command(name = "meridian", version = env!("BUILT_VERSION"), max_term_width = output::COLUMNS, after_help = HELP)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Show all columns of tables, and long values and lists in full.
    #[arg(long, global = true, display_order = 900)]
    wide: bool,
}

const HELP: &str = "\
Try it:
  meridian dev --demo                                 three Regions on this machine, until Ctrl-C
  meridian dev -- aws kms create-key --multi-region   one command, against a cluster of its own

Exit codes:
  0 done   1 refused, failed or found a fault   2 wrong command line
  64 wrong or damaged file   69 cluster, Region or majority unreachable   70 internal failure";

#[derive(Debug, Subcommand)]
enum Command {
    Dev(dev::DevArgs),
    Status(status::StatusArgs),
    Readiness(readiness::ReadinessArgs),
    Console(console::ConsoleArgs),
    Keys(keys::KeysArgs),
    Promote(promote::PromoteArgs),
    Recover(recover::RecoverArgs),
    Rotation(rotation::RotationArgs),
    ExplainAccess(explain_access::ExplainAccessArgs),
    Identity(identity::IdentityArgs),
    Operator(operator::OperatorArgs),
    Region(region::RegionArgs),
    Upgrade(upgrade::UpgradeArgs),
    Residency(residency::ResidencyArgs),
    Audit(audit::AuditArgs),
    Backup(backup::BackupArgs),
    Restore(restore::RestoreArgs),
    Chaos(chaos::ChaosArgs),
    Drill(drill::DrillArgs),
    Bench(bench::BenchArgs),
    Init(init::InitArgs),
    Certificates(certificates::CertificatesArgs),
    Completions(completions::CompletionsArgs),
    Node(node::NodeArgs),
    Health(health::HealthArgs),
    KubernetesPlugin(kubernetes_plugin::PluginArgs),
    Agent(agent::AgentArgs),
}

impl Command {
    /// Returns whether the command can start a user's program, which would inherit its limits. The agent turns core dumps
    /// off after that, and the others have only the keys of a development cluster.
    const fn runs_programs(&self) -> bool {
        matches!(self, Self::Dev(_) | Self::Chaos(_) | Self::Agent(_))
    }
}

/// Returns the whole command line: the declared commands, and what the rules for all of them add.
fn command() -> clap::Command {
    let root = confirm::accept_yes(Arguments::command());
    help::with_groups(help::with_show(root))
}

fn parse(words: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Result<Arguments, clap::Error> {
    Arguments::from_arg_matches_mut(&mut command().try_get_matches_from(words)?)
}

/// Runs the command line of this process.
pub(crate) fn main() -> ExitCode {
    // Not a subcommand, because completions and the manual would offer it.
    if std::env::args_os().skip(1).eq([kms_dev::guard::COMMAND]) {
        kms_dev::guard::serve();
        return ExitCode::SUCCESS;
    }

    let started = tokio::time::Instant::now();
    let arguments = match parse(std::env::args_os()) {
        Ok(arguments) => arguments,
        Err(error) => {
            // Help and version arrive here too, and are no failure. A failure to print cannot be reported.
            drop(error.print());
            return if error.use_stderr() { Exit::Usage.into() } else { ExitCode::SUCCESS };
        }
    };
    output::set_wide(arguments.wide);
    // Nearly every command holds a private key or a secret.
    if !arguments.command.runs_programs() {
        kms_node::hardening::forbid_core_dumps();
    }

    let code = run(arguments.command, started).map_or_else(|error| report(&error), |()| ExitCode::SUCCESS);
    runtime::shut_down();
    code
}

/// Prints an error unless the command has done so, and returns its exit code.
fn report(error: &anyhow::Error) -> ExitCode {
    if let Some(ExitOfProgram(code)) = error.downcast_ref() {
        return ExitCode::from(*code);
    }
    if let Some(Reported(exit)) = error.downcast_ref() {
        return (*exit).into();
    }
    output::note(format_args!("meridian: {}", with_causes(error.as_ref())));
    exit_of(error).into()
}

fn run(command: Command, started: tokio::time::Instant) -> anyhow::Result<()> {
    match command {
        Command::Dev(args) => dev::run(args, started),
        Command::Status(args) => status::run(args),
        Command::Readiness(args) => readiness::run(args),
        Command::Console(args) => console::run(args),
        Command::Keys(args) => keys::run(args),
        Command::Promote(args) => promote::run(args),
        Command::Recover(args) => recover::run(args),
        Command::Rotation(args) => rotation::run(args),
        Command::ExplainAccess(args) => explain_access::run(args),
        Command::Identity(args) => identity::run(args),
        Command::Operator(args) => operator::run(args),
        Command::Region(args) => region::run(args),
        Command::Upgrade(args) => upgrade::run(args),
        Command::Residency(args) => residency::run(args),
        Command::Audit(args) => audit::run(args),
        Command::Backup(args) => backup::run(args),
        Command::Restore(args) => restore::run(args),
        Command::Chaos(args) => chaos::run(args),
        Command::Drill(args) => drill::run(args),
        Command::Bench(args) => bench::run(&args),
        Command::Init(args) => init::run(args),
        Command::Certificates(args) => certificates::run(args),
        Command::Completions(args) => completions::run(&args),
        Command::Node(args) => node::run(args),
        Command::Health(args) => health::run(&args),
        Command::KubernetesPlugin(args) => kubernetes_plugin::run(args),
        Command::Agent(args) => agent::run(args),
    }
}
