//! `meridian recover`: a new group of the surviving Regions, after a majority was lost permanently.

mod show;

use super::certificates::former::FormerCertificates;
use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::output::{self, Format};
use clap::{Args, Subcommand};
use kms_client::recover::{self, Finding};

/// Continue without a majority of the Regions, after it was lost permanently.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian recover plan                             who is left, what may be lost, the plan's hash
  meridian recover apply --plan 6d1f0c2ab3e49587    form a new group without the lost Regions

Without a majority, cryptography continues, but keys cannot be replicated, rotated or promoted. If
the missing Regions can be started again with their data, do that instead: nothing is lost then, and
this command has nothing to do. Otherwise the surviving Regions form a new group. The lost ones must
never return with their old data, because they could form a group of their own. Regions that run
with an empty disk are not given up: the new leader brings them up to date.")]
pub(crate) struct RecoverArgs {
    #[command(subcommand)]
    command: RecoverCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum RecoverCommand {
    /// Show what each surviving Region has and what may be lost. Changes nothing.
    #[command(after_help = "Examples:
  meridian recover plan --cluster prod")]
    Plan,
    /// Give up the lost Regions, form a new group of the surviving ones, and revoke the lost nodes' certificates.
    #[command(after_help = "Examples:
  meridian recover apply --plan 6d1f0c2ab3e49587 --cluster prod")]
    Apply {
        /// Hash that `recover plan` has printed. If the Regions have changed since, nothing is done.
        #[arg(long, value_name = "HASH")]
        plan: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) fn run(args: RecoverArgs) -> anyhow::Result<()> {
    let client = args.cluster.connect()?;
    let runtime = super::runtime()?;
    match args.command {
        RecoverCommand::Plan => match (runtime.block_on(recover::plan(&client))?, args.output) {
            (finding, Format::Json) => output::advice_json(&output::plan_value(&finding)?)?,
            (Finding::Majority(majority), Format::Table) => show::majority(&majority),
            (Finding::Planned(plan), Format::Table) => show::plan(&plan),
        },
        RecoverCommand::Apply { plan: hash, yes } => {
            let plan = runtime.block_on(recover::reviewed(&client, &hash))?;
            confirm(&plan.question(), yes)?;
            let recovery = runtime.block_on(recover::apply(&client, &plan))?;
            match args.output {
                Format::Json => output::sorted_json(&recovery)?,
                Format::Table => show::formed(&recovery),
            }
            // After a failure, `region replace` and `region remove` revoke them. One of the two follows for each lost Region.
            if args.cluster.file().is_some() {
                runtime.block_on(FormerCertificates::on_record(None).try_to_revoke(&client));
            }
        }
    }
    Ok(())
}
