//! The file beside a log with the notes of its removed segments, one per line.

use super::{Keeper, SignedArchiveNote};
use crate::compression::PART_SUFFIX;
use crate::log_files::names::notes_file;
use crate::log_files::{length, unless_missing};
use crate::{LogName, Volume};
use kms_types::RegionName;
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
    read_notes(volume, log.region(), Keeper::Region)
}

/// Like [`archive_notes`], for either keeper.
pub(crate) fn read_notes(
    volume: &dyn Volume,
    region: &RegionName,
    keeper: Keeper,
) -> io::Result<Vec<SignedArchiveNote>> {
    let NotesFile { notes, damaged } = NotesFile::read(volume, region, keeper)?;
    if damaged.is_empty() { Ok(notes) } else { Err(damage(region, keeper)) }
}

/// The lines of the file.
#[derive(Debug, Default)]
pub(crate) struct NotesFile {
    pub(crate) notes: Vec<SignedArchiveNote>,
    /// The lines that are no notes, with their ends.
    damaged: Vec<u8>,
}

impl NotesFile {
    /// Reads the file. A damaged line must not hide the other notes, or keep a full volume from being freed.
    pub(crate) fn read(volume: &dyn Volume, region: &RegionName, keeper: Keeper) -> io::Result<Self> {
        let mut lines = Self::default();
        let Some(file) = unless_missing(volume.open_latest(&notes_file(region, keeper)))? else { return Ok(lines) };

        let length =
            Some(file.length()?).filter(|length| *length <= BYTES_MAX).ok_or_else(|| damage(region, keeper))?;
        let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        let read = file.read_at(&mut bytes, 0)?;
        bytes.truncate(read);

        for line in bytes.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end) {
            let parsed = str::from_utf8(line).ok().and_then(SignedArchiveNote::parse_line);
            // Any reader of the log can have a mirror's note signed, so it must not explain a gap in the Region's own files.
            match parsed.filter(|signed| signed.note.keeper() == keeper) {
                Some(signed) => lines.notes.push(signed),
                None => lines.damaged.extend(line.iter().chain(b"\n")),
            }
        }
        Ok(lines)
    }
}

fn damage(region: &RegionName, keeper: Keeper) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", notes_file(region, keeper)))
}

/// Adds notes to the file beside a log, and drops one that they include. The file is replaced as a whole. Its damaged
/// lines stay, so that verification still reports them.
pub(super) fn add_notes(
    volume: &dyn Volume,
    log: &LogName,
    keeper: Keeper,
    more: &[SignedArchiveNote],
    included: Option<&SignedArchiveNote>,
) -> io::Result<()> {
    let NotesFile { mut notes, damaged } = NotesFile::read(volume, log.region(), keeper)?;
    for note in more {
        if !notes.contains(note) {
            notes.push(note.clone());
        }
    }
    notes.retain(|note| Some(note) != included);

    let name = notes_file(log.region(), keeper);
    let mut text = damaged;
    text.extend(notes.iter().flat_map(|note| (note.to_line() + "\n").into_bytes()));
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
    file.write_at(&text, 0)?;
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

/// Allocates the space for the next version of the notes, so that a full disk cannot prevent the removal of segments.
pub(crate) fn keep_space_for_notes(volume: &dyn Volume, log: &LogName, keeper: Keeper) -> io::Result<()> {
    let name = notes_file(log.region(), keeper);
    let part = name.clone() + PART_SUFFIX;
    if is_same_file(volume, &name, &part)? {
        volume.remove(&part)?;
    }

    let notes_length = unless_missing(volume.open(&name))?.map_or(Ok(0), |file| file.length())?;
    volume.open_or_create(&part)?.allocate(notes_length + SPARE_BYTES)
}
