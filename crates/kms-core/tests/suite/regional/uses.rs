//! The last use of keys, and the counts for quotas.

use super::*;
use kms_core::regional::{LastUse, RegionalLoader};

fn used(n: u8, millis: u64) -> (KeyId, LastUse) {
    let operation = KmsOperation::Decrypt;
    (key(n), LastUse { operation, at: at(millis), request_id: u128::from(millis).to_be_bytes() })
}

fn last_use(region: &Region, n: u8) -> Option<u64> {
    region.state.last_use(&key(n)).map(|u| u.at.millis())
}

#[test]
fn the_latest_use_is_kept_in_a_row_of_its_own() {
    let mut region = Region::with_keys(2);
    region.now = 50;
    let (_, changes) = region.apply(RegionalBody::RecordUse(vec![used(1, 20), used(2, 5), used(1, 30), used(1, 25)]));
    let expected =
        [used(1, 30), used(2, 5)].map(|(key_id, last_use)| RegionalChange::PutLastUse(key_id, last_use.into()));
    assert_eq!(changes, expected);
    let (_, changes) = region.apply(RegionalBody::RecordUse(vec![used(1, 29), used(1, 30)]));
    assert_eq!(changes, []);
    assert_eq!((last_use(&region, 1), last_use(&region, 2)), (Some(30), Some(5)));
}

#[test]
fn a_use_recorded_by_a_clock_that_was_ahead_is_replaced() {
    let mut region = Region::with_keys(1);
    region.does(RegionalBody::RecordUse(vec![used(1, 900)]));
    region.now = 50;
    region.does(RegionalBody::RecordUse(vec![used(1, 49)]));
    assert_eq!(last_use(&region, 1), Some(49));
}

#[test]
fn uses_of_unknown_keys_are_skipped() {
    let mut region = Region::with_keys(1);
    region.does(RegionalBody::RecordUse(vec![used(7, 1), used(1, 2)]));
    assert_eq!((last_use(&region, 7), last_use(&region, 1)), (None, Some(2)));
}

#[test]
fn the_last_use_is_deleted_with_its_key() {
    let mut region = Region::with_keys(1);
    region.does(RegionalBody::RecordUse(vec![used(1, 2)]));
    region.does(delete_at(key(1), Some(10)));
    region.now = 10;
    let (_, changes) = region.apply(RegionalBody::DestroyKey(key(1)));
    assert!(changes.contains(&RegionalChange::DeleteLastUse(key(1))));
    assert_eq!(last_use(&region, 1), None);
    assert_eq!(region.state.key_count_of(&account()), 0);
}

#[test]
fn a_last_use_is_restored_from_its_row() {
    let mut region = Region::with_keys(1);
    region.does(RegionalBody::RecordUse(vec![used(1, 2)]));
    let mut restored = RegionalState::default();
    region.state.rows().for_each(|row| restored.absorb(&row));
    assert_eq!(restored, region.state);
}

#[test]
fn keys_are_counted_by_account() {
    let mut region = Region::with_keys(2);
    let RegionalBody::CreateKey(body) = create(3) else { unreachable!() };
    region.does(RegionalBody::CreateKey(Box::new(CreateKey { account: stranger(), ..*body })));
    region.does(RegionalBody::DisableKey(key(1)));
    assert_eq!((region.state.key_count_of(&account()), region.state.key_count_of(&stranger())), (2, 1));
    assert_eq!(region.state.key_count(), 3);
}

#[test]
fn a_change_of_a_key_keeps_its_last_use() {
    let mut region = Region::with_keys(1);
    region.does(RegionalBody::RecordUse(vec![used(1, 2)]));
    region.does(delete_at(key(1), Some(10)));
    assert_eq!(last_use(&region, 1), Some(2));
}

#[test]
fn a_stored_use_without_its_key_is_damage() {
    let mut region = Region::with_keys(1);
    let (key_id, last_use) = used(7, 1);
    region.state.absorb(&RegionalChange::PutLastUse(key_id, last_use.into()));
    assert_eq!(region.state.check_invariants(), Err("a last use has no key"));
}

fn loaded(rows: impl Iterator<Item = RegionalChange>) -> RegionalState {
    let mut loader = RegionalLoader::default();
    rows.for_each(|row| loader.add(row));
    loader.finish()
}

#[test]
fn the_loader_gives_each_last_use_to_its_key() {
    let mut region = Region::with_keys(5);
    region.does(RegionalBody::RecordUse(vec![used(2, 20), used(3, 30), used(5, 50)]));
    assert_eq!(loaded(region.state.rows()), region.state);
}

#[test]
fn the_loader_finds_a_use_without_its_key_before_between_and_after_the_keys() {
    let mut region = Region::with_keys(3);
    region.does(RegionalBody::RecordUse(vec![used(1, 10), used(2, 20), used(3, 30)]));
    for lost in 1..=3 {
        let is_lost =
            |row: &RegionalChange| matches!(row, RegionalChange::PutKey(record) if record.key_id == key(lost));
        let state = loaded(region.state.rows().filter(|row| !is_lost(row)));
        assert_eq!(state.check_invariants(), Err("a last use has no key"), "{lost}");
    }
}
