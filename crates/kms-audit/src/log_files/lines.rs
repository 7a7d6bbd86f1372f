//! Reads the lines of a segment, all of them or those of single blocks.

use super::content::Content;
use super::length;
use crate::record::RECORD_BYTES_MAX;
use std::io;

/// Length of a block, in bytes. A block is the unit of compression, and the part of a segment that a search skips or reads.
pub(crate) const BLOCK: u64 = 1024 * 1024;
/// Bytes that are read first. Many readers need only one line.
const FIRST_CHUNK: usize = 8 * 1024;
/// Most bytes that are read at once.
const CHUNK: usize = 256 * 1024;

/// Returns the block of the line that begins at this distance from the start of its segment. A line that begins exactly at a
/// boundary belongs to the earlier block, because a reader that starts there cannot know that it is complete.
pub(crate) const fn block_of(distance: u64) -> u64 {
    distance.saturating_sub(1) / BLOCK
}

/// Reads lines with bounded memory.
#[derive(Debug)]
pub(crate) struct Lines {
    content: Content,
    /// Offset in the day of the next byte to read.
    read_to: u64,
    /// Lines that begin after this offset are not read.
    last_start: u64,
    /// Bytes that the next read asks for.
    chunk: usize,
    buffer: Vec<u8>,
    /// Start of the unread part of the buffer.
    start: usize,
}

/// One line of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Line<'a> {
    /// Offset of its first byte.
    pub(crate) offset: u64,
    /// Offset after its end of line.
    pub(crate) end: u64,
    /// Its bytes without the end of line, truncated to the length of the longest record.
    pub(crate) bytes: &'a [u8],
    pub(crate) kind: LineKind,
}

/// Whether a line is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineKind {
    /// It has an end of line.
    Whole,
    /// The file ends before the line does.
    Unfinished,
    /// It is longer than any record.
    TooLong,
}

impl Lines {
    /// Starts at an offset in the day, or at the start of the content if that is later.
    pub(crate) fn new(content: Content, offset: u64) -> Self {
        let read_to = offset.max(content.start());
        Self { content, read_to, last_start: u64::MAX, chunk: FIRST_CHUNK, buffer: Vec::new(), start: 0 }
    }

    /// Returns the offset of the next line.
    pub(crate) fn position(&self) -> u64 {
        self.read_to - length(self.buffer.len() - self.start)
    }

    /// Returns the length of the segment in bytes.
    pub(crate) fn segment_length(&self) -> io::Result<u64> {
        self.content.length()
    }

    /// Continues with the lines of a block, and ends after them. Leaves out those that begin before the offset `from`.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn enter_block(&mut self, block: u64, from: u64) -> io::Result<()> {
        let boundary = self.content.start().saturating_add(block.saturating_mul(BLOCK));
        let follows_last_block = self.last_start == boundary && self.position() > boundary;
        self.last_start = boundary.saturating_add(BLOCK);

