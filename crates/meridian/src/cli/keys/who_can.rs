//! `meridian keys who-can`: the principals that may use a key in each Region.

use super::lines::{detail, require_all};
use crate::output::{self, Format};
use kms_client::Client;
use kms_client::keys::who_can::{self, RegionAccess};
use kms_types::RegionName;

pub(super) async fn run(client: &Client, key: &str, region: Option<&RegionName>, format: Format) -> anyhow::Result<()> {
    let answer = who_can::list(client, key, region).await?;
    match format {
        Format::Json => output::streamed_json(&answer)?,
        Format::Table => answer.regions.iter().for_each(|region| print(&answer.key_id, region)),
    }
    require_all(&answer.silent_regions)
}

fn print(key_id: &str, RegionAccess { region, key_state, access, unknown_principals }: &RegionAccess) {
    output::line(format_args!("{key_id} in {region}: {key_state}"));
    if access.is_empty() {
        output::line("  No principal has access.");
    }

    for entry in access {
        detail("Principal", &entry.principal);
        detail("  may", &output::list(&entry.operations, ", "));
        entry.allowed_by.iter().for_each(|source| detail("  by", source));
        entry.conditions.iter().for_each(|condition| detail("  if", condition));
    }
    for name in unknown_principals {
        detail("Also named", &format!("{name}, which no enabled principal of {region} has"));
    }
    output::line("");
}
