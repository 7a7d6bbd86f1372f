//! `meridian node`: runs one Region in this process.

mod service_user;

use super::confirm::confirm;
use super::signals;
use crate::exit::{Exit, Failure, Reported, exit_of};
use crate::output;
use clap::Args;
use clap::builder::BoolishValueParser;
use kms_client::text::counted;
use kms_node::config::{LogConfig, LogFormat, ServiceUnit, Variables, Written};
use kms_node::logging::Log;
use kms_node::node::reload::Reload;
use kms_node::{hardening, listen, node};
use kms_types::with_causes;
use std::io::IsTerminal as _;
use std::path::PathBuf;

/// Run one Region's node in the foreground until SIGTERM or Ctrl-C.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian node --config /etc/meridian/node.toml
  meridian node --config node.toml --check        only check the file and those that it names
  meridian node --config node.toml --back-up-to F back up a node that does not run
  kill -HUP PID                                   reload certificates, principals and the log filter
  MERIDIAN__LOG__FILTER=debug meridian node --config node.toml

A variable MERIDIAN__SECTION__KEY takes precedence over that key in the file.
`meridian init` writes a node.toml, certificates and a root key per Region.")]
pub(crate) struct NodeArgs {
    /// Configuration file of the node. Optional if environment variables set the keys.
    #[arg(long, value_name = "FILE", required = Variables::of_process().is_empty())]
    config: Option<PathBuf>,
    /// Check that the node would start and that others would accept it, then exit. Includes the systemd unit that
    /// runs this file; root checks as its user. Does not affect a running node.
    #[arg(long)]
    check: bool,
    /// Write a backup of this node's disk to a new file, then exit. The node must not be running. It may have been
    /// replaced or removed.
    #[arg(long, value_name = "FILE", conflicts_with = "check")]
    back_up_to: Option<PathBuf>,
    /// Public key to which that backup is encrypted; `backup.recipients` must have it [default: `backup.recipient`].
    #[arg(long, value_name = "FILE", requires = "back_up_to")]
    recipient: Option<PathBuf>,
    /// Destroy the keys that a removed node keeps for seven days, then exit.
    #[arg(long, conflicts_with_all = ["check", "back_up_to"])]
    destroy: bool,
    /// Do not ask for confirmation.
    #[arg(long, requires = "destroy")]
    yes: bool,
    /// Open a data directory from before version 0.6. Copy it first: no earlier version can open it afterwards. The
    /// Region accepts no change until `meridian upgrade finish`.
    #[arg(long, env = "MERIDIAN_MIGRATE", value_parser = BoolishValueParser::new())]
    migrate: bool,
    /// The `meridian dev` that owns this node; the node is killed when that process ends.
    #[arg(long, hide = true, value_name = "PID")]
    parent_pid: Option<i32>,
}

pub(crate) fn run(args: NodeArgs) -> anyhow::Result<()> {
    if let Some(parent) = args.parent_pid {
        // Before any thread starts, so that nothing can continue after the parent has ended.
        hardening::die_with_parent(parent)?;
    }
    if args.check {
        return check(&Written::read(args.config.as_deref(), Variables::of_process())?.with_unit());
    }
    if args.destroy || args.back_up_to.is_some() {
        return work_on_disk(&args);
    }
    if !hardening::IS_FOR_PRODUCTION && args.parent_pid.is_none() {
        let text = "a node of an installation needs Linux, which protects its memory; `meridian dev` works here";
        return Err(Failure::failed(text).into());
    }
    hardening::raise_lock_capability();
    // Before any file is read: without a handler, SIGHUP ends the process.
    let runtime = super::server_runtime()?;
    let signals = runtime.block_on(async { signals::listen() })?;
    let written = Written::read(args.config.as_deref(), Variables::of_process())?;
    let mut config = written.check().map_err(|error| refuse(&written, error.into()))?;
    config.migrates = args.migrate;
    if args.parent_pid.is_some() {
        config.make_development();
    }
    let log = Log::start(&config.log, Some(config.region.clone()))?;
    let variables = written.variables().names().join(", ");
    if !variables.is_empty() {
        tracing::info!(variables, "environment variables take precedence over node.toml");
    }
    hardening::harden_process();
    listen::fit(&mut config.limits, hardening::raise_descriptor_limit());
    let reload = Reload::new(written, &config, log.filter(), signals.reloads);
    let outcome = runtime.block_on(node::run(config, env!("BUILT_COMMIT"), reload, signals.shutdown, end_at_once));
    // The parts of the node may still log while they are dropped.
    drop(runtime);
    outcome.map_err(|error| logged(&log, &error.into()))
}

/// Ends the process without an orderly stop, which would wait for a disk that hangs.
#[expect(clippy::exit, reason = "another machine may be about to take over the Region")]
fn end_at_once() -> ! {
    std::process::exit(Exit::Internal as i32)
}

/// Backs up or destroys the data of a node that does not serve.
fn work_on_disk(args: &NodeArgs) -> anyhow::Result<()> {
    let mut config = Written::read(args.config.as_deref(), Variables::of_process())?.check()?;
    config.migrates = args.migrate;
    let directory = config.data_dir.display();
    if let Some(file) = &args.back_up_to {
        hardening::harden_process();
        let keys = super::server_runtime()?.block_on(node::export(&config, args.recipient.as_deref(), file))?;
        output::line(format_args!("{} has the {} of {directory}.", file.display(), counted(keys, "key")));
    } else {
        confirm(&format!("Destroy the keys in {directory}?"), args.yes)?;
        node::removal::destroy_now(&config)?;
        output::line(format_args!("The keys in {directory} are destroyed. Its audit log is left."));
    }
    Ok(())
}

fn check(written: &Written) -> anyhow::Result<()> {
    if service_user::check(written)? {
        return Ok(());
    }
    let variables = written.variables().names().join(", ");
    if !variables.is_empty() {
        output::note(format_args!("meridian: these variables take precedence over node.toml: {variables}"));
    }
    let of_unit = written.unit().map(ServiceUnit::mistakes).unwrap_or_default();
    of_unit.iter().for_each(|mistake| output::note(format_args!("meridian: {mistake}")));
    let checked = node::check(&written.check()?)?;
    if !of_unit.is_empty() {
        return Err(Reported(Exit::Configuration).into());
    }
    for warning in checked.warnings.iter().chain(&checked.backup_fault) {
        output::note(format_args!("meridian: {warning}"));
    }

    let name = written.name().display();
    let mut reservations = Vec::from_iter(checked.unchecked);
    if checked.backup_fault.is_some() {
        reservations.push("the Region is not backed up");
    }
    if reservations.is_empty() {
        output::line(format_args!("{name} is correct."));
    } else {
        output::line(format_args!("No mistake was found in {name}, but {}.", reservations.join(", and ")));
    }
    Ok(())
}

/// Reports the mistakes in a node.toml: as a list for people, or as a line of the log if a program reads JSON there.
fn refuse(written: &Written, error: anyhow::Error) -> anyhow::Error {
    if std::io::stderr().is_terminal() || !written.asks_for_json() {
        return error;
    }
    match Log::start(&LogConfig { format: LogFormat::Json, filter: "off".to_owned() }, written.region()) {
        Ok(log) => logged(&log, &error),
        Err(_no_log) => error,
    }
}

/// Logs the error with which the process ends. Returns an error that only carries its exit code.
pub(super) fn logged(log: &Log, error: &anyhow::Error) -> anyhow::Error {
    log.fatal(with_causes(error.as_ref()));
    Reported(exit_of(error)).into()
}
