//! A segment as a Zstandard file (RFC 8878) that `zstdcat` can print and that can be read from any offset.
//!
//! Each block of the segment is one frame with a checksum. Before them is a skippable frame with their places in the file.
//! Its numbers are little-endian:
//!
//! ```text
//! 0x184D2A50 (4)   bytes that follow (4)   "MAUDIT01" (8)   length of the segment (8)   place of each frame (8 each)
//! ```
//!
//! A reader checks that the frames cover the rest of the file, so that the list and `zstdcat` agree.

use super::{BLOCK, length};
use crate::VolumeFile;
use std::io;
use zstd::bulk::{Compressor, decompress_to_buffer};

/// Begins a frame that decoders skip.
const SKIPPABLE: [u8; 4] = 0x184D_2A50_u32.to_le_bytes();
/// Identifies the list and its version.
const TAG: [u8; 8] = *b"MAUDIT01";
/// Length of the file's start before the places, in bytes.
const FIXED_BYTES: u64 = 24;
/// Hashes and random IDs make up most of a compressed record, so higher levels take longer and save nothing.
const LEVEL: i32 = 1;
/// A frame is never this much longer than its block, whatever the block contains.
const FRAME_BYTES_MAX: u64 = 2 * BLOCK;
/// A frame has at least its magic number, its header and one header of content.
const FRAME_BYTES_MIN: u64 = 9;

/// Compresses a segment into an empty file. Calls `may_continue` before each block, and returns its error.
///
/// # Errors
/// Errors of reading and writing, and that of `may_continue`.
pub(crate) fn compress(
    plain: &dyn VolumeFile,
    to: &mut dyn VolumeFile,
    may_continue: &dyn Fn() -> io::Result<()>,
) -> io::Result<()> {
    let plain_length = plain.length()?;
    let mut compressor = Compressor::new(LEVEL)?;
    compressor.include_checksum(true)?;

    let mut end = list_length(plain_length);
    let following = u32::try_from(end - 8).map_err(io::Error::other)?;
    let mut list = [SKIPPABLE.as_slice(), &following.to_le_bytes(), &TAG, &plain_length.to_le_bytes()].concat();
    for block in 0..plain_length.div_ceil(BLOCK) {
        may_continue()?;
        let bytes = read_exactly(plain, block * BLOCK, block_length(plain_length, block))?;
        let frame = compressor.compress(&bytes)?;
        to.write_at(&frame, end)?;
        list.extend(end.to_le_bytes());
        end += length(frame.len());
    }

    to.write_at(&list, 0)
}

/// Returns the length of the skippable frame of a segment.
const fn list_length(plain_length: u64) -> u64 {
    FIXED_BYTES + 8 * plain_length.div_ceil(BLOCK)
}

fn block_length(plain_length: u64, block: u64) -> u64 {
    (plain_length - block * BLOCK).min(BLOCK)
}

fn read_exactly(file: &dyn VolumeFile, offset: u64, count: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(count).map_err(io::Error::other)?];
    if file.read_at(&mut bytes, offset)? < bytes.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}

/// A compressed segment, read like a plain file with one block in memory.
pub(crate) struct CompressedSegment {
    /// The file's name, for errors.
    name: String,
    file: Box<dyn VolumeFile>,
    plain_length: u64,
    /// The place of each frame, and then the length of the file.
    places: Vec<u64>,
    /// The number of the block in `bytes`.
    block: Option<u64>,
    bytes: Vec<u8>,
}

impl std::fmt::Debug for CompressedSegment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CompressedSegment").field("name", &self.name).finish_non_exhaustive()
    }
}

impl CompressedSegment {
    /// Opens a file.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if [`compress`] did not write it, and errors of reading.
    pub(crate) fn open(file: Box<dyn VolumeFile>, name: &str) -> io::Result<Self> {
        let Some((plain_length, places)) = read_list(&*file)? else {
            let reason = format!("{name} is damaged, or another program has compressed it");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        };
        Ok(Self { name: name.to_owned(), file, plain_length, places, block: None, bytes: Vec::new() })
    }

    /// Returns the length of the segment in bytes.
    pub(crate) const fn length(&self) -> u64 {
        self.plain_length
    }

    /// Reads bytes of the segment at an offset, at most to the end of their block.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if the block is damaged, and errors of reading.
    pub(crate) fn read_some(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if offset >= self.plain_length {
            return Ok(0);
        }
        if self.block != Some(offset / BLOCK) {
            self.load(offset / BLOCK)?;
        }

        let within = usize::try_from(offset % BLOCK).map_err(io::Error::other)?;
        io::Read::read(&mut self.bytes.get(within..).unwrap_or_default(), buffer)
    }

