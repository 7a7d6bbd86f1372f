//! Replacing the control state of a node whose state differs from the majority's.

use super::Inner;
use super::status::ControlRole;
use super::{agreement, transfer};
use crate::ControlError;
use crate::links::{CallError, Link, within};
use crate::snapshot::StoredSnapshot;
use crate::state_machine::{Replacement, state_in};
use kms_proto::peer::v1 as pb;
use kms_proto::peer::v1::install_snapshot_request::Part;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// Longest wait for the header, because the other member may have to write a snapshot first.
const HEADER_TIMEOUT: Duration = Duration::from_secs(130);
/// Pause after an attempt that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Replaces the control state with that of a member of the majority. Returns whether it is the majority's afterwards.
pub(super) async fn replace_state(inner: &Arc<Inner>) -> Result<bool, ControlError> {
    let links = inner.links.all();
    for source in links.iter().filter(|link| inner.agrees_with_majority(link.member.node_id)) {
        if inner.status().role == ControlRole::Leader {
            hand_over(inner, source.member.node_id).await;
        }
        let (own, applied) = inner.shared.state_at_index();
        let fetched = tokio::select! {
            fetched = fetch(inner, source, applied) => fetched,
            // The other member may never reach this node's index.
            () = inner.until_diverged_is(true) => return Ok(false),
        };
        match fetched {
            Ok(snapshot) => {
                inner.check_directory(&own, &*state_in(&snapshot).await?);
                if inner.has_diverged() {
                    return Ok(false);
                }
                inner.replacement().install(snapshot).await?;
                tracing::info!(from = %source.member.region, "the control state was replaced with another Region's");
                break;
            }
            Err(error) => tracing::warn!(from = %source.member.region, %error, "no control state from this Region yet"),
        }
    }
    if agreement::compare(inner).await {
        return Ok(true);
    }
    tokio::time::sleep(RETRY_PAUSE).await;
    Ok(false)
}

/// Hands leadership over. A leader answers proposals from its own state, so one whose state is wrong must not lead.
async fn hand_over(inner: &Inner, node_id: u64) {
    if let Err(fatal) = inner.raft.trigger().transfer_leader(node_id).await {
        tracing::debug!(%fatal, "the control log has stopped");
    }
}

impl Inner {
    pub(super) fn replacement(&self) -> Replacement {
        Replacement {
            store: Arc::clone(&self.ports.store),
            log: self.log.clone(),
            snapshots: Arc::clone(&self.snapshots),
            shared: Arc::clone(&self.shared),
            observer: Arc::clone(&self.ports.observer),
        }
    }
}

/// Receives a member's snapshot that includes the entry at `min_index`.
pub(super) async fn fetch(inner: &Arc<Inner>, source: &Link, min_index: u64) -> Result<Arc<StoredSnapshot>, CallError> {
    let failed = |status: Status| CallError::from_status(&status);
    let mut guard = inner.transfers.begin().await.map_err(failed)?;
    let partial = inner.snapshots.incoming();
    let request = pb::FetchStateRequest {
        min_index,
        partial_sha256: partial.as_ref().map(|partial| partial.manifest().sha256.clone()).unwrap_or_default(),
        partial_bytes: partial.map_or(0, |partial| partial.progress().received),
    };
    let mut client = source.snapshot_client();
    let mut parts = within(HEADER_TIMEOUT, client.fetch_state(request)).await?;
    let first = tokio::time::timeout(HEADER_TIMEOUT, parts.message()).await;
    let first = first.map_err(|_elapsed| CallError::Deadline(HEADER_TIMEOUT))?.map_err(failed)?;
    let Some(Part::Header(pb::SnapshotHeader { manifest: Some(manifest), offset, .. })) =
        first.and_then(|message| message.part)
    else {
        return Err(CallError::Refused("the snapshot has no manifest".to_owned()));
    };
    let region = &source.member.region;
    let incoming = transfer::receive(inner, region, manifest, offset, &mut parts, &mut guard).await.map_err(failed)?;
    transfer::blocking(move || incoming.finish()).await.map_err(failed)
}
