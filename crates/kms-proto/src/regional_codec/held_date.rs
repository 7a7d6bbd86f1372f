//! The row of a held date. Its key has the whole date.

use super::{HELD_DATE_PREFIX, ROW, of_key, parse_key_id};
use crate::FormatError;
use kms_core::regional::KeyDate;
use kms_types::Timestamp;

/// The value of every such row: its version.
pub(super) const VALUE: &[u8] = &[1];
const KEY_ID_BYTES: usize = 36;

pub(super) fn key(date: &KeyDate) -> Vec<u8> {
    let KeyDate { key_id, material_id, at } = date;
    let mut key = of_key(HELD_DATE_PREFIX, key_id);
    key.extend(at.iter().flat_map(|at| at.millis().to_be_bytes()));
    key.extend(material_id.iter().flat_map(|id| id.as_bytes()));
    key
}

/// Parses the key of a row after its first byte.
pub(super) fn parse(key: &[u8]) -> Result<KeyDate, FormatError> {
    let (key_id, rest) = ROW.required(key.split_at_checked(KEY_ID_BYTES), "too short")?;
    let key_id = parse_key_id(key_id)?;
    let Some((at, material)) = rest.split_first_chunk() else {
        return Ok(KeyDate { key_id, material_id: None, at: None });
    };
    let material_id = if material.is_empty() { None } else { Some(ROW.material_id(material)?) };
    Ok(KeyDate { key_id, material_id, at: Some(Timestamp::from_millis(u64::from_be_bytes(*at))) })
}
