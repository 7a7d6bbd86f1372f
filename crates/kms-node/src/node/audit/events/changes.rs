//! Records of the changes of shared properties that this Region has proposed, from the journal of the control state.
//!
//! Each request for a change has a record too, but a request that ended without an answer does not know the index of
//! its change. These records have it, so reconciliation requires them. A checkpoint guarantees them up to the index
//! that it names.

use super::Events;
use futures::future::join_all;
use kms_audit::{APPLY_CONTROL_CHANGE, AuditError, Found, ServiceEvent};
use kms_core::control::JournalEntry;
use kms_store::{Keyspace, Store};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::task::spawn_blocking;

/// Row with the index of the last recorded change of this Region, 8 bytes, big endian.
const RECORDED_KEY: &[u8] = b"audited/control";
/// Records between two updates of the row: after a crash, up to this many are searched for in the log.
const NOTED_AFTER: usize = 100;

/// How far this Region's changes are recorded: everything up to this index of the control log.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordedTo(Arc<AtomicU64>);

impl RecordedTo {
    pub(crate) fn index(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }
}

/// Records changes in the order of the control log.
#[derive(Debug)]
pub(super) struct Changes {
    recorded_to: RecordedTo,
    /// Whether the log may have more records than the row shows: after a start, and after a record with unknown
    /// outcome.
    ask_log: bool,
    /// How often the control state had gone back at the last poll.
    rewinds: usize,
}

impl Changes {
    /// # Errors
    /// Fails when the row is damaged.
    pub(super) fn new(store: &dyn Store, recorded_to: RecordedTo) -> anyhow::Result<Self> {
        if let Some(row) = store.get(Keyspace::Node, RECORDED_KEY)? {
            let index = row.try_into().map_err(|_row| anyhow::anyhow!("the row of recorded changes is damaged"))?;
            recorded_to.0.store(u64::from_be_bytes(index), Ordering::Release);
        }
        Ok(Self { recorded_to, ask_log: true, rewinds: 0 })
    }
}

impl Events {
    /// Records the changes that were applied since the last poll.
    ///
    /// # Errors
    /// Fails when a record or the row cannot be written. The next poll continues there.
    pub(super) async fn record_changes(&self, changes: &mut Changes) -> anyhow::Result<()> {
        // Read before the state, which then holds everything up to here.
        let (rewinds, applied) = (self.parts.control.rewinds(), self.parts.control.applied_index());
        if rewinds != changes.rewinds || applied < changes.recorded_to.index() {
            // The leader's log uses indexes again, also for the revocations that this Region has returned to it.
            self.search_all().await?;
            self.note(0).await?;
            changes.recorded_to.0.store(0, Ordering::Release);
            (changes.rewinds, changes.ask_log) = (rewinds, true);
        }
        let own = self.own_changes_after(changes.recorded_to.index());
        let known = if changes.ask_log && !own.is_empty() { self.recorded_changes().await? } else { BTreeSet::new() };
        changes.ask_log = true;
        for some in own.chunks(NOTED_AFTER) {
            // The records share a sync. One sync for each would not keep up with concurrent changes.
            let recorded = join_all(some.iter().map(|entry| self.record_change(entry, &known))).await;
            recorded.into_iter().collect::<Result<(), _>>()?;
            if let Some(last) = some.last() {
                self.note(last.index).await?;
                changes.recorded_to.0.fetch_max(last.index, Ordering::AcqRel);
            }
        }
        changes.recorded_to.0.fetch_max(applied, Ordering::AcqRel);
        changes.ask_log = false;
        Ok(())
    }

    /// Copies this Region's changes out of the journal. Holding the state during a sync would make each further change
    /// copy all of it.
    fn own_changes_after(&self, index: u64) -> Vec<Arc<JournalEntry>> {
        let (state, region) = (self.parts.control.state(), self.parts.service.region());
        state.journal_after(index).filter(|entry| entry.region == *region).cloned().collect()
    }

    async fn record_change(&self, entry: &JournalEntry, known: &BTreeSet<(String, String)>) -> Result<(), AuditError> {
        let event = ServiceEvent::ApplyControlChange { change: entry.change.as_str() };
        let event_id = self.parts.audit.event_id(&event, &[&entry.index.to_be_bytes()]);
        if known.contains(&(event_id.to_string(), entry.change.as_str().to_owned())) {
            return Ok(());
        }
        self.parts.audit.record_event(event_id, event, Some(entry.index)).await
    }

    /// Returns the ID and the kind of each change record, because a lost change can have the index of a later one. Another
    /// thread reads the log, which can be long.
    async fn recorded_changes(&self) -> anyhow::Result<BTreeSet<(String, String)>> {
        let begin = self.settled.search(self.parts.audit.files()?, APPLY_CONTROL_CHANGE);
        let identify = |found: Found| -> anyhow::Result<_> {
            let record: serde_json::Value = serde_json::from_str(&found.text)?;
            Ok((found.event.event_id, record["serviceEventDetails"]["change"].as_str().unwrap_or_default().to_owned()))
        };
        let search = move || begin()?.map(|found| identify(found?)).collect();
        spawn_blocking(search).await?
    }

    async fn note(&self, index: u64) -> anyhow::Result<()> {
        let store = Arc::clone(&self.store);
        let noted = spawn_blocking(move || store.put_durably(Keyspace::Node, RECORDED_KEY, &index.to_be_bytes()));
        Ok(noted.await??)
    }
}
