//! Finds a program that has stopped working without losing a request, because it no longer makes its calls.
//!
//! The calls do not show the work that waits inside a program. So this assumes that the work of a steady use keeps arriving at its
//! earlier rate, and computes how long that work would have waited.

use super::Scenario;
use super::catalogue::Catalogue;
use super::observed::Observed;
use super::requests::{Request, ResolvedUse, resolved_use};
use crate::record::Call;
use kms_drill::verdict::seconds;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

/// A backlog counts only if it arises within this many times `longest_gap`. Otherwise a slight slowdown would add up in a long scenario.
const BACKLOG_SPANS: u32 = 3;

/// When a use or a whole program had its requests.
pub(super) struct Pace {
    /// The time from one request to the next before the first step; `None` unless they were steady then.
    interval: Option<Duration>,
    /// When they have ended, in ascending order. Lost ones count too, because `lost_requests` may allow them.
    ends: Vec<Duration>,
}

/// Returns the pace of every use, with one of its calls.
pub(super) fn of_uses<'a>(
    scenario: &Scenario,
    requests: &[Request<'a>],
    catalogue: &Catalogue,
) -> Vec<(&'a Call, Pace)> {
    let mut by_use: BTreeMap<ResolvedUse<'_>, (&Call, Vec<Duration>)> = BTreeMap::new();
    for request in requests {
        let (_, ends) = by_use.entry(resolved_use(request.first, catalogue)).or_insert((request.first, Vec::new()));
        ends.push(request.ended());
    }
    by_use.into_values().map(|(call, ends)| (call, Pace::new(scenario, ends))).collect()
}

/// Returns the interval between the requests of a steady use. Only the second half of the time before `first_step` sets it,
/// because programs begin with a burst or a pause.
fn interval_before(first_step: Duration, ends: &[Duration]) -> Option<Duration> {
    let half = first_step / 2;
    let earlier = ends.get(..ends.partition_point(|end| *end < first_step))?;
    let recent = earlier.get(earlier.partition_point(|end| *end < half)..)?;

    match (earlier, recent) {
        (_, [_, _, ..]) => half.checked_div(u32::try_from(recent.len()).ok()?),
        ([.., previous, last], [_]) => Some(half.max(*last - *previous)),
        _ => None,
    }
}

/// Returns why a service may have stopped working, as a sentence. `requests` are in the order of their beginning.
pub(super) fn stall(scenario: &Scenario, seen: &Observed, requests: &[Request<'_>]) -> Option<String> {
    let limit = scenario.expect.longest_gap;
    let began = requests.first()?.first.began;
    let from = scenario.first_step().max(began);

    // Only a short job that has started during a fault has certainly done its work when it exits.
    if let Some(exit) = seen.exits.last().filter(|exit| !exit.is_stopped) {
        let is_short_job = began >= scenario.first_step() && exit.at <= began + limit;
        return (!is_short_job && !exit.is_failure())
            .then(|| format!("It ended at {}, before the scenario did.", seconds(exit.at)));
    }

    for (call, pace) in of_uses(scenario, requests, &seen.catalogue) {
        let backlog = pace.interval.and_then(|interval| pace.backlog_since(interval, from..seen.ended, limit));
        // A single request may belong to the program's start.
        let silence = if pace.ends.len() > 1 { pace.silent_since(from..seen.ended, limit) } else { None };
        if let Some(since) = backlog.or(silence) {
            let usage = &call.usage;
            let key = usage.keys.first().map(|key| format!(" with {}", seen.catalogue.label(key))).unwrap_or_default();
            return Some(sentence(&usage.caller, &format!("{} requests{key}", usage.operation), since));
        }
    }

    // No single use is steady in a program with many keys. One that works in batches shows its rate only over the whole run.
    let whole = Pace::new(scenario, requests.iter().map(Request::ended).collect());
    let later = u32::try_from(whole.ends.iter().filter(|end| **end >= from).count()).ok()?;
    let mean = seen.ended.saturating_sub(from).checked_div(later);
    let interval = whole.interval.into_iter().chain(mean).min()?;

    let backlog = whole.backlog_since(interval, from..seen.ended, limit);
    Some(sentence("The program", "requests", backlog.or(whole.silent_since(from..seen.ended, limit))?))
}

fn sentence(caller: &str, requests: &str, since: Duration) -> String {
    format!(
        "{caller} made far fewer {requests} from {} on. It may have stopped working, or use a cache.",
        seconds(since)
    )
}

impl Pace {
    fn new(scenario: &Scenario, mut ends: Vec<Duration>) -> Self {
        ends.sort_unstable();
        Self { interval: interval_before(scenario.first_step(), &ends), ends }
    }

    /// Returns when a silence that has begun before `time` becomes too long; `None` if the use had a request since, or
    /// is not steady.
    pub(super) fn deadline(&self, time: Duration, limit: Duration) -> Option<Duration> {
        let last = self.ends.last().filter(|last| **last < time)?;
        Some(*last + self.interval? + limit)
    }

    /// Returns the end of the last request, if it is in the period and a longer silence than `limit` follows it. This needs no rate.
    fn silent_since(&self, period: Range<Duration>, limit: Duration) -> Option<Duration> {
        self.ends.last().copied().filter(|last| *last >= period.start && *last + limit < period.end)
    }

    /// Returns from when on a backlog arises in which work that arrives at this interval would wait for longer than `limit`.
    fn backlog_since(&self, interval: Duration, period: Range<Duration>, limit: Duration) -> Option<Duration> {
        let later = self.ends.iter().copied().filter(|end| *end >= period.start);
        let times = std::iter::once(period.start).chain(later).chain([period.end]);

        // Recent requests with their delays against that rate, in seconds. The first one has the least delay.
        let mut recent: VecDeque<(Duration, f64)> = VecDeque::new();
        for (number, time) in (0_u32..).zip(times) {
            let delay = time.as_secs_f64() - (interval * number).as_secs_f64();
            if let Some((since, least)) = recent.front()
                && delay - least > limit.as_secs_f64()
            {
                return Some(*since);
            }

            while recent.back().is_some_and(|(_, earlier)| *earlier >= delay) {
                recent.pop_back();
            }
            recent.push_back((time, delay));
            while recent.front().is_some_and(|(since, _)| *since + limit * BACKLOG_SPANS < time) {
                recent.pop_front();
            }
        }
        None
    }
}
