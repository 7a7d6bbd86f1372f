//! Which requests succeeded with which keys. The writer counts them; the files are read only for what it has not counted,
//! such as the requests before a crash.

use crate::event::RawEvent;
use crate::log_files::{LineKind, Lines, LogFiles, Mark, unless_missing};
use crate::{Chain, Cursor, Day};
use kms_types::Timestamp;
use smol_str::SmolStr;
use std::collections::HashMap;
use std::io;

const MINUTE_MILLIS: u64 = 60_000;
/// Most different requests that are counted in memory. If nobody takes them in time, the files are read instead.
const DIFFERENT_MAX: usize = 100_000;

/// A successful request to KMS. Those of one minute with the same operation and keys are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyRequest {
    minute: u64,
    operation: SmolStr,
    resources: Vec<SmolStr>,
}

impl KeyRequest {
    pub(crate) fn new<'a>(time: Timestamp, operation: &str, resources: impl Iterator<Item = &'a str>) -> Self {
        let resources = resources.map(SmolStr::new).collect();
        Self { minute: time.millis() / MINUTE_MILLIS, operation: operation.into(), resources }
    }

    /// Returns the start of the minute in which it was answered.
    #[must_use]
    pub const fn minute(&self) -> Timestamp {
        Timestamp::from_millis(self.minute * MINUTE_MILLIS)
    }

    /// Returns its `eventName`.
    #[must_use]
    pub fn operation(&self) -> &str {
        &self.operation
    }

    /// Returns the ARNs of its keys and aliases.
    pub fn resources(&self) -> impl Iterator<Item = &str> {
        self.resources.iter().map(SmolStr::as_str)
    }
}

/// Where reading ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadTo {
    /// The limit of lines was reached.
    Limit(Cursor),
    /// The end of the log.
    End(Cursor),
}

/// The requests that the writer has made durable since they were last taken.
#[derive(Debug)]
pub(crate) struct RecentRequests {
    /// Where they begin; `None` if some are missing.
    from: Option<Cursor>,
    to: Cursor,
    counts: HashMap<KeyRequest, u64>,
}

impl Default for RecentRequests {
    fn default() -> Self {
        Self { from: None, to: Cursor { day: Day::of(Timestamp::default()), offset: 0 }, counts: HashMap::new() }
    }
}

impl RecentRequests {
    pub(crate) fn count(&mut self, request: &KeyRequest) {
        if self.from.is_none() {
            return;
        }

        if let Some(count) = self.counts.get_mut(request) {
            *count += 1;
        } else if self.counts.len() < DIFFERENT_MAX {
            self.counts.insert(request.clone(), 1);
        } else {
            *self = Self { to: self.to, ..Self::default() };
        }
    }

    /// Stores the position after the last durable record.
    pub(crate) const fn end_at(&mut self, end: Cursor) {
        self.to = end;
    }

    /// Returns the requests, and counts again from their end.
    pub(crate) fn take(&mut self) -> Self {
        std::mem::replace(self, Self { from: Some(self.to), to: self.to, counts: HashMap::new() })
    }

    /// Passes the requests from a position to the end of these to `see`. Reads the files unless these begin there.
    pub(crate) fn pass_on(
        self,
        files: impl FnOnce() -> io::Result<LogFiles>,
        from: Option<Cursor>,
        lines_max: usize,
        mut see: impl FnMut(&KeyRequest, u64),
    ) -> io::Result<ReadTo> {
        if from.is_none() || from != self.from {
            return read_key_requests(&files()?, from, self.to, lines_max, |request| see(request, 1));
        }

        self.counts.iter().for_each(|(request, count)| see(request, *count));
        Ok(ReadTo::End(self.to))
    }
}

/// Passes the successful requests with keys between two positions to `see`, until `lines_max` lines are read. Without
/// `from`, starts with the oldest day. Skips lines that are no unaltered records, segments that were removed, and the
/// rest of a segment whose compressed file is damaged. Also skips a truncated segment or log that now ends before
/// `from`.
///
/// # Errors
/// When a file cannot be read.
pub fn read_key_requests(
    files: &LogFiles,
    from: Option<Cursor>,
    to: Cursor,
    lines_max: usize,
    mut see: impl FnMut(&KeyRequest),
) -> io::Result<ReadTo> {
    if from.is_some_and(|from| from > to) {
        return Ok(ReadTo::End(to));
    }

    let chain = Chain::new(files.log().clone());
    let (mut cursor, mut read) = (from, 0);
    for &segment in from.map_or(files.segments(), |from| files.segments_from(from)) {
        let day = segment.day;
        let offset = from.filter(|from| from.day == day).map_or(0, |from| from.offset);
        let Some(content) = files.unless_damaged(day, unless_missing(files.open(segment)))?.flatten() else { continue };
        if content.end()? < offset {
            continue;
        }

        let mut lines = Lines::new(content, offset);
        while let Some(Some(line)) = files.unless_damaged(day, lines.next_line())? {
            let line_end = Cursor { day, offset: line.end };
            if line.kind == LineKind::Unfinished || line_end > to {
                break;
            }
            if read == lines_max
                && let Some(cursor) = cursor
            {
                return Ok(ReadTo::Limit(cursor));
            }

            read += 1;
            cursor = Some(line_end);
            if Mark::of(&chain, day, &line).is_some()
                && let Some(request) = RawEvent::parse(line.bytes).and_then(|event| event.key_request())
            {
                see(&request);
            }
        }
    }
    Ok(ReadTo::End(to))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_different_requests_free_the_memory_and_are_read_from_the_files() {
        let mut recent = RecentRequests::default();
        let from = Some(recent.take().to);
        for minute in 0..=DIFFERENT_MAX as u64 {
            recent.count(&KeyRequest { minute, operation: "Encrypt".into(), resources: Vec::new() });
        }
        assert!(recent.counts.is_empty());

        let passed = recent.take().pass_on(|| Err(io::Error::other("the files")), from, 1, |_, _| ());
        assert_eq!(passed.unwrap_err().to_string(), "the files");
    }
}
