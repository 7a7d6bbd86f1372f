//! Answers to a leader's stream of entries and heartbeats.

use super::{check_addressee, fatal_status, malformed, speaks_for_itself, stopped};
use crate::node::{Comparison, Inner};
use crate::types::TypeConfig;
use crate::wire;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use kms_proto::peer::v1 as pb;
use kms_types::RegionName;
use openraft::raft::{AppendEntriesRequest, AppendError};
use std::sync::{Arc, OnceLock};
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Status, Streaming};

type Answer = Result<pb::AppendEntriesResponse, Status>;
type Answers = BoxStream<'static, Answer>;

/// Answers the requests of a Region's node in order. A request that is not allowed or malformed ends the stream with
/// the reason, after the answers to those before it. So does the shutdown of this node.
pub(super) fn answers(
    inner: Arc<Inner>,
    region: RegionName,
    requests: Streaming<pb::AppendEntriesRequest>,
    permit: OwnedSemaphorePermit,
) -> Answers {
    let refusal = Arc::new(OnceLock::new());
    let input = accepted(Arc::clone(&inner), region, requests, Arc::clone(&refusal));
    let answers = inner.raft.stream_append(input).map(move |answer| {
        let _held_while_streaming = &permit;
        if matches!(answer, Ok(Ok(_))) {
            inner.leader_accepted.notify_one();
        }
        answer.map(wire::appended_to_pb).map_err(|fatal| fatal_status(&fatal))
    });
    let end = futures::stream::once(async move { refusal.get().cloned() });
    Box::pin(answers.chain(end.filter_map(std::future::ready)))
}

/// Passes on the requests before the first that is refused.
fn accepted(
    inner: Arc<Inner>,
    region: RegionName,
    requests: Streaming<pb::AppendEntriesRequest>,
    refusal: Arc<OnceLock<Answer>>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
    let state = (inner, region, requests, refusal);
    futures::stream::unfold(state, |(inner, region, mut requests, refusal)| async move {
        let request = tokio::select! {
            request = requests.message() => request,
            () = inner.leaving.cancelled() => {
                drop(refusal.set(Err(stopped())));
                return None;
            }
        };
        let request = match request {
            Ok(request) => request?,
            Err(status) => {
                tracing::debug!(%status, "a leader's stream broke");
                return None;
            }
        };
        match check(&inner, &region, request).await {
            Ok(request) => Some((request, (inner, region, requests, refusal))),
            Err(last_answer) => {
                // This is the only place that sets it.
                drop(refusal.set(last_answer));
                None
            }
        }
    })
}

/// Returns the request for openraft, or the answer with which the stream ends.
async fn check(
    inner: &Inner,
    region: &RegionName,
    mut request: pb::AppendEntriesRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, Answer> {
    let prev_sha256 = request.prev_entry_sha256.take();
    let request = admit(inner, region, request).map_err(Err)?;
    if let Comparison::Unverifiable(log_id) =
        inner.compare_entries(&request, prev_sha256.as_deref()).await.map_err(Err)?
    {
        return Err(Ok(wire::appended_to_pb(Err(AppendError::Conflict { log_id, hint: None }))));
    }

    // Only an entry that a leader committed in its own term proves that it has everything committed before.
    if !inner.joining.is_done()
        && let Some(committed) = request.leader_commit.filter(|id| id.leader_id == request.vote.leader_id)
    {
        inner.joining.target.send_if_modified(|target| target.replace(committed.index).is_none());
    }
    Ok(request)
}

/// Decodes a request, and checks that its sender may lead this node.
fn admit(
    inner: &Inner,
    region: &RegionName,
    request: pb::AppendEntriesRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    // The stream may be older than the first answer to a probe.
    if inner.links.is_outdated(region) {
        return Err(crate::links::outdated());
    }
    check_addressee(inner, request.to_node_id)?;
    let request = wire::append_from_pb(request).map_err(malformed)?;
    speaks_for_itself(inner, region, &request.vote)?;
    inner.check_progress(&request.vote)?;

    inner.filled.note();
    inner.check_leader(&request.vote, &[request.prev_log_id, request.leader_commit], &request.entries)?;
    Ok(request)
}
