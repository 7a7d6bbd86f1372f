//! The steps that drills have in common: promotion, rotation, and the checks at the end.

use super::fault::status;
use super::figures::RegionFigures;
use super::load::{POLICIES, decrypt, number_in};
use super::stage::Stage;
use super::verdict::{Changes, Ciphertexts, Findings, Goal};
use kms_client::keys::{self, Description};
use kms_client::{Client, ClientError, failover, promote, text};
use kms_proto::cluster::v1::{ActivateRotationRequest, SyncRequest};
use kms_proto::kms::v1::RotateKeyOnDemandRequest;
use kms_types::RegionName;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Response, Status};

/// Pause before a refused step is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// Longest wait for an answer during a step. A promotion waits for an election.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(12);
/// Calls at one time to each Region while ciphertexts are checked.
const CHECKERS: usize = 8;

/// The outcome of a step: when it was done, or why it was not.
pub(super) type Outcome = Result<Duration, String>;

/// Makes a Region the primary Region of the key. Tries again until it is.
pub(super) async fn promote(stage: &Stage, to: &RegionName, until: Instant) -> Outcome {
    loop {
        let refusal = match promote::attempt(&for_one_call(stage), &stage.key.id(), to).await {
            Ok(promote::Outcome::Done(_)) => return Ok(stage.journal.now()),
            Ok(promote::Outcome::Planned(_)) => {
                return Err(format!("Region {to} runs a version that promotes only after a review"));
            }
            Err(refusal) => refusal.to_string(),
        };
        // An attempt without an answer may have taken effect.
        let described = describe(stage, to).await;
        if described.is_ok_and(|described| is_primary(&described, to)) {
            return Ok(stage.journal.now());
        }
        retry(until, refusal).await?;
    }
}

/// Moves all keys away from a Region: to `to` if it can take them, and otherwise to any other Region. Tries again while
/// no majority answers. A key that has a replica and cannot move fails the step.
pub(super) async fn leave(stage: &Stage, from: &RegionName, to: &RegionName, until: Instant) -> Outcome {
    let (client, mut moved) = (for_one_call(stage), 0);
    loop {
        let attempt = async {
            moved += failover::apply(&client, &failover::plan_departure(&client, from, Some(to)).await?).await?.moved;
            let plan = failover::plan_departure(&client, from, None).await?;
            let done = failover::apply(&client, &plan).await?;
            moved += done.moved;
            plan.check(Some(&done)).map(|()| plan.without_replica.len())
        };
        match attempt.await {
            Ok(staying) => {
                let (moved, staying) = (text::counted(moved, "key"), text::counted(staying, "key"));
                stage.journal.step("left", format!("Moved away from {from}: {moved}. Without a replica: {staying}."));
                return Ok(stage.journal.now());
            }
            Err(error) if error.is_unavailable() => retry(until, error.to_string()).await?,
            Err(error) => return Err(error.to_string()),
        }
    }
}

/// Rotates the key in its primary Region. With `without`, does not wait for that Region to install the new material.
/// Returns once the primary Region encrypts with new material.
pub(super) async fn rotate(stage: &Stage, at: &RegionName, without: Option<&RegionName>, until: Instant) -> Outcome {
    let error = |error: ClientError| error.to_string();
    let mut keys = stage.principal.keys(at).map_err(error)?;
    let mut operator = stage.operator.operator(at).map_err(error)?;
    loop {
        let request = RotateKeyOnDemandRequest { key_id: stage.key.arn_in(at) };
        let Err(refusal) = answered(at, keys.rotate_key_on_demand(request)).await else { break };
        // An attempt without an answer may have taken effect.
        if describe(stage, at).await.is_ok_and(|described| !is_as_before(stage, &described)) {
            break;
        }
        retry(until, refusal).await?;
    }
    loop {
        let mut reason = "a Region has not installed the new material".to_owned();
        if let Some(without) = without {
            let request =
                ActivateRotationRequest { key_id: stage.key.id(), without_regions: vec![without.to_string()] };
            match answered(at, operator.activate_rotation(request)).await {
                Ok(_) => return Ok(stage.journal.now()),
                Err(refusal) => reason = refusal,
            }
        }
        if describe(stage, at).await.is_ok_and(|described| has_new_material(stage, &described)) {
            return Ok(stage.journal.now());
        }
        retry(until, reason).await?;
    }
}

