//! Snapshots for openraft. The stored rows of the state are the snapshot, so taking one only records how far they are
//! durable. Their bytes are written as a second copy only when another member needs them.

use super::{Current, Shared};
use crate::ControlError;
use crate::snapshot::{CHUNK_BYTES, SnapshotStore, StoredSnapshot, encode_row, preamble};
use crate::types::{SnapshotMeta, TypeConfig};
use kms_proto::control_codec::change_to_row;
use openraft::Snapshot;
use openraft::alias::SnapshotOf;
use openraft::storage::RaftSnapshotBuilder;
use std::io;
use std::sync::Arc;

/// The content of a snapshot.
#[derive(Clone, Debug)]
pub enum SnapshotData {
    /// Chunks in the store.
    Stored(Arc<StoredSnapshot>),
    /// The state of a node, which includes at least the entries of the snapshot.
    State(SnapshotBuilder),
}

impl SnapshotData {
    /// Returns the snapshot as chunks in the store, and writes them if necessary. They may include later entries.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails. The node stops then.
    pub async fn stored(self, meta: &SnapshotMeta) -> Result<Arc<StoredSnapshot>, ControlError> {
        match self {
            Self::Stored(snapshot) => Ok(snapshot),
            Self::State(builder) => builder.stored_up_to(meta.last_log_id.map_or(0, |id| id.index)).await,
        }
    }
}

/// Takes snapshots of one node's state.
#[derive(Clone, Debug)]
pub struct SnapshotBuilder {
    shared: Arc<Shared>,
    snapshots: Arc<SnapshotStore>,
}

impl SnapshotBuilder {
    pub(crate) const fn new(shared: Arc<Shared>, snapshots: Arc<SnapshotStore>) -> Self {
        Self { shared, snapshots }
    }

    /// Returns the latest snapshot.
    pub(super) fn latest(self) -> Option<SnapshotOf<TypeConfig, SnapshotData>> {
        let stored = self.snapshots.current();
        let taken = self.snapshots.taken();
        match stored {
            Some(stored) if taken.as_ref().is_none_or(|taken| taken.last_log_id <= stored.meta.last_log_id) => {
                Some(Snapshot { meta: stored.meta.clone(), snapshot: SnapshotData::Stored(stored) })
            }
            Some(_) | None => taken.map(|meta| Snapshot { meta, snapshot: SnapshotData::State(self) }),
        }
    }

    /// Returns chunks that include the entry at `index`, which must be applied. Chunks that exist are used again, so
    /// that a transfer can be continued.
    pub(crate) async fn stored_up_to(self, index: u64) -> Result<Arc<StoredSnapshot>, ControlError> {
        self.blocking(move |Self { shared, snapshots }| {
            let _turn = shared.building.blocking_lock();
            let includes = |stored: &Arc<StoredSnapshot>| stored.meta.last_log_id.is_some_and(|id| id.index >= index);
            // After an installation has written its rows, because it removes its own chunks then.
            let (existing, view) = {
                let _no_installation = shared.applying.blocking_lock();
                shared.write_rows()?;
                (snapshots.current().filter(includes), shared.lock().clone())
            };
            existing.map_or_else(|| write(view, snapshots), Ok)
        })
        .await
    }

    /// Runs work that waits for the store. It ends even if its caller is gone, and its failure stops the node.
    async fn blocking<T: Send + 'static>(
        self,
        work: impl FnOnce(&Self) -> Result<T, ControlError> + Send + 'static,
    ) -> Result<T, ControlError> {
        let shared = Arc::clone(&self.shared);
        let done = tokio::task::spawn_blocking(move || work(&self)).await;
        let done = done.unwrap_or_else(|_panicked| Err(ControlError::Raft("building a snapshot panicked".into())));
        done.inspect_err(|error| drop(shared.halt(error.clone())))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotData>, io::Error> {
        let taken = self.clone().blocking(|Self { shared, snapshots }| {
            let _turn = shared.building.blocking_lock();
            let view = {
                // An installation publishes its state before it has written the rows.
                let _no_installation = shared.applying.blocking_lock();
                shared.write_rows()?;
                shared.lock().clone()
            };
            // The entries are purged next, so a wrong state must not pass.
            let meta = checked_meta(&view)?;
            drop(view);
            snapshots.record_taken(&meta)?;
            Ok(meta)
        });
        Ok(Snapshot { meta: taken.await?, snapshot: SnapshotData::State(self.clone()) })
    }
}

fn checked_meta(view: &Current) -> Result<SnapshotMeta, ControlError> {
    view.state.check_invariants().map_err(|(key_id, problem)| ControlError::Invariant { key_id, problem })?;
    Ok(SnapshotMeta { last_log_id: view.last, last_membership: view.membership.clone() })
}

/// Writes a view of the state as chunks, while the state changes.
fn write(view: Current, snapshots: &SnapshotStore) -> Result<Arc<StoredSnapshot>, ControlError> {
    let meta = checked_meta(&view)?;
    let mut writer = snapshots.writer();
    let mut bytes = preamble().to_vec();
    let mut row_count = 0_u64;
    for change in view.state.rows() {
        let row = change_to_row(&change);
        let value = row.value.ok_or(ControlError::DamagedSnapshot("a row of the state has no value"))?;
        encode_row(&row.key, &value, &mut bytes)?;
        row_count = row_count.saturating_add(1);
        if bytes.len() >= CHUNK_BYTES {
            writer.push(&bytes)?;
            bytes.clear();
        }
    }
    drop(view);
    writer.push(&bytes)?;
    let snapshot = writer.finish(meta, row_count)?;
    snapshots.adopt(Arc::clone(&snapshot));
    snapshots.clear()?;
    Ok(snapshot)
}
