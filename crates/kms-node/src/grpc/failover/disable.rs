//! `DisableEverywhere`: gives the order, and waits for the Regions' confirmations.

use crate::grpc::status::{from_control_log, from_kms};
use crate::node::handles::Handles;
use kms_proto::cluster::v1 as pb;
use kms_service::{AuditDetails, CommittedOrder, DisableConfirmation, DisableError, Service};
use kms_types::RegionName;
use std::time::{Duration, Instant};
use tonic::Status;

/// Longest wait for the confirmation of a Region that answers.
const CONFIRM_DEADLINE: Duration = Duration::from_secs(10);
/// Longest wait for a Region that does not answer.
const SILENCE_DEADLINE: Duration = Duration::from_secs(3);
const POLL_PAUSE: Duration = Duration::from_millis(50);

/// Disables a key in all its Regions.
pub(super) async fn everywhere(
    handles: &Handles,
    details: &AuditDetails,
    key: &str,
) -> Result<pb::DisableEverywhereResponse, Status> {
    let service = &handles.service;
    let found = service.find_for_operator(key).await.map_err(|error| from_kms(&error))?;

    let confirmations = if found.key_id.is_multi_region() {
        let order = service.disable_everywhere(details, &found).await.map_err(|error| match error {
            DisableError::ControlLog(error) => from_control_log(&error),
            DisableError::Refused(refusal) => Status::failed_precondition(refusal.to_string()),
        })?;
        let waits = order.set.holders.keys().map(|region| await_confirmation(service, &order, region));
        futures::future::join_all(waits).await
    } else {
        vec![service.disable_single_region_key(details, &found).await.map_err(|error| from_kms(&error))?]
    };

    let regions = confirmations.into_iter().map(|confirmation| pb::DisableConfirmation {
        region: confirmation.region.to_string(),
        confirmed: confirmation.is_confirmed,
        key_state: confirmation.state.map(|state| state.to_string()),
    });
    Ok(pb::DisableEverywhereResponse { regions: regions.collect() })
}

/// Polls a holder until it confirms the order. Returns its last answer at the deadline.
async fn await_confirmation(service: &Service, order: &CommittedOrder, region: &RegionName) -> DisableConfirmation {
    let started = Instant::now();
    loop {
        let answer = service.confirmation_of(order, region).await;
        let deadline = if answer.state.is_some() { CONFIRM_DEADLINE } else { SILENCE_DEADLINE };
        if answer.is_confirmed || started.elapsed() >= deadline {
            return answer;
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}
