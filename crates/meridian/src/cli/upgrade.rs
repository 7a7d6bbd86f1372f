//! `meridian upgrade`: whether the cluster uses the latest format, and switching that on at the end of an upgrade.

use super::certificates::former::warn_of_unrecorded;
use super::cluster::ClusterArgs;
use super::confirm::confirm;
use super::status::version;
use crate::output::{self, Format};
use clap::{Args, Subcommand};
use kms_client::Client;
use kms_client::upgrade::{self, Finished, Plan};
use kms_types::RegionName;

/// Show whether an upgrade is finished, and finish it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian upgrade status                       each Region's version, and what finishing enables
  meridian upgrade finish                       once every Region runs the new version
  meridian upgrade finish --without eu-west-1   while that Region is down for long

Update the Regions one after the other; the cluster keeps running. Until `finish`, each Region can
return to the version from which it came. What needs the new format works from `finish` on.")]
pub(crate) struct UpgradeArgs {
    #[command(subcommand)]
    command: UpgradeCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum UpgradeCommand {
    /// Show each Region's version, the format level in force, and what the next levels switch on.
    #[command(after_help = "Examples:
  meridian upgrade status --cluster prod")]
    Status,
    /// Switch on the latest format. Afterwards no Region can return to an earlier version.
    ///
    /// Shows what is switched on, and asks. Every Region must run a version that reads the new format. Repeating the
    /// command changes nothing.
    #[command(after_help = "Examples:
  meridian upgrade finish --cluster prod
  meridian upgrade finish --without eu-west-1 --cluster prod")]
    Finish {
        /// Region that does not have to answer. It stops when it returns with an earlier version; install the new one
        /// there before.
        #[arg(long, value_name = "REGION")]
        without: Vec<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) fn run(args: UpgradeArgs) -> anyhow::Result<()> {
    let client = args.cluster.connect()?;
    let runtime = super::runtime()?;
    match args.command {
        UpgradeCommand::Status => runtime.block_on(async {
            let plan = upgrade::plan(&client, &[]).await?;
            match args.output {
                Format::Json => output::sorted_json(&plan)?,
                Format::Table => output::line(text(&plan)),
            }
            Ok(())
        }),
        UpgradeCommand::Finish { without, yes } => {
            let without = without.iter().map(|region| client.known(region)).collect::<Result<Vec<_>, _>>()?;
            runtime.block_on(finish(&client, &without, yes, args.output))?;
            if args.cluster.file().is_some() {
                runtime.block_on(warn_of_unrecorded(&client));
            }
            Ok(())
        }
    }
}

async fn finish(client: &Client, without: &[RegionName], yes: bool, format: Format) -> anyhow::Result<()> {
    let plan = upgrade::plan(client, without).await?;
    if !plan.finished {
        output::note(format_args!("{}\n\n{}", output::plan_heading(0), text(&plan)));
        plan.check()?;
        confirm(plan.question(), yes)?;
    }
    let finished @ Finished { level, raised } = upgrade::apply(client, &plan).await?;
    plan.reminder().into_iter().for_each(output::note);
    match format {
        Format::Json => output::sorted_json(&finished),
        Format::Table => {
            let already = if raised { "" } else { " already" };
            output::line(format_args!("The upgrade is finished{already}: format level {level} is in force."));
            Ok(())
        }
    }
}

fn text(plan: &Plan) -> String {
    let level = |level: Option<u32>| level.map_or_else(|| "-".to_owned(), |level| level.to_string());
    let rows = plan.regions.iter().map(|(region, answer)| match answer {
        Ok(it) => vec![
            region.to_string(),
            version(&it.version, it.commit.as_deref()),
            level(it.readable_level),
            level(it.level),
        ],
        Err(_) => [region.as_str(), "unreachable", "-", "-"].map(str::to_owned).to_vec(),
    });
    let table = output::table(&["REGION", "VERSION", "READS LEVEL", "LEVEL IN FORCE"], rows);
    format!("{table}\n\n{}", plan.sentences().join("\n"))
}
