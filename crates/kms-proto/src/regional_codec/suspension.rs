//! The row of a held date. Its key has the whole date.

use super::{ROW, SUSPENSION_PREFIX, of_key, parse_key_id};
use crate::FormatError;
use kms_core::regional::ScheduledDestruction;
use kms_types::Timestamp;

/// The value of every such row: its version.
pub(super) const VALUE: &[u8] = &[1];
const KEY_ID_BYTES: usize = 36;

pub(super) fn key(date: &ScheduledDestruction) -> Vec<u8> {
    let ScheduledDestruction { key_id, material_id, at } = date;
    let mut key = of_key(SUSPENSION_PREFIX, key_id);
    key.extend(at.iter().flat_map(|at| at.millis().to_be_bytes()));
    key.extend(material_id.iter().flat_map(|id| id.as_bytes()));
    key
}

/// Parses the key of a row after its first byte.
pub(super) fn parse(key: &[u8]) -> Result<ScheduledDestruction, FormatError> {
    let (key_id, rest) = ROW.required(key.split_at_checked(KEY_ID_BYTES), "too short")?;
    let key_id = parse_key_id(key_id)?;
    let Some((at, material)) = rest.split_first_chunk() else {
        return Ok(ScheduledDestruction { key_id, material_id: None, at: None });
    };
    let material_id = if material.is_empty() { None } else { Some(ROW.material_id(material)?) };
    Ok(ScheduledDestruction { key_id, material_id, at: Some(Timestamp::from_millis(u64::from_be_bytes(*at))) })
}
