//! `meridian.cluster.v1.Failover`: makes this Region the primary Region of many keys, and disables a key everywhere.

mod disable;

use super::blocking::on_own_thread;
use super::recording::{Call, record_move};
use super::status::{check_count, from_control_log, invalid};
use crate::node::handles::Handles;
use kms_audit::{Elements, Member, ServiceEvent};
use kms_core::control::KEYS_PER_COMMAND_MAX;
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::failover_server::Failover;
use kms_service::{AuditDetails, CallRecord, ControlLog as _};
use kms_types::{KeyId, KeyState, RegionName};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::{Request, Response, Status};

/// Longest wait for the read barrier of a plan. It includes an election.
const BARRIER_DEADLINE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct FailoverService {
    handles: Arc<Handles>,
}

impl FailoverService {
    pub(super) const fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }
}

/// Returns one page of a plan.
fn plan_page(handles: &Handles, from: Option<&RegionName>, after: Option<&KeyId>) -> pb::PlanPromotionsResponse {
    let page = handles.service.plan_promotions(from, after);
    let published = handles.service.published();
    let keys = page.keys.into_iter().map(|(set, obstacle)| pb::PlannedPromotion {
        key_id: set.key_id.to_string(),
        primary_region: set.primary.to_string(),
        epoch: set.epoch,
        replica_regions: set.holders.keys().filter(|region| **region != set.primary).map(ToString::to_string).collect(),
        is_not_enabled: set.is_not_enabled_in_primary(),
        is_disabled_here: published.key(&set.key_id).is_some_and(|entry| entry.state() == KeyState::Disabled),
        obstacle: obstacle.unwrap_or_default(),
    });
    pb::PlanPromotionsResponse {
        keys: keys.collect(),
        next_after: page.next_after.map(|key_id| key_id.to_string()).unwrap_or_default(),
        waiting_rotations: page.waiting_rotations.iter().map(ToString::to_string).collect(),
    }
}

/// Promotes the keys, and records each one that has moved.
async fn promote(
    handles: Arc<Handles>,
    requester: CallRecord,
    asked: pb::PromoteKeysRequest,
) -> Result<pb::PromoteKeysResponse, Status> {
    check_count("keys", asked.epochs.len(), KEYS_PER_COMMAND_MAX)?;
    let epochs = asked.epochs.into_iter().map(|(key_id, epoch)| Ok((KeyId::parse(&key_id)?, epoch)));
    let (epochs, started) = (epochs.collect::<Result<_, _>>().map_err(invalid)?, Instant::now());
    let done =
        handles.service.promote_keys(epochs, asked.is_departure).await.map_err(|error| from_control_log(&error))?;
    let peers = handles.control.status().peers;
    let unreachable: Vec<_> = peers.into_iter().filter(|peer| !peer.reachable).map(|peer| peer.region).collect();
    let (to, duration) = (handles.service.region(), started.elapsed());
    let mut records = Vec::new();
    for (key, from, epoch) in &done.moved {
        let event =
            ServiceEvent::PromotePrimaryRegion { key, from, to, epoch: *epoch, unreachable: &unreachable, duration };
        records.push(record_move(&handles, &requester, event, *epoch, done.index));
    }
    futures::future::try_join_all(records).await?;
    Ok(pb::PromoteKeysResponse {
        skipped: done.skipped.into_iter().map(|(key_id, why)| (key_id.to_string(), why)).collect(),
    })
}

/// Names the Regions that have not confirmed, for the record of the call.
fn unconfirmed(holders: &[pb::DisableConfirmation]) -> Elements<'static> {
    let names: Vec<_> = holders.iter().filter(|holder| !holder.confirmed).map(|holder| holder.region.clone()).collect();
    Elements::new().texts(Member::WITHOUT_REGIONS, names)
}

impl Failover for FailoverService {
    async fn disable_everywhere(
        &self,
        request: Request<pb::DisableEverywhereRequest>,
    ) -> Result<Response<pb::DisableEverywhereResponse>, Status> {
        let shown = Elements::new().text(Member::KEY_ID, request.get_ref().key_id.clone());
        let work = async |asked: pb::DisableEverywhereRequest, details: Arc<AuditDetails>| {
            disable::everywhere(&self.handles, &details, &asked.key_id).await
        };
        let answered = |answer: &pb::DisableEverywhereResponse| unconfirmed(&answer.regions);
        Call::change("DisableEverywhere", shown).make_and_show(&self.handles, request, work, answered).await
    }

    async fn enable_everywhere(
        &self,
        request: Request<pb::EnableEverywhereRequest>,
    ) -> Result<Response<pb::EnableEverywhereResponse>, Status> {
        let shown = Elements::new().text(Member::KEY_ID, request.get_ref().key_id.clone());
        let work = async |asked: pb::EnableEverywhereRequest, details: Arc<AuditDetails>| {
            disable::end(&self.handles, &details, &asked.key_id).await
        };
        let answered = |answer: &pb::EnableEverywhereResponse| unconfirmed(&answer.regions);
        Call::change("EnableEverywhere", shown).make_and_show(&self.handles, request, work, answered).await
    }

    async fn plan_promotions(
        &self,
        request: Request<pb::PlanPromotionsRequest>,
    ) -> Result<Response<pb::PlanPromotionsResponse>, Status> {
        let pb::PlanPromotionsRequest { from_region, after_key_id } = request.into_inner();
        let from = (!from_region.is_empty()).then(|| RegionName::parse(&from_region)).transpose().map_err(invalid)?;
        let after = (!after_key_id.is_empty()).then(|| KeyId::parse(&after_key_id)).transpose().map_err(invalid)?;
        if after.is_none() {
            self.handles.control.read_barrier(BARRIER_DEADLINE).await.map_err(|error| from_control_log(&error))?;
        }
        let handles = Arc::clone(&self.handles);
        on_own_thread(move || plan_page(&handles, from.as_ref(), after.as_ref())).await.map(Response::new)
    }

    async fn promote_keys(
        &self,
        request: Request<pb::PromoteKeysRequest>,
    ) -> Result<Response<pb::PromoteKeysResponse>, Status> {
        let shown = Elements::new().number(Member::KEYS, request.get_ref().epochs.len() as u64);
        let recording = Call::change("PromoteKeys", shown).begin(&self.handles, &request)?;
        let work = promote(Arc::clone(&self.handles), recording.requester(), request.into_inner());
        let detached = async {
            recording.keep_draft().await?;
            // The keys get their records also if the operator interrupts the command.
            tokio::spawn(work).await.map_err(|error| Status::internal(error.to_string()))?
        };
        let outcome = recording.traced(detached).await;
        recording.finish(outcome).await
    }
}
