//! Checks that the file of an open store stays near the size of its rows.

use kms_store::{Keyspace, SledStore, Store, StoreOptions, WriteBatch};

/// Multi-Region keys that exist at a time.
const KEYS: u64 = 3_000;

/// Returns the row of a key. Key IDs are random, so neighbours in the store were not written together.
fn row(key: u64) -> [u8; 8] {
    key.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes()
}

/// Writes what a node writes for a key: entries of the log, which go soon, and rows in several places. Deletes an older
/// key.
fn create_and_delete(store: &SledStore, key: u64) {
    let mut log = WriteBatch::new();
    log.put(key.to_be_bytes(), vec![1; 6_000]);
    log.remove(key.wrapping_sub(100).to_be_bytes());
    store.write(Keyspace::RaftLog, log).unwrap();
    for (keyspace, length) in [(Keyspace::Control, 3_700), (Keyspace::Regional, 600), (Keyspace::Node, 300)] {
        let mut rows = WriteBatch::new();
        rows.put(row(key), vec![2; length]);
        rows.remove(row(key.wrapping_sub(KEYS)));
        store.write(keyspace, rows).unwrap();
    }
    if key.is_multiple_of(2) {
        store.barrier().unwrap();
    }
}

/// Returns the largest size of the file while a third of the keys is replaced, as a multiple of the rows.
fn largest_file_per_rows(store: &SledStore) -> f64 {
    (0..KEYS).for_each(|key| create_and_delete(store, key));
    let mut largest = 0;
    for key in KEYS..KEYS + KEYS / 3 {
        create_and_delete(store, key);
        largest = largest.max(store.approximate_bytes());
    }
    let rows_bytes = store.rows_bytes();
    assert!((KEYS * 4_600..KEYS * 5_200).contains(&rows_bytes), "{rows_bytes}");
    largest as f64 / rows_bytes as f64
}

#[test]
fn the_file_stays_within_three_times_its_rows_while_keys_come_and_go() {
    let directory = tempfile::tempdir().unwrap();
    let factor = largest_file_per_rows(&SledStore::open(directory.path(), StoreOptions::default()).unwrap());
    assert!(factor <= 3.0, "{factor}");
}

#[test]
fn without_the_cleaner_the_same_writes_take_more() {
    let directory = tempfile::tempdir().unwrap();
    let store = SledStore::open_without_cleaner(directory.path(), StoreOptions::default()).unwrap();
    let factor = largest_file_per_rows(&store);
    assert!(factor > 3.0, "{factor}");
}

#[test]
fn the_counted_bytes_are_those_that_a_start_finds() {
    let directory = tempfile::tempdir().unwrap();
    let store = SledStore::open(directory.path(), StoreOptions::default()).unwrap();
    for (key, length) in [(1, 10), (2, 20_000), (3, 9_000), (1, 30_000), (2, 5), (4, 1 << 20), (5, 1 << 20)] {
        store.put_durably(Keyspace::Snapshot, &[key], &vec![key; length]).unwrap();
    }
    store.remove_range(Keyspace::Snapshot, &[3], None).unwrap();
    store.barrier().unwrap();
    let counted = store.rows_bytes();
    assert!((30_005..31_000).contains(&counted), "{counted}");
    drop(store);
    assert_eq!(SledStore::open(directory.path(), StoreOptions::default()).unwrap().rows_bytes(), counted);
}
