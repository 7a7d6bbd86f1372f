//! Groups a program's calls into requests: each is a call with its repetitions, in any Region.
//!
//! An SDK marks its own repetitions. The program's repetition is an identical call after an unsuccessful one: the same run,
//! caller, operation, key and content. A call repeats at most one request, so one success never serves two.

use super::catalogue::Catalogue;
use crate::record::{Call, Outcome};
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A failover follows its failure within this time. A door may also notice a client's hang-up this much later than its next call.
const AT_ONCE: Duration = Duration::from_millis(80);

/// How to read a loop: a call that the program makes again although it has succeeded. After a failure, the next such call may
/// be a repetition or a new request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// It is a repetition only if it looks like a failover: it goes at once to a Region that the request has not tried, and
    /// that the loop does not call anyway.
    Strict,
    /// It is a repetition.
    Lenient,
}

/// A call with its repetitions.
#[derive(Clone, Debug)]
pub(super) struct Request<'a> {
    pub(super) first: &'a Call,
    pub(super) repetitions: Vec<&'a Call>,
    /// Whether it is part of a loop of identical calls.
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

    /// Returns whether one of its repetitions may have been another request.
    pub(super) fn is_presumed(&self) -> bool {
        self.is_of_loop && self.repetitions.iter().any(|call| !call.marks.is_retry)
    }

    /// Returns from when on an identical call repeats this request; `None` if it needs no repetition.
    fn open_since(&self) -> Option<Duration> {
        let last = self.last();
        match last.outcome {
            Outcome::Succeeded | Outcome::Pending => None,
            // A program may ask the next Region before it hangs up.
            Outcome::Abandoned if !self.is_of_loop => Some(last.began),
            Outcome::Abandoned => Some(last.began.max(last.ended.saturating_sub(AT_ONCE))),
            Outcome::Refused(_) | Outcome::Failed(_) | Outcome::Closed => Some(last.ended),
        }
    }
}

/// Returns the requests of the program. `is_final` says whether an unsuccessful request needs no repetition.
pub(super) fn group<'a>(
    calls: &'a [Call],
    catalogue: &Catalogue,
    reading: Reading,
    is_final: &dyn Fn(&Request<'a>) -> bool,
) -> Vec<Request<'a>> {
    let mut identical: BTreeMap<_, Vec<&Call>> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.is_of_program()) {
        let keys: Vec<&str> = call.usage.keys.iter().map(|name| catalogue.resolve(name)).collect();
        identical
            .entry((call.digest, call.run, &call.usage.caller, call.usage.operation, keys))
            .or_default()
            .push(call);
    }

    let requests = identical.into_values().flat_map(|calls| join_repetitions(invocations(&calls), reading, is_final));
    let mut requests: Vec<_> = requests.collect();
    requests.sort_by_key(|request| request.first.began);
    requests
}

/// Joins those of some identical calls that an SDK has marked as attempts of one invocation.
fn invocations<'a>(calls: &[&'a Call]) -> Vec<Request<'a>> {
    let first_success = calls.iter().position(|call| call.has_succeeded());
    let is_of_loop = first_success.is_some_and(|position| position + 1 < calls.len());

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

/// Unsuccessful requests, by `open_since` and a serial number. A dead Region can leave very many.
type Open<'a> = BTreeMap<(Duration, usize), Request<'a>>;

/// Appends each invocation to an unsuccessful request that it repeats.
fn join_repetitions<'a>(
    invocations: Vec<Request<'a>>,
    reading: Reading,
    is_final: &dyn Fn(&Request<'a>) -> bool,
) -> Vec<Request<'a>> {
    let usual_regions = usual_regions(&invocations);
    let mut finished = Vec::new();
    // By the Regions that they have tried.
    let mut open: BTreeMap<BTreeSet<&RegionName>, Open<'a>> = BTreeMap::new();

    for (number, next) in invocations.into_iter().enumerate() {
        let region = &next.first.region;
        let began = next.first.began;
        let must_be_failover = next.is_of_loop && reading == Reading::Strict;

        let candidates = open.iter_mut().filter_map(|(tried, requests)| {
            let (place, _) = if !must_be_failover {
                requests.range(..(began, number)).next_back()?
            } else if tried.contains(region) || usual_regions.contains(region) {
                return None;
            } else {
                let mut recent = requests.range((began.saturating_sub(AT_ONCE * 2), 0)..(began, number));
                recent.find(|(_, request)| began <= request.last().ended + AT_ONCE)?
            };
            Some((*place, tried, requests))
        });
        let latest = candidates.max_by_key(|(place, ..)| *place);
        let repeated = latest.and_then(|(place, tried, requests)| Some((requests.remove(&place)?, tried.clone())));

        let (request, mut tried) = match repeated {
            Some((mut request, tried)) => {
                request.repetitions.extend(next.calls());
                (request, tried)
            }
            None => (next, BTreeSet::new()),
        };
        tried.insert(region);

        match request.open_since() {
            Some(since) if !is_final(&request) => drop(open.entry(tried).or_default().insert((since, number), request)),
            Some(_) | None => finished.push(request),
        }
    }

    finished.extend(open.into_values().flat_map(BTreeMap::into_values));
    finished
}

/// Returns the Regions that a loop has called repeatedly before anything went wrong. A single call may only warm a client up.
fn usual_regions<'a>(invocations: &[Request<'a>]) -> BTreeSet<&'a RegionName> {
    let undisturbed = invocations.iter().map(|request| request.first).take_while(|call| call.has_succeeded());
    let mut called = BTreeSet::new();
    undisturbed.map(|call| &call.region).filter(|region| !called.insert(*region)).collect()
}
