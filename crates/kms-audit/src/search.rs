//! Finds records by key, principal, operation, time and outcome, oldest first, with limited memory.

mod filter;
mod grouped;
mod holes;
mod tail;

pub use filter::{Filter, WantedOutcome};
pub use holes::{Hole, Sequences};
pub use tail::{TAIL_RECORDS_MAX, Tail, tail, tail_while};

use crate::event::Event;
use crate::log_files::{BLOCK, LineKind, Lines, LogFiles, Segment, block_of, is_of_segment};
use crate::summary::Question;
use crate::{CallGroup, Day};
use filter::Read;
use grouped::Grouped;
use holes::{Continuity, Place};
use kms_types::Timestamp;
use std::collections::{BTreeSet, VecDeque};
use std::io;

/// The work of opening a segment, in lines. It counts towards the bounds of a page, so that a page always ends soon.
const LINES_PER_SEGMENT: usize = 50;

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
    /// Segments that have not been read, oldest first.
    segments: VecDeque<Segment>,
    reading: Option<Reading>,
    grouped: Option<Grouped>,
    cursor: Option<Cursor>,
    unreadable: u64,
    /// Only a search within a range has this. It reports holes, and continues after them.
    continuity: Option<Continuity>,
    /// A hole at the start, for the first page.
    first_hole: Option<Hole>,
    /// The segments that may have records outside the range, so that their groups do not apply.
    cut_segments: Vec<Segment>,
    /// The last segment of the range.
    last_segment: Option<Segment>,
}

/// The segment that is being read.
#[derive(Debug)]
struct Reading {
    day: Day,
    /// The lines of the present block.
    lines: Lines,
    /// Its number.
    block: u64,
    /// The further blocks to read.
    blocks: std::vec::IntoIter<u64>,
}

impl Search {
    /// Starts a search. It reads only the blocks that can match.
    #[must_use]
    pub fn new(files: LogFiles, filter: Filter) -> Self {
        let mut search = Self {
            question: filter.question(),
            last_segment: files.segments().last().copied(),
            files,
            filter,
            segments: VecDeque::new(),
            reading: None,
            grouped: None,
            cursor: None,
            unreadable: 0,
            continuity: None,
            first_hole: None,
            cut_segments: Vec::new(),
        };
        search.segments = search.wanted(search.files.segments());
        search
    }

    /// Continues a search at a position, such as the end of an earlier search in a log that has grown since.
    ///
    /// # Errors
    /// When the file cannot be opened.
    pub fn resume(files: LogFiles, filter: Filter, cursor: Cursor) -> io::Result<Self> {
        let mut search = Self::new(files, filter);
        search.turn_to(cursor)?;
        Ok(search)
    }

    /// Starts a search within a range of records, or continues one at a position. Its pages name the records of the range
    /// that it cannot read. It returns no record that was altered.
    ///
    /// # Errors
    /// When a file cannot be read for another reason than damage.
    pub fn within(files: LogFiles, filter: Filter, range: Sequences, cursor: Option<Cursor>) -> io::Result<Self> {
        let mut search = Self::new(files, filter);
        let files = &search.files;
        let continuity = Continuity::new(files, range);
        if range.last < u64::MAX {
            let ending = files
                .segments()
                .get(files.index_of(range.last)?..=files.last_index_for(range.last)?)
                .unwrap_or_default();
            search.last_segment = ending.last().copied();
            search.cut_segments.extend(ending);
        }

        let first_segment = files.segments().get(files.index_of(range.first)?).copied();
        let Some(start) = cursor.or(first_segment.map(Segment::begin)) else {
            search.first_hole = Some(Hole { records: range, after: None, before: None, is_damage: false });
            search.cursor = Some(Segment::from(Day::of(Timestamp::default())).begin());
            return Ok(search);
        };
        if first_segment.is_some_and(|segment| start == segment.begin()) {
            let first = files.mark_from(start)?;
            search
                .cut_segments
                .extend(first_segment.filter(|_| first.is_some_and(|it| it.head.sequence < range.first)));
        }
        // The oldest segments may have been removed since the caller has chosen the range or got the cursor.
        if files.segments().first().is_none_or(|oldest| start <= oldest.begin()) {
            search.first_hole = continuity.hole(files, start, start, false)?.0;
        }

        search.continuity = Some(continuity);
        if let Err(error) = search.turn_to_intact(start) {
            search.first_hole = search.pass_error(start, error)?;
        }
        Ok(search)
    }

