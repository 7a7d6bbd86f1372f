//! `meridian region accept-restored`: the start of a cluster whose data directories are all from copies.

use crate::cli::cluster::in_development;
use crate::cli::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_client::status::RegionStatus;
use kms_client::{Client, Doubt};
use kms_proto::cluster::v1::{AcceptRestoredRequest, AcceptRestoredResponse};
use kms_types::RegionName;
use serde_json::json;

/// The doubt that an operator can end; a leader ends the others.
const OLDER_STORE: Option<Doubt> = Some(Doubt::OlderStore);

/// Shows what each Region holds, asks, and accepts the stores that may be older copies.
pub(super) async fn accept(client: &Client, regions: &[RegionName], yes: bool, format: Format) -> anyhow::Result<()> {
    let (mut plan, mut failure) = (Vec::new(), None);
    for region in regions {
        match client.status_of(region).await {
            Ok(status) => plan.push((region, status)),
            Err(error) => {
                output::note(format_args!("meridian: {error}"));
                failure = failure.or(Some(error));
            }
        }
    }
    let rows = plan.iter().map(|(region, status)| {
        let doubt = status.doubt_reason.as_deref().unwrap_or("-");
        vec![region.to_string(), status.last_log_index.to_string(), status.applied_index.to_string(), doubt.to_owned()]
    });
    output::note(output::table(&["REGION", "LAST ENTRY", "APPLIED", "DOUBT"], rows));
    let waiting = newest_first(plan);
    if waiting.is_empty() {
        let none = || Failure::failed("no reachable Region has a restored store to accept");
        return Err(failure.map_or_else(none, Failure::from).into());
    }
    let names: Vec<&str> = waiting.iter().map(|region| region.as_str()).collect();
    let question = format!(
        "Trust the stores of {}? Changes made after the copies are lost, also in a Region that has newer data.",
        names.join(", ")
    );
    confirm(&question, yes)?;
    let mut accepted = Vec::new();
    for region in waiting {
        let mut operator = client.operator(region)?;
        match client.change(region, operator.accept_restored(AcceptRestoredRequest {})).await {
            Ok(answer) => accepted.push((region, answer)),
            Err(error) => {
                output::note(format_args!("meridian: {error}"));
                failure = failure.or(Some(error));
            }
        }
    }
    print(&accepted, format)?;
    failure.map_or(Ok(()), |failure| Err(failure.into()))
}

fn print(accepted: &[(&RegionName, AcceptRestoredResponse)], format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        let regions = accepted.iter().map(|(region, answer)| {
            json!({
                "region": region.as_str(),
                "accepted": answer.accepted,
                "applied_index": answer.applied_index,
            })
        });
        return output::json(&regions.collect::<Vec<_>>());
    }
    for (region, answer) in accepted {
        let outcome = if answer.accepted { "takes part in elections" } else { "has caught up with a leader already" };
        output::line(format_args!("{region} {outcome}."));
    }
    Ok(())
}

/// Accepts the stores of a development cluster whose whole directory is a copy: only its owner could have newer data.
/// A minority of its Regions may have lost their disks. Answers whether that was so.
///
/// # Errors
/// Fails when the cluster cannot be called, or a Region does not accept its store.
pub(crate) async fn accept_copied_cluster(port: u16) -> anyhow::Result<bool> {
    let client = Client::new(in_development(port)?)?;
    let mut plan = Vec::new();
    for region in client.regions() {
        match client.status_of(region).await {
            Ok(status) if status.doubt == OLDER_STORE => plan.push((region, status)),
            Ok(status) if status.last_log_index == 0 => {}
            Ok(_) | Err(_) => return Ok(false),
        }
    }
    if plan.len() <= client.regions().count() / 2 {
        return Ok(false);
    }

    for region in newest_first(plan) {
        let mut operator = client.operator(region)?;
        client.change(region, operator.accept_restored(AcceptRestoredRequest {})).await?;
    }
    Ok(true)
}

/// Returns the Regions to accept. The one with the longest log comes first, so that the others cannot elect a leader
/// without it and overwrite it.
fn newest_first(mut plan: Vec<(&RegionName, RegionStatus)>) -> Vec<&RegionName> {
    plan.retain(|(_, status)| status.doubt == OLDER_STORE);
    plan.sort_by_key(|(_, status)| std::cmp::Reverse(status.last_log_index));
    plan.into_iter().map(|(region, _)| region).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_stores_are_accepted_with_the_longest_log_first() {
        let regions =
            ["us-east-1", "eu-west-1", "ap-southeast-1", "sa-east-1"].map(|name| RegionName::parse(name).unwrap());
        let held = [("older-store", 5), ("older-store", 9), ("", 10), ("new-disk", 0)];
        let status = |(doubt, last_log_index): (&str, u64)| RegionStatus {
            doubt: (!doubt.is_empty()).then(|| doubt.to_owned().into()),
            last_log_index,
            ..RegionStatus::default()
        };
        let plan = regions.iter().zip(held.map(status)).collect();
        assert_eq!(newest_first(plan), [&regions[1], &regions[0]]);
    }
}
