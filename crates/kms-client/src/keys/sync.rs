//! Copies the policy, grants, aliases and tags of multi-Region keys to other Regions, and creates missing replicas.
//!
//! [`plan`] reads with the operator's certificate. [`apply`] changes keys only through the AWS API, so that the caller's
//! policies, the residency rules and the audit log apply.

mod apply;
mod planner;
mod step;

pub use apply::{Failed, KmsApi, Outcome, apply};
pub use step::Step;

use super::comparison::Property;
use super::survey::{Replica, Replicas, Silent, Survey, alias_target};
use super::who_can::{self, Access};
use crate::{Client, ClientError, Event, Result, serialise};
use futures::future::join_all;
use kms_proto::cluster::v1::{ListKeyAccessRequest, ListKeyPropertiesRequest};
use kms_types::RegionName;
use planner::{Draft, Planner};
use serde::{Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Keys that are planned or changed at the same time.
const CONCURRENT_KEYS: usize = 8;
/// Keys between two reports of progress.
const PROGRESS_KEYS: usize = 1_000;

/// What to copy, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// A key ID, an alias or the ARN of either; `None` for all keys.
    pub key: Option<String>,
    /// The Region that resolves an alias.
    pub alias_region: Option<RegionName>,
    /// The Region to copy from; `None` for each key's primary Region.
    pub from: Option<RegionName>,
    /// The Regions to copy to; empty for all that hold the key.
    pub to: Vec<RegionName>,
    /// What may be changed there.
    pub options: Options,
}

/// What may be changed in a target Region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// The properties to copy; empty for all.
    pub only: Vec<Property>,
    /// Whether missing replicas are created. An existing replica then keeps a policy and tag values of its own.
    pub replicate: bool,
    /// Whether grants, aliases and tags that the source lacks are removed.
    pub remove: bool,
    /// Whether an alias is taken from another key.
    pub repoint: bool,
}

/// The changes that a request needs.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Plan {
    /// The replicas to create or change.
    pub changes: Vec<Change>,
    /// What is not copied or not removed.
    pub left_out: Vec<LeftOut>,
    /// The Regions that could not be read.
    pub silent_regions: Silent,
    #[serde(skip)]
    options: Options,
}

/// The change of one key in one Region.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Change {
    /// The key's ID.
    pub key_id: String,
    /// Its aliases in the source.
    pub aliases: Vec<String>,
    /// The source.
    #[serde(serialize_with = "serialise::region")]
    pub from: RegionName,
    /// The Region that changes.
    #[serde(serialize_with = "serialise::region")]
    pub region: RegionName,
    /// The calls, in their order.
    pub steps: Vec<Step>,
    /// Their effect on access. Keys with the same effect share it.
    #[serde(flatten, serialize_with = "serialise_shared")]
    pub effect: Arc<Effect>,
}

/// Who gains and loses access, as decided by the Region that changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Effect {
    /// The new or wider permissions.
    pub gains: Vec<Access>,
    /// The permissions that end or get further conditions.
    pub losses: Vec<Access>,
    /// The number of created and revoked grants that were too many to evaluate. The steps name their grantees.
    pub grants_not_evaluated: usize,
}

/// Something that a plan does not copy or remove.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LeftOut {
    /// The key's ID.
    pub key_id: String,
    /// The target Region.
    pub region: String,
    /// Whether nothing of the key is copied to that Region.
    pub whole_key: bool,
    /// What is left out, and why.
    pub reason: String,
}

/// Compares the Regions, and changes nothing.
///
/// # Errors
/// Fails when a Region that the request names does not answer, or the named key is no multi-Region key of the source.
pub async fn plan(client: &Client, request: &Request) -> Result<Plan> {
    let mut survey = Survey::open(client).await?;
    let require_named =
        |survey: &Survey<'_>| request.from.iter().chain(&request.to).try_for_each(|region| survey.require(region));
    require_named(&survey)?;

    let mut batch = Vec::new();
    if let Some(key) = &request.key {
        let replicas = survey.only(key, request.alias_region.as_ref()).await?;
        require_named(&survey)?;
        request.check(key, &replicas)?;
        batch.push(replicas);
    } else {
        survey
            .select(&ListKeyPropertiesRequest { multi_region_only: !request.options.replicate, ..Default::default() });
    }

    let mut plan = Plan { options: request.options.clone(), ..Plan::default() };
    let mut effects = BTreeSet::new();
    let mut planned = 0;
    loop {
        while batch.len() < CONCURRENT_KEYS
            && let Some(replicas) = survey.next().await
        {
            batch.push(replicas);
        }
        require_named(&survey)?;
        if batch.is_empty() {
            break;
        }

        let parts = batch.iter().map(|replicas| plan_key(client, request, replicas, survey.silent_holders(replicas)));
        for part in join_all(parts).await {
            plan.add(part?, &mut effects);
            planned += 1;
            if planned % PROGRESS_KEYS == 0 {
                client.report(Event::Step(format!("Compared {planned} keys")));
            }
        }
        batch.clear();
    }

    // A silent Region may have keys that no other Region has listed.
    if request.key.is_none() && request.from.is_none() {
        plan.silent_regions.extend(survey.silent);
    }
    Ok(plan)
}

