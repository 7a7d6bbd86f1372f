//! Recognises a record that another Region sends again because it has got no answer (`other_logs.rs`).

use kms_audit::{AuditError, Filter, LogFiles, PASSED_ON_OPERATIONS, Search, Uuid};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;

/// Most IDs that are remembered.
const IDS_MAX: usize = 4_096;
/// Records at the end of the log that a start searches. An answer that a crash has prevented was for one of the last.
const SEARCHED_RECORDS: u64 = 10_000;

/// The IDs of the last records from other Regions, newest first.
#[derive(Debug, Default)]
pub(crate) struct Received(Mutex<VecDeque<Uuid>>);

impl Received {
    /// Finds the IDs at the end of a log, whose last record has the sequence number `last`.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub(super) fn in_log(files: &LogFiles, last: u64) -> io::Result<Self> {
        let start = files.position_after(last.saturating_sub(SEARCHED_RECORDS))?;

        let mut events = Vec::new();
        for operation in PASSED_ON_OPERATIONS {
            let filter = Filter { operation: Some(operation.to_owned()), ..Filter::default() };
            let search = match start {
                Some(cursor) => Search::resume(files.clone(), filter, cursor)?,
                None => Search::new(files.clone(), filter),
            };
            for found in search {
                let event = found?.event;
                events.extend(event.event_id.parse().map(|event_id: Uuid| (event.head.sequence, event_id)));
            }
        }

        events.sort_unstable();
        Ok(Self(Mutex::new(events.into_iter().rev().take(IDS_MAX).map(|(_, event_id)| event_id).collect())))
    }

    /// Calls `record`, unless a record with this ID has arrived before.
    pub(crate) async fn once<Recorded>(
        &self,
        event_id: Uuid,
        record: impl FnOnce() -> Recorded,
    ) -> Result<(), AuditError>
    where
        Recorded: Future<Output = Result<(), AuditError>>,
    {
        {
            let mut known = self.0.lock();
            if known.contains(&event_id) {
                return Ok(());
            }
            known.push_front(event_id);
            known.truncate(IDS_MAX);
        }
        record().await.inspect_err(|_| self.0.lock().retain(|known| *known != event_id))
    }
}
