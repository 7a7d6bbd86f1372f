//! Groups a program's calls into requests: each is a call with its repetitions, in any Region.
//!
//! An SDK marks its own repetitions. The program's repetition is an identical call after an unsuccessful one: the same run,
//! caller, operation, key and content. That holds only for a use that never repeats a successful call. A call repeats at most
//! one request, so one success never serves two. `losses.rs` pairs the identical calls of other uses.

use super::catalogue::Catalogue;
use crate::record::{Call, Outcome};
use std::collections::BTreeMap;
use std::time::Duration;

/// A caller, an operation and its keys, whichever of their names a call has.
pub(super) type ResolvedKeyUse<'a> = (&'a str, &'static str, Vec<&'a str>);

/// A call with its repetitions.
#[derive(Clone, Debug)]
pub(super) struct Request<'a> {
    pub(super) first: &'a Call,
    pub(super) repetitions: Vec<&'a Call>,
    /// Whether its use also repeats calls that have succeeded, as a loop does. An identical call may then be a new request.
    pub(super) is_of_loop: bool,
}

impl<'a> Request<'a> {
    pub(super) fn calls(&self) -> impl Iterator<Item = &'a Call> {
        std::iter::once(self.first).chain(self.repetitions.iter().copied())
    }

    pub(super) fn last(&self) -> &'a Call {
        self.repetitions.last().copied().unwrap_or(self.first)
    }

    /// Returns when the program stopped waiting for the last of its calls.
    pub(super) fn ended(&self) -> Duration {
        self.calls().map(|call| call.ended).max().unwrap_or_default()
    }

    pub(super) fn length(&self) -> Duration {
        self.ended().saturating_sub(self.first.began)
    }

    /// Returns whether it only asks for a Region's health or for a list. Such a request is never lost.
    pub(super) fn is_health_check(&self) -> bool {
        self.first.is_health_check()
    }

    /// Returns from when on an identical call repeats this request; `None` if none does.
    fn open_since(&self) -> Option<Duration> {
        let last = self.last();
        match last.outcome {
            _ if self.is_of_loop => None,
            Outcome::Succeeded | Outcome::Pending => None,
            // A program may ask the next Region before it hangs up.
            Outcome::Abandoned => Some(last.began),
            Outcome::Refused(_) | Outcome::Failed(_) | Outcome::Closed => Some(last.ended),
        }
    }
}

/// Returns the use of a call, with a key ID in place of each alias.
pub(super) fn resolved_use<'a>(call: &'a Call, catalogue: &'a Catalogue) -> ResolvedKeyUse<'a> {
    (&call.usage.caller, call.usage.operation, call.usage.keys.iter().map(|name| catalogue.resolve(name)).collect())
}

/// Returns the requests of the program. `is_final` says whether an unsuccessful request needs no repetition.
pub(super) fn group<'a>(
    calls: &'a [Call],
    catalogue: &Catalogue,
    is_final: &dyn Fn(&Request<'a>) -> bool,
) -> Vec<Request<'a>> {
    let mut by_use: BTreeMap<_, BTreeMap<_, Vec<&Call>>> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.is_of_program()) {
        let identical = by_use.entry(resolved_use(call, catalogue)).or_default();
        identical.entry((call.run, call.digest)).or_default().push(call);
    }

    let mut requests = Vec::new();
    for identical in by_use.into_values() {
        let is_of_loop = identical.values().any(|calls| calls.iter().rev().skip(1).any(|call| call.has_succeeded()));
        for calls in identical.into_values() {
            requests.extend(join_repetitions(invocations(&calls, is_of_loop), is_final));
        }
    }
    requests.sort_by_key(|request| request.first.began);
    requests
}

/// Joins those of some identical calls that an SDK has marked as attempts of one invocation.
fn invocations<'a>(calls: &[&'a Call], is_of_loop: bool) -> Vec<Request<'a>> {
    let mut requests: Vec<Request<'a>> = Vec::new();
    let mut positions = BTreeMap::new();
    for call in calls {
        let position = match call.marks.invocation {
            Some(invocation) => *positions.entry(invocation).or_insert(requests.len()),
            None => requests.len(),
        };
        match requests.get_mut(position) {
            Some(request) => request.repetitions.push(call),
            None => requests.push(Request { first: call, repetitions: Vec::new(), is_of_loop }),
        }
    }
    requests
}

/// Appends each invocation to the latest unsuccessful request before it.
fn join_repetitions<'a>(invocations: Vec<Request<'a>>, is_final: &dyn Fn(&Request<'a>) -> bool) -> Vec<Request<'a>> {
    let mut finished = Vec::new();
    // By `open_since` and a serial number. A dead Region can leave very many.
    let mut open: BTreeMap<(Duration, usize), Request<'a>> = BTreeMap::new();

    for (number, next) in invocations.into_iter().enumerate() {
        let latest = open.range(..(next.first.began, number)).next_back().map(|(place, _)| *place);
        let request = match latest.and_then(|place| open.remove(&place)) {
            Some(mut repeated) => {
                repeated.repetitions.extend(next.calls());
                repeated
            }
            None => next,
        };

        match request.open_since() {
            Some(since) if !is_final(&request) => drop(open.insert((since, number), request)),
            Some(_) | None => finished.push(request),
        }
    }

    finished.extend(open.into_values());
    finished
}
