//! Moves the primary Region of multi-Region keys, also while the present one is down.

use crate::{Client, ClientError, ErrorKind, Event, Majority, Result, failover, keys};
use futures::{StreamExt as _, TryStreamExt as _};
use kms_proto::cluster::v1::DescribeKeyRequest;
use kms_proto::kms::v1::{PromoteRequest, PromoteResponse, PromoteResult};
use kms_types::RegionName;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Single promotions that [`apply_all`] makes at the same time.
const CONCURRENCY: usize = 8;
/// Pause before a key is tried again whose new primary Region is still catching up.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// What a promotion would do, as a Region has planned it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The cluster.
    pub cluster_id: String,
    /// The key's ARN.
    pub key_id: String,
    /// Its primary Region now.
    pub from_region: String,
    /// Its primary Region afterwards.
    pub to_region: String,
    /// The key's epoch now. The promotion raises it by one.
    pub epoch: u64,
    /// Index of the control log up to which a majority has committed.
    pub committed_index: u64,
    /// Index of the control log that the new primary Region has applied.
    pub target_applied_index: u64,
    /// Regions that hold the key or vote, and do not answer.
    pub unreachable_regions: Vec<String>,
    /// Acknowledged changes that would be lost.
    pub would_be_lost: Vec<String>,
    /// Material of a rotation in progress, which the new primary Region completes; empty if there is none.
    pub staged_material_id: String,
    /// Whether the key is disabled or pending deletion in its primary Region now.
    pub is_not_enabled: bool,
    /// Why the promotion would be refused; empty if it can proceed.
    pub obstacles: Vec<String>,
    /// Identifies the plan. The cluster refuses a plan that is out of date.
    pub plan_hash: String,
    /// The key's aliases in each Region that has answered. Empty until [`Plan::add_aliases`].
    pub aliases: BTreeMap<String, Vec<String>>,
    #[serde(skip)]
    route: Route,
}

/// A promotion that is committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Promotion {
    /// The plan that was carried out.
    pub plan: Plan,
    /// What the control log has committed.
    pub result: Commit,
}

/// The entry of a promotion in the control log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Commit {
    /// The key's new epoch.
    pub epoch: u64,
    /// Index of the entry.
    pub committed_index: u64,
    /// Time from the accepted request to the commit.
    pub duration_ms: u64,
}

/// How a promotion without a review has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is committed.
    Done(Promotion),
    /// Nothing was changed: the plan has obstacles, or the Region has refused to promote without a review.
    Planned(Plan),
}

/// A key whose primary Region is to change, as part of a larger plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Move {
    /// The key.
    pub key_id: String,
    /// The primary Region that it leaves.
    #[serde(skip)]
    pub from_region: String,
    /// Its primary Region afterwards.
    pub to_region: String,
}

/// Plans the promotion of a key, named by ID, alias or the ARN of either. Changes nothing.
///
/// # Errors
/// Fails when no Region knows the key, or no majority answers. Other obstacles are part of the plan.
pub async fn plan(client: &Client, key: &str, to: &RegionName) -> Result<Plan> {
    Ok(match begin(client, key, to, false).await? {
        Outcome::Planned(plan) | Outcome::Done(Promotion { plan, .. }) => plan,
    })
}

/// Carries out a plan.
///
/// # Errors
/// Fails when the plan has obstacles or is out of date, or when no majority answers.
pub async fn apply(client: &Client, plan: &Plan) -> Result<Promotion> {
    plan.check()?;
    let answer = plan.route.call(client, plan.plan_hash.clone(), false).await?;
    let result = answer.result.ok_or_else(|| ClientError::failed("the Region did not report whether it promoted"))?;
    Ok(Promotion { plan: plan.clone(), result: result.into() })
}

/// Promotes a key without a review, which saves a round trip to a majority.
///
/// # Errors
/// As for [`plan`].
pub async fn unreviewed(client: &Client, key: &str, to: &RegionName) -> Result<Outcome> {
    begin(client, key, to, true).await
}

/// Promotes a key without a review, in exactly one call to its new primary Region. Suits callers that retry or measure.
///
/// # Errors
/// Fails when that Region refuses or does not answer.
pub async fn attempt(client: &Client, key_id: &str, to: &RegionName) -> Result<Outcome> {
    Route::direct(key_id, to).unreviewed(client).await
}

/// Moves many keys as [`failover::apply`] does. Keys that are not ready yet follow one by one. A key that has left
/// its primary Region already stays where it is, so a repeated call continues.
///
/// # Errors
/// Fails when a Region refuses, or does not catch up in time. Keys that have moved stay where they are.
pub async fn apply_all(client: &Client, moves: Vec<Move>) -> Result<()> {
    let count = moves.len();
    let moving =
        futures::stream::iter(failover::move_ready(client, moves).await?).map(|wanted| move_one(client, wanted));
    moving.buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
    if count > 0 {
        client.report(Event::PrimariesMoved(count));
    }
    Ok(())
}

