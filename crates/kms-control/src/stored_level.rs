//! Tells whether a store has data from below the floor, before a node starts on it.
//!
//! The level alone does not show that. A new disk passes through every level while it replays the log, and its node may be killed
//! at any of them. So a store on which this version has started last is never an old one.

use crate::log_store::decode_entry;
use crate::{ControlError, marker};
use kms_core::control::identity::IdentityBody;
use kms_core::control::{ControlBody, ControlState, FormatLevel};
use kms_proto::control_codec::{FORMAT_LEVEL_PREFIX, REGION_PREFIX, decode_committed, row_to_change};
use kms_store::{Keyspace, Store, scan_prefix};
use openraft::EntryPayload;

/// Returns the format level of a store that an earlier version has left below the floor; `None` for any other store. Writes nothing.
///
/// # Errors
/// [`ControlError`] when the store fails, or its rows cannot be read.
pub fn level_to_migrate(store: &dyn Store) -> Result<Option<FormatLevel>, ControlError> {
    if marker::is_of_this_version(store)? {
        return Ok(None);
    }

    let mut state = ControlState::default();
    for prefix in [FORMAT_LEVEL_PREFIX, REGION_PREFIX] {
        for row in scan_prefix(store, Keyspace::Control, &[prefix]) {
            let (key, value) = row?;
            state.absorb(&row_to_change(&key, &value).map_err(ControlError::row("row of the control state"))?);
        }
    }

    if !state.needs_migration() || log_reaches_floor(store)? {
        return Ok(None);
    }
    Ok(Some(state.format_level()))
}

/// Returns whether the log has an entry that raises the level to the floor. A node may have ended before it applied that.
fn log_reaches_floor(store: &dyn Store) -> Result<bool, ControlError> {
    for row in scan_prefix(store, Keyspace::RaftLog, &[]) {
        let EntryPayload::Normal(command) = decode_entry(&row?.1)?.payload else { continue };
        // The node reports an entry that it cannot read when it applies it.
        let Ok(command) = decode_committed(&command.0) else { continue };

        if let ControlBody::RaiseFormat(level) | ControlBody::Identity(IdentityBody::Begin(level)) = command.body
            && level >= FormatLevel::FLOOR
        {
            return Ok(true);
        }
    }
    Ok(false)
}