/// Waits until every Region that holds the key has the same material, primary Region and epoch, and every Region takes
/// part in the cluster and has the control log up to the highest index that any had at the beginning. With
/// `is_rotated`, the material must be new.
pub(super) async fn converge(stage: &Stage, is_rotated: bool, until: Instant) -> Outcome {
    let mut index = 0;
    for region in stage.operator.regions() {
        let status = status(&stage.operator, region).await.map_err(|error| error.to_string())?;
        index = status.map_or(0, |status| status.applied_index).max(index);
    }
    loop {
        match difference(stage, is_rotated, index).await {
            None => return Ok(stage.journal.now()),
            Some(difference) => retry(until, difference).await?,
        }
    }
}

/// Returns the first difference between the Regions.
async fn difference(stage: &Stage, is_rotated: bool, index: u64) -> Option<String> {
    let mut first = None;
    for region in &stage.key.holders {
        let described = match describe(stage, region).await {
            Ok(described) => described,
            Err(reason) => return Some(reason),
        };
        let key = &described.key;
        if !key.staged_material_id.is_empty() || is_rotated && !has_new_material(stage, &described) {
            return Some(format!("Region {region} has not ended the rotation"));
        }
        if let Some(holder) = described.holders.iter().find(|holder| holder.has_current_material != Some(true)) {
            return Some(format!("Region {} has not installed the newest material", holder.region));
        }
        let seen = (key.primary_region.clone(), key.epoch, key.current_material_id.clone());
        if *first.get_or_insert_with(|| seen.clone()) != seen {
            return Some(format!("Region {region} has another state of the key than the others"));
        }
    }
    for region in stage.operator.regions() {
        let Ok(Some(status)) = status(&stage.operator, region).await else {
            return Some(format!("Region {region} does not answer"));
        };
        if status.applied_index < index {
            return Some(format!("Region {region} has not applied the control log up to index {index}"));
        }
        if status.joining {
            return Some(format!("Region {region} takes no part in elections yet"));
        }
        if let Some(peer) = status.peers.iter().find(|peer| !peer.reachable) {
            return Some(format!("Region {region} does not reach {}", peer.region));
        }
    }
    None
}

/// Ends the load and checks what is left of it. `lost` is the Region whose calls may have failed.
pub(super) async fn check(stage: &Stage, lost: Option<&RegionName>, goals: Vec<Goal>) -> Findings {
    stage.load.stop().await;
    let changes = check_changes(stage).await;
    let ciphertexts = check_ciphertexts(stage).await;
    let figures = stage.load.callers.regions.iter().map(|called| {
        let stayed_up = lost != Some(called.name());
        RegionFigures::of(called.name().as_str(), stayed_up, &called.samples())
    });
    Findings { regions: figures.collect(), changes, ciphertexts, goals }
}

/// Decrypts every acknowledged ciphertext in every Region that holds the key.
async fn check_ciphertexts(stage: &Stage) -> Ciphertexts {
    let callers = &stage.load.callers;
    let ciphertexts = Arc::new(callers.ciphertexts());
    let (mut tasks, mut regions) = (JoinSet::new(), 0_u64);
    for (index, called) in callers.regions.iter().enumerate() {
        let Some(key) = called.target.key.clone() else { continue };
        regions = regions.saturating_add(1);
        for first in 0..CHECKERS {
            let (callers, ciphertexts, key) = (Arc::clone(callers), Arc::clone(&ciphertexts), key.clone());
            tasks.spawn(async move {
                let Some(called) = callers.regions.get(index) else { return (0, None) };
                let (mut failed, mut first_error) = (0_u64, None);
                for ciphertext in ciphertexts.iter().skip(first).step_by(CHECKERS) {
                    let call = async { decrypt(&called.target, &key, ciphertext).await.map(Response::new) };
                    if let Err(error) = answered(called.name(), call).await {
                        failed = failed.saturating_add(1);
                        first_error.get_or_insert(error);
                    }
                }
                (failed, first_error)
            });
        }
    }
    let acknowledged = u64::try_from(ciphertexts.len()).unwrap_or(u64::MAX);
    let mut checked = Ciphertexts { acknowledged, regions, ..Ciphertexts::default() };
    while let Some(ended) = tasks.join_next().await {
        let (failed, first_error) = ended.unwrap_or_else(|error| (1, Some(error.to_string())));
        checked.failed = checked.failed.saturating_add(failed);
        checked.first_error = checked.first_error.or(first_error);
    }
    checked
}

