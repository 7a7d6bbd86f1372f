//! The data of the writers. The content of batch `n` of writer `w` follows from these two numbers, so a reader can
//! compute every expected row from the number of the last batch.

use std::{collections::BTreeMap, ops::Range};

use kms_store::Keyspace;

/// The writers of few rows, which follow each other in the store.
pub(crate) const DENSE_WRITERS: Range<u32> = 0..6;
/// The writers of many long rows in a scattered order. They leave a few live pages in each segment, for the cleaner.
pub(crate) const SCATTERED_WRITERS: Range<u32> = 6..8;

/// Returns the number of rows of a writer. They are overwritten repeatedly, so that sled moves pages and reuses
/// segments. After as many batches, every row has been written.
pub(crate) fn slots(writer: u32) -> u64 {
    if SCATTERED_WRITERS.contains(&writer) { 2_000 } else { 400 }
}

/// Returns the keyspace of a writer. Several writers share each.
pub(crate) const fn keyspace(writer: u32) -> Keyspace {
    match writer % 3 {
        0 => Keyspace::RaftLog,
        1 => Keyspace::Control,
        _ => Keyspace::Regional,
    }
}

/// Returns the key of the row with the number of the writer's last batch.
pub(crate) fn head_key(writer: u32) -> Vec<u8> {
    [&writer.to_be_bytes(), b"/head".as_slice()].concat()
}

/// Returns the changes of one batch: three rows set, one removed, and the number of the batch.
pub(crate) fn changes(writer: u32, number: u64) -> BTreeMap<Vec<u8>, Option<Vec<u8>>> {
    let mut changes = BTreeMap::new();
    changes.insert(slot_key(writer, number * 3 + 200), None);
    for slot in number * 3..number * 3 + 3 {
        changes.insert(slot_key(writer, slot), Some(value(writer, number, slot)));
    }
    changes.insert(head_key(writer), Some(number.to_be_bytes().to_vec()));
    changes
}

fn slot_key(writer: u32, slot: u64) -> Vec<u8> {
    let stride = if SCATTERED_WRITERS.contains(&writer) { 761 } else { 1 };
    [&writer.to_be_bytes(), b"/slot/".as_slice(), &(slot * stride % slots(writer)).to_be_bytes()].concat()
}

/// Returns a value of mostly some hundred bytes, and sometimes one that is too long for a single row of sled.
fn value(writer: u32, number: u64, slot: u64) -> Vec<u8> {
    let mixed = (u64::from(writer) << 56 ^ number << 20 ^ slot).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(23);
    let usual = if SCATTERED_WRITERS.contains(&writer) { 4_000 } else { 600 };
    let length = if mixed.is_multiple_of(64) { 20_000 + mixed % 5000 } else { 50 + mixed % usual };
    let length = usize::try_from(length).expect("small");
    mixed.to_be_bytes().into_iter().cycle().take(length).collect()
}
