//! Replacing a control state that differs from the majority's while the node runs.
//!
//! openraft does not install a snapshot of entries that it has applied. This therefore bypasses it: another member's
//! snapshot replaces the rows, and later entries that were applied here are applied again.

use super::{Shared, StateMachine, apply_entry, load, note};
use crate::ControlError;
use crate::log_store::LogStore;
use crate::ports::ControlObserver;
use crate::snapshot::{SnapshotStore, StoredSnapshot};
use kms_store::{Keyspace, Store};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) struct Replacement {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) log: LogStore,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) observer: Arc<dyn ControlObserver>,
}

impl Replacement {
    /// Replaces the state with a snapshot's. Entries wait meanwhile, readers do not.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails, the snapshot is damaged, or an entry after it is no longer in the log.
    pub(crate) async fn install(self, snapshot: Arc<StoredSnapshot>) -> Result<(), ControlError> {
        let shared = Arc::clone(&self.shared);
        // First wait for a snapshot that is being built from the old state.
        let _no_snapshot = shared.building.lock().await;
        let _no_entry = shared.applying.lock().await;
        let replaced = tokio::task::spawn_blocking(move || self.install_blocking(&snapshot)).await;
        replaced.unwrap_or_else(|_panicked| Err(ControlError::Raft("replacing the state panicked".into())))
    }

    /// Drops the log, and replaces the state with a snapshot's, also if that is of an earlier index. openraft must have
    /// ended.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails or the snapshot is damaged.
    pub(crate) async fn rewind(self, snapshot: Arc<StoredSnapshot>) -> Result<(), ControlError> {
        let shared = Arc::clone(&self.shared);
        let _no_snapshot = shared.building.lock().await;
        let rewound = tokio::task::spawn_blocking(move || {
            let (current, digests) = load::read(&snapshot)?;
            // Without the log, a start could not apply the entries of waiting rows again.
            self.shared.write_rows()?;
            self.log.clear()?;
            self.snapshots.keep_only(&snapshot)?;
            load::begin_replacing(&self.shared, &self.snapshots, &snapshot)?;
            load::replace_rows(&*self.store, &self.snapshots, &snapshot)?;
            self.shared.replace(current, digests, &*self.observer);
            Ok(())
        });
        rewound.await.unwrap_or_else(|_panicked| Err(ControlError::Raft("replacing the state panicked".into())))
    }

    /// Returns a state machine on the present state, for a new instance of openraft.
    pub(crate) fn into_machine(self) -> StateMachine {
        let Self { store, snapshots, shared, observer, .. } = self;
        StateMachine { store, snapshots, observer, shared, alive: None }
    }

    fn install_blocking(&self, snapshot: &Arc<StoredSnapshot>) -> Result<(), ControlError> {
        let applied = self.shared.lock().last;
        let from = snapshot.meta.last_log_id.map_or(0, |id| id.index.saturating_add(1));
        let end = applied.map_or(0, |id| id.index.saturating_add(1));
        // Read before anything is replaced, because without these entries the state would go back in time.
        let later = self.log.entries(from, end, usize::MAX)?;
        if from < end && later.first().is_none_or(|first| first.log_id.index != from) {
            return Err(ControlError::DamagedLog { missing: from });
        }
        let (mut current, mut digests) = load::read(snapshot)?;
        load::begin_replacing(&self.shared, &self.snapshots, snapshot)?;
        load::replace_rows(&*self.store, &self.snapshots, snapshot)?;
        for entry in later {
            let index = entry.log_id.index;
            let applied = apply_entry(&mut current, entry)?;
            note(index, applied.as_ref(), &mut self.shared.rows(), &mut digests);
        }
        let batch = self.shared.rows().take(&current);
        self.store.write_durably(Keyspace::Control, batch)?;
        self.shared.replace(current, digests, &*self.observer);
        Ok(())
    }
}