    /// Lets pages have groups of equal calls in place of the records of whole segments. `tested` are the names in the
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
        let mut page = Page { hole: self.first_hole.take(), ..Page::default() };
        let mut bytes = 0;
        let mut lines = 0;
        while lines < bounds.lines && page.hole.is_none() {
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
                Step::Broken(hole) => {
                    page.hole = hole;
                    lines = lines.saturating_add(LINES_PER_SEGMENT);
                }
                Step::Turned if self.cursor != before => lines = lines.saturating_add(LINES_PER_SEGMENT),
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

    /// Takes the groups of the next segments, if the search wants them and they have some. Returns whether groups wait.
    fn collect_groups(&mut self) -> io::Result<bool> {
        let Some(grouped) = &mut self.grouped else { return Ok(false) };
        if self.reading.is_none()
            && !grouped.has_waiting()
            && let Some(end) = grouped.collect(&self.files, &self.question, &mut self.segments, &self.cut_segments)?
        {
            self.cursor = Some(end);
            self.skip();
        }
        Ok(self.grouped.as_ref().is_some_and(|grouped| grouped.has_waiting()))
    }

    fn next_found(&mut self) -> io::Result<Option<Found>> {
        loop {
            match self.step()? {
                Step::Found(found) => return Ok(Some(*found)),
                Step::Passed | Step::Turned | Step::Broken(_) => {}
                Step::Ended => return Ok(None),
            }
        }
    }

    /// Processes the next line, or turns to the next block or segment.
    fn step(&mut self) -> io::Result<Step> {
        let next_segment = self.segments.front().map(|segment| segment.begin());
        let error = match self.step_or_fail() {
            Ok(step) => return Ok(step),
            Err(error) => error,
        };

        let in_segment = self.reading.as_ref().map(|it| Cursor { day: it.day, offset: it.lines.position() });
        match in_segment.or(next_segment) {
            Some(at) => self.pass_error(at, error).map(Step::Broken),
            None => Err(error),
        }
    }

    fn step_or_fail(&mut self) -> io::Result<Step> {
        let Some(Reading { day, lines, block, blocks }) = &mut self.reading else {
            let Some(segment) = self.segments.pop_front() else { return Ok(Step::Ended) };
            self.open(segment, segment.start)?;
            return Ok(Step::Turned);
        };
        let Some(line) = lines.next_line()? else {
            let is_last_block = *block + 1 >= lines.segment_length()?.div_ceil(BLOCK);
            let next = blocks.next();
            let skips_lines = next.map_or(!is_last_block, |next| next != *block + 1);
            match next {
                Some(next) => {
                    *block = next;
                    lines.enter_block(next, 0)?;
                }
                None => self.leave_segment(),
            }
            if skips_lines {
                self.skip();
            }
            return Ok(Step::Turned);
        };
        // An incomplete line is being written. The next search reads it.
        if line.kind == LineKind::Unfinished {
            self.leave_segment();
            return Ok(Step::Turned);
        }

        let day = *day;
        let [start, end] = [line.offset, line.end].map(|offset| Cursor { day, offset });
        self.cursor = Some(end);
        let found =
            |event: Box<Event>, text| Step::Found(Box::new(Found { day, offset: line.offset, text, event: *event }));
        let Some(continuity) = &mut self.continuity else {
            match self.filter.read(line.bytes) {
                Read::Wanted(event, text) => return Ok(found(event, text)),
                Read::Other => {}
                Read::Unreadable => self.unreadable += 1,
            }
            return Ok(Step::Passed);
        };

        let continues_at = match continuity.place_of(day, &line) {
            Place::Passed => return Ok(Step::Passed),
            Place::Beyond => {
                self.end();
                return Ok(Step::Ended);
            }
            Place::AfterJump => start,
            Place::Damaged => end,
            Place::Due(sequence) => match self.filter.read(line.bytes) {
                Read::Other => return Ok(Step::Passed),
                Read::Wanted(event, text) => {
                    continuity.pass(sequence);
                    return Ok(found(event, text));
                }
                Read::Unreadable => end,
            },
        };
        self.pass_hole(start, continues_at, true).map(Step::Broken)
    }

    /// Continues after a segment or block that is damaged or was removed. Only a search within a range does that.
    fn pass_error(&mut self, at: Cursor, error: io::Error) -> io::Result<Option<Hole>> {
        if self.continuity.is_none() || !is_of_segment(&error) {
            return Err(error);
        }
        let later = Cursor { offset: at.offset.saturating_add(1), ..at };
        self.pass_hole(at, later, error.kind() == io::ErrorKind::InvalidData)
    }

    /// Continues with the first unaltered record from `from` on. Returns the records that are missing before it.
    fn pass_hole(&mut self, at: Cursor, from: Cursor, is_damage: bool) -> io::Result<Option<Hole>> {
        let Some(continuity) = &mut self.continuity else { return Ok(None) };
        let (hole, next) = continuity.hole(&self.files, at, from, is_damage)?;
        if let Some(hole) = hole {
            continuity.pass(hole.records.last);
        }

        match next {
            Some(next) => self.turn_to_intact(next)?,
            None => self.end(),
        }
        Ok(hole)
    }

    /// Continues with the line at a position.
    fn turn_to(&mut self, cursor: Cursor) -> io::Result<()> {
        self.segments = self.wanted(self.files.segments_from(cursor));
        self.reading = None;
        self.cursor = Some(cursor);
        self.skip();

        match self.segments.pop_front_if(|segment| segment.begin() < cursor) {
            Some(segment) => self.open(segment, cursor.offset),
            None => Ok(()),
        }
    }

    /// The same for a search within a range. If the next wanted block is damaged, the next step meets that damage again.
    fn turn_to_intact(&mut self, cursor: Cursor) -> io::Result<()> {
        match self.turn_to(cursor) {
            Err(error) if is_of_segment(&error) && self.reading.is_some() => Ok(()),
            other => other,
        }
    }

    /// Returns those of some segments that can have wanted records. A record is never in the file of a day before its own.
    fn wanted(&self, segments: &[Segment]) -> VecDeque<Segment> {
        let first_day = self.filter.from.map(Day::of);
        segments
            .iter()
            .copied()
            .filter(|segment| Some(segment.day) >= first_day && Some(*segment) <= self.last_segment)
            .collect()
    }

    /// Begins to read the blocks of a segment that can match, from the line at an offset on.
    fn open(&mut self, segment: Segment, offset: u64) -> io::Result<()> {
        let Some((mut lines, mut blocks)) = self.files.blocks(segment, &self.question)? else {
            if self.continuity.is_some() {
                return Err(io::ErrorKind::NotFound.into());
            }
            self.leave_segment();
            return Ok(());
        };

        blocks.retain(|block| *block >= block_of(offset - segment.start));
        let mut blocks = blocks.into_iter();
        let first = blocks.next();
        if first != Some(0) {
            self.skip();
        }
        let Some(block) = first else {
            self.leave_segment();
            return Ok(());
        };

        // The reading comes first, so that it shows where an error is.
        let entered = lines.enter_block(block, offset);
        self.reading = Some(Reading { day: segment.day, lines, block, blocks });
        entered
    }

    /// Records that the search leaves out lines.
    const fn skip(&mut self) {
        if let Some(continuity) = &mut self.continuity {
            continuity.skip();
        }
    }

    fn end(&mut self) {
        self.reading = None;
        self.segments.clear();
    }

    fn leave_segment(&mut self) {
        self.reading = None;
        // Only the last segment can grow.
        if let Some(next) = self.segments.front() {
            self.cursor = Some(next.begin());
        }
    }
}

/// The result of processing a line.
enum Step {
    Found(Box<Found>),
    Passed,
    /// No complete line: the end of a block or segment, or the beginning of the next.
    Turned,
    /// The search has passed damage, which may have taken records of its range.
    Broken(Option<Hole>),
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
    /// Records after these that a search within a range has not read.
    pub hole: Option<Hole>,
    /// Whether the search has reached the end of the log.
    pub ended: bool,
}

impl Iterator for Search {
    type Item = io::Result<Found>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_found().transpose()
    }
}
