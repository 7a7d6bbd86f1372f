//! Moves the primary Region of all keys away from one Region, and back to it.
//!
//! Each candidate says what keeps it from taking each key. No decision depends on the Region that is left, so it does not
//! matter how it fails.

mod staying;

pub use staying::Staying;

use crate::promote::{Move, STARTS_DELETION};
use crate::{Client, ClientError, ErrorKind, Event, Result, majority, paging, text};
use futures::{StreamExt as _, TryStreamExt as _};
use kms_core::control::KEYS_PER_COMMAND_MAX;
use kms_proto::cluster::v1::{PlanPromotionsRequest, PlanPromotionsResponse, PlannedPromotion, PromoteKeysRequest};
use kms_types::RegionName;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Calls in progress at one time. Their audit records must fit into a Region's queue beside those of requests.
const CONCURRENCY: usize = 4;
/// Longest wait for what a plan only shows.
const NAMES_TIMEOUT: Duration = Duration::from_secs(3);

/// Which keys move, and which do not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The Region that the keys leave or return to.
    pub region: String,
    /// Whether they leave it.
    pub is_departure: bool,
    /// The keys that move.
    pub ready: Vec<Ready>,
    /// The keys that have a replica, but cannot move.
    pub blocked: Vec<Blocked>,
    /// The keys that no other Region holds.
    pub without_replica: Vec<String>,
    /// The keys whose rotation waits for the Region that is left.
    pub waiting_rotations: Vec<String>,
    /// The keys that move, and are disabled or pending deletion in their primary Region now.
    pub not_enabled: Vec<String>,
    /// The keys that move to a disabled replica, because no candidate has an enabled one.
    pub disabled_in_target: Vec<String>,
    /// The aliases of the plan's keys in the Regions that answer, by key ID. Empty until [`Plan::add_names`].
    pub aliases: BTreeMap<String, BTreeSet<String>>,
    /// What stays in the Region that is left; `None` until [`Plan::add_names`], or if that Region does not answer.
    pub staying: Option<Staying>,
}

/// A key that can move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Ready {
    /// The key.
    pub key_id: String,
    /// Its epoch now. The key is skipped if that changes.
    pub epoch: u64,
    /// Its primary Region afterwards.
    pub to_region: String,
}

/// A key that stays where it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Blocked {
    /// The key.
    pub key_id: String,
    /// Why.
    pub reason: String,
}

/// The result of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Done {
    /// The number of keys that have their new primary Region.
    pub moved: usize,
    /// Keys that were ready in the plan, and are not any more.
    pub skipped: Vec<Blocked>,
}

/// Plans the departure of all keys from their primary Region `from`. Each goes to `to`, or else to the first Region of the
/// cluster file that can take it. A disabled replica is the last choice. Changes nothing.
///
/// # Errors
/// Fails when no candidate answers with a majority.
pub async fn plan_departure(client: &Client, from: &RegionName, to: Option<&RegionName>) -> Result<Plan> {
    if to == Some(from) {
        return Err(ClientError::failed(format!("the keys cannot move from {from} to {from}")));
    }
    let candidates = to.map_or_else(|| client.regions_except(Some(from)), |to| vec![to.clone()]);
    // A candidate that is frozen or cut off must not hold up the plan.
    let confirmations = match candidates.as_slice() {
        [only] => vec![(only.clone(), Ok(()))],
        several => majority::confirm_each(client, several).await,
    };
    let views = confirmations.into_iter().map(|(region, confirmed)| async move {
        confirmed?;
        view(client, &region, from.as_str()).await
    });
    let answers = futures::future::join_all(views).await;

    let (mut views, mut failures) = (Vec::new(), BTreeMap::new());
    for (region, answer) in candidates.iter().zip(answers) {
        match answer {
            Ok(view) => views.push((region.as_str(), view)),
            Err(error) => drop(failures.insert(region.as_str(), error)),
        }
    }
    if views.is_empty() {
        let alone = || ClientError::failed(format!("the cluster has no Region beside {from}"));
        return Err(failures.into_values().reduce(ClientError::or_more_telling).unwrap_or_else(alone));
    }
    failures.values().for_each(|error| client.report(Event::Setback(error.clone())));
    Ok(Plan::of(from, true, to, &views, &failures))
}

