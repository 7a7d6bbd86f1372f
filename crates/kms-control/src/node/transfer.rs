//! Receiving a snapshot from another member. What has arrived is in the store, so a transfer that breaks is continued
//! by the next one. The control state changes only once all of it is there.

use super::Inner;
use crate::ControlError;
use crate::snapshot::{CHUNK_BYTES, Incoming};
use kms_proto::peer::v1 as pb;
use kms_proto::peer::v1::install_snapshot_request::Part;
use kms_types::RegionName;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::Instant;
use tonic::{Status, Streaming};

/// Longest wait for the next frame. There is no limit for the whole snapshot.
pub(crate) const FRAME_DEADLINE: Duration = Duration::from_secs(60);
/// Time between two log lines about the progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Lets one transfer at a time write. A later one ends the one before, which may be waiting for a connection that is
/// dead.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    latest: watch::Sender<u64>,
    writing: Arc<Mutex<()>>,
}

/// The right to write, until it is dropped.
#[derive(Debug)]
pub(crate) struct TransferGuard {
    number: u64,
    latest: watch::Receiver<u64>,
    _writing: OwnedMutexGuard<()>,
}

impl Transfers {
    /// Returns whether a snapshot is arriving or being installed.
    pub(super) fn is_under_way(&self) -> bool {
        self.writing.try_lock().is_err()
    }

    /// Ends the transfer that is under way and takes its place. A snapshot that is complete is installed first.
    pub(crate) async fn begin(&self) -> Result<TransferGuard, Status> {
        let mut number = 0;
        self.latest.send_modify(|latest| {
            *latest = latest.wrapping_add(1);
            number = *latest;
        });
        let mut latest = self.latest.subscribe();
        tokio::select! {
            writing = tokio::time::timeout(FRAME_DEADLINE, Arc::clone(&self.writing).lock_owned()) => {
                let writing = writing.map_err(|_elapsed| Status::unavailable("another snapshot is being installed"))?;
                Ok(TransferGuard { number, latest: latest.clone(), _writing: writing })
            }
            () = replaced(&mut latest, number) => Err(superseded()),
        }
    }
}

/// Returns when a later transfer than this one has begun.
async fn replaced(latest: &mut watch::Receiver<u64>, number: u64) {
    // Fails only when the node is gone.
    drop(latest.wait_for(|latest| *latest != number).await);
}

fn superseded() -> Status {
    Status::aborted("another transfer has taken the place of this one")
}

/// Receives the bytes of a snapshot from `offset` on and writes them to the store. Returns the snapshot once all of it has
/// arrived.
pub(crate) async fn receive(
    inner: &Inner,
    from: &RegionName,
    manifest: pb::SnapshotManifest,
    mut offset: u64,
    parts: &mut Streaming<pb::InstallSnapshotRequest>,
    guard: &mut TransferGuard,
) -> Result<Arc<Incoming>, Status> {
    let (total, rows) = (manifest.total_bytes, manifest.row_count);
    let snapshots = Arc::clone(&inner.snapshots);
    let incoming = blocking(move || snapshots.receive(manifest, offset)).await?;
    if offset == 0 {
        tracing::info!(leader = %from, bytes = total, rows, "receiving a snapshot");
    } else {
        tracing::info!(leader = %from, bytes = total, received = offset, "receiving the rest of a snapshot");
    }
    let mut reported = Instant::now();
    while let Some(part) = next_part(inner, parts, guard).await? {
        let Part::Chunk(bytes) = part else {
            return Err(Status::invalid_argument("a snapshot has one header"));
        };
        if bytes.len() > CHUNK_BYTES {
            return Err(Status::invalid_argument("a chunk of a snapshot is too long"));
        }
        let (writing, at) = (Arc::clone(&incoming), offset);
        offset = offset.saturating_add(bytes.len() as u64);
        blocking(move || writing.push(at, &bytes)).await?;
        if reported.elapsed() >= REPORT_INTERVAL {
            reported = Instant::now();
            tracing::info!(leader = %from, bytes = total, received = offset, "a snapshot is arriving");
        }
    }
    if offset == total { Ok(incoming) } else { Err(Status::aborted("the snapshot did not arrive whole")) }
}

/// Waits for the next part, unless this node ends or another transfer begins: the rest of a snapshot may take hours.
async fn next_part(
    inner: &Inner,
    parts: &mut Streaming<pb::InstallSnapshotRequest>,
    guard: &mut TransferGuard,
) -> Result<Option<Part>, Status> {
    let message = tokio::select! {
        message = tokio::time::timeout(FRAME_DEADLINE, parts.message()) => message,
        () = inner.leaving.cancelled() => return Err(Status::unavailable("this node is stopping")),
        () = replaced(&mut guard.latest, guard.number) => return Err(superseded()),
    };
    let message =
        message.map_err(|_elapsed| Status::deadline_exceeded("the next part of the snapshot did not come"))??;
    inner.filled.note();
    message
        .map(|message| message.part.ok_or_else(|| Status::invalid_argument("a part of a snapshot is empty")))
        .transpose()
}

/// Runs work that waits for the store on a thread for such.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ControlError> + Send + 'static,
) -> Result<T, Status> {
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(error)) => Err(Status::aborted(error.to_string())),
        Err(_panicked) => Err(Status::internal("a task of the store failed")),
    }
}
