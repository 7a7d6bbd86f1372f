//! Carries out a plan through the AWS API.

use super::planner::Planner;
use super::{CONCURRENT_KEYS, Change, Options, PROGRESS_KEYS, Plan, Step, draft};
use crate::keys::survey::Replica;
use crate::{Client, ClientError, ErrorKind, Event, Result};
use futures::StreamExt as _;
use kms_proto::cluster::v1::SyncRequest;
use kms_types::RegionName;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

const POLL_PAUSE: Duration = Duration::from_millis(50);

/// The AWS KMS API of all Regions, with the caller's credentials.
pub trait KmsApi {
    /// Calls an operation within a deadline. An error has the kind [`ErrorKind::Failed`] if it concerns only this request.
    fn call(&self, region: &RegionName, operation: &str, request: &Value) -> impl Future<Output = Result<()>>;
}

/// The result of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Outcome {
    /// The number of replicas whose steps have all succeeded.
    pub completed: usize,
    /// The other replicas. Some of their steps may have succeeded.
    pub failed: Vec<Failed>,
}

/// A replica that did not get all its changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Failed {
    /// The key's ID.
    pub key_id: String,
    /// The replica's Region.
    pub region: String,
    /// The first error.
    pub error: String,
    /// Its kind.
    #[serde(skip)]
    pub kind: ErrorKind,
}

/// Makes the calls of a plan. A refusal does not stop the other keys.
pub async fn apply(client: &Client, api: &impl KmsApi, plan: &Plan) -> Outcome {
    // After a Region has failed or refused the credentials, its other keys do not each wait for the same error.
    let broken = &Mutex::new(BTreeMap::new());
    let results = futures::stream::iter(&plan.changes).map(|change| async move {
        let route = (&change.from, &change.region);
        let known = broken.lock().get(&route).cloned();
        let result = match known {
            Some(error) => Err(error),
            None => apply_change(client, api, &plan.options, change).await,
        };
        if let Err(error) = &result
            && !error.is_refusal()
        {
            broken.lock().insert(route, error.clone());
        }
        (change, result)
    });

    let mut outcome = Outcome::default();
    let mut results = results.buffered(CONCURRENT_KEYS);
    while let Some((change, result)) = results.next().await {
        match result {
            Ok(()) => outcome.completed += 1,
            Err(error) => outcome.failed.push(Failed {
                key_id: change.key_id.clone(),
                region: change.region.to_string(),
                error: error.to_string(),
                kind: error.kind(),
            }),
        }
        let done = outcome.completed + outcome.failed.len();
        if done.is_multiple_of(PROGRESS_KEYS) {
            client.report(Event::Step(format!("Processed {done} of {} replicas", plan.changes.len())));
        }
    }
    outcome
}

async fn apply_change(client: &Client, api: &impl KmsApi, options: &Options, change: &Change) -> Result<()> {
    let Change { key_id, from, region, .. } = change;
    let (source, mut steps) = remaining_steps(client, options, change).await?;
    let call = async |step: &Step, called: &RegionName| {
        let key_arn = source.arn_in(called.as_str(), &format!("key/{key_id}"));
        api.call(called, step.operation(), &step.request(&key_arn, region.as_str())).await
    };

    if matches!(steps.first(), Some(Step::ReplicateKey { .. })) {
        call(&steps.remove(0), from).await?;
    }
    await_replica(client, region, key_id).await?;

    // A later step, such as the new policy, can give the caller the permission for an earlier one.
    let mut refused = Vec::new();
    for step in &steps {
        match call(step, region).await {
            Err(error) if error.is_refusal() => refused.push((step, error)),
            result => result?,
        }
    }
    let has_progressed = refused.len() < steps.len();
    let mut first_error = None;
    for (step, error) in refused {
        match if has_progressed { call(step, region).await } else { Err(error) } {
            Err(error) if error.is_refusal() => first_error = first_error.or(Some(error)),
            result => result?,
        }
    }
    first_error.map_or(Ok(()), Err)
}

/// Plans the key again, and fails if it needs a step that the operator has not agreed to. A grant may have been revoked,
/// or a name given to a new principal, since the plan was shown.
async fn remaining_steps(client: &Client, options: &Options, change: &Change) -> Result<(Replica, Vec<Step>)> {
    let Change { key_id, from, region, .. } = change;
    let outdated = || ClientError::failed("the key has changed since the plan was made");

    // Only a Region that has the whole control log knows which principal a name means.
    let catch_up = async |asked| client.ask(asked, client.operator(asked)?.sync(SyncRequest::default())).await;
    futures::future::try_join(catch_up(from), catch_up(region)).await?;

    let source = Replica::read(client, from, key_id).await?.ok_or_else(outdated)?;
    let target = Replica::read(client, region, key_id).await?;
    let planner = Planner { options, source: &source, to: region.as_str(), target: target.as_ref() };
    if let Some(obstacle) = planner.obstacle() {
        return Err(ClientError::failed(obstacle));
    }

    let steps = draft(client, &planner).await?.steps;
    let identity = |step: &Step| (step.operation(), step.summary(), step.parameters().to_string());
    let agreed: BTreeSet<_> = change.steps.iter().map(identity).collect();
    if steps.iter().all(|step| agreed.contains(&identity(step))) { Ok((source, steps)) } else { Err(outdated()) }
}

async fn await_replica(client: &Client, region: &RegionName, key_id: &str) -> Result<()> {
    let deadline = Instant::now() + client.change_timeout();
    while Replica::read(client, region, key_id).await?.is_none_or(|replica| replica.key.key_state == "Creating") {
        if Instant::now() >= deadline {
            return Err(ClientError::unavailable(format!("Region {region} did not install {key_id} in time")));
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
    Ok(())
}
