//! Drafts of the records of requests that change something. A draft is in the store before its change begins, and until the
//! log has the request's record. If the node ends or the log refuses that record, the log gets the draft in its place.
//!
//! ```text
//! key    "audited/draft/" ‖ event ID, 16 bytes
//! value  0 version, 1    1..9 the log's last sequence number, big endian    9..41 that record's hash    41.. the record
//! ```
//!
//! Version 0.6 ignores these rows, so they need no format level.

use futures::FutureExt as _;
use kms_audit::{
    AuditError, AuditLog, Filter, Head, LogFiles, LogState, Priority, Receipt, Record, RecordHash, Search, Uuid,
};
use kms_service::{Clock, PortFuture};
use kms_store::{Keyspace, Store, StoreError, WriteBatch, scan_prefix};
use parking_lot::{Condvar, Mutex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{io, mem};
use tokio::sync::oneshot;

const PREFIX: &[u8] = b"audited/draft/";
const VERSION: u8 = 1;
/// Most drafts that wait for the store. Further changes are refused, because the disk is too slow for them.
const WAITING_MAX: usize = 4_096;
/// Most drafts that are passed to the log at once, so that its queue has room for requests.
const LATE_AT_ONCE: usize = 2_048;
/// How long a removal waits to share the sync of a new draft. Also the pause before the log is tried again.
const PAUSE: Duration = Duration::from_millis(200);

/// The stored drafts, and the thread that writes their rows in the order of the calls.
#[derive(Debug)]
pub(super) struct Drafts {
    store: Arc<dyn Store>,
    log: Arc<AuditLog>,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    changed: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct State {
    /// Drafts whose record is yet to come, or is with the log's writer.
    open: BTreeSet<Uuid>,
    /// Drafts that the log must get.
    late: BTreeSet<Uuid>,
    /// Rows that are not written yet, and the requests that wait for them.
    batch: WriteBatch,
    waiting: Vec<oneshot::Sender<Result<(), AuditError>>>,
    is_closed: bool,
}

impl Drafts {
    /// Passes the drafts that an earlier run has left to the log, unless its `files` have their records. Starts the thread.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(super) fn open(
        store: Arc<dyn Store>,
        log: Arc<AuditLog>,
        files: LogFiles,
        clock: Arc<dyn Clock>,
    ) -> anyhow::Result<Arc<Self>> {
        let mut left = BTreeMap::new();
        for row in scan_prefix(store.as_ref(), Keyspace::Node, PREFIX) {
            let (key, value) = row?;
            let event_id = Uuid::from_slice(key.get(PREFIX.len()..).unwrap_or_default())?;
            left.insert(event_id, parse(&value).map(|(head, _)| head));
        }

        let mut state = State { late: left.keys().copied().collect(), ..State::default() };
        if let Some(oldest) = left.values().flatten().min()
            && let Err(error) = remove_recorded(&mut state, files, *oldest)
        {
            // A second record is better than none.
            tracing::warn!(%error, "the audit log cannot be searched, so an interrupted request may get a second record");
        }
        if !state.late.is_empty() {
            tracing::warn!(requests = state.late.len(), "recording requests that the end of the last run interrupted");
        }

        let drafts = Arc::new(Self {
            store,
            log,
            clock,
            state: state.into(),
            changed: Condvar::new(),
            thread: Mutex::new(None),
        });
        drafts.record_late();

        let running = Arc::clone(&drafts);
        *drafts.thread.lock() = Some(thread::Builder::new().name("audit-drafts".into()).spawn(move || running.run())?);
        Ok(drafts)
    }

    /// Stores a draft. The future ends when it is durable; dropping it only ends the wait.
    pub(super) fn keep(&self, draft: &Record) -> PortFuture<'static, Result<(), AuditError>> {
        let value = row_value(self.log.status().head, draft.body());
        let (reply, stored) = oneshot::channel();

        let mut state = self.state.lock();
        if state.is_closed || state.waiting.len() >= WAITING_MAX {
            let error = if state.is_closed { AuditError::Closed } else { AuditError::Busy };
            return Box::pin(std::future::ready(Err(error)));
        }
        state.open.insert(draft.event_id());
        state.batch.put(row_key(draft.event_id()), value);
        state.waiting.push(reply);
        self.changed.notify_one();

        Box::pin(stored.map(|stored| stored.unwrap_or(Err(AuditError::Closed))))
    }

    /// Processes the log's answer to a record. Its draft, if it has one, is then removed or takes its place.
    pub(super) fn settle(&self, event_id: Uuid, answer: &Result<Receipt, AuditError>) {
        let mut state = self.state.lock();
        if !state.open.remove(&event_id) {
            return;
        }

        let was_idle = state.is_idle();
        match answer {
            Ok(Receipt::Recorded(_)) => state.batch.remove(row_key(event_id)),
            Ok(Receipt::Unrecorded) | Err(_) => drop(state.late.insert(event_id)),
        }
        if was_idle {
            self.changed.notify_one();
        }
    }

    /// Removes a draft whose change has other records, or has not happened.
    pub(super) fn discard(&self, event_id: Uuid) {
        let mut state = self.state.lock();
        state.open.remove(&event_id);
        state.batch.remove(row_key(event_id));
        self.changed.notify_one();
    }

    /// Writes the waiting rows and ends the thread. Blocks.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_one();

        let thread = self.thread.lock().take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that stores drafts of audit records panicked");
        }
    }

    fn run(self: Arc<Self>) {
        loop {
            let mut state = self.state.lock();
            self.changed.wait_while(&mut state, |state| state.is_idle() && !state.is_closed);
            self.changed.wait_while_for(&mut state, |state| state.waiting.is_empty() && !state.is_closed, PAUSE);
            let batch = mem::take(&mut state.batch);
            let waiting = mem::take(&mut state.waiting);
            let is_closed = state.is_closed;
            drop(state);

            // The store reports its own failure.
            let stored = self.store_rows(batch).map_err(|_reported| AuditError::Device);
            for request in waiting {
                // Fails when the request has been given up.
                request.send(stored).unwrap_or_default();
            }

            if is_closed {
                return;
            }
            self.record_late();
        }
    }

    /// Makes rows durable. No draft depends on another one, so a crash may keep any of them.
    fn store_rows(&self, rows: WriteBatch) -> Result<(), StoreError> {
        if rows.is_empty() {
            return Ok(());
        }
        for row in rows.into_single_rows() {
            self.store.write(Keyspace::Node, row)?;
        }
        self.store.barrier()
    }

    /// Passes drafts to the log whose requests have no record, if the log can be written.
    fn record_late(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if state.late.is_empty() || self.log.status().state != LogState::Writing {
            return;
        }
        let due: Vec<Uuid> = std::iter::from_fn(|| state.late.pop_first()).take(LATE_AT_ONCE).collect();
        state.open.extend(&due);
        drop(state);

        for event_id in due {
            // After a failure of the store, the next start finds the row. A request whose row is not written yet has not
            // waited for it, and so has changed nothing.
            let Ok(Some(value)) = self.store.get(Keyspace::Node, &row_key(event_id)) else { continue };
            let Some(record) = parse(&value).and_then(|(_, body)| Record::late(event_id, body, self.clock.now()))
            else {
                tracing::error!(%event_id, "the draft of an audit record is damaged, and stays in the store");
                continue;
            };

            let drafts = Arc::clone(self);
            self.log.submit(record, Priority::Operator, Box::new(move |answer| drafts.settle(event_id, &answer)));
        }
    }
}

