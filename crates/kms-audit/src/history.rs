//! The event history of an account, as CloudTrail's LookupEvents returns it: newest first, in pages, with limited memory.

mod past_event;

pub use past_event::PastEvent;

use crate::event::may_contain;
use crate::log_files::{BLOCK, LineKind, Lines, LogFiles};
use crate::summary::{Question, Term};
use crate::{Cursor, Day};
use kms_types::{AccountId, Timestamp};
use past_event::RawPastEvent;
use std::io;

/// Records of a page are at most this long together, in bytes, unless a single one is longer.
const PAGE_BYTES_MAX: usize = 1024 * 1024;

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
        let lacks_attribute = self.attribute.as_ref().is_some_and(|attribute| !attribute.may_be_in(text));
        if lacks_attribute || !may_contain(text, self.account.as_str()) {
            return None;
        }
        let event = RawPastEvent::parse(text)?;
        let second = event.time().millis() / 1000;
        let is_wanted = event.is_of(&self.account)
            && (self.from.millis() / 1000..=self.to.millis() / 1000).contains(&second)
            && self.attribute.as_ref().is_none_or(|attribute| event.has(attribute));
        if is_wanted { event.to_past_event(text) } else { None }
    }

    /// Returns what a summary must show for a block to be read.
    fn question(&self) -> Question {
        let mut terms = vec![vec![Term::account(self.account.as_str())]];
        terms.extend(self.attribute.as_ref().and_then(LookupAttribute::term).map(|term| vec![term]));

        let from = Timestamp::from_millis(self.from.millis() / 1000 * 1000);
        let to = Timestamp::from_millis((self.to.millis() / 1000 * 1000).saturating_add(1000));
        Question { terms, from: Some(from), to: Some(to) }
    }
}

impl LookupAttribute {
    /// Returns whether a record can have the attribute.
    fn may_be_in(&self, record: &str) -> bool {
        self.term().is_none() || may_contain(record, &self.value)
    }

    /// Returns the term of the records with the attribute; `None` if records have its value in other words.
    fn term(&self) -> Option<Term> {
        let value = self.value.as_str();
        match self.key {
            AttributeKey::ReadOnly | AttributeKey::ResourceType => None,
            AttributeKey::Username if value == "root" => None,
            AttributeKey::Username | AttributeKey::AccessKeyId => Some(Term::principal(value)),
            AttributeKey::EventId => Some(Term::request(value)),
            AttributeKey::EventName => Some(Term::operation(value)),
            AttributeKey::ResourceName => Some(Term::resource(value)),
            AttributeKey::EventSource => Some(Term::source(value)),
        }
    }
}

/// Returns the next page of an account's history. When `in_time` returns `false`, the page ends with what was found, and
/// the next one continues there. Skips the damaged blocks of compressed segments.
///
/// # Errors
/// When a file cannot be read.
pub fn look_up(files: &LogFiles, query: &HistoryQuery, in_time: &dyn Fn() -> bool) -> io::Result<HistoryPage> {
    let mut page = Filling { query, events: Vec::new(), bytes: 0 };
    let question = query.question();
    // A record is never in the file of an earlier day. A clock that was ahead can put it into that of any later one.
    let first_day = Day::of(query.from);
    let segments = files.segments().iter().rev().filter(|segment| segment.day >= first_day);
    let mut segments = segments.filter(|segment| query.before.is_none_or(|before| segment.begin() < before)).peekable();

    while let Some(&segment) = segments.next() {
        let is_last_segment = segments.peek().is_none();
        // No record is before the start of the oldest segment.
        let next_page =
            |offset| (offset > segment.start || !is_last_segment).then_some(Cursor { day: segment.day, offset });
        let before = query.before.filter(|before| before.day == segment.day).map_or(u64::MAX, |before| before.offset);

        if let Some((mut lines, blocks)) =
            files.unless_damaged(segment.day, files.blocks(segment, &question))?.flatten()
        {
            for block in blocks.into_iter().rev() {
                // The line that begins exactly at a boundary belongs to the block before it.
                let earliest_line = if block == 0 { segment.start } else { segment.start + block * BLOCK + 1 };
                if earliest_line >= before {
                    continue;
                }

                let found = files.unless_damaged(segment.day, read_block(&mut lines, block, query, before))?;
                if let Some(last_taken) = page.take(found.unwrap_or_default()) {
                    return Ok(page.end(next_page(last_taken)));
                }
                if !in_time() {
                    return Ok(page.end(next_page(earliest_line)));
                }
            }
        }
        if !in_time() {
            return Ok(page.end(next_page(segment.start)));
        }
    }
    Ok(page.end(None))
}

/// Returns the wanted events of a block that begin before an offset, with their offsets, oldest first.
fn read_block(lines: &mut Lines, block: u64, query: &HistoryQuery, before: u64) -> io::Result<Vec<(u64, PastEvent)>> {
    let mut found = Vec::new();
    lines.enter_block(block, 0)?;
    while let Some(line) = lines.next_line()?.filter(|line| line.offset < before && line.kind != LineKind::Unfinished) {
        if line.kind == LineKind::Whole {
            found.extend(query.read(line.bytes).map(|event| (line.offset, event)));
        }
    }
    Ok(found)
}

/// A page being filled.
struct Filling<'a> {
    query: &'a HistoryQuery,
    events: Vec<PastEvent>,
    bytes: usize,
}

impl Filling<'_> {
    /// Takes the newest events of a block. Returns the position of the last one taken when the page is full.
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