impl Plan {
    /// Asks the Regions that answer for the key's aliases, which are for the reader and decide nothing.
    pub async fn add_aliases(&mut self, client: &Client) {
        let client = &failover::for_names(client);
        let request = &DescribeKeyRequest { key_id: self.key_id.clone() };
        let regions = client.regions().filter(|region| !self.unreachable_regions.contains(&region.to_string()));
        let answers = regions.map(|region| async move {
            let answer = client.ask(region, client.inspection(region).ok()?.inspect_key(request.clone())).await.ok()?;
            Some((region.to_string(), answer.described?.key?.aliases))
        });
        self.aliases = futures::future::join_all(answers).await.into_iter().flatten().collect();
    }

    /// Returns the names of the key, and those that the new primary Region lacks.
    fn alias_facts(&self) -> [(&'static str, String); 2] {
        let joined = |names: Vec<&str>| if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        let all: BTreeSet<&str> = self.aliases.values().flatten().map(String::as_str).collect();
        let (from, to) = (&self.from_region, &self.to_region);
        let behind = match self.aliases.get(from).zip(self.aliases.get(to)) {
            Some((old, new)) => {
                match old.iter().filter(|name| !new.contains(name)).map(String::as_str).collect::<Vec<_>>() {
                    lacking if lacking.is_empty() => String::new(),
                    lacking => format!("; {to} lacks {}", joined(lacking)),
                }
            }
            None => String::new(),
        };
        let known = if self.aliases.contains_key(from) { "" } else { " in the Regions that answer" };
        [
            ("Aliases", format!("{}{known}", joined(all.into_iter().collect()))),
            ("Stays behind", format!("the key's aliases, grants and policy in {from}{behind}")),
        ]
    }

    /// Checks that the plan can be carried out.
    ///
    /// # Errors
    /// Names the obstacles.
    pub fn check(&self) -> Result<()> {
        if self.obstacles.is_empty() {
            return Ok(());
        }
        Err(ClientError::failed(format!("cannot promote: {}", self.obstacles.join("; "))))
    }

    /// Returns the question that an operator answers before [`apply`].
    pub fn question(&self) -> String {
        format!("Move the primary of {} from {} to {}?", self.key_id, self.from_region, self.to_region)
    }

    /// Returns the plan as labelled lines.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let none = |list: &[String]| if list.is_empty() { "none".to_owned() } else { list.join(", ") };
        let primary = ("Primary now", format!("{} (epoch {})", self.from_region, self.epoch));
        if self.from_region == self.to_region {
            return vec![("Key", self.key_id.clone()), primary, ("Obstacles", none(&self.obstacles))];
        }

        let (applied, committed) = (self.target_applied_index, self.committed_index);
        let caught_up = if applied >= committed { "yes" } else { "not yet" };
        let staged = if self.staged_material_id.is_empty() { "none" } else { "yes; the new primary finishes it" };
        let [aliases, behind] = self.alias_facts();
        let mut facts = vec![
            ("Key", self.key_id.clone()),
            aliases,
            primary,
            ("Primary then", format!("{} (epoch {})", self.to_region, self.epoch.saturating_add(1))),
            ("Unreachable", none(&self.unreachable_regions)),
            ("Caught up", format!("{caught_up} ({applied} of {committed})")),
            ("Rotation", staged.to_owned()),
            behind,
            ("Would be lost", none(&self.would_be_lost)),
            ("Obstacles", none(&self.obstacles)),
        ];
        facts.extend(
            self.is_not_enabled.then(|| ("Not enabled", format!("in {}: {STARTS_DELETION}", self.from_region))),
        );
        facts
    }
}

/// What a promotion means for a key that is not enabled in the Region which it leaves.
pub(crate) const STARTS_DELETION: &str = "if its deletion is scheduled there, the move starts its waiting period";

/// Finds a Region that answers and the key that is meant, and plans or promotes there.
async fn begin(client: &Client, key: &str, to: &RegionName, is_unreviewed: bool) -> Result<Outcome> {
    // Any Region can promote. The target is asked first, and without a confirmation, which would delay every failover.
    let route = Route { through: client.living(to).await?, ..Route::direct(key, to) };
    match route.begin(client, is_unreviewed).await {
        // This client may reach a Region with the alias that the asked one does not reach.
        Err(refused) if refused.kind() == ErrorKind::Failed && keys::is_alias(key) => {}
        outcome => return outcome,
    }
    if let Err(ambiguous) = keys::aliases::resolve(client, &client.regions_except(None), key).await
        && ambiguous.kind() == ErrorKind::InvalidArgument
    {
        return Err(ambiguous);
    }
    let found = keys::describe(client, key).await?;
    if !found.key.multi_region {
        let region = found.answered_by;
        return Err(ClientError::failed(format!(
            "{key} of {region} is not a multi-Region key, so it has no primary Region to move"
        )));
    }
    let key_id = found.key.key_id;
    client.report(Event::AliasResolved { region: found.answered_by, alias: key.to_owned(), key_id: key_id.clone() });
    Route { key: key_id, ..route }.begin(client, is_unreviewed).await
}

