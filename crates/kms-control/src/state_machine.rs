//! The control state as openraft's state machine. Observers and callers hear of entries once they are applied. `rows`
//! decides when the store gets their changes.

mod digests;
mod install;
mod load;
mod replace;
mod rows;
mod snapshots;

use crate::ControlError;
use crate::ports::ControlObserver;
use crate::snapshot::{self, SnapshotStore};
use crate::types::{Entry, LogId, OutcomeBytes, SnapshotMeta, StoredMembership, TypeConfig};
use futures::{Stream, StreamExt};
use kms_core::LogPosition;
use kms_core::control::{Applied, ControlChange, ControlState};
use kms_core::recovery::restore::LostChanges;
use kms_proto::control_codec::{change_to_row, decode_committed, encode_outcome};
use kms_store::{Keyspace, Store};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use std::collections::BTreeSet;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::sync::watch;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use digests::Digests;
pub(crate) use digests::StateDigest;
use install::Prepared;
pub(crate) use load::state_in;
pub(crate) use replace::Replacement;
use rows::Rows;
pub use snapshots::{SnapshotBuilder, SnapshotData};

/// Rows of [`Keyspace::Control`] that do not belong to the state; their keys are below 0x10.
const APPLIED: &[u8] = &[0x01];
const MEMBERSHIP: &[u8] = &[0x02];
/// First byte of the state's own rows.
const FIRST_STATE_KEY: u8 = 0x10;

/// Entries that are applied together.
const BATCH_ENTRIES: usize = 256;

/// The applied state, shared with its readers.
#[derive(Debug)]
pub(crate) struct Shared {
    current: Mutex<Current>,
    digests: Mutex<Digests>,
    rows: Mutex<Rows>,
    store: Arc<dyn Store>,
    /// Held while entries are applied, or the whole state is replaced.
    applying: Arc<tokio::sync::Mutex<()>>,
    /// Held while a snapshot is built, or the whole state is replaced.
    building: tokio::sync::Mutex<()>,
    prepared: Mutex<Option<Prepared>>,
    applied_index: watch::Sender<Option<u64>>,
    fault: OnceLock<ControlError>,
}

#[derive(Clone, Debug, Default)]
struct Current {
    /// Copied on write. While a reader or a snapshot holds the old state, a change copies the maps but not the rows.
    state: Arc<ControlState>,
    last: Option<LogId>,
    membership: StoredMembership,
}

impl Shared {
    fn new(store: Arc<dyn Store>, current: Current, digests: Digests, rows: Rows) -> Self {
        let applied_index = watch::Sender::new(current.last.map(|id| id.index));
        Self {
            current: Mutex::new(current),
            digests: Mutex::new(digests),
            rows: Mutex::new(rows),
            store,
            applying: Arc::default(),
            building: tokio::sync::Mutex::default(),
            prepared: Mutex::default(),
            applied_index,
            fault: OnceLock::new(),
        }
    }

    /// Publishes a state that does not result from applying entries.
    fn replace(&self, current: Current, digests: Digests, observer: &dyn ControlObserver) {
        let index = current.last.map(|id| id.index);
        let state = Arc::clone(&current.state);
        *self.lock() = current;
        *self.digests() = digests;
        observer.replaced(index.unwrap_or_default(), &state);
        self.applied_index.send_replace(index);
    }

    /// Returns the checksum of the state after the entry at `index`; `None` when it is not known yet or no longer.
    pub(crate) fn digest_at(&self, index: u64) -> Option<StateDigest> {
        self.digests().at(index)
    }

    fn digests(&self) -> MutexGuard<'_, Digests> {
        self.digests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn rows(&self) -> MutexGuard<'_, Rows> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the rows that wait. No entry may be applied meanwhile.
    pub(crate) fn write_rows(&self) -> Result<(), ControlError> {
        let current = self.lock();
        let batch = self.rows().take(&current);
        drop(current);
        Ok(self.store.write(Keyspace::Control, batch)?)
    }

    /// Returns the state after the last applied entry.
    pub(crate) fn state(&self) -> Arc<ControlState> {
        Arc::clone(&self.lock().state)
    }

