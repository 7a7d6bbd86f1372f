//! The end of a node's membership.
//!
//! A node that was removed keeps voting until Raft's membership no longer includes it, because the others may need its
//! vote to get there: of two members, neither is a majority alone. The answer to its next probe then says that it is a
//! former member. It records that durably and stops permanently. A node that was away when it was removed or given up
//! learns it in the same way.

use super::Inner;
use crate::ControlError;
use crate::members::Progress;
use kms_core::control::FormatLevel;
use kms_proto::peer::v1 as pb;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// How far former members have applied the log. They are no longer probed, so their own probes show that.
#[derive(Debug, Default)]
pub(super) struct FormerProgress(Mutex<BTreeMap<u64, u64>>);

impl FormerProgress {
    /// Returns whether a former member has reported that it has applied the entry at `index`.
    pub(super) fn has_applied(&self, node_id: u64, index: u64) -> bool {
        let applied = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        applied.get(&node_id).is_some_and(|applied| *applied >= index)
    }
}

/// Stops this node permanently once another member has confirmed that it is a former one.
pub(super) async fn stop_permanently(inner: Arc<Inner>) {
    let mut former = inner.former.subscribe();
    let Ok(Some(epoch)) = former.wait_for(Option::is_some).await.map(|epoch| *epoch) else { return };
    let kept = match inner.log.note_former(epoch) {
        Ok(()) => inner.log.barrier().await,
        Err(error) => Err(error),
    };
    if let Err(error) = kept {
        tracing::error!(%error, "this node could not record that it is a former member; it asks again when it starts");
    }
    inner.shared.stop_with(ControlError::NoLongerMember { epoch });
    if let Err(error) = inner.raft.shutdown().await {
        tracing::warn!(%error, "the control log did not shut down cleanly");
    }
}

impl Inner {
    /// Answers the probe of a former member. It gets nothing but what it needs to stop.
    pub(crate) fn answer_former(&self, node_id: u64, its_applied: u64) -> pb::ProbeResponse {
        self.former_progress.0.lock().unwrap_or_else(PoisonError::into_inner).insert(node_id, its_applied);
        self.notice_to_former(node_id)
    }

    /// Returns the answer that stops a former member, unless Raft still needs it.
    pub(crate) fn notice_to_former(&self, node_id: u64) -> pb::ProbeResponse {
        let Progress { group_epoch, applied } = self.members.progress();
        pb::ProbeResponse {
            cluster_id: self.config.cluster_id.to_string(),
            region: self.config.region.to_string(),
            node_id: self.config.node_id,
            former: !self.is_needed_by_raft(node_id),
            group_epoch,
            applied_index: applied,
            // Without it, the former member would take this node for one of an unsupported version.
            format_level: FormatLevel::LATEST.0,
            ..pb::ProbeResponse::default()
        }
    }

    /// Stops this node if a member that is ahead of it reports it as a former one.
    pub(super) fn heed(&self, answer: &pb::ProbeResponse, progress: Progress) {
        if answer.former && progress > self.members.progress() {
            self.former.send_replace(Some(answer.group_epoch));
        }
    }

    /// Returns whether this node is a former member.
    pub(super) fn is_former(&self) -> bool {
        self.former.borrow().is_some()
    }
}
