//! Judges a program by its calls and its exit code. It has no effects.

use super::{Scenario, Timed};
use crate::chaos_socket::ChaosRequest;
use crate::faults::in_words;
use crate::traffic::{CALLS_MAX, Call, Outcome};
use kms_client::text::counted;
use kms_drill::verdict::{Promise, seconds};
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// What happened in a run. Times count from the program's first call.
#[derive(Clone, Debug)]
pub(super) struct Observed {
    /// In the order of their beginning.
    pub(super) calls: Vec<Call>,
    /// For each fault of the scenario, when it was in force; `None` if it never began.
    pub(super) faults: Vec<Option<Range<Duration>>>,
    /// When each finished action began.
    pub(super) actions: Vec<Duration>,
    /// Why a step could not be carried out.
    pub(super) problem: Option<String>,
    pub(super) ended: Duration,
    pub(super) ending: Ending,
}

/// How the program has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// On its own, with this exit code.
    Exited(u8),
    /// It still ran at the end of the scenario, and got SIGTERM.
    Stopped,
}

/// A time without a successful call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Gap {
    pub(super) during: Range<Duration>,
    /// The operation that the program waited for, while others succeeded.
    pub(super) operation: Option<&'static str>,
}

impl Gap {
    pub(super) fn length(&self) -> Duration {
        self.during.end.saturating_sub(self.during.start)
    }
}

/// Whether the program uses its first Region again after the faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Return {
    /// It has called no other Region.
    NeverLeft,
    /// Its first successful call there came this long after the last fault.
    After(Duration),
    NotYet,
}

impl Call {
    fn has_succeeded(&self) -> bool {
        self.outcome == Outcome::Succeeded
    }

    /// Returns the error of a call that has ended with one.
    pub(super) fn error(&self) -> Option<&str> {
        match &self.outcome {
            Outcome::Refused(error) | Outcome::Failed(error) => Some(error),
            Outcome::Pending | Outcome::Succeeded => None,
        }
    }

    /// Returns whether the call began in a period, or has failed in it.
    fn is_during(&self, period: &Range<Duration>) -> bool {
        period.contains(&self.began) || self.began < period.end && self.ended >= period.start && !self.has_succeeded()
    }
}

impl Observed {
    /// Lets each fault begin with the first call that has failed since its time. The cluster confirms a fault a little
    /// after it takes effect, and a program may have ended by then.
    pub(super) fn date_back(&mut self, scenario: &Scenario) {
        for (timed, period) in scenario.faults.iter().zip(&mut self.faults) {
            let is_there = |call: &&Call| timed.region() == Some(call.region.as_str()) && call.began >= timed.at;
            let failed = self.calls.iter().filter(is_there).find(|call| matches!(call.outcome, Outcome::Failed(_)));
            let Some(first) = failed.map(|call| call.began) else { continue };
            *period =
                Some(period.take().map_or(first..first + timed.length, |known| known.start.min(first)..known.end));
        }
    }

    /// Returns the longest time without a successful call. While the program waits for an operation, only a call of
    /// that operation counts, so that a health check cannot hide an outage.
    pub(super) fn longest_gap(&self) -> Gap {
        let mut marks: Vec<Duration> = self.calls.iter().filter(|it| it.has_succeeded()).map(|it| it.ended).collect();
        marks.extend([Duration::ZERO, self.ended]);
        marks.sort_unstable();
        let of_all =
            marks.iter().zip(marks.iter().skip(1)).map(|(from, to)| Gap { during: *from..*to, operation: None });
        let of_operations = self.waits().map(|(call, until)| Gap {
            during: call.began..until.unwrap_or(self.ended),
            operation: Some(call.operation),
        });
        // Of equal gaps the last one counts.
        of_operations.chain(of_all).max_by_key(Gap::length).unwrap_or_default()
    }

    /// Returns each call that was not refused, with the time at which the next call of its operation has succeeded.
    fn waits(&self) -> impl Iterator<Item = (&Call, Option<Duration>)> {
        let mut successes: BTreeMap<&str, Vec<Duration>> = BTreeMap::new();
        for call in self.calls.iter().filter(|call| call.has_succeeded()) {
            successes.entry(call.operation).or_default().push(call.ended);
        }
        successes.values_mut().for_each(|times| times.sort_unstable());
        self.calls.iter().filter(|call| !matches!(call.outcome, Outcome::Refused(_))).map(move |call| {
            let times = successes.get(call.operation).map(Vec::as_slice).unwrap_or_default();
            (call, times.get(times.partition_point(|time| *time < call.began)).copied())
        })
    }

