//! Sealing and signing keys of Regions as operators see and confirm them.

use super::blocking::on_own_thread;
use super::copies::Survey;
use crate::node::handles::Handles;
use crate::node::membership::registration::fingerprint_of;
use kms_core::control::{
    ControlBody, ControlOutcome, ControlState, RecoveryBody, RegionEntry, RegionRole, UnconfirmedKeys,
};
use kms_proto::cluster::v1 as pb;
use kms_service::{ControlLog as _, ControlLogError};
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// Longest wait for the newest control state.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(2);
/// Most keys of one kind that a plan names.
const NAMED_MAX: usize = 1_000;

/// Returns the keys of a Region, and the number of secrets that are sealed to them.
pub(super) async fn describe(
    handles: &Handles,
    request: &pb::DescribeSealingKeyRequest,
) -> Result<pb::DescribeSealingKeyResponse, Status> {
    if request.is_current {
        catch_up(handles).await?;
    }
    let line = line(&handles.control.state(), &request.region)?;
    let waits = line.recovery.unconfirmed.as_ref();
    let sealing_key_is_new = waits.map(|new| new.sealing_public_key != line.sealing_public_key);
    let reseal = if request.with_loss && sealing_key_is_new == Some(true) {
        let (survey, line) = (Survey::take(handles, &BTreeSet::new()).await, Arc::clone(&line));
        Some(on_own_thread(move || reseal_plan(&survey, &line)).await?)
    } else {
        None
    };
    let state = handles.control.state();
    let held = state.key_sets().filter(|set| set.is_held_by(&line.region) && !set.is_external());
    let (keys, materials) = held.fold((0_u64, 0_u64), |(keys, sum), set| {
        (keys.saturating_add(1), sum.saturating_add(count(set.materials.len())))
    });
    let identities = state.identities();
    let secrets = match line.role {
        RegionRole::Full => identities.access_keys().count().saturating_add(identities.session_keys().count()),
        RegionRole::Witness => 0,
    };
    Ok(pb::DescribeSealingKeyResponse {
        fingerprint: fingerprint_of(&line.sealing_public_key, &line.signing_public_key),
        unconfirmed_fingerprint: waits.map(|new| fingerprint_of_new(&line, new)).unwrap_or_default(),
        unconfirmed_since_ms: waits.map(|new| new.since.millis()),
        store_lost_at_ms: line.recovery.store_lost_at.map(Timestamp::millis),
        keys,
        materials,
        secrets: count(secrets),
        kept: !line.recovery.wrapped_keys.is_empty(),
        sealing_key_is_new,
        reseal,
        sealing_public_key: line.sealing_public_key.clone(),
        signing_public_key: line.signing_public_key.clone(),
    })
}

/// Returns which material the other Regions can seal to a new key of this one.
fn reseal_plan(survey: &Survey, line: &RegionEntry) -> pb::ResealPlan {
    let found = survey.copies().resealing(&line.region);
    let named = |keys: &[KeyId]| keys.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let silent = survey.silent.iter().filter(|silent| silent.region != line.region.as_str());
    pb::ResealPlan {
        keys: count(found.keys),
        materials: count(found.materials),
        without_copy_count: count(found.without_copy.len()),
        without_copy: named(&found.without_copy),
        unknown_count: count(found.unknown.len()),
        unknown: named(&found.unknown),
        silent: silent.map(|silent| format!("{} ({})", silent.region, silent.cause)).collect(),
        former_root_key_helps: !line.recovery.wrapped_keys.is_empty(),
    }
}

async fn catch_up(handles: &Handles) -> Result<(), Status> {
    let caught_up = handles.control.read_barrier(CATCH_UP_DEADLINE).await;
    caught_up
        .map(drop)
        .map_err(|error| Status::unavailable(format!("the present keys of the Regions are unknown: {error}")))
}

/// Returns the fingerprint of the keys that a Region will have after its new ones are confirmed.
fn fingerprint_of_new(line: &RegionEntry, new: &UnconfirmedKeys) -> String {
    let signing = if new.signing_public_key.is_empty() { &line.signing_public_key } else { &new.signing_public_key };
    fingerprint_of(&new.sealing_public_key, signing)
}

/// Confirms the new keys of a Region, if they are the ones with this fingerprint.
pub(super) async fn trust(handles: &Handles, request: pb::TrustSealingKeyRequest) -> Result<(), Status> {
    catch_up(handles).await?;
    let line = line(&handles.control.state(), &request.region)?;
    if line.region == *handles.service.region() {
        return Err(Status::failed_precondition("another Region must confirm this one's keys"));
    }
    let waits = line.recovery.unconfirmed.as_ref();
    // A repeated call finds its keys in force.
    if waits.is_none() && fingerprint_of(&line.sealing_public_key, &line.signing_public_key) == request.fingerprint {
        return Ok(());
    }
    let waits = waits.ok_or_else(|| Status::failed_precondition("no new keys of this Region wait"))?;
    if fingerprint_of_new(&line, waits) != request.fingerprint {
        return Err(Status::failed_precondition("the new keys of this Region have another fingerprint"));
    }
    let body = RecoveryBody::TrustKeys {
        region: line.region.clone(),
        sealing_public_key: waits.sealing_public_key.clone(),
        signing_public_key: waits.signing_public_key.clone(),
    };
    match handles.control.propose(ControlBody::Recovery(body)).await.map(|committed| committed.outcome) {
        Ok(ControlOutcome::Done) => Ok(()),
        Ok(ControlOutcome::Refused(refusal)) => Err(Status::failed_precondition(refusal.to_string())),
        Err(error @ ControlLogError::EarlierVersions) => Err(Status::failed_precondition(error.to_string())),
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}

fn line(state: &ControlState, region: &str) -> Result<Arc<RegionEntry>, Status> {
    let region = RegionName::parse(region).map_err(|_invalid| Status::invalid_argument("this is no Region name"))?;
    state.region(&region).cloned().ok_or_else(|| Status::not_found("the cluster has no Region of this name"))
}

fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}
