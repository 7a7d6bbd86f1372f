//! Converts states to stored bytes and back with the real codec.

use kms_core::control::{ControlChange, ControlState};
use kms_core::regional::{RegionalLoader, RegionalState};
use kms_proto::control_codec::Row;
use kms_proto::{control_codec, regional_codec};
use std::collections::BTreeMap;

/// Rows by key, as in a store.
pub type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// Applies an encoded change.
pub fn write(rows: &mut Rows, row: Row) {
    match row.value {
        Some(value) => drop(rows.insert(row.key, value)),
        None => drop(rows.remove(&row.key)),
    }
}

/// Returns every row of a control state, encoded.
#[must_use]
pub fn of_control(state: &ControlState) -> Rows {
    encode(state.rows().map(|change| control_codec::change_to_row(&change)))
}

/// Returns every row of a regional state except wrapped material, encoded.
#[must_use]
pub fn of_regional(state: &RegionalState) -> Rows {
    encode(state.rows().map(|change| regional_codec::change_to_row(&change)))
}

fn encode(rows: impl Iterator<Item = Row>) -> Rows {
    rows.map(|row| (row.key, row.value.unwrap())).collect()
}

/// Loads a control state from its rows.
#[must_use]
pub fn load_control(rows: &Rows) -> ControlState {
    let mut state = ControlState::default();
    for (key, value) in rows {
        let change: ControlChange = control_codec::row_to_change(key, value).unwrap();
        state.absorb(&change);
    }
    state
}

/// Loads a regional state from its rows.
#[must_use]
pub fn load_regional(rows: &Rows) -> RegionalState {
    let mut loader = RegionalLoader::default();
    for (key, value) in rows {
        loader.add(regional_codec::row_to_change(key, value).unwrap());
    }
    loader.finish()
}
