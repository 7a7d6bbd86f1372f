//! A day as a gzip file (RFC 1952) that `zcat` can print and that can be read from any offset. Versions before 0.5 closed
//! days in this form. **The reader is frozen.**
//!
//! The day is divided into blocks of equal length, each compressed as a gzip member. Before them is an empty member,
//! whose extra field lists the offsets of the others in little-endian order:
//!
//! ```text
//! 'M' 'A'   bytes that follow (2)   length of the day (8)   length of a block (8)   place of each member (8 each)
//! ```
//!
//! A reader checks that each member ends where the next one begins, so that the list and `zcat` agree.

use super::{BLOCK, length};
use crate::VolumeFile;
use crate::volume::FileFrom;
use flate2::bufread::GzDecoder;
use std::io::{self, BufReader, Read};
use std::sync::Arc;

/// Identifies the subfield with the list.
const SUBFIELD: [u8; 2] = *b"MA";
/// Most blocks, because an extra field has at most 65,535 bytes. A longer day has longer blocks.
const BLOCKS_MAX: u64 = 8_000;
/// DEFLATE yields at most this many bytes for one: a match of 258 bytes takes two bits.
const EXPANSION_MAX: u64 = 1_032;

/// The positions of a day's blocks.
#[derive(Debug, PartialEq, Eq)]
struct Index {
    /// Length of the day.
    length: u64,
    /// Length of each block but the last.
    block: u64,
    /// Offset in the file of each block's member.
    places: Vec<u64>,
}

impl Index {
    /// Parses the extra field of a file with this length; `None` if it has no list or an impossible one.
    ///
    /// Readers step over damaged blocks, so their time depends on the lengths that the list declares.
    fn parse(extra: &[u8], file_length: u64) -> Option<Self> {
        let (length, numbers) = extra.strip_prefix(&SUBFIELD)?.split_first_chunk()?;
        let numbers = numbers.get(..u16::from_le_bytes(*length).into())?;
        let (numbers, rest) = numbers.as_chunks();
        let mut numbers = numbers.iter().map(|number| u64::from_le_bytes(*number));
        let length = numbers.next().filter(|length| length / EXPANSION_MAX <= file_length)?;
        let block = numbers.next().filter(|block| *block == block_length(length))?;
        let places: Vec<u64> = numbers.collect();
        let is_complete = rest.is_empty() && u64::try_from(places.len()).ok()? == length.div_ceil(block);
        is_complete.then_some(Self { length, block, places })
    }

    fn place(&self, block: u64) -> Option<u64> {
        self.places.get(usize::try_from(block).ok()?).copied()
    }
}

/// Returns the length of the blocks of a day.
fn block_length(day_length: u64) -> u64 {
    BLOCK.max(day_length.div_ceil(BLOCKS_MAX))
}

/// A compressed day, read like a plain file in bounded memory.
#[derive(Debug)]
pub(crate) struct CompressedDay {
    /// The file's name, for errors.
    name: String,
    file: Arc<dyn VolumeFile>,
    /// Length of the file.
    end: u64,
    index: Index,
    /// The block that is partly read, so that sequential reads decompress it once.
    reading: Option<Block>,
}

/// The unread rest of a block.
#[derive(Debug)]
struct Block {
    number: u64,
    /// Offset in the day of the next byte.
    position: u64,
    member: Member,
}

type Member = GzDecoder<BufReader<FileFrom>>;

impl CompressedDay {
    /// Opens a file.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if Meridian did not write it, and errors of reading.
    pub(crate) fn open(file: Box<dyn VolumeFile>, name: &str) -> io::Result<Self> {
        let file: Arc<dyn VolumeFile> = Arc::from(file);
        let end = file.length()?;
        let mut first = member(&file, 0);
        let Some(index) = first.header().and_then(|header| Index::parse(header.extra()?, end)) else {
            let reason = format!("{name} was not compressed by Meridian, or is damaged: decompress it with gunzip");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        };
        let day = Self { name: name.to_owned(), file, end, index, reading: None };
        day.check_end(&mut first, 0)?;
        Ok(day)
    }

    /// Returns the length of the day in bytes.
    pub(crate) const fn length(&self) -> u64 {
        self.index.length
    }

    /// Reads bytes of the day at an offset; fewer than requested only at its end.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if the file is damaged, and errors of reading.
    pub(crate) fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            let at = offset.saturating_add(length(filled));
            if at >= self.index.length {
                break;
            }
            filled += self.read_some(rest, at)?;
        }
        Ok(filled)
    }

    fn read_some(&mut self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let mut block = self.block_at(at)?;
        let end = (block.number + 1).saturating_mul(self.index.block).min(self.index.length);
        let wanted = usize::try_from(end - at).unwrap_or(usize::MAX).min(buffer.len());
        let read = block.member.read(buffer.get_mut(..wanted).unwrap_or_default());
        let read = read.map_err(|error| self.explain(error))?;
        if read == 0 {
            return Err(self.damaged());
        }
        block.position += length(read);
        if block.position == end {
            self.check_end(&mut block.member, block.number + 1)?;
        } else {
            self.reading = Some(block);
        }
        Ok(read)
    }

    /// Returns the block with this offset, read up to the offset.
    fn block_at(&mut self, at: u64) -> io::Result<Block> {
        let number = at / self.index.block;
        let mut block = match self.reading.take().filter(|block| block.number == number && block.position <= at) {
            Some(block) => block,
            None => {
                let place = self.index.place(number).ok_or_else(|| self.damaged())?;
                Block { number, position: number * self.index.block, member: member(&self.file, place) }
            }
        };
        let before = at - block.position;
        let skipped = io::copy(&mut Read::by_ref(&mut block.member).take(before), &mut io::sink());
        if skipped.map_err(|error| self.explain(error))? != before {
            return Err(self.damaged());
        }
        block.position = at;
        Ok(block)
    }

    /// Checks the checksum of a member that was read, and that it ends where the member of the block `next` begins.
    fn check_end(&self, member: &mut Member, next: u64) -> io::Result<()> {
        let more = member.read(&mut [0]).map_err(|error| self.explain(error))?;
        let source = member.get_ref();
        let place = source.get_ref().place - length(source.buffer().len());
        let expected = self.index.place(next).unwrap_or(self.end);
        if more == 0 && place == expected { Ok(()) } else { Err(self.damaged()) }
    }

    fn damaged(&self) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", self.name))
    }

    /// Distinguishes errors of the decoder, which mean damage, from those of the file system.
    fn explain(&self, error: io::Error) -> io::Error {
        use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
        if matches!(error.kind(), InvalidData | InvalidInput | UnexpectedEof) { self.damaged() } else { error }
    }
}

fn member(file: &Arc<dyn VolumeFile>, place: u64) -> Member {
    GzDecoder::new(BufReader::new(FileFrom { file: Arc::clone(file), place }))
}

#[cfg(test)]
mod tests;