impl Request {
    /// Refuses a named key that cannot be copied as requested.
    fn check(&self, key: &str, replicas: &Replicas) -> Result<()> {
        if !replicas.key.multi_region {
            return Err(ClientError::failed(format!("{key} is a single-Region key, and cannot have replicas")));
        }
        match &self.from {
            Some(from) if replicas.get(from.as_str()).is_none() => {
                Err(ClientError::failed(format!("{from} does not hold {key}")))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl Plan {
    fn add(&mut self, part: Self, effects: &mut BTreeSet<Arc<Effect>>) {
        self.left_out.extend(part.left_out);
        self.silent_regions.extend(part.silent_regions);

        for mut change in part.changes {
            if let Some(same) = effects.get(&change.effect) {
                change.effect = Arc::clone(same);
            } else {
                effects.insert(Arc::clone(&change.effect));
            }
            self.changes.push(change);
        }
    }
}

async fn plan_key(client: &Client, request: &Request, replicas: &Replicas, silent: Silent) -> Result<Plan> {
    let key_id = &replicas.key.key_id;
    let holders = replicas.holders();
    let from = match &request.from {
        Some(from) => from.as_str(),
        None if replicas.key.multi_region => &replicas.key.primary_region,
        None => holders.first().copied().unwrap_or_default(),
    };
    let mut plan = Plan::default();
    if !holders.contains(from) {
        return Ok(plan);
    }

    let targets = if request.to.is_empty() { holders } else { request.to.iter().map(RegionName::as_str).collect() };
    for to in targets.into_iter().filter(|to| *to != from) {
        let left_out = |whole_key, reason| LeftOut { key_id: key_id.clone(), region: to.to_owned(), whole_key, reason };
        if let Some((region, reason)) = silent.get_key_value(from).or_else(|| silent.get_key_value(to)) {
            plan.silent_regions.insert(region.clone(), reason.clone());
            plan.left_out.push(left_out(true, format!("{region} could not be read.")));
            continue;
        }
        let Some(source) = replicas.get(from) else {
            plan.left_out.push(left_out(true, format!("{from} has not installed the key yet.")));
            continue;
        };

        let planner = Planner { options: &request.options, source, to, target: replicas.get(to) };
        if let Some(obstacle) = planner.obstacle() {
            plan.left_out.push(left_out(true, obstacle));
            continue;
        }
        let Draft { steps, notes } = draft(client, &planner).await?;
        plan.left_out.extend(notes.into_iter().map(|note| left_out(false, note)));
        if !steps.is_empty() {
            let region = client.known(to)?;
            let effect = Arc::new(effect(client, &region, key_id, planner.target, &steps).await?);
            let aliases = source.key.aliases.clone();
            plan.changes.push(Change {
                key_id: key_id.clone(),
                aliases,
                from: client.known(from)?,
                region,
                steps,
                effect,
            });
        }
    }
    Ok(plan)
}

/// Looks up the aliases that only one side has for the key, and plans the steps.
async fn draft(client: &Client, planner: &Planner<'_>) -> Result<Draft> {
    let mut other_keys = BTreeMap::new();
    for (alias, lacking) in planner.unshared_aliases() {
        let found = alias_target(client, &client.known(lacking)?, &planner.source.arn_in(lacking, alias)).await?;
        other_keys.extend(found.map(|key_id| (alias, key_id)));
    }
    Ok(planner.draft(&other_keys))
}

async fn effect(
    client: &Client,
    region: &RegionName,
    key_id: &str,
    target: Option<&Replica>,
    steps: &[Step],
) -> Result<Effect> {
    let (proposed, grants_not_evaluated) = step::result_of(steps, target);
    let request = ListKeyAccessRequest { key_id: key_id.to_owned(), proposed: Some(proposed), ..Default::default() };

    let before = match target {
        Some(_) => {
            who_can::read(client, region, ListKeyAccessRequest { before_proposal: true, ..request.clone() })
                .await?
                .access
        }
        None => Vec::new(),
    };
    let after = who_can::read(client, region, request).await?.access;

    Ok(Effect {
        gains: who_can::beyond(&after, &before),
        losses: who_can::beyond(&before, &after),
        grants_not_evaluated,
    })
}

fn serialise_shared<S: Serializer>(effect: &Arc<Effect>, serializer: S) -> Result<S::Ok, S::Error> {
    Effect::serialize(effect, serializer)
}
