//! `meridian keys diff`: where the Regions of a key differ.

use super::lines::{detail, key_name, require_all};
use crate::exit::Failure;
use crate::output::{self, Format, JsonArray};
use kms_client::Client;
use kms_client::keys::comparison::Property;
use kms_client::keys::diff::{self, Difference, KeyDiff};
use kms_client::text::counted;
use kms_types::RegionName;

pub(super) async fn run(
    client: &Client,
    key: Option<&str>,
    region: Option<&RegionName>,
    format: Format,
) -> anyhow::Result<()> {
    let mut array = JsonArray::default();
    let report = |key: &KeyDiff| {
        if format == Format::Json {
            return array.add(key);
        }
        print(key);
        Ok(())
    };
    let totals = diff::compare(client, key, region, report).await?;
    if format == Format::Json {
        array.end();
    }

    let keys = counted(totals.keys, "key");
    if !totals.silent_regions.is_empty() {
        output::note(format_args!(
            "{keys}: {} with differences, {} not compared in every Region",
            totals.different, totals.incomplete
        ));
        return require_all(&totals.silent_regions);
    }
    if totals.different > 0 {
        return Err(Failure::failed(format!("the Regions differ in {} of {keys}", totals.different)).into());
    }
    output::note(format_args!("No differences in {keys}."));
    Ok(())
}

fn print(key: &KeyDiff) {
    if key.differences.is_empty() {
        return;
    }

    output::line(key_name(&key.key_id, &key.aliases));
    for Difference { property, value, present_in, missing_in, grant_ids } in &key.differences {
        let present_in = present_in.join(", ");
        let label = match property {
            Property::State => {
                detail("State", &format!("{value} in {present_in}"));
                continue;
            }
            Property::Description => "Description",
            Property::Policy => "Policy",
            Property::Grants => "Grant",
            Property::Aliases => "Alias",
            Property::Tags => "Tag",
        };
        detail(label, value);
        detail("", &format!("  in {present_in}; not in {}", missing_in.join(", ")));
        for (region, ids) in grant_ids {
            detail("", &format!("  {region}: {}", output::list(ids, ", ")));
        }
    }
    key.silent_regions.keys().for_each(|region| detail("Not compared", region));
    output::line("");
}
