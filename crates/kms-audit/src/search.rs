//! Finds records by key, principal, operation, time and outcome, oldest first, with limited memory.

mod filter;
mod grouped;
mod tail;

pub use filter::{Filter, WantedOutcome};
pub use tail::{TAIL_RECORDS_MAX, tail, tail_while};

use crate::event::Event;
use crate::log_files::{LineKind, Lines, LogFiles, Piece, block_of};
use crate::summary::Question;
use crate::{CallGroup, Day};
use filter::Read;
use grouped::Grouped;
use std::collections::{BTreeSet, VecDeque};
use std::io;

/// The work of opening a piece, in lines. It counts towards the bounds of a page, so that a page always ends soon.
const LINES_PER_PIECE: usize = 50;

/// A record that matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// Day of its file.
    pub day: Day,
    /// Position of its first byte in the day.
    pub offset: u64,
    /// Its line.
    pub text: String,
    /// Its members.
    pub event: Event,
}

/// A position in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
    /// Day of the file.
    pub day: Day,
    /// Position in the day, in bytes before compression.
    pub offset: u64,
}

impl Found {
    /// Returns the position after the record.
    #[must_use]
    pub fn end(&self) -> Cursor {
        let line = u64::try_from(self.text.len()).unwrap_or(u64::MAX).saturating_add(1);
        Cursor { day: self.day, offset: self.offset.saturating_add(line) }
    }
}

/// A search in progress: an iterator over matching records, oldest first.
#[derive(Debug)]
pub struct Search {
    files: LogFiles,
    filter: Filter,
    question: Question,
    /// Pieces that have not been read, oldest first.
    pieces: VecDeque<Piece>,
    reading: Option<Reading>,
    grouped: Option<Grouped>,
    cursor: Option<Cursor>,
    unreadable: u64,
}

/// The piece that is being read.
#[derive(Debug)]
struct Reading {
    day: Day,
    /// The lines of the present block.
    lines: Lines,
    /// The further blocks to read.
    blocks: std::vec::IntoIter<u64>,
}

impl Search {
    /// Starts a search. It reads only the blocks that can match.
    #[must_use]
    pub fn new(files: LogFiles, filter: Filter) -> Self {
        let files = match filter.from {
            Some(from) => files.starting(Day::of(from)),
            None => files,
        };
        let pieces = files.pieces().iter().copied().collect();
        let question = filter.question();
        Self { files, filter, question, pieces, reading: None, grouped: None, cursor: None, unreadable: 0 }
    }

    /// Continues a search at a position, such as the end of an earlier search in a log that has grown since.
    ///
    /// # Errors
    /// When the file cannot be opened.
    pub fn resume(files: LogFiles, filter: Filter, cursor: Cursor) -> io::Result<Self> {
        let mut search = Self::new(files, filter);
        search.pieces = search.files.pieces_from(cursor).iter().copied().collect();
        search.cursor = Some(cursor);

        if let Some(piece) = search.pieces.pop_front_if(|piece| piece.begin() < cursor) {
            search.open(piece, cursor.offset)?;
        }
        Ok(search)
    }

    /// Lets pages have groups of equal calls in place of the records of whole pieces. `tested` are the names in the
    /// encryption context whose values must be exact, in lower case. Only a search by time alone can have groups.
    #[must_use]
    pub fn with_groups(mut self, tested: BTreeSet<String>) -> Self {
        if self.question.terms.is_empty() {
            self.grouped = Some(Grouped::new(tested));
        }
        self
    }

    /// Returns the position at which a later search continues; `None` before the first line.
    #[must_use]
    pub const fn cursor(&self) -> Option<Cursor> {
        self.cursor
    }

    /// Returns whether groups from before [`Self::cursor`] wait for the next page, so that the search must not end yet.
    #[must_use]
    pub fn has_waiting_groups(&self) -> bool {
        self.grouped.as_ref().is_some_and(Grouped::has_waiting)
    }

    /// Returns the number of invalid lines that might have matched.
    #[must_use]
    pub const fn unreadable(&self) -> u64 {
        self.unreadable
    }