    pub(super) fn failed(&self) -> usize {
        self.calls.iter().filter(|call| call.error().is_some()).count()
    }

    pub(super) fn retries(&self) -> usize {
        self.calls.iter().filter(|call| call.is_retry).count()
    }

    /// Returns the Regions that the program has called, in the order of their first calls.
    pub(super) fn regions(&self) -> Vec<&RegionName> {
        let mut seen = BTreeSet::new();
        self.calls.iter().map(|call| &call.region).filter(|region| seen.insert(*region)).collect()
    }

    /// Returns the Region of the first call, and whether the program has returned there.
    pub(super) fn came_back(&self) -> Option<(&RegionName, Return)> {
        let home = &self.calls.first()?.region;
        if self.calls.iter().all(|call| call.region == *home) {
            return Some((home, Return::NeverLeft));
        }
        let healed = self.faults.iter().flatten().map(|period| period.end).max().unwrap_or_default();
        let back = self.calls.iter().find(|call| call.began >= healed && call.region == *home && call.has_succeeded());
        Some((home, back.map_or(Return::NotYet, |call| Return::After(call.ended.saturating_sub(healed)))))
    }

    /// Returns every expectation with its finding. The program passes only if all of them were tried and kept.
    pub(super) fn judge(&self, scenario: &Scenario) -> Vec<Promise> {
        let mut promises = vec![self.judge_evidence(scenario)];
        let (expect, gap) = (&scenario.expect, self.longest_gap());
        let of_calls = |promise: String, kept: bool, finding: String| match promises.first() {
            _ if self.calls.is_empty() => Promise::not_tried(promise, "It made no call."),
            Some(evidence) if kept && !evidence.kept => Promise::not_tried(promise, finding),
            Some(_) | None => Promise::judged(promise, kept, finding),
        };
        let mut judged = vec![of_calls(
            format!("It is never without a successful call for more than {}", in_words(expect.longest_gap)),
            gap.length() <= expect.longest_gap,
            format!(
                "The longest time without {} was {}, from {} on.",
                gap.operation.map_or_else(|| "one".to_owned(), |operation| format!("a successful {operation}")),
                seconds(gap.length()),
                seconds(gap.during.start),
            ),
        )];
        let (recovered, finding) = self.recovery();
        // A program that has ended without recovering has not shown how long its gap is.
        for gap in judged.iter_mut().filter(|gap| gap.kept && !recovered) {
            *gap = Promise::not_tried(gap.promise.clone(), "It ended before a call succeeded again.");
        }
        judged.push(of_calls("It recovers from every failed call".to_owned(), recovered, finding));
        let limits =
            [("failed call", expect.failed_calls, self.failed()), ("repeated attempt", expect.retries, self.retries())];
        for (what, most, found) in limits {
            let promise = |most| format!("It has at most {}", counted(most, what));
            judged.extend(most.map(|most| of_calls(promise(most), found <= most, format!("It had {found}."))));
        }
        if let Some(allowed) = &expect.regions {
            let (used, promise) = (self.regions(), format!("It calls only {}", list(allowed)));
            let kept = used.iter().all(|region| allowed.contains(region));
            judged.push(of_calls(promise, kept, format!("It called {}.", list(used))));
        }
        if expect.returns {
            let kept = self.came_back().is_some_and(|(_, back)| back != Return::NotYet);
            judged.push(of_calls("It returns to its first Region".to_owned(), kept, self.return_in_words()));
        }
        promises.extend(judged);
        let (kept, finding) = match self.ending {
            Ending::Stopped => (true, "It still ran at the end, and got SIGTERM.".to_owned()),
            Ending::Exited(code) => (code == 0, format!("It ended with exit code {code}.")),
        };
        promises.push(Promise::judged("It does not end with an error", kept, finding));
        promises
    }

