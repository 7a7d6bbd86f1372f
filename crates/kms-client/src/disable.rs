//! Disables a key in all its Regions, also in those that are down, and ends that order.

use crate::keys::{self, Description};
use crate::{Client, ClientError, ErrorKind, Event, Majority, Result, Role};
use kms_core::control::FormatLevel;
use kms_core::verdict::Finding;
use kms_proto::cluster::v1::{
    DisableConfirmation, DisableEverywhereRequest, DisableEverywhereResponse, EnableEverywhereRequest,
};
use kms_types::RegionName;
use serde::Serialize;

/// What an operator can do while the control log accepts no order.
const FALLBACK: &str = "Until then, run `aws kms disable-key` in each Region that answers";

/// The key that an order concerns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The key.
    pub key_id: String,
    /// The Regions that hold it.
    pub regions: Vec<String>,
    /// The Region of a single-Region key, which needs no majority.
    only_region: Option<RegionName>,
    /// The highest format level of the Regions that answer.
    level: Option<u32>,
}

/// An order, or its end, that is in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Done {
    /// The key.
    pub key_id: String,
    /// Whether an order holds now, so that no request can enable the key.
    pub order_holds: bool,
    /// Every Region that holds the key.
    pub regions: Vec<Confirmation>,
    /// The names of those that have not confirmed.
    pub unconfirmed_regions: Vec<String>,
}

/// What one Region has reported after the order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Confirmation {
    /// The Region's name.
    pub region: String,
    /// Whether it has applied the order and refuses to use the key, or knows of the order's end.
    pub confirmed: bool,
    /// The `KeyState` there; `None` if it did not answer.
    pub key_state: Option<String>,
}

/// Finds a key by ID, alias or the ARN of either. Changes nothing.
///
/// # Errors
/// Fails when no Region that answers knows the key, and when an alias names different keys or may be out of date.
pub async fn plan(client: &Client, key: &str) -> Result<Plan> {
    let statuses = client.statuses_once_started(&[]).await?;
    let silent: Vec<_> =
        statuses.iter().filter(|(_, answer)| answer.is_err()).map(|(region, _)| region.to_string()).collect();
    let mut living: Vec<_> = statuses.into_iter().filter_map(|(region, answer)| Some((region, answer.ok()?))).collect();
    living.retain(|(_, status)| status.role != Role::Witness);
    let asked: Vec<_> = living.iter().map(|(region, _)| region.clone()).collect();

    let described = find(client, &asked, key).await?;
    let key_id = described.key.key_id;
    if keys::is_alias(key)
        && let Some((region, _)) = living.iter().find(|(_, status)| status.has_finding(Finding::INCOMPLETE))
    {
        let message = format!(
            "{region} lacks changes, so {key} may mean another key than {key_id} there; name the key by its ID"
        );
        return Err(ClientError::new(ErrorKind::InvalidArgument, message));
    }
    if keys::is_alias(key) && !silent.is_empty() {
        client.report(Event::Setback(ClientError::unavailable(format!(
            "meridian: warning: {key} may name another key than {key_id} in {}, which does not answer. Repeat the command \
             with the ID of that key.",
            silent.join(", ")
        ))));
    }

    let level = living.iter().filter_map(|(_, status)| status.format_level).max();
    if !described.key.multi_region {
        let region = described.answered_by;
        return Ok(Plan { key_id, regions: vec![region.to_string()], only_region: Some(region), level });
    }
    let regions = described.holders.into_iter().map(|holder| holder.region).collect();
    Ok(Plan { key_id, regions, only_region: None, level })
}

/// Gives the order, and waits for the Regions' confirmations. It can be repeated.
///
/// # Errors
/// Fails when the operator lacks the permission, or when no Region reaches a majority. The order may still take
/// effect then.
pub async fn apply(client: &Client, plan: &Plan) -> Result<Done> {
    match give_order(client, plan).await {
        Ok(answer) => Ok(Done::of(plan, answer.regions, answer.holds)),
        Err(error) if error.is_refusal() => Err(error),
        Err(cause) => Err(ClientError::unavailable(format!(
            "the key may still be enabled in {} ({cause}). Repeat the command when a majority answers. {FALLBACK}",
            plan.regions.join(", ")
        ))),
    }
}

async fn give_order(client: &Client, plan: &Plan) -> Result<DisableEverywhereResponse> {
    let disable = |region| async move {
        let request = DisableEverywhereRequest { key_id: plan.key_id.clone() };
        client.change(&region, client.failover(&region)?.disable_everywhere(request)).await
    };
    plan.majority(client).await?.change(disable).await
}

