//! Forms a new group of the surviving Regions, after a majority was lost permanently.

mod plan;
mod survey;

pub use plan::{AffectedKey, LostMember, Plan, Survivor};

use crate::{Client, ClientError, Event, Result, paging};
use futures::TryStreamExt as _;
use kms_proto::cluster::v1::{self as pb, GiveUpRequest, SurveyRequest, SurveyResponse, SyncRequest};
use kms_types::RegionName;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use survey::{NewGroup, Situation};
use tokio::time::Instant;

/// Pause between two surveys. A leader that has lost its majority accepts entries for less than this.
const SURVEY_PAUSE: Duration = Duration::from_secs(1);
/// Longest wait until the Regions agree on who is lost, and their logs no longer change.
const SETTLE_DEADLINE: Duration = Duration::from_secs(15);
/// Pause between two questions whether the new group is formed.
const PROGRESS_PAUSE: Duration = Duration::from_millis(500);

/// What the answers of the Regions show.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Finding {
    /// There is nothing to recover.
    Majority(Majority),
    /// No majority is left.
    Planned(Plan),
}

/// Regions that have a leader or can elect one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Majority {
    /// The members that answer.
    pub living_regions: Vec<String>,
    /// Always `None`. In JSON it tells this finding from a [`Plan`], which has its hash here.
    plan: Option<String>,
}

/// A recovery that is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Recovery {
    /// The plan that was carried out.
    pub plan: Plan,
    /// The new group.
    pub result: Formed,
}

/// A new group that commits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Formed {
    /// Its epoch.
    pub group_epoch: u64,
    /// Its leader.
    pub leader_region: String,
    /// Its latest entry.
    pub applied_index: u64,
}

/// Surveys the Regions until two results in a row are equal. Shortly after a failure, survivors may still count lost
/// Regions as alive, and a leader without a majority may still accept entries. Changes nothing.
///
/// # Errors
/// Fails when no Region answers, or when a Region that does not answer this client is known to run.
pub async fn plan(client: &Client) -> Result<Finding> {
    let began = Instant::now();
    let mut before = None;
    loop {
        let (surveys, causes) = survey(client).await?;
        let unsettled = match Situation::of(surveys) {
            Ok(Situation::Lost(group)) => {
                let (causes, hash) = (lost_for_certain(&group, causes)?, group.hash());
                if before.as_ref() == Some(&hash) {
                    let keys = affected_keys(client, &group).await?;
                    return Ok(Finding::Planned(Plan::new(&group, &causes, keys)));
                }
                before = Some(hash);
                ClientError::unavailable("the logs of the surviving Regions still change; try again")
            }
            Ok(Situation::Majority(living_regions)) => {
                return Ok(Finding::Majority(Majority { living_regions, plan: None }));
            }
            Err(error) if error.is_unavailable() => error,
            Err(error) => return Err(error),
        };
        if began.elapsed() >= SETTLE_DEADLINE {
            return Err(unsettled);
        }
        tokio::time::sleep(SURVEY_PAUSE).await;
    }
}

/// Plans again, and returns the plan if it is still the one with the hash that an operator has reviewed.
///
/// # Errors
/// Fails as [`plan`] does, when the Regions have changed since, or when the plan cannot be carried out.
pub async fn reviewed(client: &Client, hash: &str) -> Result<Plan> {
    match plan(client).await? {
        Finding::Majority(majority) => Err(ClientError::failed(format!(
            "there is nothing to recover: a majority of the members answers ({})",
            majority.living_regions.join(", ")
        ))),
        Finding::Planned(plan) if plan.hash == hash => plan.check().map(|()| plan),
        Finding::Planned(_) => Err(ClientError::failed(format!(
            "the Regions are not as in plan {hash}; see the new one with `meridian recover plan`"
        ))),
    }
}