/// Plans the return of the keys that have left a Region by [`plan_departure`]. Changes nothing.
///
/// # Errors
/// Fails when that Region does not answer, or reaches no majority.
pub async fn plan_return(client: &Client, to: &RegionName) -> Result<Plan> {
    Ok(Plan::of(to, false, Some(to), &[(to.as_str(), view(client, to, "").await?)], &BTreeMap::new()))
}

/// Returns the sentence for a Region that can take back `keys` keys.
pub fn return_sentence(region: &RegionName, keys: usize) -> String {
    format!(
        "{region} is back, and can be the primary Region of {} again.",
        text::counted(text::grouped(keys as u64), "key")
    )
}

/// Moves the keys that are ready.
///
/// # Errors
/// Fails when a Region refuses or does not answer. Keys that have moved stay where they are, and a new plan has the rest.
pub async fn apply(client: &Client, plan: &Plan) -> Result<Done> {
    let mut calls = Vec::new();
    for (to, keys) in plan.by_target() {
        let to = client.known(to)?;
        for keys in keys.chunks(KEYS_PER_COMMAND_MAX) {
            let epochs = keys.iter().map(|key| (key.key_id.clone(), key.epoch)).collect();
            calls.push(promote(client, to.clone(), PromoteKeysRequest { epochs, is_departure: plan.is_departure }));
        }
    }
    let (mut calls, mut done) =
        (futures::stream::iter(calls).buffer_unordered(CONCURRENCY), Done { moved: 0, skipped: Vec::new() });
    while let Some(part) = calls.try_next().await? {
        let thousands = done.moved / 1_000;
        done.moved += part.moved;
        done.skipped.extend(part.skipped);
        if done.moved / 1_000 > thousands {
            client.report(Event::Step(format!("{} of {} keys have moved", done.moved, plan.ready.len())));
        }
    }
    Ok(done)
}

/// Returns a client for what a plan only shows. It must not hold up a failover.
pub(crate) fn for_names(client: &Client) -> Client {
    client.with_timeout(NAMES_TIMEOUT.min(client.answer_timeout() / 3)).with_progress(drop)
}

/// Moves the keys that are ready for their chosen Regions, and returns the others. No key remembers the Region that it
/// leaves.
pub(crate) async fn move_ready(client: &Client, moves: Vec<Move>) -> Result<Vec<Move>> {
    let mut routes = BTreeMap::<_, BTreeMap<_, _>>::new();
    for wanted in moves {
        let route = (wanted.from_region.clone(), wanted.to_region.clone());
        routes.entry(route).or_default().insert(wanted.key_id.clone(), wanted);
    }
    let mut left = Vec::new();
    for ((from, to), mut wanted) in routes {
        let to = client.known(&to)?;
        let views = [(to.as_str(), view(client, &to, &from).await?)];
        let mut plan = Plan::of(&to, false, Some(&to), &views, &BTreeMap::new());
        plan.ready.retain(|key| wanted.contains_key(&key.key_id));
        let skipped: BTreeSet<_> = apply(client, &plan).await?.skipped.into_iter().map(|key| key.key_id).collect();
        for key in plan.ready.iter().filter(|key| !skipped.contains(&key.key_id)) {
            wanted.remove(&key.key_id);
        }
        left.extend(wanted.into_values());
    }
    Ok(left)
}

async fn promote(client: &Client, to: RegionName, request: PromoteKeysRequest) -> Result<Done> {
    let asked = request.epochs.len();
    let answer = client.change(&to, client.failover(&to)?.promote_keys(request)).await?;
    let skipped: Vec<_> = answer.skipped.into_iter().map(|(key_id, reason)| Blocked { key_id, reason }).collect();
    Ok(Done { moved: asked.saturating_sub(skipped.len()), skipped })
}

/// Reads all pages of one Region's plan.
async fn view(client: &Client, region: &RegionName, from: &str) -> Result<Vec<PlanPromotionsResponse>> {
    let fetch = |after: Option<String>| async move {
        let request = PlanPromotionsRequest { from_region: from.to_owned(), after_key_id: after.unwrap_or_default() };
        let page = client.change(region, client.failover(region)?.plan_promotions(request)).await?;
        let next = text::non_empty(page.next_after.clone());
        Ok((page, next))
    };
    paging::pages(fetch).try_collect().await
}

