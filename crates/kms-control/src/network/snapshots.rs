//! Sending a snapshot to one peer. After a transfer that broke, the next one sends the rest.

use crate::links::{CallError, Link, within};
use crate::snapshot::{frames, manifest_without_bytes};
use crate::state_machine::SnapshotData;
use crate::types::{SnapshotMeta, Vote};
use crate::wire;
use futures::StreamExt as _;
use kms_proto::peer::v1 as pb;
use kms_proto::peer::v1::install_snapshot_request::Part;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Longest pause between two frames of a snapshot that the peer takes. There is no limit for the whole of it.
const STALL: Duration = Duration::from_secs(30);
/// Longest time for the last frames to arrive and for the peer to install the snapshot, and more for each chunk.
const INSTALL: Duration = Duration::from_secs(60);
const INSTALL_PER_CHUNK: Duration = Duration::from_millis(500);

/// Streams the header and then what the peer does not have yet. Gives up when the peer takes no frame for a while, or
/// does not finish.
pub(super) async fn send(
    link: Link,
    vote: Vote,
    meta: SnapshotMeta,
    data: SnapshotData,
) -> Result<pb::InstallSnapshotResponse, CallError> {
    let header_of = |manifest| pb::SnapshotHeader {
        vote: Some(wire::vote_to_pb(&vote)),
        manifest: Some(manifest),
        offset: 0,
        to_node_id: link.member.node_id,
    };
    if matches!(data, SnapshotData::State(_)) {
        // openraft also tries to fill a member that is down. No copy of the state is written for it.
        received(&link, header_of(manifest_without_bytes(&meta))).await?;
    }
    let snapshot = data.stored(&meta).await.map_err(|error| CallError::Refused(error.to_string()))?;
    let (total, chunks) = (snapshot.manifest.total_bytes, snapshot.manifest.chunk_count);
    let header = header_of(snapshot.manifest.clone());
    let offset = received(&link, header.clone()).await?.min(total);
    tracing::info!(region = %link.member.region, bytes = total, received = offset, "sending a snapshot");

    let taken = Arc::new(AtomicU64::new(offset));
    let counted = Arc::clone(&taken);
    let rest = frames(snapshot, offset).scan((), move |(), frame| {
        // The peer notices by the manifest that the stream ended early.
        let frame = frame.inspect_err(|error| tracing::error!(%error, "a snapshot cannot be sent")).ok();
        counted.fetch_add(frame.as_ref().map_or(0, |frame| frame.len() as u64), Ordering::Relaxed);
        std::future::ready(frame.map(Part::Chunk))
    });
    let parts = futures::stream::iter([Part::Header(pb::SnapshotHeader { offset, ..header })]).chain(rest);
    let mut client = link.snapshot_client();
    let call = client.install_snapshot(parts.map(|part| pb::InstallSnapshotRequest { part: Some(part) }));
    tokio::pin!(call);
    let mut seen = offset;
    let outcome = loop {
        let timeout = if seen >= total { INSTALL + INSTALL_PER_CHUNK.saturating_mul(chunks) } else { STALL };
        match within(timeout, &mut call).await {
            Err(CallError::Deadline(_)) if taken.load(Ordering::Relaxed) > seen => seen = taken.load(Ordering::Relaxed),
            outcome => break outcome,
        }
    };
    if let Err(error) = &outcome {
        tracing::warn!(region = %link.member.region, %error, "a snapshot was interrupted; its rest will be sent again");
    }
    outcome
}

/// Asks how much of a snapshot the peer has. An error ends the attempt, because beginning again would discard what has arrived.
async fn received(link: &Link, header: pb::SnapshotHeader) -> Result<u64, CallError> {
    let mut client = link.snapshot_client();
    Ok(within(STALL, client.snapshot_progress(header)).await?.received_bytes)
}
