//! `meridian.cluster.v1.Copies`: where usable copies of key material are, and what a departure would cost.

mod consent;
mod probed;
mod survey;

pub(super) use consent::{Consent, give_up};
pub(super) use probed::Probed;
pub(super) use survey::Survey;

use super::blocking::on_own_thread;
use super::gate;
use super::recording::Call;
use crate::node::handles::Handles;
use futures::StreamExt as _;
use kms_audit::Elements;
use kms_core::recovery::copies::{AffectedKey, Departure, Loss, LossPlan};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::copies_server::Copies;
use kms_proto::rpc::Messages;
use kms_service::ControlLog as _;
use kms_types::{KeyId, RegionName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

/// Most keys of one kind that a count names.
const NAMED_MAX: usize = 100;
/// Most keys in one part of a plan. The part stays below 4 MiB if each key loses 200 versions.
const PART_KEYS_MAX: usize = 250;
/// Longest wait for the newest control state. Without a majority, the plan uses the state of this Region.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(2);
/// Longest wait for the destruction of this node's keys, and the time for which a call allows it.
const DESTRUCTION_DEADLINE: Duration = Duration::from_secs(60 * 60);

#[derive(Debug)]
pub(crate) struct CopiesService {
    handles: Arc<Handles>,
    shutdown: CancellationToken,
}

impl CopiesService {
    /// Answers for a node until `shutdown`.
    pub(crate) fn new(handles: Arc<Handles>, shutdown: CancellationToken) -> Self {
        Self { handles, shutdown }
    }
}

impl Copies for CopiesService {
    async fn count_copies(
        &self,
        _: Request<pb::CountCopiesRequest>,
    ) -> Result<Response<pb::CountCopiesResponse>, Status> {
        let survey = Survey::take(&self.handles, &BTreeSet::new()).await;
        Ok(Response::new(on_own_thread(move || count(survey)).await?))
    }

    async fn plan_loss(
        &self,
        request: Request<pb::PlanLossRequest>,
    ) -> Result<Response<Messages<pb::PlanLossResponse>>, Status> {
        let pb::PlanLossRequest { region, departure } = request.into_inner();
        let region = RegionName::parse(&region).ok();
        let region = region.ok_or_else(|| Status::invalid_argument("region: this is no Region name"))?;
        let departure = match pb::Departure::try_from(departure) {
            Ok(pb::Departure::Region) => Departure::Region,
            Ok(pb::Departure::Disk) => Departure::Disk,
            Ok(pb::Departure::DiskAndRootKey) => Departure::DiskAndRootKey,
            Err(_unknown) => return Err(Status::invalid_argument("departure: unknown value")),
        };
        drop(self.handles.control.read_barrier(CATCH_UP_DEADLINE).await);
        let departing = BTreeSet::from([region]);
        let survey = Survey::take(&self.handles, &departing).await;
        let messages =
            on_own_thread(move || parts(&survey.copies().plan(&departing, departure), survey.silent)).await?;
        Ok(Response::new(futures::stream::iter(messages).map(Ok).boxed()))
    }

    async fn await_destruction(
        &self,
        request: Request<pb::AwaitDestructionRequest>,
    ) -> Result<Response<Messages<pb::AwaitDestructionResponse>>, Status> {
        if gate::is_administrator(&self.handles, &request) {
            Call::change("AllowDestruction", Elements::new()).make(&self.handles, request, async |_| Ok(())).await?;
            *self.handles.member.destruction.allowed_until.lock() = Some(Instant::now() + DESTRUCTION_DEADLINE);
        }
        let (destroyed, shutdown) = (self.handles.member.destruction.done.clone(), self.shutdown.clone());
        let outcome = async move {
            tokio::select! {
                biased;
                () = destroyed.cancelled() => Some(Ok(pb::AwaitDestructionResponse {})),
                () = shutdown.cancelled() => None,
                () = tokio::time::sleep(DESTRUCTION_DEADLINE) => None,
            }
        };
        Ok(Response::new(futures::stream::once(outcome).filter_map(std::future::ready).boxed()))
    }
}

/// Counts the usable and the enabled copies of all keys.
fn count(survey: Survey) -> pb::CountCopiesResponse {
    let found = survey.copies().redundancy();
    let enabled = survey.copies().enabled();
    let named = |keys: &[KeyId]| texts(keys.iter().take(NAMED_MAX));
    pb::CountCopiesResponse {
        least_copies: found.least_copies.map(|copies| copies as u64),
        without_copy_count: found.without_copy.len() as u64,
        without_copy: named(&found.without_copy),
        unknown_count: found.unknown.len() as u64,
        unknown: named(&found.unknown),
        enabled: Some(pb::EnabledCopies {
            least: enabled.least.map(|copies| copies as u64),
            partly_disabled_count: enabled.partly_disabled.len() as u64,
            partly_disabled: named(&enabled.partly_disabled),
            only_in: enabled.only_in.iter().map(|(region, keys)| (region.to_string(), *keys)).collect(),
            disabled_count: enabled.disabled,
        }),
        silent: survey.silent,
    }
}

/// Splits a plan into messages.
fn parts(plan: &LossPlan, silent: Vec<pb::SilentRegion>) -> Vec<pb::PlanLossResponse> {
    let shared = plan.keys.chunks(PART_KEYS_MAX).map(|keys| pb::PlanLossResponse {
        keys: keys.iter().map(|key| planned_key(key, &plan.loss)).collect(),
        ..Default::default()
    });
    let single_region: Vec<&KeyId> = plan.loss.single_region.iter().collect();
    let single_region = single_region
        .chunks(PART_KEYS_MAX)
        .map(|keys| pb::PlanLossResponse { single_region_keys: texts(keys), ..Default::default() });
    let summary =
        pb::LossSummary { has_unlisted_keys: plan.loss.has_unlisted, loss_hash: consent::hash(&plan.loss), silent };
    shared.chain(single_region).chain([pb::PlanLossResponse { summary: Some(summary), ..Default::default() }]).collect()
}

fn planned_key(key: &AffectedKey, loss: &Loss) -> pb::PlannedKey {
    let lost = loss.multi_region.get(&key.key_id);
    pb::PlannedKey {
        key_id: key.key_id.to_string(),
        primary: key.primary_departs,
        other_regions: texts(&key.holders),
        usable_regions: texts(&key.usable_in),
        successors: texts(&key.successors),
        unknown_regions: texts(&key.unknown_in),
        lost: lost.is_some(),
        lost_material_ids: texts(lost.into_iter().flatten()),
    }
}

pub(super) fn texts(items: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}
