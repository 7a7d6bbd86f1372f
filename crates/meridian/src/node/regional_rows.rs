//! Loads the regional state from the store when a node starts.

use crate::exit::Failure;
use kms_core::regional::{RegionalLoader, RegionalState};
use kms_proto::regional_codec::{STATE_PREFIXES, row_to_change};
use kms_store::{Keyspace, Row, Store, StoreError, scan_prefix};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// Rows that the reading thread passes on at once.
const PART_ROWS: usize = 512;
/// Parts that it may read ahead.
const PARTS_AHEAD: usize = 4;

/// Loads every row but the wrapped material. Reading takes about as long as decoding, so another thread reads.
///
/// # Errors
/// Fails when a row cannot be read, or the rows contradict each other.
pub(super) fn load(store: &dyn Store) -> anyhow::Result<RegionalState> {
    let mut loader = RegionalLoader::default();
    thread::scope(|scope| {
        let (sender, parts) = sync_channel(PARTS_AHEAD);
        thread::Builder::new().name("regional-reader".into()).spawn_scoped(scope, move || read(store, &sender))?;
        for part in parts {
            for (key, value) in &part? {
                loader.add(row_to_change(key, value)?);
            }
        }
        anyhow::Ok(())
    })?;
    let state = loader.finish();
    state.check_invariants().map_err(|broken| Failure::damaged(format!("the regional state is damaged: {broken}")))?;
    Ok(state)
}

/// Sends the rows in parts, until they end or the receiver has failed.
fn read(store: &dyn Store, parts: &SyncSender<Result<Vec<Row>, StoreError>>) {
    let mut rows =
        STATE_PREFIXES.iter().flat_map(|prefix| scan_prefix(store, Keyspace::Regional, &[*prefix])).peekable();
    while rows.peek().is_some() && parts.send(rows.by_ref().take(PART_ROWS).collect()).is_ok() {}
}
