//! Finds records by key, principal, operation, time and outcome, oldest first, with limited memory.

use crate::event::{Event, RawEvent};
use crate::log_files::{LineKind, Lines, LogFiles};
use crate::{Day, RECORD_BYTES_MAX};
use kms_types::{KeyId, Timestamp};
use std::collections::VecDeque;
use std::io;

/// Most records that [`tail`] returns.
pub const TAIL_RECORDS_MAX: usize = 10_000;
/// Most text that [`tail`] returns, in bytes.
const TAIL_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Size of the part at the end of a file that is read first, in bytes. Each further part is four times as large.
const TAIL_WINDOW: u64 = 256 * 1024;

/// Search criteria. The default matches every record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Records that concern this key: as a resource, or because the caller named it.
    pub key: Option<KeyId>,
    /// Records of this caller: a complete ARN, user name, unique ID or access key ID.
    pub principal: Option<String>,
    /// Records with this `eventName`, case-insensitive.
    pub operation: Option<String>,
    /// Records at or after this time.
    pub from: Option<Timestamp>,
    /// Records before this time.
    pub to: Option<Timestamp>,
    /// Records with this outcome.
    pub outcome: Option<WantedOutcome>,
    /// Records with this `requestID`, or with this `kmsRequestId` of AWS.
    pub request_id: Option<String>,
    /// Only calls that the agent has failed over from another Region.
    pub only_failovers: bool,
}

/// The outcome of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WantedOutcome {
    /// No error.
    Success,
    /// Any error.
    Failure,
    /// The caller was not authorised.
    Denied,
    /// This `errorCode`, case-insensitive.
    Code(String),
}

/// The result of matching a line.
enum Read {
    Wanted(Box<Event>, String),
    Other,
    Unreadable,
}

/// A record that matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// Day of its file.
    pub day: Day,
    /// Position of its first byte in the file.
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
    /// Position in the file, in bytes.
    pub offset: u64,
}

impl Filter {
    /// Returns the record in a line if it matches. Reports an invalid line only if it might match.
    fn read(&self, line: &[u8]) -> Read {
        let Ok(text) = str::from_utf8(line) else { return Read::Unreadable };
        // Key IDs are never escaped, so most lines can be ruled out without parsing.
        if self.key.as_ref().is_some_and(|key| !text.contains(key.as_str())) {
            return Read::Other;
        }
        if self.from.is_some_and(|from| time_in(text).is_some_and(|time| time < from)) {
            return Read::Other;
        }
        let Some(raw) = RawEvent::parse_text(text) else { return Read::Unreadable };
        if !self.admits(&raw) {
            return Read::Other;
        }
        raw.to_event().map_or(Read::Unreadable, |event| Read::Wanted(Box::new(event), text.to_owned()))
    }

    /// Returns the text of a line that is a matching record.
    pub(crate) fn matching(&self, line: &[u8]) -> Option<String> {
        if let Read::Wanted(_, text) = self.read(line) { Some(text) } else { None }
    }

    /// Returns where the matching records can begin in a day.
    pub(crate) fn offset_in(&self, files: &LogFiles, day: Day) -> io::Result<u64> {
        self.from.filter(|from| Day::of(*from) == day).map_or(Ok(0), |from| files.offset_before(day, from))
    }

    fn admits(&self, event: &RawEvent<'_>) -> bool {
        self.key.as_ref().is_none_or(|key| event.is_about(key))
            && self.principal.as_ref().is_none_or(|principal| event.is_by(principal))
            && self.operation.as_ref().is_none_or(|operation| event.name.eq_ignore_ascii_case(operation))
            && self.request_id.as_deref().is_none_or(|id| event.has_request_id(id))
            && (!self.only_failovers || event.has_failed_over())
            && self.from.is_none_or(|from| event.time() >= from)
            && self.to.is_none_or(|to| event.time() < to)
            && self.outcome.as_ref().is_none_or(|outcome| outcome.admits(event.error_code.as_deref()))
    }
}

