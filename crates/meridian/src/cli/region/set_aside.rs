//! `meridian region set-aside`: keys that a Region has lost its right to, although no caller has deleted them.

use crate::cli::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use futures::TryStreamExt as _;
use kms_client::text::{counted, time};
use kms_client::{Client, paging};
use kms_proto::cluster::v1::{ListSetAsideRequest, ResolveSetAsideRequest, SetAsideKey};
use kms_types::RegionName;
use serde_json::json;

/// Show, restore or destroy the multi-Region keys that a Region has quarantined.
///
/// A Region quarantines a key when the control log no longer names it for the key, and no caller has deleted the key there:
/// after a removal that did not finish, or after most Regions were rolled back. The key is unusable, and
/// is destroyed after seven days.
#[derive(Debug, Args)]
pub(super) struct SetAsideArgs {
    /// Region.
    region: String,
    /// Only this key; may be repeated.
    #[arg(long = "key", value_name = "KEY-ID")]
    keys: Vec<String>,
    /// Make the keys usable again in this Region.
    #[arg(long = "return")]
    bring_back: bool,
    /// Destroy the keys now.
    #[arg(long, conflicts_with = "bring_back")]
    destroy: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(client: &Client, args: &SetAsideArgs, format: Format) -> anyhow::Result<()> {
    let region = client.known(&args.region)?;
    let mut keys = list(client, &region).await?;
    keys.retain(|key| args.keys.is_empty() || args.keys.contains(&key.key_id));
    if let Some(unknown) = args.keys.iter().find(|asked| !keys.iter().any(|key| key.key_id == **asked)) {
        return Err(Failure::failed(format!("{region} has quarantined no key with the ID {unknown}")).into());
    }
    print(&region, &keys, format)?;
    if keys.is_empty() || !(args.bring_back || args.destroy) {
        return Ok(());
    }
    let (verb, done) = if args.destroy { ("Destroy", "destroyed") } else { ("Restore", "restored") };
    confirm(&format!("{verb} these keys in {region}?"), args.yes)?;
    let (mut operator, mut refused) = (client.operator(&region)?, 0);
    for key in &keys {
        let request = ResolveSetAsideRequest { key_id: key.key_id.clone(), destroy: args.destroy };
        match client.change(&region, operator.resolve_set_aside(request)).await {
            Ok(_) => {}
            Err(error) if error.is_unavailable() => return Err(error.into()),
            Err(error) => {
                output::note(format_args!("meridian: {error}"));
                refused += 1;
            }
        }
    }
    output::note(format_args!("{region} has {done} {}.", counted(keys.len() - refused, "key")));
    if refused == 0 { Ok(()) } else { Err(Failure::failed(format!("{} not {done}", counted(refused, "key"))).into()) }
}

async fn list(client: &Client, region: &RegionName) -> kms_client::Result<Vec<SetAsideKey>> {
    let pages = paging::pages(|after: Option<String>| async move {
        let request = ListSetAsideRequest { after_key_id: after.unwrap_or_default() };
        let page = client.ask(region, client.operator(region)?.list_set_aside(request)).await?;
        Ok(paging::after_last(page.keys, page.truncated, |key| Some(key.key_id.clone())))
    });
    pages.try_concat().await
}

fn print(region: &RegionName, keys: &[SetAsideKey], format: Format) -> anyhow::Result<()> {
    match format {
        Format::Json => {
            let one = |key: &SetAsideKey| json!({ "key_id": key.key_id, "destroyed_at": time(key.until_ms) });
            return output::json(&keys.iter().map(one).collect::<Vec<_>>());
        }
        Format::Table if keys.is_empty() => output::line(format_args!("{region} has quarantined no key.")),
        Format::Table => {
            let rows = keys.iter().map(|key| vec![key.key_id.clone(), time(key.until_ms)]);
            output::line(output::table(&["KEY", "DESTROYED AT"], rows));
        }
    }
    Ok(())
}
