//! The encoding of rows in a sled tree, which keeps every page small enough for sled's log.
//!
//! sled writes an item larger than a quarter of a segment into a file of its own under `blobs/`. It never syncs that
//! file, and may unlink the old one before the replacement is durable. A page holds up to 28 items, so with items of at
//! most [`CHUNK_BYTES`] and segments of [`SEGMENT_BYTES`] this never happens. Longer values are split into chunks,
//! which are written and removed in the same batch as their row.
//!
//! ```text
//! 0x01 key                       -> 0x00 value                           a row with its value inline
//! 0x01 key                       -> 0x01 generation u64, length u64      a row whose value is in chunks
//! 0x02 generation u64, index u32 -> bytes                                a chunk
//! ```

use crate::{Corruption, StoreError};

/// Longest key in bytes. An index page of sled holds about 270 keys.
pub(crate) const KEY_BYTES_MAX: usize = 1024;
/// Longest value in bytes. Bounds memory: a batch holds several copies of a value.
pub(crate) const VALUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Longest value that is stored inline in its row, and the length of a chunk.
pub(crate) const CHUNK_BYTES: usize = 8 * 1024;
/// sled's segment size. Fixed at creation and part of the format.
pub(crate) const SEGMENT_BYTES: usize = 2 * 1024 * 1024;

/// Estimate of what sled stores for an item besides key and value.
const ITEM_OVERHEAD_BYTES: u64 = 32;

const ITEMS_PER_LEAF_MAX: usize = 32;
const ITEMS_PER_INDEX_MAX: usize = 288;
const _: () = assert!(ITEMS_PER_LEAF_MAX * (CHUNK_BYTES + KEY_BYTES_MAX + 64) < SEGMENT_BYTES / 4);
const _: () = assert!(ITEMS_PER_INDEX_MAX * (KEY_BYTES_MAX + 64) < SEGMENT_BYTES / 4);

const ROW: u8 = 1;
const CHUNK: u8 = 2;
const INLINE: u8 = 0;
const CHUNKED: u8 = 1;

/// The first key after all rows, where the chunks begin.
pub(crate) const ROWS_END: &[u8] = &[CHUNK];
/// The first key after all chunks.
pub(crate) const CHUNKS_END: &[u8] = &[CHUNK + 1];

/// A row's value as stored in the tree.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stored<'a> {
    Inline(&'a [u8]),
    Chunked { generation: u64, length: u64 },
}

/// Returns the tree's key for a row.
pub(crate) fn row_key(key: &[u8]) -> Vec<u8> {
    let mut stored = Vec::with_capacity(key.len() + 1);
    stored.push(ROW);
    stored.extend_from_slice(key);
    stored
}

/// Returns the caller's key of a row. Fails for the key of a chunk.
pub(crate) fn caller_key(stored: &[u8]) -> Result<&[u8], StoreError> {
    match stored.split_first() {
        Some((&ROW, key)) => Ok(key),
        Some(_) | None => Err(StoreError::corrupt(Corruption::Row)),
    }
}

/// Returns the tree's key for a chunk.
pub(crate) fn chunk_key(generation: u64, index: u32) -> Vec<u8> {
    let mut stored = Vec::with_capacity(13);
    stored.push(CHUNK);
    stored.extend_from_slice(&generation.to_be_bytes());
    stored.extend_from_slice(&index.to_be_bytes());
    stored
}

/// Reads the generation from the key of a chunk.
pub(crate) fn chunk_generation(stored: &[u8]) -> Result<u64, StoreError> {
    match stored {
        [CHUNK, a, b, c, d, e, f, g, h, _, _, _, _] => Ok(u64::from_be_bytes([*a, *b, *c, *d, *e, *f, *g, *h])),
        _ => Err(StoreError::corrupt(Corruption::Row)),
    }
}

/// Returns the number of chunks of a value of `length` bytes.
pub(crate) fn chunk_count(length: u64) -> Result<u32, StoreError> {
    u32::try_from(length.div_ceil(CHUNK_BYTES as u64)).or(Err(StoreError::corrupt(Corruption::Row)))
}

