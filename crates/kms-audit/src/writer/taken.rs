//! Replaces the day's file after another program has deleted, renamed or truncated it, as logrotate does.
//!
//! The writer still has the file open, so after a deletion or a renaming it can write the records again. If some are
//! lost, the later ones keep their offsets in a new segment: readers see a gap only where the names and lengths of
//! segments show it.

use crate::compression::{PART_SUFFIX, write_durably};
use crate::{Volume, VolumeFile};
use kms_types::Timestamp;
use std::io;

/// Longest file whose records are written again, in bytes. Requests wait meanwhile.
const COPY_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Bytes that are copied at once; more than the longest record.
const CHUNK: usize = 1024 * 1024;

/// Files that were taken from a writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakenFiles {
    /// How many.
    pub count: u64,
    /// When the last one was noticed.
    pub last: Timestamp,
    /// Whether one of them had records that could not be written again.
    pub has_lost_records: bool,
}

/// What is left of a file.
pub(super) struct Remains<'a> {
    /// The open file.
    pub(super) file: &'a dyn VolumeFile,
    /// The length that was durable in it.
    pub(super) synced: u64,
    /// The records after that length.
    pub(super) journaled: &'a [u8],
}

/// Writes durable files from the remains, and returns whether the file `name` has all records again. Otherwise it ends before
/// the lost ones, and the file `next_name` has those of the journal. `mark` distinguishes the name under which records stay
/// that the new file lacks.
pub(super) fn replace(
    volume: &dyn Volume,
    [name, next_name]: [&str; 2],
    remains: &Remains<'_>,
    mark: u64,
) -> io::Result<bool> {
    let part = format!("{name}{PART_SUFFIX}");
    volume.remove(&part)?;
    let mut new = volume.open_or_create(&part)?;
    let fits = remains.synced <= COPY_BYTES_MAX && remains.synced <= volume.free()? / 2;
    let copied = if fits { copy_lines(remains, &mut *new)? } else { 0 };

    let is_whole = copied == remains.synced;
    if is_whole {
        new.write_at(remains.journaled, copied)?;
    } else {
        write_durably(volume, next_name, |_, next| next.write_at(remains.journaled, 0).and_then(|()| next.sync()))?;
        if begins_with_record(volume, name)? {
            volume.rename(name, &format!("{name}.before-{mark}"))?;
        }
    }
    new.sync()?;

    if is_whole || copied > 0 {
        volume.rename(&part, name)?;
    } else {
        volume.remove(&part)?;
        volume.remove(name)?;
    }
    volume.sync_names()?;
    Ok(is_whole)
}

/// Copies the complete lines up to the place of a truncation, which later writes have filled with zeros. Returns their
/// length.
fn copy_lines(remains: &Remains<'_>, to: &mut dyn VolumeFile) -> io::Result<u64> {
    let (mut copied, mut buffer) = (0, vec![0; CHUNK]);
    loop {
        let left = usize::try_from(remains.synced - copied).unwrap_or(usize::MAX);
        let read = remains.file.read_at(&mut buffer, copied)?.min(left);
        let bytes = buffer.get(..read).unwrap_or_default();
        let bytes = memchr::memchr(0, bytes).and_then(|hole| bytes.get(..hole)).unwrap_or(bytes);
        let Some(lines) = memchr::memrchr(b'\n', bytes).and_then(|end| bytes.get(..=end)) else { return Ok(copied) };
        to.write_at(lines, copied)?;
        copied += lines.len() as u64;
    }
}

fn begins_with_record(volume: &dyn Volume, name: &str) -> io::Result<bool> {
    let mut first = [0];
    match volume.open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        file => file?.read_at(&mut first, 0).map(|_| first != [0]),
    }
}
