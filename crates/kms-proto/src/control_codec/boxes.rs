//! Stores a key set as one row without its sealed boxes, and one row with the boxes of each material version.
//!
//! Boxes are most of a key set and rarely change. Snapshots and checksums use the whole key set as one row.

use super::{key_set, key_set_key, parts};
use crate::format::{Format, Row};
use crate::{FormatError, state::v1 as pb};
use kms_core::control::{KeySet, MaterialVersion};
use kms_types::KeyId;
use prost::Message;
use std::collections::BTreeMap;

/// First byte of the row with the boxes of a material version. Needs format level 9.
pub const BOXES_PREFIX: u8 = 0x03;

const F: Format = Format("sealed boxes");

/// Returns the rows that change a key set from `stored` to `new`. `stored` is `None` unless its boxes have rows.
#[must_use]
pub fn split_rows(key_id: &KeyId, stored: Option<&KeySet>, new: Option<&KeySet>) -> Vec<Row> {
    let (before, after) = (sealed_versions(stored), sealed_versions(new));
    let row = |id: &[u8], value| Row { key: [&[BOXES_PREFIX][..], key_id.as_bytes(), id].concat(), value };
    let removed = before.keys().filter(|id| !after.contains_key(*id)).map(|id| row(id, None));
    let changed = after.iter().filter(|(id, version)| before.get(*id).is_none_or(|old| old.boxes != version.boxes));
    let changed = changed.map(|(id, version)| {
        let boxes = parts::region_boxes(&version.boxes);
        row(id, Some(pb::MaterialVersion { material_id: id.to_vec(), boxes, ..Default::default() }.encode_to_vec()))
    });
    let without_boxes = new.map(|set| {
        let mut message = key_set::message(set);
        message.materials.iter_mut().for_each(|version| version.boxes.clear());
        message.encode_to_vec()
    });
    removed.chain(changed).chain([Row { key: key_set_key(key_id), value: without_boxes }]).collect()
}

/// Returns whether the row with the key `boxes` belongs to the key set in the row with the key `set`.
#[must_use]
pub fn are_boxes_of(boxes: &[u8], set: &[u8]) -> bool {
    matches!(set, [super::KEY_SET_PREFIX, key_id @ ..] if boxes.get(1..).is_some_and(|it| it.starts_with(key_id)))
}

/// Decodes a key set from the values of the rows that [`split_rows`] has written.
///
/// # Errors
/// [`FormatError`] when a value is damaged, a row is missing, or boxes belong to no version.
pub fn joined_key_set(value: &[u8], boxes: &[Vec<u8>]) -> Result<KeySet, FormatError> {
    let mut message: pb::KeySet = F.message(value)?;
    for row in boxes {
        let pb::MaterialVersion { material_id, boxes, .. } = F.message(row)?;
        let version = message.materials.iter_mut().find(|it| it.material_id == material_id && it.boxes.is_empty());
        F.required(version, "their material version")?.boxes = boxes;
    }
    let set = key_set::parse(message)?;
    key_set::check(&set)?;
    Ok(set)
}

fn sealed_versions(set: Option<&KeySet>) -> BTreeMap<&[u8], &MaterialVersion> {
    let versions = set.into_iter().flat_map(|set| &set.materials).filter(|version| !version.boxes.is_empty());
    versions.map(|version| (&version.material_id.as_bytes()[..], version)).collect()
}
