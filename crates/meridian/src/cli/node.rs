//! `meridian node`: runs one Region in this process.

use super::signals;
use crate::config::NodeConfig;
use crate::node::reload::Reload;
use crate::output;
use crate::{hardening, listen, logging, node};
use clap::Args;
use std::path::PathBuf;

/// Run one Region's node in the foreground until SIGTERM or Ctrl-C.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian node --config /etc/meridian/node.toml
  meridian node --config node.toml --check        only check the file and those that it names
  kill -HUP PID                                   read certificates, principals and the log filter again

`meridian init` writes a node.toml, certificates and a root key per Region.")]
pub(crate) struct NodeArgs {
    /// Configuration file of the node.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Check that the node would start as this user and that others would accept it, then exit. Does not affect a
    /// running node.
    #[arg(long)]
    check: bool,
    /// Process that owns this node; the node is killed when that process ends.
    #[arg(long, hide = true, value_name = "PID")]
    parent_pid: Option<i32>,
}

pub(crate) fn run(args: NodeArgs) -> anyhow::Result<()> {
    if let Some(parent) = args.parent_pid {
        // Before any thread starts, so that nothing can continue after the parent has ended.
        hardening::die_with_parent(parent)?;
    }
    let mut config = NodeConfig::load(&args.config)?;
    if args.check {
        let checked = node::check(&config)?;
        checked.warnings.iter().for_each(|warning| output::note(format_args!("meridian: {warning}")));
        match checked.unchecked {
            None => output::line(format_args!("{} is correct.", args.config.display())),
            Some(gap) => output::line(format_args!("No mistake was found in {}, but {gap}.", args.config.display())),
        }
        return Ok(());
    }
    let log = logging::init(&config.log)?;
    hardening::harden_process();
    listen::fit(&mut config.limits, hardening::raise_descriptor_limit());
    super::runtime()?.block_on(async {
        let signals = signals::listen()?;
        let reload = Reload { file: args.config, log, requests: signals.reloads };
        node::run(config, reload, signals.shutdown).await
    })
}
