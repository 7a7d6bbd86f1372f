//! `meridian rotation`: continues a rotation that waits for a missing Region.

use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::output::{self, Format};
use clap::{Args, Subcommand};
use kms_client::rotation;

/// Complete a rotation that waits for a missing Region.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian keys describe alias/orders               shows what the rotation waits for
  meridian rotation activate alias/orders --without ap-southeast-1

The excluded Regions cannot decrypt newer ciphertext until they have caught up. They respond with an error
that clients retry. `meridian keys describe` shows which were excluded.")]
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
    Activate {
        /// Key ID, key ARN, alias name or alias ARN.
        key: String,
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
    let RotationCommand::Activate { key, without, yes } = args.command;
    let without = without.iter().map(|region| client.known(region)).collect::<Result<Vec<_>, _>>()?;
    let runtime = super::runtime()?;
    let plan = runtime.block_on(rotation::plan(&client, &key, &without))?;
    confirm(&plan.question(), yes)?;
    let done = runtime.block_on(rotation::apply(&client, &plan))?;
    match args.output {
        Format::Json => output::sorted_json(&done),
        Format::Table => {
            output::line(format_args!(
                "{} encrypts with material {} now; without {}.",
                done.key_id,
                done.material_id,
                if done.without_regions.is_empty() { "none".to_owned() } else { done.without_regions.join(", ") },
            ));
            Ok(())
        }
    }
}
