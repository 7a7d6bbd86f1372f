//! The file beside a log with the notes of its archived days, one per line.

use super::SignedArchiveNote;
use crate::compression::PART_SUFFIX;
use crate::log_files::notes_file;
use crate::{LogName, Volume};
use std::io;

/// Longest file, in bytes: the days of a hundred years.
const BYTES_MAX: u64 = 16 * 1024 * 1024;

fn name(log: &LogName) -> String {
    notes_file(log.region())
}

/// Reads the notes beside a log, oldest first. Signatures are not checked.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the file contains anything else, and any error of the file system.
pub fn archive_notes(volume: &dyn Volume, log: &LogName) -> io::Result<Vec<SignedArchiveNote>> {
    let name = name(log);
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{name} is damaged"));
    let file = match volume.open(&name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let length = Some(file.length()?).filter(|length| *length <= BYTES_MAX).ok_or_else(damaged)?;
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    let text = String::from_utf8(bytes).map_err(|_not_text| damaged())?;
    text.lines().map(|line| SignedArchiveNote::parse_line(line).ok_or_else(damaged)).collect()
}

/// Adds notes to the file beside a log, which is replaced as a whole.
pub(super) fn add_notes(volume: &dyn Volume, log: &LogName, more: &[SignedArchiveNote]) -> io::Result<()> {
    let mut notes = archive_notes(volume, log)?;
    let known = notes.len();
    for note in more {
        if !notes.contains(note) {
            notes.push(note.clone());
        }
    }
    if notes.len() == known {
        return Ok(());
    }
    let text: String = notes.iter().map(|note| note.to_line() + "\n").collect();
    let (name, part) = (name(log), name(log) + PART_SUFFIX);
    volume.remove(&part)?;
    let mut file = volume.open_or_create(&part)?;
    file.write_at(text.as_bytes(), 0)?;
    file.sync()?;
    volume.rename(&part, &name)?;
    volume.sync_names()
}
