//! Copies the files of a closed segment to an archive, and compares the copies.

use super::ArchiveError;
use crate::compression::write_durably;
use crate::log_files::content::{Codec, Content};
use crate::log_files::{compressed_file, length, names, unless_missing};
use crate::{LogFiles, Segment, Volume, VolumeFile};
use std::io;

/// Bytes that are copied at once.
const CHUNK: usize = 256 * 1024;
/// Bytes after which a copy is synced. One long sync on a slow share would look like a share that hangs.
const SYNC_BYTES: u64 = 8 * 1024 * 1024;

/// What a folder has under the names of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Absent,
    /// The same records.
    Same,
    /// Other records, such as those of the Region's former log.
    Other,
}

/// Copies a segment with its summary. Stops soon after `continues` returns `false`.
pub(super) fn copy_segment(
    files: &LogFiles,
    segment: Segment,
    to: &dyn Volume,
    continues: &dyn Fn() -> bool,
) -> Result<(), ArchiveError> {
    if presence(files, segment, to).map_err(ArchiveError::failed("compare a closed segment with its copy"))?
        == Presence::Other
    {
        return Err(ArchiveError::Occupied(files.name(segment)));
    }

    // The summary comes last, so that the archive never has one without its records.
    for name in names::all_files(files.log().region(), segment).iter().rev() {
        let from = unless_missing(files.volume().open(name)).map_err(ArchiveError::failed("read a closed segment"))?;
        let Some(from) = from else { continue };

        let written = write_durably(to, name, |_, copy| copy_file(&*from, copy, continues));
        if written.is_err() && !continues() {
            return Err(ArchiveError::Stopped);
        }
        written.map_err(ArchiveError::failed("copy a closed segment into the folder"))?;
    }
    Ok(())
}

/// Compares a segment with the files that have its names in a folder.
pub(super) fn presence(files: &LogFiles, segment: Segment, to: &dyn Volume) -> io::Result<Presence> {
    let mut presence = Presence::Absent;
    for codec in [None].into_iter().chain(Codec::ALL.map(Some)) {
        let name = match codec {
            Some(codec) => compressed_file(files.log().region(), segment, codec),
            None => files.name(segment),
        };
        let Some(theirs) = unless_missing(to.open(&name))? else { continue };
        if has_other_records(files, segment, to, theirs, &name, codec)? {
            return Ok(Presence::Other);
        }
        presence = Presence::Same;
    }
    Ok(presence)
}

/// Returns whether all files of a segment have the same records. Readers open only one of them.
pub(crate) fn have_same_records(files: &LogFiles, segment: Segment) -> io::Result<bool> {
    let Some(folder) = files.folder_with_several_files(segment) else { return Ok(true) };
    for codec in Codec::ALL {
        let name = compressed_file(folder.log().region(), segment, codec);
        let Some(other) = unless_missing(Content::compressed(folder.volume(), &name, codec))? else { continue };
        if !has_content(folder, segment, other)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn has_content(files: &LogFiles, segment: Segment, other: Content) -> io::Result<bool> {
    let mut other = other.starting_at(segment.start);
    let mut own = files.open(segment)?;
    are_equal(segment.start, &mut |buffer, at| own.read_at(buffer, at), &mut |buffer, at| other.read_at(buffer, at))
}

fn has_other_records(
    files: &LogFiles,
    segment: Segment,
    to: &dyn Volume,
    theirs: Box<dyn VolumeFile>,
    name: &str,
    codec: Option<Codec>,
) -> io::Result<bool> {
    if let Some(ours) = unless_missing(files.volume().open(name))? {
        return Ok(!are_equal_files(&*ours, &*theirs)?);
    }

    // An interrupted call may have copied the segment before it was compressed.
    let theirs = codec.map_or(Ok(Content::plain(theirs)), |codec| Content::compressed(to, name, codec));
    match theirs.and_then(|theirs| has_content(files, segment, theirs)) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(true),
        other => other.map(|are_equal| !are_equal),
    }
}

fn copy_file(from: &dyn VolumeFile, copy: &mut dyn VolumeFile, continues: &dyn Fn() -> bool) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK];
    let mut offset = 0;
    loop {
        let read = from.read_at(&mut chunk, offset)?;
        if read == 0 {
            break;
        }
        if !continues() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        copy.write_at(chunk.get(..read).unwrap_or_default(), offset)?;
        offset += length(read);
        if offset.is_multiple_of(SYNC_BYTES) {
            copy.sync()?;
        }
    }
    copy.sync()?;

    let read_copy = &mut |buffer: &mut [u8], at| {
        if continues() { copy.read_at(buffer, at) } else { Err(io::ErrorKind::Interrupted.into()) }
    };
    if !are_equal(0, &mut |buffer, at| from.read_at(buffer, at), read_copy)? {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the copy differs"));
    }
    Ok(())
}

fn are_equal_files(one: &dyn VolumeFile, other: &dyn VolumeFile) -> io::Result<bool> {
    are_equal(0, &mut |buffer, at| one.read_at(buffer, at), &mut |buffer, at| other.read_at(buffer, at))
}

/// Reads bytes at an offset, fewer than requested only at the end.
type ReadAt<'a> = &'a mut dyn FnMut(&mut [u8], u64) -> io::Result<usize>;

/// Returns whether two sources have the same bytes from an offset on.
fn are_equal(mut offset: u64, one: ReadAt<'_>, other: ReadAt<'_>) -> io::Result<bool> {
    let mut ours = vec![0; CHUNK];
    let mut theirs = vec![0; CHUNK];
    loop {
        let our_count = one(&mut ours, offset)?;
        let their_count = other(&mut theirs, offset)?;
        if ours.get(..our_count) != theirs.get(..their_count) {
            return Ok(false);
        }
        if our_count == 0 {
            return Ok(true);
        }
        offset += length(our_count);
    }
}