    /// Returns the state with the index of the last applied entry.
    pub(crate) fn state_at_index(&self) -> (Arc<ControlState>, u64) {
        let current = self.lock();
        (Arc::clone(&current.state), current.last.map_or(0, |id| id.index))
    }

    /// Returns a receiver of the index of the last applied entry.
    pub(crate) fn applied_index(&self) -> watch::Receiver<Option<u64>> {
        self.applied_index.subscribe()
    }

    /// Returns the fault of the store or state that stopped this node.
    pub(crate) fn fault(&self) -> Option<&ControlError> {
        self.fault.get()
    }

    /// Makes this the reason for the node's end, unless a fault has stopped it already. No further entry is applied.
    pub(crate) fn stop_with(&self, reason: ControlError) {
        drop(self.fault.set(reason));
    }

    /// Returns the voters in the latest applied membership.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.lock().membership.voter_ids().collect()
    }

    fn lock(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the first fault for the caller of `stopped`, and converts it for openraft, which stops.
    pub(crate) fn halt(&self, error: ControlError) -> io::Error {
        tracing::error!(error = &error as &dyn std::error::Error, "the control state has failed; this node stops");
        drop(self.fault.set(error.clone()));
        error.into()
    }
}

/// The state machine of one node.
#[derive(Debug)]
pub struct StateMachine {
    store: Arc<dyn Store>,
    snapshots: Arc<SnapshotStore>,
    observer: Arc<dyn ControlObserver>,
    shared: Arc<Shared>,
    /// Lets the node wait until openraft has dropped this and its background work has ended.
    alive: Option<TaskTrackerToken>,
}

impl StateMachine {
    /// Loads the stored state, finishes an interrupted installation of a snapshot, and passes the state to the
    /// observer.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails or a row cannot be read.
    pub fn open(store: Arc<dyn Store>, observer: Arc<dyn ControlObserver>) -> Result<Self, ControlError> {
        let mut snapshots = Arc::new(SnapshotStore::open(Arc::clone(&store))?);
        let mut rows = Rows::default();
        let (current, digests) = match snapshots.interrupted_install()? {
            Some(snapshot) => {
                let read = load::read(&snapshot)?;
                load::replace_rows(&*store, &snapshots, &snapshot)?;
                read
            }
            None => load::load(&*store, &mut rows)?,
        };
        // openraft would install a snapshot that had just arrived when the node stopped, without the check for divergence.
        if let Some(later) = snapshots.current().filter(|snapshot| snapshot.meta.last_log_id > current.last)
            && LostChanges::exist(&current.state, &load::read(&later)?.0.state)
        {
            snapshot::remove_unless_installing(&*store)?;
            snapshots = Arc::new(SnapshotStore::open(Arc::clone(&store))?);
        }
        snapshots.forget_taken_after(current.last);
        observer.replaced(current.last.map_or(0, |id| id.index), &current.state);
        let shared = Arc::new(Shared::new(Arc::clone(&store), current, digests, rows));
        Ok(Self { store, snapshots, observer, shared, alive: None })
    }

    /// Counts this as a task of the node, because openraft's worker may still apply entries after openraft has shut
    /// down.
    pub(crate) fn tracked(self, tasks: &TaskTracker) -> Self {
        Self { alive: Some(tasks.token()), ..self }
    }

    pub(crate) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    pub(crate) fn snapshots(&self) -> Arc<SnapshotStore> {
        Arc::clone(&self.snapshots)
    }

    /// Applies entries. A panic counts as a fault, which stops the node and not only openraft's worker.
    fn apply_or_halt(&self, entries: Vec<EntryResponder<TypeConfig>>) -> Result<(), io::Error> {
        let applied = catch_unwind(AssertUnwindSafe(|| self.apply_batch(entries)));
        let applied = applied.unwrap_or_else(|_panic| Err(ControlError::Raft("applying an entry panicked".into())));
        applied.map_err(|error| self.shared.halt(error))
    }