impl Plan {
    /// Combines the views of the candidates, which are in the order of preference. `failures` has the other candidates.
    fn of(
        region: &RegionName,
        is_departure: bool,
        only: Option<&RegionName>,
        views: &[(&str, Vec<PlanPromotionsResponse>)],
        failures: &BTreeMap<&str, ClientError>,
    ) -> Self {
        let (mut keys, mut rotations) = (BTreeMap::<&str, Vec<(&str, &PlannedPromotion)>>::new(), BTreeSet::new());
        for (candidate, pages) in views {
            rotations.extend(pages.iter().flat_map(|page| page.waiting_rotations.iter().cloned()));
            for key in pages.iter().flat_map(|page| &page.keys) {
                keys.entry(&key.key_id).or_default().push((candidate, key));
            }
        }
        let (mut ready, mut blocked, mut without_replica) = (Vec::new(), Vec::new(), Vec::new());
        let mut not_enabled = Vec::new();
        let mut disabled_in_target = Vec::new();
        for (key_id, offers) in keys {
            let (key_id, replicas) =
                (key_id.to_owned(), offers.first().map_or(&[][..], |(_, key)| &key.replica_regions));
            let obstacle = |wanted: &str| match offers.iter().find(|(candidate, _)| *candidate == wanted) {
                Some((_, key)) => key.obstacle.clone(),
                None => failures.get(wanted).map_or_else(|| format!("{wanted} was not asked"), ToString::to_string),
            };
            let able = offers.iter().filter(|(_, key)| key.obstacle.is_empty());
            if let Some((to, key)) = able.min_by_key(|(_, key)| key.is_disabled_here) {
                disabled_in_target.extend(key.is_disabled_here.then(|| key_id.clone()));
                not_enabled.extend(key.is_not_enabled.then(|| key_id.clone()));
                ready.push(Ready { key_id, epoch: key.epoch, to_region: (*to).to_owned() });
            } else if is_departure && replicas.is_empty() {
                without_replica.push(key_id);
            } else {
                let of_all = || replicas.iter().map(|replica| obstacle(replica)).collect::<Vec<_>>().join("; ");
                blocked.push(Blocked { key_id, reason: only.map_or_else(of_all, |only| obstacle(only.as_str())) });
            }
        }
        Self {
            region: region.to_string(),
            is_departure,
            ready,
            blocked,
            without_replica,
            waiting_rotations: Vec::from_iter(rotations),
            not_enabled,
            disabled_in_target,
            aliases: BTreeMap::new(),
            staying: None,
        }
    }

    /// Returns the question that an operator answers before [`apply`].
    pub fn question(&self) -> String {
        let direction = if self.is_departure { "away from" } else { "back to" };
        format!("Move the primary Region of {} {direction} {}?", text::counted(self.ready.len(), "key"), self.region)
    }