/// Reads the changed properties back in every Region. The callers must have stopped.
async fn check_changes(stage: &Stage) -> Changes {
    let regions = &stage.load.callers.regions;
    let registers: Vec<_> = regions.iter().map(|called| called.registers()).collect();
    let acknowledged = registers.iter().flatten().map(|register| register.acknowledged()).sum();
    let (mut most_lost, mut unread) = (vec![0_u64; registers.len()], Vec::new());
    for reader in regions {
        if let Err(reason) = read_changes(stage, reader.name(), &registers, &mut most_lost).await {
            unread.push(reason);
        }
    }
    Changes { acknowledged, lost: most_lost.into_iter().sum(), unread }
}

/// Compares all properties with what one Region has. Raises the number of lost changes of each caller to what is
/// missing there.
async fn read_changes(
    stage: &Stage,
    reader: &RegionName,
    registers: &[[super::registers::Register; 2]],
    most_lost: &mut [u64],
) -> Result<(), String> {
    let error = |error: ClientError| error.to_string();
    let mut operator = stage.operator.operator(reader).map_err(error)?;
    answered(reader, operator.sync(SyncRequest::default())).await?;
    let mut users = stage.operator.identity(reader).map_err(error)?;
    for ((called, registers), most_lost) in stage.load.callers.regions.iter().zip(registers).zip(most_lost) {
        let user = answered(reader, users.describe_user(called.target.user.clone())).await?;
        let found = POLICIES.map(|policy| user.policies.get(policy).and_then(|document| number_in(document)));
        let lost = registers.iter().zip(found).map(|(register, found)| register.lost(found)).sum();
        *most_lost = (*most_lost).max(lost);
    }
    Ok(())
}

async fn describe(stage: &Stage, region: &RegionName) -> Result<Description, String> {
    keys::describe_in(&for_one_call(stage), region, &stage.key.id()).await.map_err(|error| error.to_string())
}

/// Returns the operator's client with the deadline of a step's call. It reports no progress, because the journal does.
fn for_one_call(stage: &Stage) -> Client {
    stage.operator.with_timeout(ANSWER_TIMEOUT).with_progress(drop)
}

fn is_primary(described: &Description, region: &RegionName) -> bool {
    described.key.primary_region == region.as_str()
}

fn has_new_material(stage: &Stage, described: &Description) -> bool {
    described.key.current_material_id != stage.key.material
}

/// Returns whether no rotation has begun.
fn is_as_before(stage: &Stage, described: &Description) -> bool {
    !has_new_material(stage, described) && described.key.staged_material_id.is_empty()
}

/// Waits for an answer. A failure becomes a text, which ends up in the report.
async fn answered<T>(
    region: &RegionName,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, String> {
    match tokio::time::timeout(ANSWER_TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(ClientError::from_status(region, &status).to_string()),
        Err(_elapsed) => Err(format!("Region {region} did not answer in time")),
    }
}

/// Pauses before the next attempt, or returns the reason if there is no time for one.
async fn retry(until: Instant, reason: String) -> Result<(), String> {
    if Instant::now() + RETRY_PAUSE >= until {
        return Err(reason);
    }
    tokio::time::sleep(RETRY_PAUSE).await;
    Ok(())
}
