//! Receiving and installing a leader's snapshot.

use super::{fatal_status, malformed};
use crate::node::{Inner, TransferGuard, transfer};
use crate::snapshot::{Incoming, StoredSnapshot, check_version};
use crate::state_machine::SnapshotData;
use crate::types::{LogId, SnapshotMeta, Vote};
use crate::wire;
use kms_proto::peer::v1 as pb;
use kms_proto::peer::v1::install_snapshot_request::Part;
use kms_types::RegionName;
use openraft::Snapshot;
use openraft::async_runtime::WatchReceiver;
use std::sync::Arc;
use tonic::{Status, Streaming};

/// A header that its sender may send.
struct Header {
    vote: Vote,
    manifest: pb::SnapshotManifest,
    meta: SnapshotMeta,
    offset: u64,
}

impl Header {
    fn check(inner: &Inner, header: pb::SnapshotHeader, region: &RegionName) -> Result<Self, Status> {
        super::check_addressee(inner, header.to_node_id)?;
        let vote = wire::vote_from_pb(header.vote).map_err(malformed)?;
        super::speaks_for_itself(inner, region, &vote)?;
        inner.check_progress(&vote)?;
        let manifest = header.manifest.ok_or_else(|| Status::invalid_argument("a snapshot has a manifest"))?;
        check_version(&manifest).map_err(|error| Status::failed_precondition(error.to_string()))?;
        let meta = wire::snapshot_meta(&manifest).map_err(malformed)?;
        // openraft takes a snapshot beyond its leader's term for corruption and would stop this node.
        if meta.last_log_id.is_none_or(|last| last.leader_id > vote.leader_id) {
            return Err(Status::invalid_argument("a leader has no snapshot of a later term"));
        }
        inner.check_leader(&vote, &[meta.last_log_id], &[])?;
        Ok(Self { vote, manifest, meta, offset: header.offset })
    }
}

/// Returns how many bytes of a snapshot from a Region's node have arrived: all, if this node has applied the entries
/// that it includes.
pub(super) async fn progress(inner: &Inner, region: &RegionName, header: pb::SnapshotHeader) -> Result<u64, Status> {
    let header = Header::check(inner, header, region)?;
    if own_vote(inner) > header.vote {
        return Ok(0);
    }
    // A transfer that is still open could add to what is counted.
    let _guard = inner.transfers.begin().await?;
    let known = includes(inner, &header.meta);
    Ok(if known { header.manifest.total_bytes } else { inner.snapshots.received(&header.manifest) })
}

/// Receives and installs a snapshot from the leader in a Region. Returns this node's vote.
pub(super) async fn receive(
    inner: &Arc<Inner>,
    region: &RegionName,
    mut parts: Streaming<pb::InstallSnapshotRequest>,
) -> Result<Vote, Status> {
    let first = tokio::time::timeout(transfer::FRAME_DEADLINE, parts.message()).await;
    let first = first.map_err(|_elapsed| Status::deadline_exceeded("the header of the snapshot did not come"))??;
    let Some(Part::Header(header)) = first.and_then(|message| message.part) else {
        return Err(Status::invalid_argument("a snapshot starts with its header"));
    };
    let Header { vote, manifest, meta, offset } = Header::check(inner, header, region)?;
    let own = own_vote(inner);
    if own > vote {
        return Ok(own);
    }
    let mut guard = inner.transfers.begin().await?;
    if includes(inner, &meta) {
        return Ok(own_vote(inner));
    }
    let incoming = transfer::receive(inner, region, manifest, offset, &mut parts, &mut guard).await?;
    // A task of its own, so that the snapshot is installed even if the connection breaks now.
    let installing = inner.spawn(install(Arc::clone(inner), vote, meta, incoming, guard));
    installing.await.unwrap_or_else(|_panicked| Err(Status::internal("installing the snapshot failed")))
}

async fn install(
    inner: Arc<Inner>,
    vote: Vote,
    meta: SnapshotMeta,
    incoming: Arc<Incoming>,
    _guard: TransferGuard,
) -> Result<Vote, Status> {
    let (node, index) = (Arc::clone(&inner), meta.last_log_id.map_or(0, |last| last.index));
    let snapshot = transfer::blocking(move || {
        let snapshot = incoming.finish()?;
        let (own, applied) = node.shared.state_at_index();
        if let Some(state) = node.shared.prepare(&snapshot).filter(|_| index >= applied) {
            node.check_directory(&own, &state);
        }
        Ok(snapshot)
    });
    let snapshot = snapshot.await?;
    let data = SnapshotData::Stored(Arc::clone(&snapshot));
    let installed = async {
        inner.check_leader(&vote, &[], &[])?;
        let installed = inner.raft.install_full_snapshot(vote, Snapshot { meta, snapshot: data }).await;
        Ok(installed.map_err(|fatal| fatal_status(&fatal))?.vote)
    }
    .await;
    inner.shared.forget_prepared();
    discard_unless_current(&inner, snapshot).await;
    installed
}

fn own_vote(inner: &Inner) -> Vote {
    inner.raft.metrics().borrow_watched().vote
}

/// Returns whether this node has applied everything that a snapshot includes.
fn includes(inner: &Inner, meta: &SnapshotMeta) -> bool {
    *inner.shared.applied_index().borrow() >= meta.last_log_id.map(|last: LogId| last.index)
}

/// Removes a snapshot whose rows are written, or that openraft did not install because a later one is installed or the
/// leader was deposed.
async fn discard_unless_current(inner: &Inner, snapshot: Arc<StoredSnapshot>) {
    let snapshots = Arc::clone(&inner.snapshots);
    if let Err(status) = transfer::blocking(move || {
        snapshots.discard_unless_current(&snapshot)?;
        drop(snapshot);
        snapshots.clear()
    })
    .await
    {
        tracing::warn!(%status, "a snapshot that is not needed stays until the next start");
    }
}