    pub(super) fn return_in_words(&self) -> String {
        match self.came_back() {
            None => "It made no call.".to_owned(),
            Some((home, Return::NeverLeft)) => format!("It never left {home}."),
            Some((home, Return::After(time))) => {
                format!("It was back in {home} {} after the last fault.", seconds(time))
            }
            Some((home, Return::NotYet)) => format!("It was not back in {home} at the end."),
        }
    }

    /// Returns whether every failure and every step was followed by a successful call, and the finding.
    fn recovery(&self) -> (bool, String) {
        let failing = self.waits().filter(|(call, until)| call.error().is_some() && until.is_none());
        let failing = Vec::from_iter(failing.map(|(call, _)| call.operation).collect::<BTreeSet<_>>());
        if !failing.is_empty() {
            return (false, format!("{} did not succeed again.", failing.join(" and ")));
        }
        let starts = self.faults.iter().flatten().map(|period| period.start).chain(self.actions.iter().copied());
        let last = starts.max().unwrap_or_default();
        if !self.calls.iter().any(|call| call.began >= last && call.has_succeeded()) {
            return (false, format!("No call succeeded after {}.", seconds(last)));
        }
        match self.calls.iter().filter(|call| matches!(call.outcome, Outcome::Failed(_))).count() {
            0 => (true, "No call was throttled, got a server error or stayed without an answer.".to_owned()),
            failed => (true, format!("After {}, each operation succeeded again.", counted(failed, "failed call"))),
        }
    }

    /// Checks that the run says something about every step.
    fn judge_evidence(&self, scenario: &Scenario) -> Promise {
        let promise = "The program makes calls during every fault";
        let of_fault = |(timed, period): (&Timed, &Option<Range<Duration>>)| self.lack(timed, period.as_ref());
        let lack = if self.calls.is_empty() {
            Some("It made no call, so no step began.".to_owned())
        } else if let Some(problem) = &self.problem {
            Some(format!("A step could not be carried out: {problem}"))
        } else if self.calls.len() >= CALLS_MAX {
            Some(format!("Only its first {CALLS_MAX} calls were recorded."))
        } else {
            let unfinished = self.actions.len() < scenario.actions.len();
            let of_actions = || unfinished.then(|| "It ended before the operator's actions did.".to_owned());
            scenario.faults.iter().zip(&self.faults).find_map(of_fault).or_else(of_actions)
        };
        let during = |call: &&Call| self.faults.iter().flatten().any(|period| call.is_during(period));
        match lack {
            Some(lack) => Promise::not_tried(promise, lack),
            None if scenario.faults.is_empty() => Promise::judged(promise, true, "The scenario has only actions."),
            None => {
                let calls = counted(self.calls.iter().filter(during).count(), "call");
                Promise::judged(promise, true, format!("It made {calls} during the faults."))
            }
        }
    }

    /// Returns why the calls say nothing about a fault. They do if the fault has met one, or if the program has used its
    /// Region before and other Regions meanwhile.
    fn lack(&self, timed: &Timed, period: Option<&Range<Duration>>) -> Option<String> {
        let step = format!("`{}` at {}", timed.name, in_words(timed.at));
        let Some(period) = period else { return Some(format!("It ended before {step}.")) };
        let of_clients = if let ChaosRequest::Calls(fault) = &timed.fault { Some(fault) } else { None };
        let during: Vec<&Call> = self.calls.iter().filter(|call| call.is_during(period)).collect();
        if during.is_empty() {
            return Some(format!("It made no call during {step}."));
        }
        let region = timed.region()?;
        let covered = during.iter().filter(|call| of_clients.is_none_or(|fault| fault.covers(call.operation)));
        let (there, elsewhere): (Vec<&Call>, Vec<&Call>) =
            covered.copied().partition(|it| it.region.as_str() == region);
        let was_there = self.calls.iter().any(|call| call.began < period.end && call.region.as_str() == region);
        let is_met = there.iter().any(|call| of_clients.is_none() || call.is_struck);
        if is_met || was_there && there.is_empty() && !elsewhere.is_empty() {
            None
        } else if was_there {
            Some(format!("{step} struck none of its calls."))
        } else {
            Some(format!("It never called {region}, which {step} strikes."))
        }
    }
}

/// Joins the names of Regions.
pub(super) fn list<'a>(regions: impl IntoIterator<Item = &'a RegionName>) -> String {
    regions.into_iter().map(RegionName::as_str).collect::<Vec<_>>().join(", ")
}
