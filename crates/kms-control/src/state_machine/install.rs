//! Installing a leader's snapshot. A node answers neither heartbeats nor votes while openraft waits for the
//! installation. The snapshot is therefore read before openraft gets it, and its rows are written afterwards.

use super::{Current, Digests, Shared, StateMachine, load};
use crate::ControlError;
use crate::snapshot::StoredSnapshot;
use kms_core::control::ControlState;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, MutexGuard, PoisonError};

/// A snapshot with the state that it holds.
#[derive(Debug)]
pub(super) struct Prepared {
    snapshot: Arc<StoredSnapshot>,
    state: (Current, Digests),
}

impl Shared {
    /// Reads a snapshot before its installation, which reports the error if this returns `None`. Blocks for the store.
    pub(crate) fn prepare(&self, snapshot: &Arc<StoredSnapshot>) -> Option<Arc<ControlState>> {
        let read = load::read(snapshot).ok();
        let state = read.as_ref().map(|(current, _)| Arc::clone(&current.state));
        *self.prepared() = read.map(|state| Prepared { snapshot: Arc::clone(snapshot), state });
        state
    }

    /// Drops the state that was read, if it was not installed.
    pub(crate) fn forget_prepared(&self) {
        *self.prepared() = None;
    }

    fn prepared(&self) -> MutexGuard<'_, Option<Prepared>> {
        self.prepared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StateMachine {
    /// Replaces the state with a snapshot's and returns before its rows are written. Entries wait for them, and after a
    /// crash the next start writes them.
    pub(super) async fn install(&self, snapshot: Arc<StoredSnapshot>) -> Result<(), ControlError> {
        let turn = Arc::clone(&self.shared.applying).lock_owned().await;
        let prepared = self.shared.prepared().take_if(|prepared| Arc::ptr_eq(&prepared.snapshot, &snapshot));
        let (shared, snapshots, read) = (Arc::clone(&self.shared), Arc::clone(&self.snapshots), Arc::clone(&snapshot));
        let begun = tokio::task::spawn_blocking(move || {
            let state = prepared.map_or_else(|| load::read(&read), |prepared| Ok(prepared.state))?;
            load::begin_replacing(&shared, &snapshots, &read)?;
            Ok(state)
        });
        let (current, digests) = begun.await.unwrap_or_else(|_panic| Err(panicked()))?;
        self.shared.replace(current, digests, &*self.observer);

        let (store, snapshots, shared) =
            (Arc::clone(&self.store), Arc::clone(&self.snapshots), Arc::clone(&self.shared));
        let alive = self.alive.clone();
        drop(tokio::task::spawn_blocking(move || {
            let written = catch_unwind(AssertUnwindSafe(|| {
                load::replace_rows(&*store, &snapshots, &snapshot)?;
                drop(snapshot);
                snapshots.clear()
            }));
            if let Err(error) = written.unwrap_or_else(|_panic| Err(panicked())) {
                // Applying the next entry returns the fault and stops openraft.
                drop(shared.halt(error));
            }
            drop((turn, alive));
        }));
        Ok(())
    }
}

fn panicked() -> ControlError {
    ControlError::Raft("installing a snapshot panicked".into())
}