    /// Continues until the page is full, the limit of lines is reached, or the log ends.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn page(&mut self, bounds: PageBounds) -> io::Result<Page> {
        let mut page = Page::default();
        let mut bytes = 0;
        let mut lines = 0;
        while lines < bounds.lines {
            if self.collect_groups()? {
                // A page has either records or groups, so that the reader gets them in the order of the log.
                if let (true, Some(grouped)) = (page.found.is_empty(), &mut self.grouped) {
                    grouped.fill(&mut page, bounds.bytes);
                }
                break;
            }

            let before = self.cursor;
            match self.step()? {
                Step::Found(found) => {
                    bytes += found.text.len();
                    page.found.push(*found);
                    if page.found.len() >= bounds.records || bytes >= bounds.bytes {
                        break;
                    }
                    lines += 1;
                }
                Step::Passed => lines += 1,
                Step::Turned if self.cursor != before => lines = lines.saturating_add(LINES_PER_PIECE),
                // Not counted, because otherwise a page might end without progress.
                Step::Turned => {}
                Step::Ended => {
                    page.ended = true;
                    break;
                }
            }
        }
        Ok(page)
    }

    /// Takes the groups of the next pieces, if the search wants them and they have some. Returns whether groups wait.
    fn collect_groups(&mut self) -> io::Result<bool> {
        let Some(grouped) = &mut self.grouped else { return Ok(false) };
        if self.reading.is_none()
            && !grouped.has_waiting()
            && let Some(end) = grouped.collect(&self.files, &self.question, &mut self.pieces)?
        {
            self.cursor = Some(end);
        }
        Ok(grouped.has_waiting())
    }

    fn next_found(&mut self) -> io::Result<Option<Found>> {
        loop {
            match self.step()? {
                Step::Found(found) => return Ok(Some(*found)),
                Step::Passed | Step::Turned => {}
                Step::Ended => return Ok(None),
            }
        }
    }

    /// Processes the next line, or turns to the next block or piece.
    fn step(&mut self) -> io::Result<Step> {
        let Some(Reading { day, lines, blocks }) = &mut self.reading else {
            let Some(piece) = self.pieces.pop_front() else { return Ok(Step::Ended) };
            self.open(piece, piece.start)?;
            return Ok(Step::Turned);
        };
        let Some(line) = lines.next_line()? else {
            match blocks.next() {
                Some(block) => lines.enter_block(block, 0)?,
                None => self.leave_piece(),
            }
            return Ok(Step::Turned);
        };
        // An incomplete line is being written. The next search reads it.
        if line.kind == LineKind::Unfinished {
            self.leave_piece();
            return Ok(Step::Turned);
        }

        self.cursor = Some(Cursor { day: *day, offset: line.end });
        match self.filter.read(line.bytes) {
            Read::Wanted(event, text) => {
                return Ok(Step::Found(Box::new(Found { day: *day, offset: line.offset, text, event: *event })));
            }
            Read::Other => {}
            Read::Unreadable => self.unreadable += 1,
        }
        Ok(Step::Passed)
    }

    /// Begins to read the blocks of a piece that can match, from the line at an offset on.
    fn open(&mut self, piece: Piece, offset: u64) -> io::Result<()> {
        if let Some((mut lines, mut blocks)) = self.files.blocks(piece, &self.question)? {
            blocks.retain(|block| *block >= block_of(offset - piece.start));
            let mut blocks = blocks.into_iter();
            if let Some(first) = blocks.next() {
                lines.enter_block(first, offset)?;
                self.reading = Some(Reading { day: piece.day, lines, blocks });
                return Ok(());
            }
        }
        self.leave_piece();
        Ok(())
    }

    fn leave_piece(&mut self) {
        self.reading = None;
        // Only the last piece can grow.
        if let Some(next) = self.pieces.front() {
            self.cursor = Some(next.begin());
        }
    }
}

/// The result of processing a line.
enum Step {
    Found(Box<Found>),
    Passed,
    /// No complete line: the end of a block or piece, or the beginning of the next.
    Turned,
    Ended,
}

/// Limits of a page; the first one reached ends it. A page can always contain one record.
#[derive(Clone, Copy, Debug)]
pub struct PageBounds {
    /// Most records.
    pub records: usize,
    /// Number of bytes after which no further record is added.
    pub bytes: usize,
    /// Most lines that are read.
    pub lines: usize,
}

/// A part of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Records in the order of the log. May be empty although more follow.
    pub found: Vec<Found>,
    /// Groups in place of records, after [`Search::with_groups`].
    pub groups: Vec<CallGroup>,
    /// The names in the encryption context whose values these groups or later ones lack, in lower case.
    pub emptied: BTreeSet<String>,
    /// Whether the search has reached the end of the log.
    pub ended: bool,
}

impl Iterator for Search {
    type Item = io::Result<Found>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_found().transpose()
    }
}
