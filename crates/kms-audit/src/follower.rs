//! Reads a growing log from a record on. Its position is a record's sequence number and hash, so it holds across
//! restarts, compression and archiving, and cannot be mistaken for a position in another log of the Region.

use crate::chain::SealedLine;
use crate::log_files::{LineKind, Segment, unless_missing};
use crate::{Chain, Cursor, Day, Filter, Head, LogFiles, PageBounds};
use std::io;

/// Bytes at the end of a line that contain its hash.
const MARK_BYTES: usize = 80;

/// A position in a log that only moves forward.
#[derive(Debug)]
pub struct Follower {
    chain: Chain,
    /// `None` passes every line, also one that is no record.
    filter: Option<Filter>,
    position: Head,
    /// Where reading continues; `None` at the oldest file.
    cursor: Option<Cursor>,
    /// The bytes before the cursor. They differ once the writer has replaced the file.
    mark: Vec<u8>,
}

/// The next lines of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Followed {
    /// The lines without their ends. May be empty although more follow.
    pub lines: Vec<String>,
    /// Whether every durable record has been read.
    pub ended: bool,
}

impl Follower {
    /// Starts after the first of the `known` records that the log has, or else at its oldest record.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn after(files: &LogFiles, filter: Option<Filter>, known: &[Head]) -> io::Result<Self> {
        let chain = Chain::new(files.log().clone());
        let mut follower = Self { position: chain.origin(), chain, filter, cursor: None, mark: Vec::new() };
        for head in known {
            match unless_missing(files.record(head.sequence)) {
                Ok(found) if found.flatten() == Some(*head) => {
                    (follower.position, follower.cursor) = (*head, files.position_after(head.sequence)?);
                    break;
                }
                // A damaged day must not keep a follower from the later ones.
                Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        follower.mark = follower.read_mark(files)?;
        Ok(follower)
    }

    /// Returns the last record that was read, whether it matched or not.
    #[must_use]
    pub const fn position(&self) -> Head {
        self.position
    }

    /// Reads the next lines, up to the record with the sequence number `durable`. A crash can still undo later ones.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn read(&mut self, files: &LogFiles, durable: u64, bounds: PageBounds) -> io::Result<Followed> {
        if self.read_mark(files)? != self.mark {
            self.cursor = files.position_after(self.position.sequence)?;
        }
        let first_day = self.filter.as_ref().and_then(|filter| filter.from).map(Day::of);
        let segments = self.cursor.map_or(files.segments(), |cursor| files.segments_from(cursor));
        let (mut page, mut left) = (Followed { lines: Vec::new(), ended: true }, bounds);
        for &segment in segments.iter().filter(|segment| Some(segment.day) >= first_day) {
            let read = unless_missing(self.read_segment(files, segment, durable, &mut left, &mut page));
            if files.unless_damaged(segment.day, read)?.flatten() == Some(false) {
                break;
            }
        }
        self.mark = self.read_mark(files)?;
        Ok(page)
    }

    /// Adds lines of a segment to a page. Returns whether the segment was read to its end.
    fn read_segment(
        &mut self,
        files: &LogFiles,
        segment: Segment,
        durable: u64,
        left: &mut PageBounds,
        page: &mut Followed,
    ) -> io::Result<bool> {
        let day = segment.day;
        let offset = match (self.cursor, self.filter.as_ref().and_then(|filter| filter.from)) {
            (Some(cursor), _) if cursor >= segment.begin() => cursor.offset,
            (_, Some(from)) => files.offset_before(segment, from)?,
            (_, None) => segment.start,
        };
        let mut lines = files.lines(segment, offset)?;
        while let Some(line) = lines.next_line()?.filter(|line| line.kind != LineKind::Unfinished) {
            if left.records == 0 || left.bytes == 0 || left.lines == 0 {
                page.ended = false;
                return Ok(false);
            }
            // Only an unexpected sequence number is worth a hash: a changed one must not stop the follower.
            let is_due = |sequence| sequence == self.position.sequence.saturating_add(1);
            let record =
                SealedLine::parse(line.bytes).filter(|it| is_due(it.sequence) || self.chain.hash_of(it) == it.hash);
            if record.is_some_and(|record| record.sequence > durable) {
                return Ok(false);
            }
            self.cursor = Some(Cursor { day, offset: line.end });
            left.lines -= 1;
            match record {
                Some(record) if record.sequence <= self.position.sequence => continue,
                Some(record) => self.position = Head { sequence: record.sequence, hash: record.hash },
                None => {}
            }
            let text = match &self.filter {
                Some(filter) => filter.matching(line.bytes),
                None => Some(String::from_utf8(line.bytes.to_vec()).unwrap_or_default()),
            };
            if let Some(text) = text {
                (left.records, left.bytes) = (left.records - 1, left.bytes.saturating_sub(text.len()));
                page.lines.push(text);
            }
        }
        Ok(true)
    }

    /// Reads the bytes before the cursor; none if their segment is removed or damaged.
    fn read_mark(&self, files: &LogFiles) -> io::Result<Vec<u8>> {
        let Some(Cursor { day, offset }) = self.cursor else { return Ok(Vec::new()) };
        let Some(segment) = files.segment_at(Cursor { day, offset: offset.saturating_sub(1) }) else {
            return Ok(Vec::new());
        };

        let mut mark = vec![0; MARK_BYTES.min(usize::try_from(offset - segment.start).unwrap_or(usize::MAX))];
        let start = offset - mark.len() as u64;
        let read = unless_missing(files.open(segment).and_then(|mut content| content.read_at(&mut mark, start)));
        mark.truncate(files.unless_damaged(day, read)?.flatten().unwrap_or_default());
        Ok(mark)
    }
}
