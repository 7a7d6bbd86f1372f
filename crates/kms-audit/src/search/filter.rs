//! The criteria of a search, applied to single lines and to summaries.

use crate::CallerName;
use crate::event::{Event, RawEvent, may_contain, time_in};
use crate::summary::{Question, Term};
use kms_types::{KeyId, Timestamp};

/// The error codes of a caller who was not authorised. STS and KMS have different ones.
const DENIED: [&str; 3] = ["AccessDenied", "AccessDeniedException", "NotAuthorizedException"];

/// Search criteria. The default matches every record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Records that concern this key: as a resource, or because the caller named it.
    pub key: Option<KeyId>,
    /// Records of this caller: any [`CallerName`].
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
pub(super) enum Read {
    Wanted(Box<Event>, String),
    Other,
    Unreadable,
}

impl Filter {
    /// Returns the record in a line if it matches. Reports an invalid line only if it might match.
    pub(super) fn read(&self, line: &[u8]) -> Read {
        let Ok(text) = str::from_utf8(line) else { return Read::Unreadable };
        if !self.may_admit(text) {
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

    /// Returns what a summary must show for a block to be read.
    pub(super) fn question(&self) -> Question {
        let required = [
            self.key.as_ref().map(|key| Term::resource(key.as_str())),
            self.operation.as_deref().map(Term::operation),
            self.request_id.as_deref().map(Term::request),
            self.only_failovers.then(Term::failover),
        ];
        let mut terms: Vec<Vec<Term>> = required.into_iter().flatten().map(|term| vec![term]).collect();
        if let Some((whole, word)) = self.principal.as_deref().zip(self.caller_word()) {
            // The subject of a web identity can contain a slash.
            terms.push(vec![Term::principal(whole), Term::principal(word)]);
        }
        terms.extend(self.outcome.as_ref().map(WantedOutcome::terms));

        Question { terms, from: self.from, to: self.to }
    }

    fn caller_word(&self) -> Option<&str> {
        CallerName(self.principal.as_deref()?).word()
    }

    /// Rules out most lines without parsing them.
    fn may_admit(&self, line: &str) -> bool {
        let texts = [self.key.as_ref().map(KeyId::as_str), self.caller_word(), self.request_id.as_deref()];
        if !texts.into_iter().flatten().all(|text| may_contain(line, text)) {
            return false;
        }
        if let Some(wanted) = &self.operation
            && operation_in(line).is_some_and(|operation| !operation.eq_ignore_ascii_case(wanted))
        {
            return false;
        }

        let wants_error = self.outcome.as_ref().is_some_and(|outcome| !outcome.admits(None));
        if wants_error && !may_contain(line, "errorCode") || self.only_failovers && !may_contain(line, "failoverFrom") {
            return false;
        }

        let has_period = self.from.is_some() || self.to.is_some();
        !has_period || time_in(line.as_bytes()).is_none_or(|time| self.is_in_period(time))
    }

    fn is_in_period(&self, time: Timestamp) -> bool {
        self.from.is_none_or(|from| time >= from) && self.to.is_none_or(|to| time < to)
    }

    fn admits(&self, event: &RawEvent<'_>) -> bool {
        self.key.as_ref().is_none_or(|key| event.is_about(key))
            && self.principal.as_ref().is_none_or(|principal| event.is_by(CallerName(principal)))
            && self.operation.as_ref().is_none_or(|operation| event.name.eq_ignore_ascii_case(operation))
            && self.request_id.as_deref().is_none_or(|id| event.has_request_id(id))
            && (!self.only_failovers || event.has_failed_over())
            && self.is_in_period(event.time())
            && self.outcome.as_ref().is_none_or(|outcome| outcome.admits(event.error_code.as_deref()))
    }
}

/// Reads `eventName` without parsing the rest; `None` if it has an escape. Its member comes before any name that a caller
/// chooses.
fn operation_in(record: &str) -> Option<&str> {
    const MEMBER: &str = ",\"eventName\":\"";
    let rest = record.get(memchr::memmem::find(record.as_bytes(), MEMBER.as_bytes())? + MEMBER.len()..)?;
    let (name, _) = rest.split_once('"')?;
    if name.contains('\\') { None } else { Some(name) }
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

    /// Returns the text that [`Self::parse`] reads as this outcome.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            Self::Success => "success",
            Self::Failure => "failure",
            Self::Denied => "denied",
            Self::Code(code) => code,
        }
    }

    /// Returns whether a record with this `errorCode` has the outcome.
    #[must_use]
    pub fn admits(&self, code: Option<&str>) -> bool {
        match self {
            Self::Success => code.is_none(),
            Self::Failure => code.is_some(),
            Self::Denied => code.is_some_and(|code| DENIED.contains(&code)),
            Self::Code(wanted) => code.is_some_and(|code| code.eq_ignore_ascii_case(wanted)),
        }
    }

    /// Returns the terms of which a record with the outcome has one.
    fn terms(&self) -> Vec<Term> {
        match self {
            Self::Success => vec![Term::success(true)],
            Self::Failure => vec![Term::success(false)],
            Self::Denied => DENIED.map(Term::error_code).to_vec(),
            Self::Code(code) => vec![Term::error_code(code)],
        }
    }
}