/// Ends the order, and waits for the Regions' confirmations. Also returns whether an order held. The key stays disabled.
///
/// # Errors
/// Fails when the operator lacks the permission, during an upgrade, or when no Region reaches a majority. The order may still end then.
pub async fn end(client: &Client, plan: &Plan) -> Result<(Done, bool)> {
    if plan.level.is_some_and(|level| level < FormatLevel::SAFE_DEFAULTS.0) {
        return Err(ClientError::failed(
            "no order holds before `meridian upgrade finish`. Run `aws kms enable-key` in each Region",
        ));
    }

    let enable = |region| async move {
        let request = EnableEverywhereRequest { key_id: plan.key_id.clone() };
        client.change(&region, client.failover(&region)?.enable_everywhere(request)).await
    };
    let answer = plan.majority(client).await?.change(enable).await?;
    Ok((Done::of(plan, answer.regions, false), answer.was_stopped))
}

/// Describes the key. Each Region has its own aliases, so all that know the name must mean the same key.
async fn find(client: &Client, regions: &[RegionName], key: &str) -> Result<Description> {
    let key = &match keys::aliases::region_of(key) {
        Some(own) if regions.contains(&own) => keys::describe_in(client, &own, key).await?.key.key_id,
        Some(_) | None => key.to_owned(),
    };

    let answers = futures::future::join_all(regions.iter().map(|region| keys::describe_in(client, region, key))).await;
    let found: Vec<Description> = answers.into_iter().flatten().collect();
    let Some(first) = found.first() else {
        // Its error says whether a silent Region could have the key.
        return keys::describe(client, key).await;
    };

    if found.iter().any(|other| other.key.key_id != first.key.key_id) {
        let targets: Vec<_> = found.iter().map(|one| format!("{} in {}", one.key.key_id, one.answered_by)).collect();
        let message = format!("{key} names different keys ({}); name the key by its ID", targets.join(", "));
        return Err(ClientError::new(ErrorKind::InvalidArgument, message));
    }
    // A Region that is cut off may lack a replica.
    Ok(found.iter().max_by_key(|one| one.applied_index).unwrap_or(first).clone())
}

impl Plan {
    /// Returns the question that an operator answers before [`apply`].
    pub fn question(&self) -> String {
        format!("Disable {} in {}? Every application that uses it stops.", self.key_id, self.regions.join(", "))
    }

    /// Returns the question that an operator answers before [`end`].
    pub fn question_to_end(&self) -> String {
        format!("End the order that stops {}? Every caller with kms:EnableKey can then enable it.", self.key_id)
    }

    async fn majority(&self, client: &Client) -> Result<Majority> {
        match &self.only_region {
            Some(region) => Ok(Majority::only_through(client, region.clone())),
            None => Majority::find(client).await,
        }
    }
}

impl Done {
    fn of(plan: &Plan, holders: Vec<DisableConfirmation>, order_holds: bool) -> Self {
        let unconfirmed = holders.iter().filter(|holder| !holder.confirmed);
        let unconfirmed_regions = unconfirmed.map(|holder| holder.region.clone()).collect();
        let regions = holders.into_iter().map(|holder| Confirmation {
            region: holder.region,
            confirmed: holder.confirmed,
            key_state: holder.key_state,
        });
        Self { key_id: plan.key_id.clone(), order_holds, regions: regions.collect(), unconfirmed_regions }
    }

    /// Checks that every Region has confirmed.
    ///
    /// # Errors
    /// [`ErrorKind::Unavailable`], with the names of the other Regions.
    pub fn check(&self) -> Result<()> {
        if self.unconfirmed_regions.is_empty() {
            return Ok(());
        }
        Err(ClientError::unavailable(format!(
            "not confirmed by {}. The order is on record, and a Region applies it as soon as it reaches a majority. A \
             Region that runs while it is cut off may still use the key: stop its node, or run `aws kms disable-key` there",
            self.unconfirmed_regions.join(", ")
        )))
    }

    /// Checks that every Region has confirmed the end of the order.
    ///
    /// # Errors
    /// [`ErrorKind::Unavailable`], with the names of the other Regions.
    pub fn check_end(&self) -> Result<()> {
        if self.unconfirmed_regions.is_empty() {
            return Ok(());
        }
        Err(ClientError::unavailable(format!(
            "not confirmed by {}. The end of the order is on record. Such a Region refuses EnableKey until it reaches a majority",
            self.unconfirmed_regions.join(", ")
        )))
    }
}
