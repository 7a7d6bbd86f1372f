//! Reading the state from its rows or from a snapshot, and replacing the rows with a snapshot's.

use super::rows::{Rows, put_position};
use super::{APPLIED, Current, Digests, FIRST_STATE_KEY, MEMBERSHIP, Shared};
use crate::ControlError;
use crate::log_store::decode;
use crate::snapshot::{SnapshotStore, StoredSnapshot};
use crate::types::StoredMembership;
use crate::wire;
use kms_core::control::{ControlChange, ControlState};
use kms_proto::control_codec::{BOXES_PREFIX, are_boxes_of, change_to_row, joined_key_set, row_to_change};
use kms_proto::peer::v1 as pb;
use kms_store::{Keyspace, Store, WriteBatch, scan_prefix, scan_range};
use std::sync::Arc;

/// Rows written with one batch while a snapshot is installed.
const BATCH_ROWS: usize = 512;

/// Reads the whole stored state with its checksum.
pub(super) fn load(store: &dyn Store, rows: &mut Rows) -> Result<(Current, Digests), ControlError> {
    let (mut state, mut digests) = (ControlState::default(), Digests::default());
    // Key sets and their boxes have the same order.
    let mut all_boxes = scan_prefix(store, Keyspace::Control, &[BOXES_PREFIX]).peekable();
    for row in scan_range(store, Keyspace::Control, vec![FIRST_STATE_KEY], None) {
        let (key, value) = row?;
        let own = || all_boxes.next_if(|next| next.as_ref().map_or(true, |(boxes, _)| are_boxes_of(boxes, &key)));
        let boxes: Vec<_> = std::iter::from_fn(own).map(|row| row.map(|(_, value)| value)).collect::<Result<_, _>>()?;
        let change = if boxes.is_empty() {
            decode_row(&key, &value)?
        } else {
            let set = Arc::new(joined_key_set(&value, &boxes).map_err(ControlError::row("key set"))?);
            rows.loaded_split(&set);
            ControlChange::PutKeySet(set)
        };
        absorb(&change, &mut state, &mut digests);
    }
    let last = store.get(Keyspace::Control, APPLIED)?.map(|bytes| decode::<pb::LogId>(&bytes)).transpose()?;
    let membership = match store.get(Keyspace::Control, MEMBERSHIP)? {
        Some(bytes) => wire::stored_membership_from_pb(decode(&bytes)?).map_err(ControlError::row("membership"))?,
        None => StoredMembership::default(),
    };
    let last = last.map(wire::log_id_from_pb);
    if let Some(last) = &last {
        digests.applied(last.index);
    }
    Ok((Current { state: Arc::new(state), last, membership }, digests))
}

/// Reads a snapshot's state with its checksum.
///
/// # Errors
/// [`ControlError`] when the store fails, or the snapshot is damaged or of a later version.
pub(super) fn read(snapshot: &StoredSnapshot) -> Result<(Current, Digests), ControlError> {
    let (mut state, mut digests) = (ControlState::default(), Digests::default());
    snapshot.for_each_row(|key, value| {
        if key.first().is_none_or(|first| *first < FIRST_STATE_KEY) {
            return Err(ControlError::DamagedSnapshot("it holds a row that is not the state's"));
        }
        decode_row(key, value).map(|change| absorb(&change, &mut state, &mut digests))
    })?;
    state.check_invariants().map_err(|(key_id, problem)| ControlError::Invariant { key_id, problem })?;
    let (last, membership) = (snapshot.meta.last_log_id, snapshot.meta.last_membership.clone());
    if let Some(last) = &last {
        digests.applied(last.index);
    }
    Ok((Current { state: Arc::new(state), last, membership }, digests))
}

/// Reads a snapshot's state, off the async threads.
///
/// # Errors
/// As [`read`].
pub(crate) async fn state_in(snapshot: &Arc<StoredSnapshot>) -> Result<Arc<ControlState>, ControlError> {
    let snapshot = Arc::clone(snapshot);
    let state = tokio::task::spawn_blocking(move || Ok(read(&snapshot)?.0.state)).await;
    state.unwrap_or_else(|_panicked| Err(ControlError::Raft("reading a snapshot panicked".into())))
}

fn decode_row(key: &[u8], value: &[u8]) -> Result<ControlChange, ControlError> {
    row_to_change(key, value).map_err(ControlError::row("row of the control state"))
}

/// Adds a row to the state and to its checksum.
fn absorb(change: &ControlChange, state: &mut ControlState, digests: &mut Digests) {
    state.absorb(change);
    // Encoded again, so that rows written by different versions have the same checksum.
    let row = change_to_row(change);
    digests.row(&row.key, row.value.as_deref());
}

/// Records durably that a snapshot replaces the state. The snapshot must be readable, because each start from then on
/// replaces the rows until that is done.
///
/// # Errors
/// [`ControlError`] when the store fails.
pub(super) fn begin_replacing(
    shared: &Shared,
    snapshots: &SnapshotStore,
    snapshot: &Arc<StoredSnapshot>,
) -> Result<(), ControlError> {
    *shared.rows() = Rows::default();
    snapshots.adopt(Arc::clone(snapshot));
    snapshots.note_installing(Some(snapshot))
}

/// Replaces the rows of the state with a snapshot's. Its chunks go with the next `clear` after its last reader.
///
/// # Errors
/// [`ControlError`] when the store fails.
pub(super) fn replace_rows(
    store: &dyn Store,
    snapshots: &SnapshotStore,
    snapshot: &StoredSnapshot,
) -> Result<(), ControlError> {
    store.remove_range(Keyspace::Control, &[], None)?;
    let mut batch = WriteBatch::new();
    snapshot.for_each_row(|key, value| {
        batch.put(key, value);
        if batch.len() >= BATCH_ROWS {
            store.write(Keyspace::Control, std::mem::take(&mut batch))?;
        }
        Ok(())
    })?;
    let position = Current {
        state: Arc::default(),
        last: snapshot.meta.last_log_id,
        membership: snapshot.meta.last_membership.clone(),
    };
    put_position(&mut batch, &position);
    store.write_durably(Keyspace::Control, batch)?;
    snapshots.note_installing(None)?;
    snapshots.record_taken(&snapshot.meta)
}
