//! Checks that the file of an open store stays near the size of its rows.
#![expect(clippy::unwrap_used, reason = "a failed step of a test is its result")]

use kms_store::{Keyspace, SledStore, Store, StoreOptions, WriteBatch};

/// Multi-Region keys that exist at a time.
const KEYS: u64 = 3_000;

/// Returns the row of a key. Key IDs are random, so neighbours in the store were not written together.
fn row(key: u64) -> [u8; 8] {
    key.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes()
}

/// Writes what a node writes for a key: entries of the log, which go soon, and a row that grows. Deletes an older key.
fn create_and_delete(store: &SledStore, key: u64) {
    for step in 1..=2 {
        let (mut log, mut control) = (WriteBatch::new(), WriteBatch::new());
        log.put((key * 2 + step).to_be_bytes(), vec![1; 1_000]);
        log.remove((key * 2 + step).wrapping_sub(400).to_be_bytes());
        control.put(row(key), vec![2; 2_300].repeat(usize::try_from(step).unwrap()));
        control.remove(row(key.wrapping_sub(KEYS)));
        store.write(Keyspace::RaftLog, log).unwrap();
        store.write(Keyspace::Control, control).unwrap();
    }
    if key.is_multiple_of(4) {
        store.barrier().unwrap();
    }
}

/// Returns the largest size of the file while every key is replaced, as a multiple of the rows.
fn largest_file_per_rows(store: &SledStore) -> f64 {
    (0..KEYS).for_each(|key| create_and_delete(store, key));
    let mut largest = 0;
    for key in KEYS..2 * KEYS {
        create_and_delete(store, key);
        largest = largest.max(store.approximate_bytes());
    }
    let rows_bytes = store.rows_bytes();
    assert!((KEYS * 4_600..KEYS * 5_000).contains(&rows_bytes), "{rows_bytes}");
    largest as f64 / rows_bytes as f64
}

#[test]
fn the_file_stays_within_three_times_its_rows_while_keys_come_and_go() {
    let directory = tempfile::tempdir().unwrap();
    let store = SledStore::open(directory.path(), StoreOptions::default()).unwrap();
    let factor = largest_file_per_rows(&store);
    assert!(factor <= 3.0, "{factor}");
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
