//! What follows from the fields of durable records: the summary of the open segment, and the counts of requests.

use super::shared::Shared;
use crate::fields::Fields;
use crate::summary::{Summariser, Version};
use crate::{Cursor, Head, Record, Segment};
use std::borrow::Cow;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Derived {
    shared: Arc<Shared>,
    /// `None` unless it has every line of the open segment. A segment that a restart continues is parsed when it closes.
    summary: Option<Summariser<Vec<u8>>>,
}

impl Derived {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared, summary: None }
    }

    /// Adds records with their lines. They follow the first `length_before` bytes of their segment, and the log ends at `end`.
    pub(super) fn add<'a>(
        &mut self,
        lines: impl Iterator<Item = (&'a Record, &'a [u8])>,
        length_before: u64,
        end: Cursor,
    ) {
        if length_before == 0 {
            self.summary = Some(Summariser::new(Vec::new(), Version::Present));
        }
        self.summary.take_if(|summary| summary.segment_length() != length_before);

        let mut requests = self.shared.recent_requests();
        for (record, line) in lines {
            let fields = record.fields().map(Cow::Borrowed).or_else(|| Fields::parse(line).map(Cow::Owned));
            if let Some(request) = fields.as_ref().and_then(|fields| fields.key_request.as_ref()) {
                requests.count(request);
            }
            self.summary.take_if(|summary| summary.add(line, fields.as_deref()).is_err());
        }
        requests.end_at(end);
    }

    /// Hands the summary of a segment to the thread that stores it.
    pub(super) fn close(&mut self, segment: Segment, segment_length: u64, last: Head) {
        let complete = self.summary.take().filter(|summary| summary.segment_length() == segment_length);
        if let Some(Ok(summary)) = complete.map(|summary| summary.close(last)) {
            self.shared.closing.keep_summary(segment, summary);
        }
    }
}
