//! The file beside a log with the notes of its removed pieces, one per line.

use super::{Keeper, SignedArchiveNote};
use crate::compression::PART_SUFFIX;
use crate::log_files::names::notes_file;
use crate::log_files::{length, unless_missing};
use crate::{LogName, Volume};
use std::io;

/// Longest file, in bytes: a note a day for sixty years.
const BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Space that is kept for further notes, in bytes. It holds a note on several years.
const SPARE_BYTES: u64 = 512 * 1024;

/// Reads the notes beside a Region's log, oldest first. Signatures are not checked.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the file contains anything else, and any error of the file system.
pub fn archive_notes(volume: &dyn Volume, log: &LogName) -> io::Result<Vec<SignedArchiveNote>> {
    read_notes(volume, log, Keeper::Region)
}

/// Like [`archive_notes`], for either keeper.
pub(crate) fn read_notes(volume: &dyn Volume, log: &LogName, keeper: Keeper) -> io::Result<Vec<SignedArchiveNote>> {
    let name = notes_file(log.region(), keeper);
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{name} is damaged"));
    let Some(file) = unless_missing(volume.open(&name))? else { return Ok(Vec::new()) };

    let length = Some(file.length()?).filter(|length| *length <= BYTES_MAX).ok_or_else(damaged)?;
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    let text = String::from_utf8(bytes).map_err(|_not_text| damaged())?;

    // Any reader of the log can have a mirror's note signed, so it must not explain a gap in the Region's own files.
    let note = |line| SignedArchiveNote::parse_line(line).filter(|signed| signed.note.keeper() == keeper);
    text.lines().map(|line| note(line).ok_or_else(damaged)).collect()
}

/// Adds notes to the file beside a log, and drops one that they include. The file is replaced as a whole.
pub(super) fn add_notes(
    volume: &dyn Volume,
    log: &LogName,
    keeper: Keeper,
    more: &[SignedArchiveNote],
    included: Option<&SignedArchiveNote>,
) -> io::Result<()> {
    let mut notes = read_notes(volume, log, keeper)?;
    for note in more {
        if !notes.contains(note) {
            notes.push(note.clone());
        }
    }
    notes.retain(|note| Some(note) != included);

    let name = notes_file(log.region(), keeper);
    let text: String = notes.iter().map(|note| note.to_line() + "\n").collect();
    if length(text.len()) > BYTES_MAX {
        return Err(io::Error::other(format!("{name} would have more than {BYTES_MAX} bytes")));
    }

    // Overwriting the part in place uses the space that was kept in it.
    let part = name.clone() + PART_SUFFIX;
    let mut file = volume.open_or_create(&part)?;
    if is_same_file(volume, &name, &part)? {
        volume.remove(&part)?;
        file = volume.open_or_create(&part)?;
    }
    file.write_at(text.as_bytes(), 0)?;
    file.set_length(length(text.len()))?;
    file.sync()?;
    volume.rename(&part, &name)?;
    volume.sync_names()
}

/// Returns whether the part may be the notes' own file. A power cut during the renaming can leave both names.
fn is_same_file(volume: &dyn Volume, name: &str, part: &str) -> io::Result<bool> {
    let length_of = |name| unless_missing(volume.open(name))?.map(|file| file.length()).transpose();
    let notes_length = length_of(name)?;
    Ok(notes_length.is_some() && notes_length == length_of(part)?)
}

/// Allocates the space for the next version of the notes, so that a full disk cannot prevent the removal of pieces.
pub(crate) fn keep_space_for_notes(volume: &dyn Volume, log: &LogName, keeper: Keeper) -> io::Result<()> {
    let name = notes_file(log.region(), keeper);
    let part = name.clone() + PART_SUFFIX;
    if is_same_file(volume, &name, &part)? {
        volume.remove(&part)?;
    }

    let notes_length = unless_missing(volume.open(&name))?.map_or(Ok(0), |file| file.length())?;
    volume.open_or_create(&part)?.allocate(notes_length + SPARE_BYTES)
}
