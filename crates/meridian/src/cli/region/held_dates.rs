//! `meridian region held-dates`: deletions and expiries that a copy of a data directory has left.

use crate::cli::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use futures::TryStreamExt as _;
use kms_client::text::time;
use kms_client::{Client, paging};
use kms_proto::cluster::v1::{HeldDate, ListHeldDatesRequest, ResolveHeldDatesRequest};
use kms_types::RegionName;
use serde_json::json;

/// Most deletions and expiries that a Region accepts in one call.
const DATES_PER_CALL: usize = 100;

/// Show, apply or discard the scheduled deletions and expiries that a Region has suspended.
///
/// A Region suspends them after a restore, or when it starts from a copy of its data directory. A deletion may have been
/// cancelled since, and material may have been imported again with a later expiry. The keys stay pending deletion, and
/// expired material is unusable, until their owners or this command decide.
#[derive(Debug, Args)]
pub(super) struct HeldDatesArgs {
    /// Region.
    region: String,
    /// Only those of this key; may be repeated.
    #[arg(long = "key", value_name = "KEY-ID")]
    keys: Vec<String>,
    /// Let the deletions and expiries take effect, at once if they are due. Use it if the directory was only moved.
    #[arg(long)]
    apply: bool,
    /// Cancel the deletions, which leaves the keys disabled, and let the material never expire.
    #[arg(long, conflicts_with = "apply")]
    discard: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(client: &Client, args: &HeldDatesArgs, format: Format) -> anyhow::Result<()> {
    let region = client.known(&args.region)?;
    let mut dates = list(client, &region).await?;
    dates.retain(|date| args.keys.is_empty() || args.keys.contains(&date.key_id));
    if let Some(key) = args.keys.iter().find(|key| !dates.iter().any(|date| date.key_id == **key)) {
        return Err(Failure::failed(format!("{region} has suspended no deletion or expiry of the key {key}")).into());
    }
    print(&region, &dates, format)?;
    if dates.is_empty() || !(args.apply || args.discard) {
        return Ok(());
    }
    let (question, done) = if args.apply {
        ("Destroy these keys and this material as scheduled, at once if that is due?", "applied")
    } else {
        ("Cancel these deletions, and let this material never expire?", "discarded")
    };
    confirm(question, args.yes)?;
    let mut operator = client.operator(&region)?;
    for some in dates.chunks(DATES_PER_CALL) {
        let request = ResolveHeldDatesRequest { dates: some.to_vec(), apply: args.apply };
        client.change(&region, operator.resolve_held_dates(request)).await?;
    }
    output::note(format_args!("{region} has {done} these deletions and expiries."));
    Ok(())
}

async fn list(client: &Client, region: &RegionName) -> kms_client::Result<Vec<HeldDate>> {
    let pages = paging::pages(|after| async move {
        let page = client.ask(region, client.operator(region)?.list_held_dates(ListHeldDatesRequest { after })).await?;
        Ok(paging::after_last(page.dates, page.truncated, |date| Some(date.clone())))
    });
    pages.try_concat().await
}

fn print(region: &RegionName, dates: &[HeldDate], format: Format) -> anyhow::Result<()> {
    let material = |date: &HeldDate| Some(date.material_id.clone()).filter(|id| !id.is_empty());
    match format {
        Format::Json => {
            let one = |date: &HeldDate| json!({ "key_id": date.key_id, "material_id": material(date), "at": date.at_ms.map(time) });
            return output::json(&dates.iter().map(one).collect::<Vec<_>>());
        }
        Format::Table if dates.is_empty() => {
            output::line(format_args!("{region} has suspended no deletion or expiry."))
        }
        Format::Table => {
            let rows = dates.iter().map(|date| {
                let event =
                    material(date).map_or_else(|| "deletion".to_owned(), |id| format!("expiry of material {id}"));
                vec![date.key_id.clone(), date.at_ms.map_or_else(|| "after its replicas".to_owned(), time), event]
            });
            output::line(output::table(&["KEY", "DATE", "EVENT"], rows));
        }
    }
    Ok(())
}