async fn move_one(client: &Client, wanted: Move) -> Result<()> {
    let Move { key_id, from_region, to_region } = wanted;
    let route = Route::direct(&key_id, &client.known(&to_region)?);
    let deadline = Instant::now() + client.change_timeout();
    loop {
        let plan = route.plan(client).await?;
        if plan.from_region != from_region {
            return Ok(());
        }
        let error = if plan.obstacles.is_empty() {
            match apply(client, &plan).await {
                // The plan is out of date, or no majority answers yet.
                Err(error) if error.is_unavailable() => error,
                done => return done.map(drop),
            }
        } else {
            let obstacles = plan.obstacles.join("; ");
            ClientError::failed(format!("the primary of {key_id} cannot move to {to_region}: {obstacles}"))
        };
        if Instant::now() >= deadline {
            return Err(error);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// A key as the caller names it, its new primary Region, and the Region that is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Route {
    key: String,
    to: RegionName,
    through: RegionName,
}

impl Route {
    fn direct(key: &str, to: &RegionName) -> Self {
        Self { key: key.to_owned(), to: to.clone(), through: to.clone() }
    }

    /// Plans or promotes. If the Region reaches no majority, another one takes its place.
    async fn begin(&self, client: &Client, is_unreviewed: bool) -> Result<Outcome> {
        let failure = match self.plan_or_promote(client, is_unreviewed).await {
            Err(failure) if failure.has_unknown_outcome() => failure,
            outcome => return outcome,
        };
        let Ok(majority) = Majority::find_among(client, client.regions_except(Some(&self.through))).await else {
            return Err(failure);
        };

        let other = Self { through: majority.region(), ..self.clone() };
        if self.through != self.to {
            client.report(Event::Setback(failure));
            return other.plan_or_promote(client, is_unreviewed).await;
        }

        // The others may reach a Region that reaches none of them. As the primary, it could not rotate or replicate the key.
        let mut plan = other.plan(client).await?;
        if plan.obstacles.is_empty() {
            plan.obstacles.push(format!("{} reaches no majority; `meridian status` names the link", self.to));
        }
        Ok(Outcome::Planned(plan))
    }

    async fn plan_or_promote(&self, client: &Client, is_unreviewed: bool) -> Result<Outcome> {
        if is_unreviewed {
            match self.unreviewed(client).await {
                // The plan shows why it was refused.
                Err(refused) if refused.kind() == ErrorKind::Failed => {}
                outcome => return outcome,
            }
        }
        self.plan(client).await.map(Outcome::Planned)
    }

    async fn plan(&self, client: &Client) -> Result<Plan> {
        self.plan_in(client, self.call(client, String::new(), false).await?)
    }

    async fn unreviewed(&self, client: &Client) -> Result<Outcome> {
        let mut answer = self.call(client, String::new(), true).await?;
        let (result, plan) = (answer.result.take(), self.plan_in(client, answer)?);
        Ok(match result {
            Some(result) => Outcome::Done(Promotion { plan, result: result.into() }),
            None => Outcome::Planned(plan),
        })
    }

    async fn call(&self, client: &Client, plan_hash: String, unreviewed: bool) -> Result<PromoteResponse> {
        let request =
            PromoteRequest { key_id: self.key.clone(), to_region: self.to.to_string(), plan_hash, unreviewed };
        client.change(&self.through, client.keys(&self.through)?.promote(request)).await
    }

    fn plan_in(&self, client: &Client, answer: PromoteResponse) -> Result<Plan> {
        let plan = answer.plan.ok_or_else(|| ClientError::failed("the Region's answer has no plan in it"))?;
        let mut route = self.clone();
        if let Ok(region) = RegionName::parse(&plan.alias_region) {
            let key_id = plan.key_id.rsplit('/').next().unwrap_or_default().to_owned();
            // The plan stays valid if that Region fails now.
            let alias = std::mem::replace(&mut route.key, key_id.clone());
            client.report(Event::AliasResolved { region, alias, key_id });
        }
        Ok(Plan {
            cluster_id: client.cluster_id().to_string(),
            aliases: BTreeMap::new(),
            key_id: plan.key_id,
            from_region: plan.from_region,
            to_region: plan.to_region,
            epoch: plan.epoch,
            committed_index: plan.committed_index,
            target_applied_index: plan.target_applied_index,
            unreachable_regions: plan.unreachable_regions,
            is_not_enabled: plan.is_not_enabled,
            would_be_lost: plan.would_be_lost,
            staged_material_id: plan.staged_material_id,
            obstacles: plan.obstacles,
            plan_hash: plan.plan_hash,
            route,
        })
    }
}

impl From<PromoteResult> for Commit {
    fn from(PromoteResult { epoch, committed_index, duration_ms }: PromoteResult) -> Self {
        Self { epoch, committed_index, duration_ms }
    }
}