        if from > boundary {
            self.seek(from);
        } else if block == 0 {
            self.seek(boundary);
        } else if !follows_last_block {
            self.seek(boundary);
            // The line at the boundary belongs to the block before. If it is being written, no line follows yet.
            if self.next_line()?.is_none_or(|line| line.kind == LineKind::Unfinished) {
                self.last_start = 0;
            }
        }
        Ok(())
    }

    fn seek(&mut self, offset: u64) {
        self.buffer.clear();
        self.start = 0;
        self.read_to = offset;
        self.chunk = FIRST_CHUNK;
    }

    /// Returns the next line; `None` at the end of the file or of the block.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn next_line(&mut self) -> io::Result<Option<Line<'_>>> {
        let offset = self.position();
        if offset > self.last_start {
            return Ok(None);
        }

        let mut searched = self.start;
        let (end, kind) = loop {
            let unsearched = self.buffer.get(searched..).unwrap_or_default();
            if let Some(at) = memchr::memchr(b'\n', unsearched) {
                break (searched + at, LineKind::Whole);
            }
            if self.buffer.len() - self.start >= RECORD_BYTES_MAX {
                return self.skip_long_line(offset).map(Some);
            }
            let read = self.fill()?;
            searched = self.buffer.len() - read;
            if read == 0 {
                break (searched, LineKind::Unfinished);
            }
        };
        if kind == LineKind::Unfinished && end == self.start {
            return Ok(None);
        }
        let start = self.start;
        self.start = (end + 1).min(self.buffer.len());
        // The longest record includes its end of line.
        let bounded = end.min(start + RECORD_BYTES_MAX - 1);
        let kind = if bounded < end { LineKind::TooLong } else { kind };
        let bytes = self.buffer.get(start..bounded).unwrap_or_default();
        let taken = length(self.start - start);
        Ok(Some(Line { offset, end: offset + taken, bytes, kind }))
    }

    /// Appends the next part of the file to the buffer. Returns its number of bytes.
    fn fill(&mut self) -> io::Result<usize> {
        self.buffer.drain(..self.start);
        self.start = 0;
        let filled = self.buffer.len();
        self.buffer.resize(filled + self.chunk, 0);
        self.chunk = CHUNK.min(2 * self.chunk);

        let read = self.content.read_some(self.buffer.get_mut(filled..).unwrap_or_default(), self.read_to);
        self.buffer.truncate(filled + read.as_ref().map_or(0, |read| *read));
        let read = read?;
        self.read_to += length(read);
        Ok(read)
    }

    /// Skips the rest of a line that is longer than any record.
    fn skip_long_line(&mut self, offset: u64) -> io::Result<Line<'_>> {
        let mut kept: Vec<u8> = self.buffer.drain(..).skip(self.start).take(RECORD_BYTES_MAX - 1).collect();
        self.start = 0;
        // The buffer has no end of line, so everything in it belongs to this line.
        let mut taken = self.read_to - offset;
        loop {
            let read = self.fill()?;
            if let Some(at) = memchr::memchr(b'\n', &self.buffer) {
                taken += length(at + 1);
                self.buffer.drain(..=at);
                break;
            }
            taken += length(read);
            self.buffer.clear();
            if read == 0 {
                break;
            }
        }
        // The kept start of the line goes before the bytes after it.
        self.start = kept.len();
        kept.append(&mut self.buffer);
        self.buffer = kept;
        let bytes = self.buffer.get(..self.start).unwrap_or_default();
        Ok(Line { offset, end: offset + taken, bytes, kind: LineKind::TooLong })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MemoryVolume, Volume as _};
    use proptest::prelude::*;

    fn read(content: &[u8]) -> Vec<(u64, u64, Vec<u8>, LineKind)> {
        let volume = MemoryVolume::new();
        volume.put("a", content);
        let mut lines = Lines::new(Content::plain(volume.open("a").unwrap()), 0);
        let mut found = Vec::new();
        while let Some(line) = lines.next_line().unwrap() {
            found.push((line.offset, line.end, line.bytes.to_vec(), line.kind));
        }
        found
    }

    #[test]
    fn a_line_that_is_too_long_is_reported_and_skipped() {
        for extra in [0, 1, CHUNK, 3 * CHUNK] {
            let long = vec![b'x'; RECORD_BYTES_MAX + extra];
            let content = [b"a\n", long.as_slice(), b"\nb\n"].concat();
            let found = read(&content);
            assert_eq!(found.len(), 3, "{extra}");
            let end = length(long.len()) + 3;
            assert_eq!((found[1].0, found[1].1, found[1].3), (2, end, LineKind::TooLong), "{extra}");
            assert_eq!(found[2], (end, end + 2, b"b".to_vec(), LineKind::Whole), "{extra}");
            assert_eq!(read(&long)[0].3, LineKind::TooLong);
        }
    }

    #[test]
    fn each_line_is_in_exactly_one_block() {
        // With the first length, a line begins exactly at each boundary.
        for line_length in [1024, 1000] {
            let line = "x".repeat(line_length - 1) + "\n";
            let volume = MemoryVolume::new();
            volume.put("a", line.repeat(2_500).as_bytes());

            for order in [[0, 1, 2], [2, 1, 0]] {
                let mut lines = Lines::new(Content::plain(volume.open("a").unwrap()).starting_at(77), 0);
                let mut offsets = Vec::new();
                for block in order {
                    lines.enter_block(block, 0).unwrap();
                    while let Some(line) = lines.next_line().unwrap() {
                        assert_eq!(block_of(line.offset - 77), block);
                        offsets.push(line.offset);
                    }
                }
                offsets.sort_unstable();
                assert!(offsets.into_iter().eq((0..2_500).map(|number| 77 + length(number * line_length))));
            }
        }
    }

    proptest! {
        #[test]
        fn lines_put_together_again_are_the_file(parts in prop::collection::vec("[a\n]{0,5}|b{0,9}", 0..40), big in 0..2_usize) {
            let mut content = parts.concat().into_bytes();
            content.extend(std::iter::repeat_n(b'c', big * RECORD_BYTES_MAX / 2));
            let mut again = Vec::new();
            for (offset, end, bytes, kind) in read(&content) {
                prop_assert_eq!(offset, length(again.len()));
                again.extend(bytes);
                if kind == LineKind::Whole {
                    again.push(b'\n');
                }
                prop_assert!(end == length(again.len()) || kind == LineKind::TooLong);
            }
            prop_assert_eq!(again, content);
        }
    }
}
