//! Reads which requests succeeded with which keys, from a position in the log on.

use crate::log_files::{LineKind, Lines, LogFiles, unless_missing};
use crate::{Cursor, EventSource};
use kms_types::Timestamp;
use memchr::memmem::Finder;
use std::io;

/// The bytes between the values of `eventSource` and `eventName`.
const NAME: &[u8] = br#"","eventName":""#;

/// A successful request to KMS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRequest<'a> {
    /// When it was answered.
    pub time: Timestamp,
    /// `eventName`.
    pub operation: &'a str,
    /// ARNs of the keys and aliases of the request.
    pub resources: Vec<&'a str>,
}

/// Where reading ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadTo {
    /// The limit of lines was reached.
    Limit(Cursor),
    /// The end of the log. `None` if it has no complete line.
    End(Option<Cursor>),
    /// The log does not reach the position, so it is not the one that was read before.
    OtherLog,
}

/// Passes the successful requests to KMS after a position to `see`, until `lines_max` lines are read or the log ends.
/// Without a position, starts with the oldest day. Skips lines that are no records, pieces that were removed, and the
/// rest of a piece whose compressed file is damaged.
///
/// # Errors
/// When a file cannot be read.
pub fn key_requests(
    files: &LogFiles,
    from: Option<Cursor>,
    lines_max: usize,
    mut see: impl FnMut(KeyRequest<'_>),
) -> io::Result<ReadTo> {
    if from.is_some_and(|from| files.pieces().last().is_none_or(|last| last.day < from.day)) {
        return Ok(ReadTo::OtherLog);
    }
    let (mut cursor, mut read, members) = (from, 0, Members::new());
    for &piece in from.map_or(files.pieces(), |from| files.pieces_from(from)) {
        let day = piece.day;
        let offset = from.filter(|from| from.day == day).map_or(0, |from| from.offset);
        let Some(content) = files.unless_damaged(day, unless_missing(files.open(piece)))?.flatten() else { continue };
        if content.end()? < offset {
            return Ok(ReadTo::OtherLog);
        }
        let mut lines = Lines::new(content, offset);
        while let Some(Some(line)) = files.unless_damaged(day, lines.next_line())? {
            // Its rest is still being written.
            if line.kind == LineKind::Unfinished {
                break;
            }
            if read == lines_max
                && let Some(cursor) = cursor
            {
                return Ok(ReadTo::Limit(cursor));
            }
            read += 1;
            cursor = Some(Cursor { day, offset: line.end });
            if let Some(request) = members.successful(line.bytes) {
                see(request);
            }
        }
    }
    Ok(ReadTo::End(cursor))
}

/// Finds members of a record by their names. Every record is read here, and a JSON parser takes longer than the
/// encryption that the record describes.
///
/// Records are canonical JSON: the order of members is fixed, and quotes in texts are escaped. Callers choose names only
/// inside the parameters and the response, so only the parts before and after those are searched. The values that are
/// read need no escapes.
struct Members {
    source: Finder<'static>,
    error: Finder<'static>,
    parameters: Finder<'static>,
    event_id: Finder<'static>,
    arn: Finder<'static>,
    time: Finder<'static>,
}

impl Members {
    fn new() -> Self {
        Self {
            source: Finder::new(r#","eventSource":""#),
            error: Finder::new(r#","errorCode":""#),
            parameters: Finder::new(r#","requestParameters":"#),
            event_id: Finder::new(r#","eventID":""#),
            arn: Finder::new(r#","ARN":""#),
            time: Finder::new(r#","timeMillis":"#),
        }
    }

    /// Returns the record in a line if it is of a successful request to KMS.
    fn successful<'a>(&self, line: &'a [u8]) -> Option<KeyRequest<'a>> {
        let from_source = line.get(self.source.find(line)? + self.source.needle().len()..)?;
        let from_name = from_source.strip_prefix(EventSource::Kms.as_str().as_bytes())?.strip_prefix(NAME)?;
        let (before, rest) = from_name.split_at_checked(self.parameters.find(from_name)?)?;
        if self.error.find(before).is_some() {
            return None;
        }
        let after = rest.get(self.event_id.find_iter(rest).last()?..)?;
        Some(KeyRequest {
            time: Timestamp::from_millis(values(&self.time, after).next()?.parse().ok()?),
            operation: value(before)?,
            resources: values(&self.arn, after).collect(),
        })
    }
}

/// Returns the word or number after each occurrence of a name.
fn values<'a>(name: &Finder<'_>, part: &'a [u8]) -> impl Iterator<Item = &'a str> {
    name.find_iter(part).filter_map(move |at| value(part.get(at + name.needle().len()..)?))
}

/// Returns the word or number at the start of a part.
fn value(part: &[u8]) -> Option<&str> {
    str::from_utf8(part.get(..memchr::memchr2(b'"', b',', part)?)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ApiCall, Elements, Identity, Member, Operation, Outcome, RequestOrigin, Resource, Uuid};
    use kms_types::{AccountId, RegionName};
    use proptest::prelude::*;

    const TIME: Timestamp = Timestamp::from_millis(1_800_000_000_000);
    /// The searched names, alone and in what looks like JSON.
    const CALLERS_TEXT: &str =
        r#"(",")?(eventSource|eventName|errorCode|requestParameters|eventID|ARN|timeMillis)(":"?)?[,\\]?"#;

    fn line(texts: &[String], outcome: Outcome<'_>) -> String {
        let pairs = texts.iter().map(|text| (text.as_str(), text.as_str()));
        let context = Elements::new().pairs(Member::ENCRYPTION_CONTEXT, pairs);
        let account = AccountId::parse("111122223333").unwrap();
        let call = ApiCall {
            event_id: Uuid::nil(),
            request_id: Uuid::nil(),
            time: TIME,
            operation: Operation { source: EventSource::Kms, name: "ReEncrypt".into(), read_only: true },
            identity: Identity::Unknown { access_key_id: Some(&texts[0]) },
            origin: RequestOrigin { address: "127.0.0.1", user_agent: &texts[1], tls: None },
            outcome,
            parameters: &context,
            response: &context,
            additional: &Elements::new(),
            resources: &["first", "second"].map(|arn| Resource { arn, account }),
            recipient: None,
            decision: None,
            control_log_index: Some(1),
        };
        String::from_utf8(call.record(&RegionName::parse("eu-west-1").unwrap()).body().to_vec()).unwrap()
    }

    proptest! {
        #[test]
        fn no_text_of_a_caller_changes_what_is_counted(texts in prop::collection::vec(CALLERS_TEXT, 2..12), cut in 0..2_000_usize) {
            let members = Members::new();
            let done = line(&texts, Outcome::Success);
            let expected = KeyRequest { time: TIME, operation: "ReEncrypt", resources: vec!["first", "second"] };
            prop_assert_eq!(members.successful(done.as_bytes()), Some(expected.clone()));
            let torn = members.successful(&done.as_bytes()[..cut.min(done.len())]);
            prop_assert!(torn.is_none_or(|found| found == expected));
            let refused = line(&texts, Outcome::Failure { code: "AccessDeniedException", message: &texts[0] });
            prop_assert_eq!(members.successful(refused.as_bytes()), None);
        }
    }
}
