//! Gives a key its account's default policy in one Region. No other Region is needed.

use super::who_can::{self, Access};
use crate::{Client, ClientError, ErrorKind, Result, serialise};
use kms_proto::cluster::v1::{
    KeyProperties, ListKeyAccessRequest, ListKeyPropertiesRequest, ProposedKey, UnlockKeyRequest,
};
use kms_types::{AliasArn, KeyArn, KeyRef, RegionName};
use serde::Serialize;

/// What the default policy changes for a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The key.
    pub key_id: String,
    /// The account that owns it.
    pub account: String,
    /// The Region whose policy is replaced.
    #[serde(serialize_with = "serialise::region")]
    pub region: RegionName,
    /// The key's aliases there.
    pub aliases: Vec<String>,
    /// Its `KeyState` there, which stays.
    pub key_state: String,
    /// The policy that is replaced.
    pub former_policy: String,
    /// The new or wider permissions.
    pub gains: Vec<Access>,
    /// The permissions that end or get further conditions.
    pub losses: Vec<Access>,
    /// The other Regions that hold the key. Their policies stay.
    pub other_regions: Vec<String>,
}

/// Reads a key's policy, and asks its Region who gains and loses access by the default one. Changes nothing.
///
/// # Errors
/// Fails when `key` is an ARN of another Region, or when the Region does not answer or does not hold the key.
pub async fn plan(client: &Client, region: &RegionName, key: &str) -> Result<Plan> {
    if let Ok(KeyRef::Arn(KeyArn { region: named, .. }) | KeyRef::AliasArn(AliasArn { region: named, .. })) =
        KeyRef::parse(key)
        && named != *region
    {
        let text =
            format!("{key} is an ARN of {named}, not of {region}; each Region has its own key policies and aliases");
        return Err(ClientError::new(ErrorKind::InvalidArgument, text));
    }

    // An unsupported version would ignore `default_policy`, and the plan would show no gains.
    client.check_version(region).await?;

    let described = super::describe_in(client, region, key).await?;
    let summary = described.key;
    let Some(present) = properties(client, region, &summary.key_id).await? else {
        return Err(ClientError::failed(format!("{region} does not hold {key}")));
    };

    let proposed = ProposedKey {
        default_policy: true,
        tags: present.tags,
        aliases: summary.aliases.clone(),
        ..Default::default()
    };
    let after = ListKeyAccessRequest { key_id: summary.key_id.clone(), proposed: Some(proposed), ..Default::default() };
    let before = ListKeyAccessRequest { before_proposal: true, ..after.clone() };
    let before = who_can::read(client, region, before).await?.access;
    let after = who_can::read(client, region, after).await?.access;

    let holders = described.holders.into_iter().map(|holder| holder.region);
    Ok(Plan {
        key_id: summary.key_id,
        account: summary.account,
        region: region.clone(),
        aliases: summary.aliases,
        key_state: summary.key_state,
        former_policy: present.policy,
        gains: who_can::beyond(&after, &before),
        losses: who_can::beyond(&before, &after),
        other_regions: holders.filter(|holder| holder != region.as_str()).collect(),
    })
}

/// Replaces the policy, and returns the one that the key had at that moment. It can be repeated.
///
/// A policy that has changed since the plan is replaced too. Otherwise an intruder could keep the key by changing it often.
///
/// # Errors
/// Fails when the operator lacks the permission, or the Region does not answer.
pub async fn apply(client: &Client, plan: &Plan) -> Result<String> {
    let (region, request) = (&plan.region, UnlockKeyRequest { key_id: plan.key_id.clone() });
    Ok(client.change(region, client.operator(region)?.unlock_key(request)).await?.former_policy)
}

/// Reads a key also from a Region that has started without a majority, and so cannot confirm that it is up to date.
async fn properties(client: &Client, region: &RegionName, key_id: &str) -> Result<Option<KeyProperties>> {
    let request = ListKeyPropertiesRequest {
        key_id: key_id.to_owned(),
        grant_ids_only: true,
        even_if_outdated: true,
        ..Default::default()
    };
    Ok(client.ask(region, client.inspection(region)?.list_key_properties(request)).await?.keys.pop())
}
