//! Copies the policy, grants, aliases and tags of multi-Region keys to other Regions, and creates missing replicas.
//!
//! [`plan`] reads with the operator's certificate. [`apply`] changes keys only through the AWS API, so that the caller's
//! policies, the residency rules and the audit log apply.

mod apply;
mod effect;
mod grant_planner;
mod key_plan;
mod known_grants;
mod planner;
mod revoked_equals;
mod step;

pub use apply::{Failed, KmsApi, Outcome, apply};
pub use step::Step;

use super::comparison::Property;
use super::survey::{Replicas, Silent, Survey};
use super::who_can::Access;
use crate::{Client, ClientError, Event, Result, serialise};
use futures::future::join_all;
use kms_proto::cluster::v1::ListKeyPropertiesRequest;
use kms_types::RegionName;
use serde::{Serialize, Serializer};
use std::collections::BTreeSet;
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
    /// Whether a grant that a source or a target has revoked is revoked in all of them. Otherwise only the sources'
    /// revocations are repeated, and only in the targets.
    pub revocations: bool,
    /// Further Regions whose grants are copied. `only` must then be the grants, and `remove` must be off.
    pub further_sources: Vec<RegionName>,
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
    /// The key's account. Only a caller of that account can make the change.
    pub account: String,
    /// Its aliases in the source.
    pub aliases: Vec<String>,
    /// The source. For a change that only repeats revocations, a Region that has made one.
    #[serde(serialize_with = "serialise::region")]
    pub from: RegionName,
    /// The further sources that have a grant to copy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub also_from: Vec<String>,
    /// The Region that changes.
    #[serde(serialize_with = "serialise::region")]
    pub region: RegionName,
    /// The calls, in their order.
    pub steps: Vec<Step>,
    /// Their effect on access. Keys with the same effect share it.
    #[serde(flatten, serialize_with = "serialise_shared")]
    pub effect: Arc<Effect>,
    /// The tags that have another value before the change.
    #[serde(skip)]
    pub replaced_tags: Vec<String>,
    #[serde(skip)]
    basis: Basis,
}

/// What a change was planned on, and what is checked again before it is made.
#[derive(Clone, Debug, PartialEq)]
struct Basis {
    /// The key's ARN in the Region that changes.
    key_arn: String,
    /// The Regions that were asked for revocations.
    asked_regions: Vec<String>,
    /// The policy that the steps replace.
    replaced_policy: Option<String>,
}

/// Who gains and loses access, as decided by the Region that changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Effect {
    /// The new or wider permissions.
    pub gains: Vec<Access>,
    /// The permissions that end or get further conditions, also on a key that loses an alias.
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
    /// Whether the request cannot succeed without it.
    pub is_failure: bool,
    /// What is left out, and why.
    pub reason: String,
}

/// Compares the Regions, and changes nothing.
///
/// # Errors
/// Fails when the named key is no multi-Region key of the source, or a Region that the request names does not answer. A
/// request with revocations or several sources skips such a Region.
pub async fn plan(client: &Client, request: &Request) -> Result<Plan> {
    let mut survey = Survey::open(client).await?;
    // A Region that may be out of date still gets revocations.
    survey.list_grant_ids_only(request.options.copies(Property::Grants));
    let require_named = |survey: &Survey<'_>| {
        request.sources().chain(&request.to).try_for_each(|region| match survey.require(region) {
            Err(error) if error.is_unavailable() && request.options.skips_silent_regions() => Ok(()),
            result => result,
        })
    };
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
            && let Some(replicas) = survey.next().await?
        {
            batch.push(replicas);
        }
        require_named(&survey)?;
        if batch.is_empty() {
            break;
        }

        let parts =
            batch.iter().map(|replicas| key_plan::plan(client, request, replicas, survey.silent_holders(replicas)));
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
    } else if request.key.is_none() {
        let is_source = |(region, _): &(String, String)| request.sources().any(|source| source.as_str() == region);
        plan.silent_regions.extend(survey.silent.into_iter().filter(is_source));
    }
    Ok(plan)
}

impl Options {
    /// Returns whether a property is copied.
    pub fn copies(&self, property: Property) -> bool {
        self.only.is_empty() || self.only.contains(&property)
    }

    /// Returns whether the Regions that answer are changed even if the request names one that does not.
    pub const fn skips_silent_regions(&self) -> bool {
        self.merges_by_id()
    }

    /// Returns whether a grant is copied to a Region that has an equal one with another ID.
    const fn needs_same_ids(&self) -> bool {
        self.remove || self.merges_by_id()
    }

    /// Returns whether equal grants count as different ones. Those of two jobs must not end or withhold each other.
    const fn merges_by_id(&self) -> bool {
        self.revocations || !self.further_sources.is_empty()
    }
}

impl Request {
    fn sources(&self) -> impl Iterator<Item = &RegionName> {
        self.from.iter().chain(&self.options.further_sources)
    }

    /// Refuses a named key that cannot be copied as requested.
    fn check(&self, key: &str, replicas: &Replicas) -> Result<()> {
        if !replicas.key.multi_region {
            return Err(ClientError::failed(format!("{key} is a single-Region key, and cannot have replicas")));
        }

        let holders = replicas.holders();
        match self.sources().find(|source| !holders.contains(source.as_str())) {
            Some(source) => Err(ClientError::failed(format!("{source} does not hold {key}"))),
            None => Ok(()),
        }
    }
}

impl Change {
    /// Returns the operations that the key's policy must allow for the change to begin, with the Region of that policy.
    pub fn needed_permissions(&self) -> (&RegionName, BTreeSet<&'static str>) {
        if let Some(step @ Step::ReplicateKey { .. }) = self.steps.first() {
            return (&self.from, BTreeSet::from([step.operation()]));
        }

        let mut operations: BTreeSet<_> = self.steps.iter().map(Step::operation).collect();
        // A copy has a chosen ID.
        if operations.contains("CreateGrant") {
            operations.insert("RevokeGrant");
        }
        (&self.region, operations)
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

fn serialise_shared<S: Serializer>(effect: &Arc<Effect>, serializer: S) -> Result<S::Ok, S::Error> {
    Effect::serialize(effect, serializer)
}
