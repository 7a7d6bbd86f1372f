//! Checks that opening a store gives the space of removed rows back and keeps all other rows.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use kms_store::{Keyspace, Row, SledStore, Store, StoreOptions, WriteBatch, scan_prefix};

const MIB: u64 = 1024 * 1024;

fn open(directory: &Path) -> SledStore {
    SledStore::open_without_cleaner(directory, StoreOptions::default()).unwrap()
}

fn rows(store: &SledStore) -> [Vec<Row>; 5] {
    Keyspace::ALL.map(|keyspace| scan_prefix(store, keyspace, b"").map(Result::unwrap).collect())
}

fn inode(directory: &Path) -> u64 {
    fs::metadata(directory.join("sled/db")).unwrap().ino()
}

/// Writes 80 MiB to the Raft log, so that these rows alone reach beyond the smallest file that is compacted.
fn grow(store: &SledStore) {
    for number in 0..80_u8 {
        store.put_durably(Keyspace::RaftLog, &[number], &vec![number; 1024 * 1024]).unwrap();
    }
}

#[test]
fn the_space_of_removed_rows_is_given_back_once() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let beside = directory.join("a file of the node");
    drop(open(directory));
    fs::write(&beside, b"").unwrap();
    let (first, created) = (inode(directory), fs::metadata(&beside).unwrap().ino());
    grow(&open(directory));
    let store = open(directory);
    assert!(store.approximate_bytes() > 64 * MIB);
    assert_eq!(inode(directory), first, "a full store is not copied");

    for keyspace in Keyspace::ALL {
        let mut batch = WriteBatch::new();
        (0..1_000_u32).for_each(|number| batch.put(format!("row {number}"), number.to_be_bytes().repeat(200)));
        batch.put(*b"row in chunks", vec![7; 100_000]);
        store.write(keyspace, batch).unwrap();
    }
    // sled shortens a file whose end is free, perhaps to a size that is not compacted. The last row stays near that end.
    store.remove_range(Keyspace::RaftLog, &[0], Some(&[79])).unwrap();
    store.barrier().unwrap();
    let (kept, before) = (rows(&store), store.approximate_bytes());
    drop(store);

    let store = open(directory);
    let (after, second) = (store.approximate_bytes(), inode(directory));
    assert!(second != first && after < 32 * MIB, "{before} bytes before, {after} after");
    assert_eq!(rows(&store), kept);
    assert!(!directory.join("sled.creating").exists());
    assert_eq!(fs::metadata(&beside).unwrap().ino(), created);

    // New chunks must not take the numbers of copied ones.
    store.put_durably(Keyspace::Control, b"new", &vec![8; 100_000]).unwrap();
    assert_eq!(store.get(Keyspace::Control, b"row in chunks").unwrap(), Some(vec![7; 100_000]));
    drop(store);
    assert_eq!(open(directory).get(Keyspace::Control, b"new").unwrap(), Some(vec![8; 100_000]));
    assert_eq!(inode(directory), second);
}

/// Before the exchange, the copy has the temporary name. After it, the former database has.
#[test]
fn after_a_crash_the_database_with_the_temporary_name_is_deleted() {
    let [directory, other] = [b"kept", b"left"].map(|value| {
        let directory = tempfile::tempdir().unwrap();
        open(directory.path()).put_durably(Keyspace::Control, b"row", value).unwrap();
        directory
    });
    fs::rename(other.path().join("sled"), directory.path().join("sled.creating")).unwrap();
    assert_eq!(open(directory.path()).get(Keyspace::Control, b"row").unwrap().unwrap(), b"kept");
    assert!(!directory.path().join("sled.creating").exists());
}