/// Reads the time of a record without parsing the rest. Its member comes after every text of a caller.
fn time_in(record: &str) -> Option<Timestamp> {
    const MEMBER: &str = ",\"timeMillis\":";
    let rest = record.get(memchr::memmem::rfind(record.as_bytes(), MEMBER.as_bytes())? + MEMBER.len()..)?;
    rest.split_once(',')?.0.parse().ok().map(Timestamp::from_millis)
}

impl Found {
    /// Returns the position after the record.
    #[must_use]
    pub fn end(&self) -> Cursor {
        let line = u64::try_from(self.text.len()).unwrap_or(u64::MAX).saturating_add(1);
        Cursor { day: self.day, offset: self.offset.saturating_add(line) }
    }
}

impl WantedOutcome {
    /// Parses `success`, `failure`, `denied` or an error code.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        match text.to_ascii_lowercase().as_str() {
            "success" => Self::Success,
            "failure" => Self::Failure,
            "denied" => Self::Denied,
            _ => Self::Code(text.to_owned()),
        }
    }

    /// Returns whether a record with this `errorCode` has the outcome.
    #[must_use]
    pub fn admits(&self, code: Option<&str>) -> bool {
        match self {
            Self::Success => code.is_none(),
            Self::Failure => code.is_some(),
            // STS and KMS have different codes.
            Self::Denied => matches!(code, Some("AccessDenied" | "AccessDeniedException" | "NotAuthorizedException")),
            Self::Code(wanted) => code.is_some_and(|code| code.eq_ignore_ascii_case(wanted)),
        }
    }
}

/// A search in progress: an iterator over matching records, oldest first.
#[derive(Debug)]
pub struct Search {
    files: LogFiles,
    filter: Filter,
    /// Files that have not been read, oldest first.
    days: VecDeque<Day>,
    reading: Option<(Day, Lines)>,
    cursor: Option<Cursor>,
    unreadable: u64,
}

impl Search {
    /// Starts a search. Seeks to the filter's time.
    #[must_use]
    pub fn new(files: LogFiles, filter: Filter) -> Self {
        let files = match filter.from {
            Some(from) => files.starting(Day::of(from)),
            None => files,
        };
        let days = files.days().iter().copied().collect();
        Self { files, filter, days, reading: None, cursor: None, unreadable: 0 }
    }

    /// Continues a search at a position, such as the end of an earlier search in a log that has grown since.
    ///
    /// # Errors
    /// When the file cannot be opened.
    pub fn resume(files: LogFiles, filter: Filter, cursor: Cursor) -> io::Result<Self> {
        let files = files.starting(cursor.day);
        let mut days: VecDeque<Day> = files.days().iter().copied().collect();
        let mut reading = None;
        if days.front() == Some(&cursor.day) {
            days.pop_front();
            reading = Some((cursor.day, files.lines(cursor.day, cursor.offset)?));
        }
        Ok(Self { files, filter, days, reading, cursor: Some(cursor), unreadable: 0 })
    }