    /// Returns the plan as labelled lines. Long lists are summed up.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let mut facts: Vec<_> = self
            .by_target()
            .iter()
            .map(|(to, keys)| ("Ready", format!("to {to}, {}", self.list(keys.iter().map(|key| &key.key_id)))))
            .collect();
        if facts.is_empty() {
            facts.push(("Ready", "none".to_owned()));
        }
        facts.extend(self.by_reason(&self.blocked).into_iter().map(|line| ("Blocked", line)));
        if !self.disabled_in_target.is_empty() {
            facts.push(("Disabled", self.list(&self.disabled_in_target)));
            facts.push(("", "each moves to a disabled replica, which serves no request until EnableKey".to_owned()));
        }
        if !self.not_enabled.is_empty() {
            facts.extend([("Not enabled", self.list(&self.not_enabled)), ("", format!("for each: {STARTS_DELETION}"))]);
        }
        if self.is_departure {
            facts.push(("No replica", self.list(&self.without_replica)));
            facts.extend(self.staying_lines().into_iter().zip(["Stays behind", ""]).map(|(line, label)| (label, line)));
            facts.push(("Rotations", self.list(&self.waiting_rotations)));
        }
        if !self.waiting_rotations.is_empty() {
            facts.push((
                "",
                format!("finish them afterwards: meridian rotation activate --all --without {}", self.region),
            ));
        }
        facts
    }

    /// Checks that every key with a replica moves, in the plan and in its result.
    ///
    /// # Errors
    /// Names the keys that stay, by their reasons.
    pub fn check(&self, done: Option<&Done>) -> Result<()> {
        let staying: Vec<_> = self.blocked.iter().chain(done.iter().flat_map(|done| &done.skipped)).cloned().collect();
        if staying.is_empty() {
            return Ok(());
        }
        Err(ClientError::new(
            ErrorKind::Failed,
            format!("some keys cannot move: {}", self.by_reason(&staying).join("; ")),
        ))
    }

    fn by_target(&self) -> BTreeMap<&str, Vec<&Ready>> {
        let mut targets = BTreeMap::<_, Vec<_>>::new();
        self.ready.iter().for_each(|key| targets.entry(key.to_region.as_str()).or_default().push(key));
        targets
    }

    fn by_reason(&self, keys: &[Blocked]) -> Vec<String> {
        let mut reasons = BTreeMap::<_, Vec<_>>::new();
        keys.iter().for_each(|key| reasons.entry(&key.reason).or_default().push(&key.key_id));
        reasons.into_iter().map(|(reason, keys)| format!("{reason}, {}", self.list(keys))).collect()
    }

    fn list<'a>(&self, keys: impl IntoIterator<Item = &'a String>) -> String {
        text::list(&self.named(keys))
    }

    /// Adds to each key ID its first alias. Keys with an alias come first, because long lists are cut.
    fn named<'a>(&self, keys: impl IntoIterator<Item = &'a String>) -> Vec<String> {
        let mut keys: Vec<_> =
            keys.into_iter().map(|id| (id, self.aliases.get(id).and_then(BTreeSet::first))).collect();
        keys.sort_by_key(|(_, alias)| alias.is_none());
        keys.into_iter()
            .map(|(id, alias)| alias.map_or_else(|| id.clone(), |alias| format!("{id} ({alias})")))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(keys: &[(&str, &[&str], &str)]) -> Vec<PlanPromotionsResponse> {
        let key = |&(key_id, replicas, obstacle): &(&str, &[&str], &str)| PlannedPromotion {
            key_id: key_id.to_owned(),
            replica_regions: replicas.iter().map(ToString::to_string).collect(),
            obstacle: obstacle.to_owned(),
            ..Default::default()
        };
        vec![PlanPromotionsResponse { keys: keys.iter().map(key).collect(), ..Default::default() }]
    }

    #[test]
    fn the_plan_names_a_key_whose_waiting_period_may_start() {
        let mut eu = page(&[("enabled", &["eu"], ""), ("waiting", &["eu"], "")]);
        eu[0].keys[1].is_not_enabled = true;
        let plan = Plan::of(&RegionName::parse("us-east-1").unwrap(), true, None, &[("eu", eu)], &BTreeMap::new());
        let facts = plan.facts();
        assert_eq!(facts[1], ("Not enabled", "1: waiting".to_owned()));
        assert!(facts[2].1.contains("starts its waiting period"), "{facts:?}");
    }

    #[test]
    fn a_key_goes_to_the_first_region_that_can_take_it() {
        let eu = page(&[
            ("both", &["eu", "ap"], ""),
            ("second", &["eu", "ap"], "rule"),
            ("alone", &[], "none"),
            ("far", &["eu", "sa"], "rule"),
        ]);
        let ap = page(&[
            ("both", &["eu", "ap"], ""),
            ("second", &["eu", "ap"], ""),
            ("alone", &[], "none"),
            ("far", &["eu", "sa"], "none"),
        ]);
        let failures = BTreeMap::from([("sa", ClientError::failed("sa refuses"))]);
        let plan = Plan::of(&RegionName::parse("us-east-1").unwrap(), true, None, &[("eu", eu), ("ap", ap)], &failures);
        let facts: Vec<_> = plan.facts().iter().map(|(label, text)| format!("{label}: {text}")).collect();
        let expected = [
            "Ready: to ap, 1: second",
            "Ready: to eu, 1: both",
            "Blocked: rule; sa refuses, 1: far",
            "No replica: 1: alone",
            "Stays behind: the single-Region keys and aliases of us-east-1, which has not listed them",
            "Rotations: none",
        ];
        assert_eq!(facts, expected);
        assert!(plan.check(None).unwrap_err().to_string().ends_with("1: far"));
    }
}
