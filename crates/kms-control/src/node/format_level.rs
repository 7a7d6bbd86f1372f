//! Raising the format level of a new cluster to the latest one.
//!
//! No earlier version has used a cluster that this version has founded, so its founder raises the level automatically,
//! and switches the IAM API on.
//! Every other cluster keeps its level until an operator finishes the upgrade. Until then, its members can return to
//! the version from which they came.

use super::Inner;
use kms_core::control::identity::IdentityBody;
use kms_core::control::{ControlBody, ControlOutcome, FormatLevel};
use kms_store::{Keyspace, WriteBatch};
use kms_types::Timestamp;
use std::sync::Arc;
use std::time::Duration;

/// Row of [`Keyspace::Node`]: when this node founded the cluster, in milliseconds, 8 bytes, big endian.
const FOUNDED: &[u8] = b"raft/founded";
/// Time after the founding during which the founder raises the level. Later an earlier version may have used the
/// cluster.
const NEW_FOR: Duration = Duration::from_secs(60 * 60);
/// Pause between two checks, and after a proposal that failed.
const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// Raises the level of a cluster that this node has just founded, once every member has reported that it reads the
/// latest one. Returns at once in any other cluster.
pub(super) async fn raise(inner: Arc<Inner>) {
    // The founder records the founding before the first entry. The other members never do.
    if inner.shared.applied_index().wait_for(Option::is_some).await.is_err() {
        return;
    }
    let Some(founded) = inner.founded_at() else { return };
    let is_new = || inner.ports.clock.now().since(founded) < NEW_FOR;
    while inner.shared.state().format_level() == FormatLevel::FIRST && is_new() {
        if inner.every_member_reads(FormatLevel::LATEST) {
            match inner.propose(ControlBody::Identity(IdentityBody::Begin(FormatLevel::LATEST))).await {
                Ok(committed) if committed.outcome == ControlOutcome::Done => {
                    tracing::info!(level = FormatLevel::LATEST.0, "the new cluster uses the latest format");
                }
                Ok(committed) => tracing::error!(outcome = ?committed.outcome, "the format level was refused"),
                Err(error) => tracing::debug!(%error, "the format level could not be raised yet"),
            }
        }
        tokio::time::sleep(CHECK_PAUSE).await;
    }
}

impl Inner {
    /// Records that this node founds the cluster now; durable afterwards. After a failure, the new cluster keeps the
    /// first level until an operator raises it.
    pub(super) async fn note_founding(&self) {
        let mut batch = WriteBatch::new();
        batch.put(FOUNDED, self.ports.clock.now().millis().to_be_bytes());
        let noted = match self.ports.store.write(Keyspace::Node, batch) {
            Ok(()) => self.log.barrier().await,
            Err(error) => Err(error.into()),
        };
        if let Err(error) = noted {
            tracing::error!(%error, "the founding of the cluster could not be recorded");
        }
    }

    fn founded_at(&self) -> Option<Timestamp> {
        let row = self.ports.store.get(Keyspace::Node, FOUNDED).ok()??;
        row.try_into().ok().map(|millis| Timestamp::from_millis(u64::from_be_bytes(millis)))
    }

    /// Returns whether every member has reported that it reads the level. One that has not answered since this node
    /// started may run an earlier version. Members that were given up do not count.
    pub(super) fn every_member_reads(&self, level: FormatLevel) -> bool {
        let peers = self.peer_probes();
        let mut peers = peers.iter().filter(|peer| !self.given_up.includes(peer.node_id));
        peers.all(|peer| peer.format_level.is_some_and(|reads| reads >= level))
    }
}