    /// Applies entries, writes the rows if they are due, and then calls the observer and answers the callers. Entries
    /// before one that cannot be read are applied.
    fn apply_batch(&self, entries: Vec<EntryResponder<TypeConfig>>) -> Result<(), ControlError> {
        let mut done = Vec::with_capacity(entries.len());
        let mut failure = None;
        {
            let mut guard = self.shared.lock();
            let current = &mut *guard;
            let (mut digests, mut rows) = (self.shared.digests(), self.shared.rows());
            // After the state was replaced, it may be ahead of openraft.
            let news = entries.into_iter().skip_while(|(entry, _)| Some(entry.log_id) <= current.last);
            for (entry, responder) in news.collect::<Vec<_>>() {
                let log_id = entry.log_id;
                match apply_entry(current, entry) {
                    Ok(applied) => {
                        note(log_id.index, applied.as_ref(), &mut rows, &mut digests);
                        done.push(Done { log_id, applied, responder });
                    }
                    Err(error) => {
                        failure = Some(error);
                        break;
                    }
                }
            }
        }
        let is_below_floor = self.shared.lock().state.is_below_floor();
        if self.shared.rows().is_due(is_below_floor) {
            self.shared.write_rows()?;
        }
        // A Region that restarts without a majority cannot learn a revocation again.
        let mut changes = done.iter().flat_map(|done| &done.applied).flat_map(|applied| &applied.changes);
        if changes.any(|change| matches!(change, ControlChange::PutOperators(_))) {
            self.store.barrier()?;
        }
        self.report_applied(done);
        failure.map_or(Ok(()), Err)
    }

    fn report_applied(&self, done: Vec<Done>) {
        let last = done.last().map(|done| done.log_id.index);
        for Done { log_id, applied, responder } in done {
            match &applied {
                Some(applied) => self.observer.applied(log_id.index, &applied.changes, &applied.effects),
                None => self.observer.applied(log_id.index, &[], &[]),
            }
            if let Some(responder) = responder {
                responder.send(OutcomeBytes(applied.map(|applied| encode_outcome(&applied.outcome))));
            }
        }
        if last.is_some() {
            self.shared.applied_index.send_replace(last);
        }
    }
}

struct Done {
    log_id: LogId,
    applied: Option<Applied>,
    responder: Option<ApplyResponder<TypeConfig>>,
}

fn apply_entry(current: &mut Current, entry: Entry) -> Result<Option<Applied>, ControlError> {
    let log_id = entry.log_id;
    let applied = match entry.payload {
        EntryPayload::Blank => None,
        EntryPayload::Normal(bytes) => {
            let command = decode_committed(&bytes.0)
                .map_err(|source| ControlError::UnknownCommand { index: log_id.index, source })?;
            let position = LogPosition { term: log_id.leader_id.term, index: log_id.index };
            Some(Arc::make_mut(&mut current.state).apply(position, &command))
        }
        EntryPayload::Membership(membership) => {
            current.membership = StoredMembership::new(Some(log_id), membership);
            None
        }
    };
    current.last = Some(log_id);
    Ok(applied)
}

/// Adds what an entry has changed to the rows that wait, and to the checksum.
fn note(index: u64, applied: Option<&Applied>, rows: &mut Rows, digests: &mut Digests) {
    for change in applied.iter().flat_map(|applied| &applied.changes) {
        let row = change_to_row(change);
        digests.row(&row.key, row.value.as_deref());
        rows.changed(change, row);
    }
    digests.applied(index);
    rows.applied(applied.is_some());
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let current = self.shared.lock();
        Ok((current.last, current.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let shared = Arc::clone(&self.shared);
        let _turn = shared.applying.lock().await;
        if let Some(fault) = shared.fault() {
            return Err(fault.clone().into());
        }
        let mut waiting = Vec::new();
        while let Some(entry) = entries.next().await {
            waiting.push(entry?);
            if waiting.len() == BATCH_ENTRIES {
                self.apply_or_halt(std::mem::take(&mut waiting))?;
            }
        }
        self.apply_or_halt(waiting)
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        SnapshotBuilder::new(Arc::clone(&self.shared), Arc::clone(&self.snapshots))
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let snapshot = snapshot.stored(meta).await?;
        self.install(snapshot).await.map_err(|error| self.shared.halt(error))
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<openraft::alias::SnapshotOf<TypeConfig, SnapshotData>>, io::Error> {
        Ok(self.get_snapshot_builder().await.latest())
    }
}
