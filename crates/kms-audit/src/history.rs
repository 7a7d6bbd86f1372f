//! The event history of an account, as CloudTrail's LookupEvents returns it: newest first, in pages, with limited memory.

mod past_event;

pub use past_event::PastEvent;

use crate::log_files::{LineKind, LogFiles};
use crate::{Cursor, Day};
use kms_types::{AccountId, Timestamp};
use past_event::RawPastEvent;
use std::io;
use std::time::Duration;

/// Size of the parts in which a file is read from its end, in bytes. Compressed days have blocks of this length.
const WINDOW: u64 = 1024 * 1024;
/// Records of a page are at most this long together, in bytes, unless a single one is longer.
const PAGE_BYTES_MAX: usize = 1024 * 1024;

/// Records are in the order of their time, unless the clock was set back. Steps up to this length change no answer.
pub(crate) const CLOCK_STEP_MAX: Duration = Duration::from_secs(15 * 60);

/// A question about the history of one account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryQuery {
    /// Only events that CloudTrail delivers to this account.
    pub account: AccountId,
    /// Only events with this attribute.
    pub attribute: Option<LookupAttribute>,
    /// Only events at or after this second.
    pub from: Timestamp,
    /// Only events at or before this second.
    pub to: Timestamp,
    /// Only records before this position: the `next` of the page before.
    pub before: Option<Cursor>,
    /// Most events of the page.
    pub count: usize,
}

/// An attribute and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LookupAttribute {
    /// The attribute.
    pub key: AttributeKey,
    /// The value, compared exactly.
    pub value: String,
}

/// The attributes by which CloudTrail looks up events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the names of the API")]
pub enum AttributeKey {
    EventId,
    EventName,
    ReadOnly,
    Username,
    ResourceType,
    ResourceName,
    EventSource,
    AccessKeyId,
}

/// Part of a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryPage {
    /// The events, newest first. May be empty although more follow.
    pub events: Vec<PastEvent>,
    /// Where the next page begins; `None` after the last one.
    pub next: Option<Cursor>,
}

impl AttributeKey {
    /// Every attribute, in the order of the API model.
    pub const ALL: [Self; 8] = [
        Self::EventId,
        Self::EventName,
        Self::ReadOnly,
        Self::Username,
        Self::ResourceType,
        Self::ResourceName,
        Self::EventSource,
        Self::AccessKeyId,
    ];

    /// Returns the attribute's name in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::EventId => "EventId",
            Self::EventName => "EventName",
            Self::ReadOnly => "ReadOnly",
            Self::Username => "Username",
            Self::ResourceType => "ResourceType",
            Self::ResourceName => "ResourceName",
            Self::EventSource => "EventSource",
            Self::AccessKeyId => "AccessKeyId",
        }
    }
}

impl HistoryQuery {
    /// Returns the event in a line if it is wanted.
    fn read(&self, line: &[u8]) -> Option<PastEvent> {
        let text = str::from_utf8(line).ok()?;
        // Most lines can be ruled out without parsing.
        if self.attribute.as_ref().is_some_and(|attribute| !attribute.may_be_in(text)) {
            return None;
        }
        let event = RawPastEvent::parse(text)?;
        let second = event.time().millis() / 1000;
        let is_wanted = event.is_of(&self.account)
            && (self.from.millis() / 1000..=self.to.millis() / 1000).contains(&second)
            && self.attribute.as_ref().is_none_or(|attribute| event.has(attribute));
        if is_wanted { event.to_past_event(text) } else { None }
    }
}

impl LookupAttribute {
    /// Returns whether a record can have the attribute. Records contain identifiers as they are, and other texts with
    /// escapes.
    fn may_be_in(&self, record: &str) -> bool {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
        match self.key {
            // Values in other words than the record's.
            AttributeKey::ReadOnly | AttributeKey::Username | AttributeKey::ResourceType => true,
            AttributeKey::EventId
            | AttributeKey::EventName
            | AttributeKey::ResourceName
            | AttributeKey::EventSource
            | AttributeKey::AccessKeyId => !self.value.bytes().all(is_plain) || record.contains(&self.value),
        }
    }
}

