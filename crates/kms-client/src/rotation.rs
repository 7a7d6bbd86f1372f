//! Completes a rotation that waits for a missing Region.

use crate::{Client, ClientError, Majority, Result, failover, keys};
use kms_proto::cluster::v1::ActivateRotationRequest;
use kms_types::RegionName;
use serde::Serialize;
use std::collections::BTreeMap;

/// The activation of staged material.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The key.
    pub key_id: String,
    /// Its primary Region, which activates the material.
    pub primary_region: String,
    /// The Regions that the rotation no longer waits for.
    pub without_regions: Vec<String>,
}

/// A rotation that is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Activation {
    /// The key.
    pub key_id: String,
    /// The material with which it encrypts now.
    pub material_id: String,
    /// The Regions that were excluded. They cannot decrypt newer ciphertext until they have caught up.
    pub without_regions: Vec<String>,
}

/// Plans the activation of a key's staged material without some Regions. Changes nothing.
///
/// # Errors
/// Fails when the key is not found, or no rotation of it is in progress.
pub async fn plan(client: &Client, key: &str, without: &[RegionName]) -> Result<Plan> {
    let mut described = keys::describe(client, key).await?;
    if described.key.multi_region && described.key.staged_material_id.is_empty() {
        described = keys::confirmed(client, &described).await?;
    }
    let key = described.key;
    if key.staged_material_id.is_empty() {
        return Err(ClientError::failed(format!("no rotation of {} is in progress", key.key_id)));
    }
    let without_regions = without.iter().map(RegionName::to_string).collect();
    Ok(Plan { key_id: key.key_id, primary_region: key.primary_region, without_regions })
}

/// Carries out a plan.
///
/// # Errors
/// Fails when the primary Region refuses, or no majority answers.
pub async fn apply(client: &Client, plan: &Plan) -> Result<Activation> {
    let (key_id, primary) = (plan.key_id.clone(), client.known(&plan.primary_region)?);
    let request = ActivateRotationRequest { key_id: key_id.clone(), without_regions: plan.without_regions.clone() };
    let done = client.change(&primary, client.operator(&primary)?.activate_rotation(request)).await?;
    Ok(Activation { key_id, material_id: done.material_id, without_regions: done.without_regions })
}

/// Plans the activation of every rotation that waits for one of these Regions. Changes nothing.
///
/// # Errors
/// Fails when no other Region answers with a majority.
pub async fn plan_all(client: &Client, without: &[RegionName]) -> Result<Vec<Plan>> {
    let mut waiting = BTreeMap::<String, Vec<RegionName>>::new();
    for region in without {
        for key_id in failover::plan_departure(client, region, None).await?.waiting_rotations {
            waiting.entry(key_id).or_default().push(region.clone());
        }
    }
    let mut plans = Vec::new();
    if waiting.is_empty() {
        return Ok(plans);
    }

    let others = client.regions().filter(|region| !without.contains(region)).cloned().collect();
    let through = Majority::find_among(client, others).await?.region();
    for (key_id, holders) in waiting {
        let primary_region = keys::describe_in(client, &through, &key_id).await?.key.primary_region;
        plans.push(Plan { key_id, primary_region, without_regions: holders.iter().map(ToString::to_string).collect() });
    }
    Ok(plans)
}

impl Plan {
    /// Returns the question that an operator answers before [`apply`].
    pub fn question(&self) -> String {
        format!("Activate the new material of {} without {}?", self.key_id, self.without_regions.join(", "))
    }
}
