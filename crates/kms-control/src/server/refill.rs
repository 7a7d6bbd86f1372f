//! Sending the whole control state to a member whose state differs from the majority's.

use crate::node::Inner;
use crate::snapshot::{StoredSnapshot, frames};
use crate::state_machine::SnapshotBuilder;
use crate::wire;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use kms_proto::peer::v1 as pb;
use kms_proto::peer::v1::install_snapshot_request::Part;
use openraft::async_runtime::WatchReceiver;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

/// Longest wait for a recent snapshot. Writing one takes seconds for each gigabyte.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);

type Parts = BoxStream<'static, Result<pb::InstallSnapshotRequest, Status>>;

/// Streams the header of a snapshot that includes the requested entry, and the bytes of it that the caller does not
/// have.
pub(super) async fn parts(
    inner: &Arc<Inner>,
    request: pb::FetchStateRequest,
    permit: OwnedSemaphorePermit,
) -> Result<Parts, Status> {
    if !inner.joining.is_done() {
        return Err(Status::unavailable("the state of this Region may be rolled back itself"));
    }
    let found = tokio::time::timeout(SNAPSHOT_TIMEOUT, recent_snapshot(inner, request.min_index)).await;
    let snapshot = found.map_err(|_elapsed| Status::deadline_exceeded("no recent snapshot within the deadline"))??;
    let same = request.partial_sha256 == snapshot.manifest.sha256;
    let offset = if same { request.partial_bytes.min(snapshot.manifest.total_bytes) } else { 0 };
    let vote = wire::vote_to_pb(&inner.raft.metrics().borrow_watched().vote);
    let header =
        pb::SnapshotHeader { vote: Some(vote), manifest: Some(snapshot.manifest.clone()), offset, to_node_id: 0 };
    let chunks = frames(snapshot, offset)
        .map(|frame| frame.map(Part::Chunk).map_err(|error| Status::unavailable(error.to_string())));
    let parts = futures::stream::iter([Ok(Part::Header(header))]).chain(chunks);
    Ok(Box::pin(parts.map(move |part| {
        let _held_while_streaming = &permit;
        part.map(|part| pb::InstallSnapshotRequest { part: Some(part) })
    })))
}

async fn recent_snapshot(inner: &Inner, min_index: u64) -> Result<Arc<StoredSnapshot>, Status> {
    let mut applied = inner.shared.applied_index();
    drop(applied.wait_for(|applied| *applied >= Some(min_index)).await);
    let builder = SnapshotBuilder::new(Arc::clone(&inner.shared), Arc::clone(&inner.snapshots));
    builder.stored_up_to(min_index).await.map_err(|error| Status::unavailable(error.to_string()))
}