    /// Returns the position after the last complete line; `None` before the first.
    #[must_use]
    pub const fn cursor(&self) -> Option<Cursor> {
        self.cursor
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
        let mut page = Page { found: Vec::new(), ended: false };
        let (mut bytes, mut lines) = (0, 0);
        while lines < bounds.lines {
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

    fn next_found(&mut self) -> io::Result<Option<Found>> {
        loop {
            match self.step()? {
                Step::Found(found) => return Ok(Some(*found)),
                Step::Passed | Step::Turned => {}
                Step::Ended => return Ok(None),
            }
        }
    }

    /// Processes the next line, or opens the next file.
    fn step(&mut self) -> io::Result<Step> {
        let Some((day, lines)) = &mut self.reading else {
            let Some(day) = self.days.pop_front() else { return Ok(Step::Ended) };
            self.reading = Some((day, self.files.lines(day, self.filter.offset_in(&self.files, day)?)?));
            return Ok(Step::Turned);
        };
        let Some(line) = lines.next_line()? else {
            self.reading = None;
            return Ok(Step::Turned);
        };
        // An incomplete line is being written. The next search reads it.
        if line.kind == LineKind::Unfinished {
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
}

/// The result of processing a line.
enum Step {
    Found(Box<Found>),
    Passed,
    /// No complete line: the end of a file, or the beginning of the next.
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// Records in the order of the log. May be empty although more follow.
    pub found: Vec<Found>,
    /// Whether the search has reached the end of the log.
    pub ended: bool,
}

impl Iterator for Search {
    type Item = io::Result<Found>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_found().transpose()
    }
}

/// Returns the last matching records, newest last: at most `count`, at most 10,000, and at most 64 MiB.
///
/// # Errors
/// When a file cannot be read.
pub fn tail(files: &LogFiles, filter: &Filter, count: usize) -> io::Result<Vec<Found>> {
    tail_while(files, filter, count, &|| true)
}

/// Like [`tail`], but stops when `continues` returns `false`.
///
/// # Errors
/// When a file cannot be read; [`io::ErrorKind::TimedOut`] when `continues` stopped it.
pub fn tail_while(
    files: &LogFiles,
    filter: &Filter,
    count: usize,
    continues: &dyn Fn() -> bool,
) -> io::Result<Vec<Found>> {
    let count = count.min(TAIL_RECORDS_MAX);
    let mut last = Tail { count, bytes: 0, found: VecDeque::new() };
    for day in files.days().iter().rev() {
        if last.is_full() || filter.from.is_some_and(|from| *day < Day::of(from)) {
            break;
        }
        let newer = std::mem::take(&mut last.found);
        let wanted = Tail { count: count - newer.len(), bytes: 0, found: VecDeque::new() };
        let mut of_day = tail_of_day(files, filter, continues, *day, wanted)?.found;
        of_day.extend(newer);
        last.found = of_day;
        last.bytes = last.found.iter().map(|found| found.text.len()).sum();
    }
    while last.bytes > TAIL_BYTES_MAX {
        last.pop();
    }
    Ok(last.found.into())
}

struct Tail {
    count: usize,
    bytes: usize,
    found: VecDeque<Found>,
}

impl Tail {
    fn is_full(&self) -> bool {
        self.found.len() >= self.count || self.bytes >= TAIL_BYTES_MAX
    }

    fn push(&mut self, found: Found) {
        self.bytes += found.text.len();
        self.found.push_back(found);
        while self.found.len() > self.count || self.bytes > TAIL_BYTES_MAX {
            self.pop();
        }
    }

    fn pop(&mut self) {
        if let Some(oldest) = self.found.pop_front() {
            self.bytes -= oldest.text.len();
        }
    }
}

/// Reads increasing parts at the end of one file until enough records are found or the file has been read.
fn tail_of_day(
    files: &LogFiles,
    filter: &Filter,
    continues: &dyn Fn() -> bool,
    day: Day,
    wanted: Tail,
) -> io::Result<Tail> {
    let length = files.open(day)?.length()?;
    // The end of the line before the first one that can match.
    let earliest = filter.offset_in(files, day)?.saturating_sub(1);
    let mut window = TAIL_WINDOW.max(u64::try_from(RECORD_BYTES_MAX).unwrap_or_default());
    loop {
        let mut last = Tail { count: wanted.count, bytes: 0, found: VecDeque::new() };
        let start = length.saturating_sub(window).max(earliest);
        let mut lines = files.lines(day, start)?;
        // The first line begins before this part, unless the part is the whole file.
        let mut partial = start > 0;
        while let Some(line) = lines.next_line()? {
            if !continues() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            if !partial
                && line.kind == LineKind::Whole
                && let Read::Wanted(event, text) = filter.read(line.bytes)
            {
                last.push(Found { day, offset: line.offset, text, event: *event });
            }
            partial = false;
        }
        if start == earliest || last.is_full() {
            return Ok(last);
        }
        window = window.saturating_mul(4);
    }
}