/// Encodes a value that is stored inline.
pub(crate) fn inline(value: &[u8]) -> Vec<u8> {
    let mut stored = Vec::with_capacity(value.len() + 1);
    stored.push(INLINE);
    stored.extend_from_slice(value);
    stored
}

/// Encodes the reference to a value that is stored in chunks.
pub(crate) fn chunked(generation: u64, length: u64) -> Vec<u8> {
    let mut stored = Vec::with_capacity(17);
    stored.push(CHUNKED);
    stored.extend_from_slice(&generation.to_be_bytes());
    stored.extend_from_slice(&length.to_be_bytes());
    stored
}

/// Reads the stored form of a value.
pub(crate) fn parse(stored: &[u8]) -> Result<Stored<'_>, StoreError> {
    match stored.split_first() {
        Some((&INLINE, value)) => Ok(Stored::Inline(value)),
        Some((&CHUNKED, rest)) => match rest.split_first_chunk::<8>() {
            Some((generation, length)) => {
                let length = length.try_into().or(Err(StoreError::corrupt(Corruption::Row)))?;
                Ok(Stored::Chunked { generation: u64::from_be_bytes(*generation), length: u64::from_be_bytes(length) })
            }
            None => Err(StoreError::corrupt(Corruption::Row)),
        },
        Some(_) | None => Err(StoreError::corrupt(Corruption::Row)),
    }
}

/// Returns the bytes that one item of a tree takes.
pub(crate) const fn item_bytes(key: &[u8], value_bytes: usize) -> u64 {
    (key.len() + value_bytes) as u64 + ITEM_OVERHEAD_BYTES
}

/// Returns the bytes that a stored row takes with its chunks.
pub(crate) fn row_bytes(key: &[u8], stored: &[u8]) -> Result<u64, StoreError> {
    let chunks = match parse(stored)? {
        Stored::Inline(_) => 0,
        Stored::Chunked { length, .. } => length + u64::from(chunk_count(length)?) * item_bytes(&chunk_key(0, 0), 0),
    };
    Ok(item_bytes(key, stored.len()) + chunks)
}

/// Refuses keys and values that are too long.
pub(crate) fn check_lengths(key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
    if key.len() > KEY_BYTES_MAX {
        return Err(StoreError::KeyTooLong { length: key.len(), limit: KEY_BYTES_MAX });
    }
    match value {
        Some(value) if value.len() > VALUE_BYTES_MAX => {
            Err(StoreError::ValueTooLong { length: value.len(), limit: VALUE_BYTES_MAX })
        }
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    /// Released databases contain these bytes.
    #[test]
    fn stored_forms_never_change() {
        assert_eq!(row_key(b"k"), [1, b'k']);
        assert_eq!(inline(b"v"), [0, b'v']);
        assert_eq!(chunk_key(0x0102, 3), [2, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 3]);
        assert_eq!(chunked(5, 0x1_0000), [1, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 1, 0, 0]);
        assert_eq!((CHUNK_BYTES, SEGMENT_BYTES), (8192, 2_097_152));
    }

    #[test]
    fn stored_forms_read_back() {
        assert_eq!(parse(&inline(b"")).unwrap(), Stored::Inline(b""));
        assert_eq!(parse(&chunked(7, 9000)).unwrap(), Stored::Chunked { generation: 7, length: 9000 });
        assert_eq!(chunk_generation(&chunk_key(9, 1)).unwrap(), 9);
        assert_eq!(caller_key(&row_key(b"key")).unwrap(), b"key");
        assert_eq!(chunk_count(8192).unwrap(), 1);
        assert_eq!(chunk_count(8193).unwrap(), 2);
    }

    #[test]
    fn a_row_without_a_known_tag_is_corrupt() {
        for stored in [&[][..], &[9], &[1, 2, 3], &[1; 18]] {
            assert_matches!(parse(stored), Err(StoreError::Corrupt { damage: Corruption::Row }), "{stored:?}");
        }
        assert_matches!(chunk_generation(b"\x02short"), Err(StoreError::Corrupt { .. }));
        assert_matches!(caller_key(b"\x02"), Err(StoreError::Corrupt { .. }));
    }
}
