//! The latest pauses between two revisions of the directory, as this member has applied them.
//!
//! A backup with a revision inside a pause has changes that the control log has lost. The present revision does not show that
//! once a caller has changed the directory again.
//!
//! The row has the times before and after each pause, oldest first: milliseconds, 8 bytes big endian.

use kms_core::control::identity::Revision;
use kms_store::{Keyspace, Store, StoreError, WriteBatch};
use std::time::Duration;

const PAUSES_KEY: &[u8] = b"directory/pauses";
const PAUSE_BYTES: usize = 16;
const PAUSES_MAX: usize = 256;
/// No snapshot is taken and put back in less time. So a burst of changes does not push the longer pauses out.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Records that no revision lies between these two.
pub(super) fn note(store: &dyn Store, before: Revision, after: Revision) -> Result<(), StoreError> {
    if after.at < before.at.plus(PAUSE_MIN) {
        return Ok(());
    }

    let mut row = store.get(Keyspace::Node, PAUSES_KEY)?.unwrap_or_default();
    row.extend(before.at.millis().to_be_bytes());
    row.extend(after.at.millis().to_be_bytes());
    row.drain(..row.len().saturating_sub(PAUSES_MAX * PAUSE_BYTES));
    write(store, row)
}

/// Forgets all pauses, because the state is replaced by one that may have another history.
pub(super) fn forget(store: &dyn Store) -> Result<(), StoreError> {
    if store.get(Keyspace::Node, PAUSES_KEY)?.is_none() {
        return Ok(());
    }
    write(store, Vec::new())
}

/// Returns whether a revision lies inside a pause.
pub(super) fn contain(store: &dyn Store, revision: Revision) -> Result<bool, StoreError> {
    let row = store.get(Keyspace::Node, PAUSES_KEY)?.unwrap_or_default();
    let (times, _) = row.as_chunks::<8>();
    let (pauses, _) = times.as_chunks::<2>();

    let at = revision.at.millis().to_be_bytes();
    Ok(pauses.iter().any(|[before, after]| *before < at && at < *after))
}

fn write(store: &dyn Store, row: Vec<u8>) -> Result<(), StoreError> {
    let mut batch = WriteBatch::new();
    batch.put(PAUSES_KEY, row);
    store.write(Keyspace::Node, batch)
}
