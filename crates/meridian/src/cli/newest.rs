//! Reads a key where its state is newest. A Region that is cut off still answers operators, from an old state.

use super::client::{Client, within};
use crate::exit::Failure;
use kms_proto::cluster::v1::{DescribeKeyRequest, DescribeKeyResponse, StatusResponse, SyncRequest};
use kms_types::RegionName;

/// A description, and the Region that gave it.
pub(super) type Described = (RegionName, DescribeKeyResponse);

/// Describes a key in the first Region that has it, unless another Region knows newer shared properties.
///
/// # Errors
/// Fails when no Region that answers knows the key. If only a silent Region could know it, the failure says so.
pub(super) async fn describe_key(client: &Client, key: &str) -> anyhow::Result<Described> {
    let (mut living, mut silent) = (Vec::new(), Vec::new());
    for (region, answer) in client.statuses_once_started(|_| false).await? {
        match answer {
            Ok(status) => living.push((region, status)),
            Err(failure) => silent.push(failure.to_string()),
        }
    }
    // A witness knows the shared properties, but no key state and no alias.
    living.sort_by_key(|(_, status)| status.role == "witness");
    let mut last = Failure::unavailable("the cluster has no Region");
    for (region, status) in &living {
        match describe_in(client, region, key).await? {
            Ok(described) => return updated(client, (region.clone(), described), status, &living).await,
            // "Not found" is more useful than "not reachable".
            Err(failure) => last = last.or_more_telling(failure),
        }
    }
    // Every Region knows every multi-Region key, but only its own aliases and single-Region keys.
    if silent.is_empty() || (key.contains("mrk-") && !is_alias(key)) {
        return Err(last.into());
    }
    let advice = if is_alias(key) { "; name the key by its ID" } else { "" };
    let silent = silent.join("; ");
    let text =
        format!("no Region that answers has {key}, and whether another one has it is unknown ({silent}){advice}");
    Err(Failure::unavailable(text).into())
}

/// Describes a key again, after its Region has applied every committed change.
///
/// # Errors
/// Fails when the Region reaches no majority.
pub(super) async fn confirmed(
    client: &Client,
    region: &RegionName,
    key_id: &str,
) -> anyhow::Result<DescribeKeyResponse> {
    let mut operator = client.operator(region)?;
    let synced = within(region, client.answer_timeout(), operator.sync(SyncRequest::default())).await;
    synced.map_err(|cause| Failure::unavailable(format!("the present state of {key_id} is unknown: {cause}")))?;
    Ok(describe_in(client, region, key_id).await??)
}

/// Returns whether a key is named by an alias or by the ARN of one.
pub(super) fn is_alias(key: &str) -> bool {
    key.starts_with("alias/") || key.contains(":alias/")
}

/// Describes a key in one Region. The inner error is that Region's answer.
///
/// # Errors
/// Fails for an unknown Region or an address that cannot be dialled.
pub(super) async fn describe_in(
    client: &Client,
    region: &RegionName,
    key: &str,
) -> anyhow::Result<Result<DescribeKeyResponse, Failure>> {
    let mut operator = client.operator(region)?;
    let request = DescribeKeyRequest { key_id: key.to_owned() };
    Ok(within(region, client.answer_timeout(), operator.describe_key(request)).await)
}

/// Returns the description of the Region that is furthest in the control log, if it differs from `first`.
async fn updated(
    client: &Client,
    first: Described,
    status: &StatusResponse,
    living: &[(RegionName, StatusResponse)],
) -> anyhow::Result<Described> {
    let Some(key) = first.1.key.as_ref().filter(|key| key.multi_region) else { return Ok(first) };
    let position = |status: &StatusResponse| (status.group_epoch, status.applied_index);
    let own = (status.group_epoch, first.1.applied_index);
    let furthest = living.iter().rev().max_by_key(|(_, status)| position(status));
    let Some((region, _)) = furthest.filter(|(_, status)| position(status) > own) else { return Ok(first) };
    let newer = describe_in(client, region, &key.key_id).await??;
    Ok(if shared(&newer) == shared(&first.1) { first } else { (region.clone(), newer) })
}

/// Returns the properties of a key that the control log decides.
fn shared(described: &DescribeKeyResponse) -> impl PartialEq {
    let epoch = described.key.as_ref().map(|key| key.epoch);
    let holders: Vec<_> = described.holders.iter().map(|holder| (&holder.region, &holder.status)).collect();
    let schedule = described.rotation.as_ref().map(|it| (it.enabled, it.period_days, it.next_rotation_ms));
    (epoch, holders, &described.materials, schedule)
}
