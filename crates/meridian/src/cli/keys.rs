//! `meridian keys`: the keys of a Region, and one key with its Regions, materials and rotation.

mod disable;

use super::cluster::ClusterArgs;
use super::describe;
use crate::output::{self, Fit, Format};
use clap::{Args, Subcommand};
use kms_client::keys::{self, KEYS_MAX, KeyList};

/// List the keys of a Region, or show one key: its Regions, its materials, and what a rotation waits for.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian keys list
  meridian keys list --region eu-west-1 --multi-region --output json
  meridian keys describe alias/orders
  meridian keys describe mrk-1234abcd12ab34cd56ef1234567890ab --region eu-west-1")]
pub(crate) struct KeysArgs {
    #[command(subcommand)]
    command: KeysCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Region to ask [default: the first that responds; for one key, a Region with its newest state].
    #[arg(long, value_name = "REGION", global = true)]
    region: Option<String>,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum KeysCommand {
    /// List the keys of a Region.
    #[command(after_help = "Examples:
  meridian keys list --region eu-west-1 --cluster prod")]
    List {
        /// Only multi-Region keys.
        #[arg(long)]
        multi_region: bool,
    },
    /// Show one key.
    #[command(after_help = "Examples:
  meridian keys describe alias/orders --cluster prod")]
    Describe {
        /// Key ID, key ARN, alias name or alias ARN.
        key: String,
    },
    Disable(disable::DisableArgs),
}

pub(crate) fn run(args: KeysArgs) -> anyhow::Result<()> {
    let client = args.cluster.connect()?;
    let region = args.region.map(|region| client.known(&region)).transpose()?;
    super::runtime()?.block_on(async {
        match args.command {
            KeysCommand::List { multi_region } => {
                let list = match &region {
                    Some(region) => keys::list_in(&client, region, multi_region).await?,
                    None => keys::list(&client, multi_region).await?,
                };
                print_list(&list, args.output)
            }
            KeysCommand::Describe { key } => {
                let described = match &region {
                    Some(region) => keys::describe_in(&client, region, &key).await?,
                    None => keys::describe(&client, &key).await?,
                };
                if args.output == Format::Json {
                    return output::sorted_json(&described);
                }
                describe::print(&described);
                Ok(())
            }
            KeysCommand::Disable(asked) => disable::run(&client, &asked, args.output).await,
        }
    })
}

fn print_list(list: &KeyList, format: Format) -> anyhow::Result<()> {
    let KeyList { region, keys, is_truncated } = list;
    if *is_truncated {
        output::note(format_args!("meridian: {region} has more than {KEYS_MAX} keys; these are the first ones"));
    }
    if format == Format::Json {
        return output::sorted_json(list);
    }
    let rows = keys.iter().map(|key| {
        let home = if key.multi_region { key.primary_region.clone() } else { "-".to_owned() };
        let replicas =
            if key.replica_regions.is_empty() { "-".to_owned() } else { output::list(&key.replica_regions, ",") };
        let aliases = if key.aliases.is_empty() { "-".to_owned() } else { output::list(&key.aliases, ",") };
        vec![key.key_id.clone(), key.key_state.clone(), key.key_spec.clone(), home, replicas, aliases]
    });
    let fit = Fit { optional: &["SPEC", "REPLICAS", "PRIMARY"], least: &[("ALIASES", 20)] };
    output::line(fit.table(&["KEY ID", "STATE", "SPEC", "PRIMARY", "REPLICAS", "ALIASES"], rows));
    let count = keys.len();
    output::note(format_args!("{count} {} in {region}", if count == 1 { "key" } else { "keys" }));
    Ok(())
}