/// Gives up the lost Regions at the new leader, and waits until the new group commits. It does not survey the Regions
/// again: after a review by an operator, get the plan from [`reviewed`].
///
/// # Errors
/// Fails when the new leader refuses, or does not form the group in time.
pub async fn apply(client: &Client, plan: &Plan) -> Result<Recovery> {
    plan.check()?;
    let leader = &client.known(plan.leader())?;
    client.report(Event::Step(format!("{leader} {}", plan.action())));
    let until = Instant::now() + client.change_timeout();
    let node_ids = plan.lost.iter().map(|member| member.node_id).collect();
    let request = GiveUpRequest { node_ids, expected_epoch: plan.group_epoch };
    let late = match client.change(leader, client.recovery(leader)?.give_up(request)).await {
        Ok(_) => ClientError::unavailable(format!("{leader} has not formed a new group in time")),
        // The Region continues without this client.
        Err(error) if error.is_unavailable() => {
            client.report(Event::Setback(error.clone()));
            error
        }
        Err(error) => return Err(error),
    };
    loop {
        let now = ask(client, leader, SurveyRequest::default()).await?;
        // The epoch changes only when members are given up.
        let is_formed = if plan.lost.is_empty() { now.leads } else { now.group_epoch > plan.group_epoch };
        if is_formed && now.given_up.is_empty() {
            let synced = client.change(leader, client.operator(leader)?.sync(SyncRequest::default())).await?;
            let (group_epoch, applied_index) = (now.group_epoch, synced.applied_index);
            let result = Formed { group_epoch, leader_region: leader.to_string(), applied_index };
            return Ok(Recovery { plan: plan.clone(), result });
        }
        if Instant::now() >= until {
            return Err(late);
        }
        tokio::time::sleep(PROGRESS_PAUSE).await;
    }
}

/// Asks every Region that answers what it has. Also returns why the others did not answer.
async fn survey(client: &Client) -> Result<(Vec<SurveyResponse>, Vec<(RegionName, ClientError)>)> {
    let (mut surveys, mut causes) = (Vec::new(), Vec::new());
    for (region, status) in client.statuses_once_started(&[]).await? {
        match status {
            Ok(_) => surveys.push(ask(client, &region, SurveyRequest::default()).await?),
            Err(error) if error.is_unavailable() => causes.push((region, error)),
            // A Region that refuses is alive.
            Err(error) => return Err(error),
        }
    }
    Ok((surveys, causes))
}

/// Returns why each Region did not answer, by its name. Fails if the group would give up a node that runs.
fn lost_for_certain(group: &NewGroup, causes: Vec<(RegionName, ClientError)>) -> Result<BTreeMap<String, String>> {
    let lost = group.lost_regions();
    let running =
        causes.iter().filter(|(region, it)| it.is_handshake() && lost.iter().any(|lost| lost == region.as_str()));
    let running: Vec<String> = running.map(|(_, cause)| cause.to_string()).collect();
    if running.is_empty() {
        return Ok(causes.into_iter().map(|(region, cause)| (region.to_string(), cause.to_string())).collect());
    }
    Err(ClientError::unavailable(format!(
        "these Regions are not lost: their nodes run, but a certificate is not accepted ({}). Install valid certificates \
         (`meridian certificates renew`), or stop these nodes to give them up",
        running.join("; ")
    )))
}

async fn ask(client: &Client, region: &RegionName, request: SurveyRequest) -> Result<SurveyResponse> {
    client.ask(region, client.recovery(region)?.survey(request)).await
}

/// Returns the keys whose primary Region is lost, or of whose material no survivor has a usable copy.
async fn affected_keys(client: &Client, group: &NewGroup) -> Result<Vec<pb::AffectedKey>> {
    let leader = &client.known(&group.leader.region)?;
    let pages = paging::pages(|after: Option<String>| async move {
        let (lost_regions, after_key_id) = (group.lost_regions(), after.unwrap_or_default());
        let page = ask(client, leader, SurveyRequest { lost_regions, after_key_id, with_keys: true }).await?;
        Ok(paging::after_last(page.affected_keys, page.truncated, |key| Some(key.key_id.clone())))
    });
    pages.try_concat().await
}
