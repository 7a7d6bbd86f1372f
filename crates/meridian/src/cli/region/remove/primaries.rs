//! Moves the primaries of a Region to others, as `meridian promote` does.

use super::plan::successor;
use crate::cli::client::{Client, within};
use crate::exit::Failure;
use crate::output;
use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _};
use kms_proto::cluster::v1::PlannedKey;
use kms_proto::kms::v1::PromoteRequest;
use kms_types::RegionName;
use std::time::Duration;
use tokio::time::Instant;

/// Keys that are moved at the same time.
const CONCURRENCY: usize = 8;
/// Pause before a key is tried again whose new primary Region is still catching up.
const PAUSE: Duration = Duration::from_millis(200);

/// Moves the primary of every key that another Region can take over.
///
/// # Errors
/// Fails when a Region refuses, or does not catch up in time. Keys that have moved stay where they are.
pub(super) async fn move_away(
    client: &Client,
    from: &RegionName,
    held: &[PlannedKey],
    to: Option<&str>,
) -> anyhow::Result<()> {
    let moves: Vec<(&str, &str)> = held
        .iter()
        .filter(|key| key.primary)
        .filter_map(|key| Some((key.key_id.as_str(), successor(key, to)?)))
        .collect();
    if moves.is_empty() {
        return Ok(());
    }
    let moving = futures::stream::iter(moves.iter().map(|(key_id, to)| move_primary(client, from, key_id, to)));
    moving.buffer_unordered(CONCURRENCY).try_collect::<Vec<()>>().await?;
    output::note(format_args!("{} keys have another primary Region now.", moves.len()));
    Ok(())
}

async fn move_primary(client: &Client, from: &RegionName, key_id: &str, to: &str) -> anyhow::Result<()> {
    let target = client.known(to)?;
    let deadline = Instant::now() + client.change_timeout();
    loop {
        let mut keys = client.keys(&target)?;
        let request = |plan_hash: String| PromoteRequest {
            key_id: key_id.to_owned(),
            to_region: to.to_owned(),
            plan_hash,
            unreviewed: false,
        };
        let plan = within(&target, client.change_timeout(), keys.promote(request(String::new()))).await?.plan;
        let plan = plan.context("the Region's answer has no plan in it")?;
        // Another command may have moved it.
        if plan.from_region != from.as_str() {
            return Ok(());
        }
        let failure = if plan.obstacles.is_empty() {
            match within(&target, client.change_timeout(), keys.promote(request(plan.plan_hash))).await {
                Ok(_) => return Ok(()),
                // The plan is out of date, or no majority answers yet.
                Err(failure) if failure.is_unavailable() => failure,
                Err(failure) => return Err(failure.into()),
            }
        } else {
            Failure::failed(format!("the primary of {key_id} cannot move to {to}: {}", plan.obstacles.join("; ")))
        };
        if Instant::now() >= deadline {
            return Err(failure.into());
        }
        tokio::time::sleep(PAUSE).await;
    }
}
