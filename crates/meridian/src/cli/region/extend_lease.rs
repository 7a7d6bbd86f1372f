//! `meridian region extend-lease`: users and roles during a long outage of the other Regions.

use crate::cli::time;
use crate::output::{self, Format};
use clap::Args;
use kms_client::Client;
use kms_client::text::time;
use kms_core::lease::EXTENSION_MAX;
use kms_proto::cluster::v1::ExtendLeaseRequest;
use serde_json::json;
use std::time::Duration;

/// Let a Region without a majority accept users and roles for longer.
///
/// The Region does not learn of revocations in the meantime: a user who was disabled in another Region keeps access here.
/// The extension survives a restart, and ends when a majority confirms the directory of principals again. The Region's
/// audit log records it.
#[derive(Debug, Args)]
pub(super) struct ExtendLeaseArgs {
    /// Region.
    region: String,
    /// How long from now, such as 30m, 8h or 2d; 7d at most. Replaces an earlier extension, and 0s ends it.
    #[arg(long = "for", value_name = "DURATION", value_parser = time::within(Duration::ZERO..=EXTENSION_MAX))]
    duration: Duration,
}

pub(super) async fn run(client: &Client, args: &ExtendLeaseArgs, format: Format) -> anyhow::Result<()> {
    let region = client.known(&args.region)?;
    let duration_ms = u64::try_from(args.duration.as_millis())?;
    let mut operator = client.operator(&region)?;
    let request = ExtendLeaseRequest { duration_ms };
    let ends_at = time(client.change(&region, operator.extend_lease(request)).await?.ends_at_ms);
    match (format, duration_ms) {
        (Format::Json, _) => return output::json(&json!({ "region": region.as_str(), "ends_at": ends_at })),
        (Format::Table, 0) => output::line(format_args!("The lease of {region} is no longer extended.")),
        (Format::Table, _) => output::line(format_args!(
            "{region} accepts users and roles until {ends_at}, also those that are revoked elsewhere. The extension ends \
             earlier if the Region reaches a majority."
        )),
    }
    Ok(())
}
