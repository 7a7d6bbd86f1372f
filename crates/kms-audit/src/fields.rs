//! What summaries and the figures of keys need of a record. The node has it when it writes the line, so only
//! verification, mirrors and a restart parse it.

use crate::event::RawEvent;
use crate::record::Envelope;
use crate::summary::Term;
use crate::{KeyRequest, ReadLine};
use kms_types::{RegionName, Timestamp};

/// Terms of a usual record, so that their list does not grow.
const USUAL_TERMS: usize = 16;

/// The fields of one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fields {
    pub(crate) time: Timestamp,
    /// The values by which searches find it.
    pub(crate) terms: Vec<Term>,
    /// What it means for a forecast.
    pub(crate) call: ReadLine,
    pub(crate) key_request: Option<KeyRequest>,
    /// The format of summaries leaves out a record with a key's name of another type. Every search reads its block.
    pub(crate) is_summarised: bool,
}

impl Fields {
    /// Returns the fields of a request, of which no value was cut in its record.
    pub(crate) fn of_request(call: &Envelope<'_>, region: &RegionName) -> Option<Self> {
        Some(Self::new(&RawEvent::of_request(call, region)?, ReadLine::of_request(call, region)))
    }

    /// Parses a line without its end. Returns `None` if it is not a record.
    pub(crate) fn parse(line: &[u8]) -> Option<Self> {
        let line = str::from_utf8(line).ok()?;
        Some(Self::new(&RawEvent::parse_text(line)?, ReadLine::parse(line).0))
    }

    fn new(event: &RawEvent<'_>, call: ReadLine) -> Self {
        let mut terms = Vec::with_capacity(USUAL_TERMS);
        event.add_terms(&mut terms);
        Self {
            time: event.time(),
            terms,
            call,
            key_request: event.key_request(),
            is_summarised: !event.has_mistyped_key_name(),
        }
    }
}

#[cfg(test)]
mod tests;