/// Returns the next page of an account's history. When `in_time` returns `false`, the page ends with what was found, and
/// the next one continues there. Skips the damaged parts of compressed days.
///
/// # Errors
/// When a file cannot be read.
pub fn look_up(files: &LogFiles, query: &HistoryQuery, in_time: &dyn Fn() -> bool) -> io::Result<HistoryPage> {
    let mut page = Filling { query, events: Vec::new(), bytes: 0 };
    // A record is in the file of its day, or of the next one if it was written after midnight. Only a clock that was days
    // ahead puts it into a later file, which a query with an end does not read.
    let (first, last) = (Day::of(query.from), Day::of(query.to).next());
    let last = query.before.map_or(last, |before| before.day.min(last));
    let mut days = files.days().iter().rev().filter(|day| (first..=last).contains(day)).peekable();
    while let Some(day) = days.next() {
        let Some(content) = files.unless_damaged(*day, files.open(*day))? else { continue };
        let length = content.length()?;
        let end = match query.before {
            // The position comes from a caller.
            Some(before) if before.day == *day => before.offset.min(length),
            Some(_) | None => length,
        };
        let mut before = skip_newer(files, query, Cursor { day: *day, offset: end })?;
        while before > 0 {
            let part = read_part(files, query, Cursor { day: *day, offset: before });
            let part = files.unless_damaged(*day, part)?.unwrap_or_else(|| Part::before(before));
            let full = page.take(part.found);
            let is_last = part.is_before_query && full.is_none();
            before = full.unwrap_or(part.next);
            let more = !is_last && (before > 0 || days.peek().is_some());
            if !more || full.is_some() || !in_time() {
                return Ok(page.end(more.then_some(Cursor { day: *day, offset: before })));
            }
        }
    }
    Ok(page.end(None))
}

/// Returns a position in a long file behind which all records are newer than the query wants, found by bisection.
fn skip_newer(files: &LogFiles, query: &HistoryQuery, before: Cursor) -> io::Result<u64> {
    let newest = query.to.plus(CLOCK_STEP_MAX);
    let (mut from, mut to) = (0, before.offset);
    while to - from > WINDOW {
        let middle = from + (to - from) / 2;
        let time = time_after(files, Cursor { day: before.day, offset: middle });
        if files.unless_damaged(before.day, time)?.flatten().is_some_and(|time| time > newest) {
            to = middle + 1;
        } else {
            from = middle;
        }
    }
    Ok(to)
}

/// Returns when the event in the second line after a position happened; `None` if there is no such record.
pub(crate) fn time_after(files: &LogFiles, position: Cursor) -> io::Result<Option<Timestamp>> {
    let mut lines = files.lines(position.day, position.offset)?;
    // The first line may have begun before the position. If it begins there, it is kept.
    lines.next_line()?;
    Ok(lines.next_line()?.and_then(|line| time_of(line.bytes)))
}

/// Returns when the event in a line happened; `None` if the line is not a record.
fn time_of(line: &[u8]) -> Option<Timestamp> {
    str::from_utf8(line).ok().and_then(RawPastEvent::parse).map(|event| event.time())
}

/// A part of a file.
struct Part {
    /// Its wanted events with the positions of their lines, oldest first.
    found: Vec<(u64, PastEvent)>,
    /// The records of earlier parts begin before this position.
    next: u64,
    /// Whether earlier parts are too old for the query.
    is_before_query: bool,
}

impl Part {
    /// Returns the last part before an offset, without events.
    fn before(offset: u64) -> Self {
        let start = start_of_part(offset);
        // A line that begins exactly at the start belongs to the part before this one, since it cannot be recognised here.
        Self { found: Vec::new(), next: if start == 0 { 0 } else { start + 1 }, is_before_query: false }
    }
}

/// Returns where the last part of a file before an offset begins.
const fn start_of_part(before: u64) -> u64 {
    before.saturating_sub(2) / WINDOW * WINDOW
}

/// Reads the last part of a file before a position.
fn read_part(files: &LogFiles, query: &HistoryQuery, before: Cursor) -> io::Result<Part> {
    let start = start_of_part(before.offset);
    let mut lines = files.lines(before.day, start)?;
    let mut part = Part::before(before.offset);
    let (mut is_partial, mut is_first) = (start > 0, true);
    while let Some(line) = lines.next_line()?.filter(|line| line.offset < before.offset) {
        if !std::mem::take(&mut is_partial) && line.kind == LineKind::Whole {
            if std::mem::take(&mut is_first) {
                part.is_before_query = time_of(line.bytes).is_some_and(|time| time.plus(CLOCK_STEP_MAX) < query.from);
            }
            part.found.extend(query.read(line.bytes).map(|event| (line.offset, event)));
        }
    }
    Ok(part)
}

/// A page being filled.
struct Filling<'a> {
    query: &'a HistoryQuery,
    events: Vec<PastEvent>,
    bytes: usize,
}

impl Filling<'_> {
    /// Takes the newest events of a part. Returns the position of the last one taken when the page is full.
    fn take(&mut self, found: Vec<(u64, PastEvent)>) -> Option<u64> {
        for (offset, event) in found.into_iter().rev() {
            self.bytes += event.text.len();
            self.events.push(event);
            if self.events.len() >= self.query.count || self.bytes >= PAGE_BYTES_MAX {
                return Some(offset);
            }
        }
        None
    }

    /// Sorts by time, because requests are recorded when they end.
    fn end(mut self, next: Option<Cursor>) -> HistoryPage {
        self.events.sort_by_key(|event| std::cmp::Reverse(event.time));
        HistoryPage { events: self.events, next }
    }
}