impl State {
    fn is_idle(&self) -> bool {
        self.batch.is_empty() && self.late.is_empty()
    }
}

/// Removes the drafts whose records are in the log. No such record precedes `oldest`.
fn remove_recorded(state: &mut State, files: LogFiles, oldest: Head) -> io::Result<()> {
    // The record may have been archived, or the log may be another one.
    let has_oldest = files.record(oldest.sequence)? == Some(oldest);
    let cursor = if has_oldest { files.position_after(oldest.sequence)? } else { None };
    let search = match cursor {
        Some(cursor) => Search::resume(files, Filter::default(), cursor)?,
        None => Search::new(files, Filter::default()),
    };

    for found in search {
        if let Ok(event_id) = found?.event.event_id.parse()
            && state.late.remove(&event_id)
        {
            state.batch.remove(row_key(event_id));
        }
        if state.late.is_empty() {
            break;
        }
    }
    Ok(())
}

fn row_key(event_id: Uuid) -> Vec<u8> {
    [PREFIX, event_id.as_bytes()].concat()
}

fn row_value(head: Head, body: &[u8]) -> Vec<u8> {
    [[VERSION].as_slice(), &head.sequence.to_be_bytes(), head.hash.as_bytes(), body].concat()
}

fn parse(value: &[u8]) -> Option<(Head, &[u8])> {
    let (sequence, rest) = value.strip_prefix(&[VERSION])?.split_first_chunk()?;
    let (hash, body) = rest.split_first_chunk()?;
    Some((Head { sequence: u64::from_be_bytes(*sequence), hash: RecordHash::from_bytes(*hash) }, body))
}

#[cfg(test)]
mod tests;