    fn load(&mut self, block: u64) -> io::Result<()> {
        let index = usize::try_from(block).map_err(io::Error::other)?;
        let Some(&[from, to]) = self.places.get(index..index + 2) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        let frame = read_exactly(&*self.file, from, to - from)?;

        let expected = usize::try_from(block_length(self.plain_length, block)).map_err(io::Error::other)?;
        self.block = None;
        self.bytes.resize(expected, 0);
        if decompress_to_buffer(&frame, self.bytes.as_mut_slice()).ok() != Some(expected) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", self.name)));
        }
        self.block = Some(block);
        Ok(())
    }
}

/// Returns the length of the segment and the places; `None` if the file has no list or an impossible one.
fn read_list(file: &dyn VolumeFile) -> io::Result<Option<(u64, Vec<u64>)>> {
    let file_length = file.length()?;
    if file_length < FIXED_BYTES {
        return Ok(None);
    }
    let fixed = read_exactly(file, 0, FIXED_BYTES)?;
    let &[frame_header, tag, plain_length] = fixed.as_chunks::<8>().0 else { return Ok(None) };
    let plain_length = u64::from_le_bytes(plain_length);

    let list_end = list_length(plain_length);
    let Ok(following) = u32::try_from(list_end - 8) else { return Ok(None) };
    if tag != TAG || frame_header != *[SKIPPABLE, following.to_le_bytes()].as_flattened() || list_end > file_length {
        return Ok(None);
    }

    let list = read_exactly(file, FIXED_BYTES, list_end - FIXED_BYTES)?;
    let mut places: Vec<u64> = list.as_chunks().0.iter().map(|place| u64::from_le_bytes(*place)).collect();
    places.push(file_length);

    let is_frame = |pair: &[u64]| matches!(*pair, [from, to] if (FRAME_BYTES_MIN..=FRAME_BYTES_MAX).contains(&to.saturating_sub(from)));
    let covers_file = places.first() == Some(&list_end) && places.windows(2).all(is_frame);
    Ok(covers_file.then_some((plain_length, places)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_files::content::{Codec, Content};
    use crate::{MemoryVolume, Volume as _};

    fn text(lines: usize) -> Vec<u8> {
        (0..lines)
            .map(|number| format!("{{\"eventName\":\"Decrypt\",\"n\":{number}}}\n"))
            .collect::<String>()
            .into_bytes()
    }

    fn compressed(text: &[u8]) -> Vec<u8> {
        let volume = MemoryVolume::new();
        volume.put("plain", text);
        compress(&*volume.open("plain").unwrap(), &mut *volume.open_or_create("zst").unwrap(), &|| Ok(())).unwrap();
        volume.read("zst").unwrap()
    }

    fn read(file: &[u8], offset: usize, count: usize) -> io::Result<Vec<u8>> {
        let volume = MemoryVolume::new();
        volume.put("zst", file);
        let mut bytes = vec![0; count];
        let read = Content::compressed(&volume, "zst", Codec::Zstandard)?.read_at(&mut bytes, length(offset))?;
        bytes.truncate(read);
        Ok(bytes)
    }

    #[test]
    fn a_segment_reads_the_same_from_every_offset_and_with_a_plain_decoder() {
        let block = usize::try_from(BLOCK).unwrap();
        for text in [text(0), text(70_000), vec![b'x'; block]] {
            let file = compressed(&text);
            assert!(zstd::decode_all(file.as_slice()).unwrap() == text);

            for offset in [0, 5, block - 1, block, 2 * block - 7, text.len(), text.len() + 9] {
                let expected = text.get(offset..).unwrap_or_default();
                assert!(read(&file, offset, 70_000).unwrap() == expected[..expected.len().min(70_000)], "{offset}");
            }
        }
    }

    #[test]
    fn no_changed_byte_goes_unnoticed_or_changes_the_text() {
        let text = text(100);
        let file = compressed(&text);
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 0x11;
            match read(&changed, 0, 2 * text.len()) {
                Ok(read) => assert!(read == text, "byte {at}"),
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::InvalidData, "byte {at}"),
            }
        }
    }

    #[test]
    fn a_frame_that_only_other_decoders_would_print_is_damage() {
        let added = zstd::encode_all(b"forged\n".as_slice(), LEVEL).unwrap();
        for file in [[compressed(&text(3)), added.clone()].concat(), [compressed(b""), added.clone()].concat(), added] {
            assert_eq!(read(&file, 0, 1_000).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
