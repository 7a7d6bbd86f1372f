//! Gives the space of removed rows back, by copying a mostly empty database when it is opened.
//!
//! sled reuses free segments, but it shortens its file only when the last segment is free. So the file stays near its
//! largest size.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
};

use super::{Engine, StoreOptions, open_sled, read_failed};
use crate::{Corruption, StoreError, layout};

const MIB: u64 = 1024 * 1024;
/// Smallest file that is compacted. sled needs some segments for any database.
const FILE_BYTES_MIN: u64 = 64 * MIB;
/// A file is compacted if it is more than this many times as large as its rows. A new copy is below this, so that the
/// next start does not copy it again.
const FILE_PER_ROWS: u64 = 8;
/// Most bytes of rows that are copied. Bounds the delay of a start.
const ROWS_BYTES_MAX: u64 = 256 * MIB;

/// Writes a compact copy of the database beside it, if that is worthwhile. Returns whether there is a complete copy for
/// [`layout::exchange`]. A failure is only logged, because the database itself is unchanged.
pub(super) fn prepare(engine: &Engine, rows_bytes: u64, directory: &Path, options: &StoreOptions) -> bool {
    let file_bytes = layout::file_bytes(&layout::database(directory));
    let copy_if_worthwhile = || {
        if rows_bytes >= rows_limit(file_bytes) {
            return Ok(false);
        }
        // The audit log may share the disk, and must not find it full.
        layout::require_free(directory, rows_bytes * FILE_PER_ROWS + FILE_BYTES_MIN)?;
        tracing::info!(file_bytes, rows_bytes, "compacting the store");
        copy(engine, directory, options).map(|()| true)
    };
    let copied = catch_unwind(AssertUnwindSafe(copy_if_worthwhile));
    copied.unwrap_or(Err(StoreError::corrupt(Corruption::Database))).unwrap_or_else(|error| {
        tracing::warn!(?error, file_bytes, "the store could not be compacted and stays as it is");
        false
    })
}

/// Returns the bytes of rows below which a file is compacted.
fn rows_limit(file_bytes: u64) -> u64 {
    if file_bytes < FILE_BYTES_MIN { 0 } else { (file_bytes / FILE_PER_ROWS).min(ROWS_BYTES_MAX) }
}

/// Copies all rows and chunks, reopens the copy, compares it with the original, and syncs it.
fn copy(original: &Engine, directory: &Path, options: &StoreOptions) -> Result<(), StoreError> {
    let path = layout::database_in_creation(directory);
    let failed = |error| StoreError::from_sled("write a compact copy", error);
    let copy = Engine::open_trees(open_sled(&path, options)?)?;
    for (from, to) in original.trees.iter().zip(&copy.trees) {
        for row in &from.rows {
            let (key, value) = row.map_err(read_failed)?;
            to.rows.insert(key, value).map_err(failed)?;
        }
    }
    copy.db.flush().map_err(failed)?;
    drop(copy);

    let copy = Engine::open(open_sled(&path, options)?)?;
    // A row that cannot be read differs from the original, which was read completely a moment ago.
    if !original.trees.iter().zip(&copy.trees).all(|(from, to)| from.rows.iter().eq(&to.rows)) {
        return Err(StoreError::corrupt(Corruption::Database));
    }
    drop(copy);
    layout::sync_tree(&path).map_err(|source| StoreError::io("sync a compact copy", source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_files_are_left_alone_and_the_work_is_bounded() {
        assert_eq!(rows_limit(64 * MIB - 1), 0);
        assert_eq!(rows_limit(64 * MIB), 8 * MIB);
        assert_eq!(rows_limit(u64::MAX), 256 * MIB);
    }
}
