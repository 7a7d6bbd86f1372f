//! `meridian rotation`: continues a rotation that waits for a missing Region.

use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::{Args, Subcommand};
use kms_client::text::counted;
use kms_client::{Client, rotation};
use kms_types::RegionName;

/// Complete a rotation that waits for a missing Region.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian keys describe alias/orders               shows what the rotation waits for
  meridian rotation activate alias/orders --without ap-southeast-1

The excluded Regions cannot decrypt newer ciphertext until they have caught up. They respond with an
error that clients retry. `meridian keys describe` shows which were excluded.")]
pub(crate) struct RotationArgs {
    #[command(subcommand)]
    command: RotationCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum RotationCommand {
    /// Encrypt with the staged material from now on, without waiting for some Regions.
    #[command(after_help = "Examples:
  meridian rotation activate alias/orders --without us-east-1 --cluster prod
  meridian rotation activate --all --without us-east-1 --cluster prod")]
    Activate {
        /// Key ID, key ARN, alias name or alias ARN.
        #[arg(required_unless_present = "all")]
        key: Option<String>,
        /// Activate every rotation that waits for these Regions.
        #[arg(long, conflicts_with = "key")]
        all: bool,
        /// Region to exclude; may be repeated.
        #[arg(long, value_name = "REGION", required = true, value_delimiter = ',')]
        without: Vec<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) fn run(args: RotationArgs) -> anyhow::Result<()> {
    let client = args.cluster.connect()?;
    let RotationCommand::Activate { key, all: _, without, yes } = args.command;
    let without = without.iter().map(|region| client.known(region)).collect::<Result<Vec<_>, _>>()?;
    let runtime = super::runtime()?;
    let Some(key) = key else { return runtime.block_on(activate_all(&client, &without, yes, args.output)) };
    let plan = runtime.block_on(rotation::plan(&client, &key, &without))?;
    confirm(&plan.question(), yes)?;
    let done = runtime.block_on(rotation::apply(&client, &plan))?;
    match args.output {
        Format::Json => output::sorted_json(&done),
        Format::Table => {
            show(&done);
            Ok(())
        }
    }
}

/// Activates one rotation after another. A key that is refused does not hold up the others.
async fn activate_all(client: &Client, without: &[RegionName], yes: bool, format: Format) -> anyhow::Result<()> {
    let names = without.iter().map(RegionName::as_str).collect::<Vec<_>>().join(", ");
    let (plans, mut done, mut refused) = (rotation::plan_all(client, without).await?, Vec::new(), 0);
    if plans.is_empty() {
        output::note(format_args!("No rotation waits for {names}."));
    } else {
        confirm(&format!("Activate the new material of {} without {names}?", counted(plans.len(), "key")), yes)?;
    }
    for plan in plans {
        let activated = if plan.without_regions.contains(&plan.primary_region) {
            Err(format!("its primary Region is {}; promote another one first", plan.primary_region))
        } else {
            rotation::apply(client, &plan).await.map_err(|error| error.to_string())
        };
        match activated {
            Ok(activation) if format == Format::Table => show(&activation),
            Ok(activation) => done.push(activation),
            Err(reason) => {
                output::note(format_args!("meridian: {}: {reason}", plan.key_id));
                refused += 1;
            }
        }
    }
    if format == Format::Json {
        output::sorted_json(&done)?;
    }
    if refused == 0 { Ok(()) } else { Err(Failure::failed(format!("{refused} rotations were not activated")).into()) }
}

fn show(done: &rotation::Activation) {
    let without = if done.without_regions.is_empty() { "none".to_owned() } else { done.without_regions.join(", ") };
    output::line(format_args!("{} encrypts with material {} now; without {without}.", done.key_id, done.material_id));
}
