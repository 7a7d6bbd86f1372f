//! `meridian region sealing-key` and `region trust`: the key to which everything for a Region is sealed, and the one
//! with which it signs.

use crate::cli::confirm::confirm;
use crate::output::{self, Format};
use kms_client::Client;
use kms_client::text::{counted, time};
use kms_client::trust::{self, Finding};
use kms_types::RegionName;

/// Shows the keys of a Region.
pub(super) async fn show(client: &Client, region: &RegionName, format: Format) -> anyhow::Result<()> {
    let keys = trust::describe(client, region).await?;
    if format == Format::Json {
        return output::sorted_json(&keys);
    }
    let or_none = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let facts = [
        ("Region", region.to_string()),
        ("Fingerprint", keys.fingerprint),
        ("Kept", if keys.kept { "yes, under the Region's root key" } else { "no" }.to_owned()),
        ("New keys", or_none(keys.unconfirmed_fingerprint)),
        ("Store lost", or_none(keys.store_lost_at_ms.map(time))),
    ];
    output::line(output::facts(12, &facts));
    if keys.store_lost_at_ms.is_some() {
        output::line("Single-Region keys, aliases, grants and imported key material from before are in backups only.");
    }
    Ok(())
}

/// Shows the plan, asks, and confirms the keys.
pub(super) async fn trust(
    client: &Client,
    region: &RegionName,
    fingerprint: Option<&str>,
    yes: bool,
    format: Format,
) -> anyhow::Result<()> {
    let plan = match trust::plan(client, region, fingerprint).await? {
        Finding::Planned(plan) => plan,
        confirmed @ Finding::Confirmed { .. } if format == Format::Json => return output::sorted_json(&confirmed),
        Finding::Confirmed { .. } => {
            output::line(format_args!("These keys of {region} are confirmed already."));
            return Ok(());
        }
    };
    output::note(output::plan(12, &plan.facts()));
    plan.warning().iter().for_each(output::note);
    confirm(&plan.question(), yes)?;
    let trusted = trust::apply(client, &plan).await?;
    if format == Format::Json {
        return output::sorted_json(&trusted);
    }
    let effect = if plan.is_sealed_again {
        "has new keys; the other Regions now seal to them the key material that they have"
    } else {
        "has a new signing key; the other Regions accept its signatures now"
    };
    output::line(format_args!("{region} {effect}."));
    if let count @ 1.. = trusted.keys_without_copy_count {
        output::line(format_args!(
            "Material of {} is missing until you restore it from a backup with `meridian restore`.",
            counted(count, "key")
        ));
    }
    Ok(())
}
