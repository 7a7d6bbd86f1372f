//! `meridian.cluster.v1.Inspection`: readings for programs that watch a cluster.

mod census;
mod key_access;
mod keys;
mod properties;

use super::blocking::on_own_thread;
use super::cluster::{ClusterService, KeyCounts};
use super::identity::CallerLookup;
use super::status;
use crate::node::api::Front;
use crate::node::handles::Handles;
use crate::node::metrics::CallMetrics;
use census::CensusCache;
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::inspection_server::Inspection;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Most audit breaks in one answer.
const BREAKS_MAX: usize = 10;

#[derive(Debug)]
pub(super) struct InspectionService {
    handles: Arc<Handles>,
    api: Arc<Front>,
    callers: Arc<CallerLookup>,
    census: Arc<CensusCache>,
    /// Added to the state's revision, which begins at zero with every start.
    first_revision: u64,
}

impl InspectionService {
    pub(super) fn new(handles: Arc<Handles>, api: Arc<Front>, callers: Arc<CallerLookup>) -> Self {
        let first_revision = handles.clock.now().millis() << 20;
        Self { handles, api, callers, census: Arc::default(), first_revision }
    }

    async fn read_census(&self) -> Result<(Arc<KeyCounts>, pb::Census), Status> {
        let (census, handles) = (Arc::clone(&self.census), Arc::clone(&self.handles));
        on_own_thread(move || census.read(&handles)).await
    }
}

/// Returns the callers that were throttled lately, the latest first.
fn throttled_callers(handles: &Handles) -> Vec<pb::ThrottledCaller> {
    const SHOWN_FOR: std::time::Duration = std::time::Duration::from_secs(10 * 60);
    const SHOWN_MAX: usize = 10;

    let mut callers = handles.requests.call_log.refusals().throttled(handles.clock.running());
    callers.retain(|throttled| throttled.since_last <= SHOWN_FOR);
    callers.sort_by_key(|throttled| throttled.since_last);

    let messages = callers.into_iter().take(SHOWN_MAX).map(|throttled| pb::ThrottledCaller {
        principal: throttled.caller.principal.to_string(),
        cause: throttled.cause.name().to_owned(),
        requests: throttled.requests,
        last_age_ms: u64::try_from(throttled.since_last.as_millis()).unwrap_or(u64::MAX),
    });
    messages.collect()
}

impl Inspection for InspectionService {
    async fn poll(&self, _: Request<pb::PollRequest>) -> Result<Response<pb::PollResponse>, Status> {
        let (handles, region) = (&self.handles, self.handles.service.region());
        let revision = self.first_revision.wrapping_add(handles.service.published().revision());
        let (counts, census) = self.read_census().await?;
        let totals = CallMetrics::totals(&[&self.api.metrics, &self.api.xks_metrics, &handles.requests.calls]);
        let ends = handles.tls.certificate_ends().into_iter().map(|end| {
            (end.certificate.to_owned(), u64::try_from(end.ends_at).unwrap_or_default().saturating_mul(1_000))
        });
        let lifetimes = handles.tls.certificate_ends().into_iter().filter_map(|end| {
            Some((end.certificate.to_owned(), u64::try_from(end.lifetime?).ok()?.saturating_mul(1_000)))
        });
        let state = handles.control.state();
        let countersigned = state.checkpoints(region).iter().rfind(|it| !it.countersignatures.is_empty());
        let breaks = state.audit_breaks(region).rev().take(BREAKS_MAX).map(|declared| pb::DeclaredAuditBreak {
            at_ms: declared.at.millis(),
            lost_sequence: declared.lost().map(|head| head.sequence),
            present_sequence: declared.present.sequence,
        });
        Ok(Response::new(pb::PollResponse {
            status: Some(ClusterService::new(Arc::clone(handles)).report(&counts)),
            census: Some(census),
            revision,
            calls: totals.calls,
            errors: totals.errors,
            calls_time_us: u64::try_from(totals.time.as_micros()).ok(),
            certificate_ends_ms: ends.collect(),
            certificate_lifetimes_ms: lifetimes.collect(),
            countersigned_sequence: countersigned.map(|checkpoint| checkpoint.sequence),
            audit_breaks: breaks.collect(),
            api_url: self.api.url.clone(),
            throttled_callers: throttled_callers(handles),
        }))
    }

    async fn find_keys(&self, request: Request<pb::FindKeysRequest>) -> Result<Response<pb::FindKeysResponse>, Status> {
        let handles = Arc::clone(&self.handles);
        on_own_thread(move || keys::find(&handles, request.get_ref())).await?.map(Response::new)
    }

    async fn inspect_key(
        &self,
        request: Request<pb::DescribeKeyRequest>,
    ) -> Result<Response<pb::InspectKeyResponse>, Status> {
        let found = self.handles.service.find_published(&request.get_ref().key_id);
        Ok(Response::new(keys::inspect(&self.handles, &found.map_err(|error| status::from_kms(&error))?)))
    }

    async fn list_aliases(
        &self,
        request: Request<pb::ListAliasesRequest>,
    ) -> Result<Response<pb::ListAliasesResponse>, Status> {
        let handles = Arc::clone(&self.handles);
        on_own_thread(move || keys::aliases(&handles, request.get_ref())).await?.map(Response::new)
    }

    async fn list_key_properties(
        &self,
        request: Request<pb::ListKeyPropertiesRequest>,
    ) -> Result<Response<pb::ListKeyPropertiesResponse>, Status> {
        let handles = Arc::clone(&self.handles);
        on_own_thread(move || properties::list(&handles, request.get_ref())).await?.map(Response::new)
    }

    async fn list_key_access(
        &self,
        request: Request<pb::ListKeyAccessRequest>,
    ) -> Result<Response<pb::ListKeyAccessResponse>, Status> {
        let handles = Arc::clone(&self.handles);
        let callers = Arc::clone(&self.callers);
        on_own_thread(move || key_access::list(&handles, &callers, request.into_inner())).await?.map(Response::new)
    }

    async fn find_grants(
        &self,
        request: Request<pb::FindGrantsRequest>,
    ) -> Result<Response<pb::FindGrantsResponse>, Status> {
        let handles = Arc::clone(&self.handles);
        on_own_thread(move || properties::find_grants(&handles, request.get_ref())).await?.map(Response::new)
    }
}
