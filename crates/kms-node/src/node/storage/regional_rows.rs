//! Loads the regional state from the store when a node starts.

use super::revoked_grants;
use crate::error::NodeError;
use anyhow::Context as _;
use kms_core::regional::{RegionalChange, RegionalLoader, RegionalState};
use kms_proto::regional_codec::{KEY_PREFIX, LAST_USE_PREFIX, REMOVAL_PREFIX, STATE_PREFIXES, row_to_change};
use kms_store::{Keyspace, Store, scan_range};
use std::num::NonZero;
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread;

/// Most threads that read and decode rows. More would wait for the one that builds the state.
const READERS_MAX: usize = 4;

/// Loads every row but the wrapped material and the tombstones of grants.
///
/// # Errors
/// Fails when a row cannot be read, or the rows contradict each other.
pub(crate) fn load(store: &dyn Store) -> anyhow::Result<RegionalState> {
    let readers = thread::available_parallelism().map_or(1, NonZero::get).min(READERS_MAX);
    let (parts, mut loader) = (parts(), RegionalLoader::default());
    thread::scope(|scope| {
        let mut receivers = Vec::new();
        for first in 0..readers {
            let (sender, receiver) = sync_channel(1);
            let mut own = parts.iter().skip(first).step_by(readers);
            // Sending fails after an error in another part.
            let read_own = move || own.all(|part| sender.send(read(store, part)).is_ok());
            thread::Builder::new().name("regional-reader".into()).spawn_scoped(scope, read_own)?;
            receivers.push(receiver);
        }
        for receiver in receivers.iter().cycle().take(parts.len()) {
            receiver.recv().context("a reader of the store has ended")??.into_iter().for_each(|row| loader.add(row));
        }
        anyhow::Ok(())
    })?;
    let state = loader.finish();
    state
        .check_invariants()
        .map_err(|broken| NodeError::damaged(format!("the regional state is damaged: {broken}")))?;
    Ok(state)
}

/// Divides the rows into ranges, in their order. Rows that every key has are divided by the first two digits of its ID.
fn parts() -> Vec<Range<Vec<u8>>> {
    let mut parts = Vec::new();
    for prefix in STATE_PREFIXES {
        let mut start = vec![prefix];
        if [KEY_PREFIX, LAST_USE_PREFIX].contains(&prefix) {
            for digits in 1..=u8::MAX {
                let end = [&[prefix], hex::encode([digits]).as_bytes()].concat();
                parts.push(std::mem::replace(&mut start, end.clone())..end);
            }
        }
        if prefix == REMOVAL_PREFIX {
            let skipped = revoked_grants::rows();
            parts.push(std::mem::replace(&mut start, skipped.end)..skipped.start);
        }
        parts.push(start..vec![prefix + 1]);
    }
    parts
}

fn read(store: &dyn Store, part: &Range<Vec<u8>>) -> anyhow::Result<Vec<RegionalChange>> {
    let (mut rows, mut policy) = (Vec::new(), Arc::<str>::default());
    for row in scan_range(store, Keyspace::Regional, part.start.clone(), Some(part.end.clone())) {
        let (key, value) = row?;
        let mut row = row_to_change(&key, &value)?;
        // The loader would free the repeated text too, but that is slow on another thread and fragments the heap.
        if let RegionalChange::PutKey(record) = &mut row {
            if record.policy == policy {
                Arc::make_mut(record).policy = Arc::clone(&policy);
            } else {
                policy = Arc::clone(&record.policy);
            }
        }
        rows.push(row);
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_cover_each_kind_of_row_once_and_in_order() {
        let mut joined: Vec<Range<Vec<u8>>> = Vec::new();
        let mut parts = parts();
        let skipped = parts.iter().position(|part| part.start == revoked_grants::rows().end).unwrap();
        parts.insert(skipped, revoked_grants::rows());
        for part in parts {
            assert!(part.start < part.end, "{part:?}");
            match joined.last_mut() {
                Some(last) if last.end == part.start && part.start.len() > 1 => last.end = part.end,
                Some(_) | None => joined.push(part),
            }
        }
        assert_eq!(joined, STATE_PREFIXES.map(|prefix| vec![prefix]..vec![prefix + 1]));
    }
}
