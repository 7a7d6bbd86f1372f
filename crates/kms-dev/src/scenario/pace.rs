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
use std::time::Duration;

/// A backlog counts only if it arises within this many times `longest_gap`. Otherwise a slight slowdown would add up in a long scenario.
const BACKLOG_SPANS: u32 = 3;

/// When a use had its requests.
pub(super) struct Pace<'a> {
    example: &'a Call,
    /// The time from one request to the next before the first step; `None` unless the use was steady then.
    interval: Option<Duration>,
    /// When its requests have ended, in ascending order. Lost ones count too, because `lost_requests` may allow them.
    ends: Vec<Duration>,
}

/// Returns the pace of every use.
pub(super) fn of_uses<'a>(scenario: &Scenario, requests: &[Request<'a>], catalogue: &Catalogue) -> Vec<Pace<'a>> {
    let mut by_use: BTreeMap<ResolvedUse<'_>, Pace<'a>> = BTreeMap::new();
    for request in requests {
        let new = Pace { example: request.first, interval: None, ends: Vec::new() };
        by_use.entry(resolved_use(request.first, catalogue)).or_insert(new).ends.push(request.ended());
    }

    let mut uses: Vec<_> = by_use.into_values().collect();
    for usage in &mut uses {
        usage.ends.sort_unstable();
        usage.interval = interval_before(scenario.first_step(), &usage.ends);
    }
    uses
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

/// Returns why a service may have stopped working, as a sentence.
pub(super) fn stall(scenario: &Scenario, seen: &Observed, requests: &[Request<'_>]) -> Option<String> {
    let limit = scenario.expect.longest_gap;
    let own_exit = seen.exits.last().filter(|exit| !exit.is_stopped);
    let faults_end = seen.faults.iter().flatten().map(|period| period.end).max().unwrap_or_default();

    for pace in of_uses(scenario, requests, &seen.catalogue) {
        if pace.interval.is_some()
            && let Some(exit) = own_exit
            && exit.at < faults_end
        {
            return Some(format!("It called steadily, and then ended at {}, during a fault.", seconds(exit.at)));
        }

        let backlog = pace.backlog_since(scenario.first_step(), seen.ended, limit);
        let silence = pace.silent_since(scenario.first_step(), seen.ended, limit);
        if let Some(since) = backlog.or(silence) {
            let usage = &pace.example.usage;
            let key = usage.keys.first().map(|key| format!(" with {}", seen.catalogue.label(key))).unwrap_or_default();
            return Some(format!(
                "{} made far fewer {} requests{key} from {} on. It may have stopped working, or use a cache.",
                usage.caller,
                usage.operation,
                seconds(since),
            ));
        }
    }

    // A program can also stop after its very first request.
    let last_end = requests.iter().map(Request::ended).max()?;
    let is_silent = own_exit.is_none() && seen.ended > last_end + limit;
    is_silent
        .then(|| format!("It made no call after {}. It may have stopped working, or use a cache.", seconds(last_end)))
}

impl Pace<'_> {
    /// Returns when a silence that has begun before `time` becomes too long; `None` if the use had a request since, or
    /// is not steady.
    pub(super) fn deadline(&self, time: Duration, limit: Duration) -> Option<Duration> {
        let last = self.ends.last().filter(|last| **last < time)?;
        Some(*last + self.interval? + limit)
    }

    /// Returns when a use with several requests has stopped for longer than `limit`, if that was between `from` and `to`. This
    /// needs no earlier rate, which a use lacks if it is slow or begins late.
    fn silent_since(&self, from: Duration, to: Duration, limit: Duration) -> Option<Duration> {
        let [.., _, last] = self.ends.as_slice() else { return None };
        (*last >= from && *last + limit < to).then_some(*last)
    }

    /// Returns the beginning of the first period after which work would have waited for longer than `limit`.
    fn backlog_since(&self, from: Duration, to: Duration, limit: Duration) -> Option<Duration> {
        let interval = self.interval?;
        let later = self.ends.iter().copied().filter(|end| *end >= from);
        let times = std::iter::once(from).chain(later).chain([to]);

        // Recent requests with their delays against the earlier rate, in seconds. The first one has the least delay.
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
