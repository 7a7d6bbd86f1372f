//! Key sets whose sealed boxes have rows of their own.

use super::samples::key_set;
use kms_core::control::KeySet;
use kms_proto::control_codec::{BOXES_PREFIX, are_boxes_of, joined_key_set, split_rows};

/// Returns for each row of boxes that changes whether it is written or removed.
fn changed_boxes(stored: &KeySet, new: Option<&KeySet>) -> Vec<bool> {
    let rows = split_rows(&stored.key_id, Some(stored), new).into_iter();
    rows.filter(|row| row.key[0] == BOXES_PREFIX).map(|row| row.value.is_some()).collect()
}

#[test]
fn the_rows_give_the_key_set_only_if_none_is_missing_or_repeated() {
    let set = key_set();
    let mut rows = split_rows(&set.key_id, None, Some(&set));
    let main = rows.pop().unwrap();
    assert!(rows.iter().all(|row| are_boxes_of(&row.key, &main.key)));
    let (main, boxes) = (main.value.unwrap(), Vec::from_iter(rows.into_iter().map(|row| row.value.unwrap())));
    assert_eq!(joined_key_set(&main, &boxes).unwrap(), set);
    joined_key_set(&main, &boxes[1..]).unwrap_err();
    joined_key_set(&main, &[&boxes[..], &boxes[..1]].concat()).unwrap_err();
}

#[test]
fn only_boxes_that_change_are_written() {
    let (all, mut fewer, mut resealed) = (key_set(), key_set(), key_set());
    fewer.materials.pop();
    resealed.materials[0].boxes.values_mut().next().unwrap().bytes.push(1);
    assert_eq!(changed_boxes(&all, Some(&KeySet { epoch: 8, ..key_set() })), [false; 0]);
    assert_eq!(changed_boxes(&fewer, Some(&all)), [true]);
    assert_eq!(changed_boxes(&all, Some(&resealed)), [true]);
    assert_eq!(changed_boxes(&all, Some(&fewer)), [false]);
    assert_eq!(changed_boxes(&all, None), [false; 3]);
}
