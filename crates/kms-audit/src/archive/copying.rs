//! Copies the files of a closed piece to an archive, and compares the copies.

use super::ArchiveError;
use crate::compression::write_durably;
use crate::log_files::content::{Codec, Content};
use crate::log_files::{compressed_file, length, names, unless_missing};
use crate::{LogFiles, Piece, Volume, VolumeFile};
use std::io;

/// Bytes that are copied at once.
const CHUNK: usize = 256 * 1024;

/// Copies a piece with its summary. Stops soon after `continues` returns `false`.
pub(super) fn copy_piece(
    files: &LogFiles,
    piece: Piece,
    to: &dyn Volume,
    continues: &dyn Fn() -> bool,
) -> Result<(), ArchiveError> {
    check_not_occupied(files, piece, to)?;

    // The summary comes last, so that the archive never has one without its records.
    for name in names::all_files(files.log().region(), piece).iter().rev() {
        let from = unless_missing(files.volume().open(name)).map_err(ArchiveError::failed("read a closed piece"))?;
        let Some(from) = from else { continue };

        let written = write_durably(to, name, |_, copy| copy_file(&*from, copy, continues));
        if written.is_err() && !continues() {
            return Err(ArchiveError::Stopped);
        }
        written.map_err(ArchiveError::failed("copy a closed piece into the folder"))?;
    }
    Ok(())
}

/// Fails if the archive has other records under any name of this piece, such as those of the Region's former log.
fn check_not_occupied(files: &LogFiles, piece: Piece, to: &dyn Volume) -> Result<(), ArchiveError> {
    for codec in [None].into_iter().chain(Codec::ALL.map(Some)) {
        let name = match codec {
            Some(codec) => compressed_file(files.log().region(), piece, codec),
            None => files.name(piece),
        };
        let is_occupied = has_other_records(files, piece, to, &name, codec);
        if is_occupied.map_err(ArchiveError::failed("compare a closed piece with its copy"))? {
            return Err(ArchiveError::Occupied(name));
        }
    }
    Ok(())
}

fn has_other_records(
    files: &LogFiles,
    piece: Piece,
    to: &dyn Volume,
    name: &str,
    codec: Option<Codec>,
) -> io::Result<bool> {
    let Some(theirs) = unless_missing(to.open(name))? else { return Ok(false) };
    if let Some(ours) = unless_missing(files.volume().open(name))? {
        return Ok(!are_equal_files(&*ours, &*theirs)?);
    }

    // An interrupted call may have copied the piece before it was compressed.
    let theirs = codec.map_or(Ok(Content::plain(theirs)), |codec| Content::compressed(to, name, codec));
    let are_equal = theirs.and_then(|theirs| {
        let mut theirs = theirs.starting_at(piece.start);
        let mut ours = files.open(piece)?;
        are_equal(piece.start, &mut |buffer, at| ours.read_at(buffer, at), &mut |buffer, at| theirs.read_at(buffer, at))
    });
    match are_equal {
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
    }
    copy.sync()?;

    if !are_equal_files(from, copy)? {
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
