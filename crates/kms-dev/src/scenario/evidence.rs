//! Checks that a run says something about every step: each has happened on time, and the program has met it.

use super::observed::Observed;
use super::{Action, Scenario, Timed};
use crate::chaos_socket::ChaosRequest;
use crate::faults::in_words;
use crate::record::{CALLS_MAX, Call};
use kms_client::text::counted;
use kms_drill::verdict::{Promise, seconds};
use std::ops::Range;
use std::time::Duration;

/// A step that begins later than this after its time tests something else than the scenario says.
const LATENESS_MAX: Duration = Duration::from_secs(5);

/// Returns the expectation that makes a run "Not proven" if it was not tried.
pub(super) fn judge(scenario: &Scenario, seen: &Observed) -> Promise {
    let promise = "The program meets every step";
    if let Some(lack) = lack(scenario, seen) {
        return Promise::not_tried(promise, lack);
    }

    let calls = seen.of_program().filter(|call| seen.faults.iter().flatten().any(|period| is_during(call, period)));
    let finding = match calls.count() {
        _ if scenario.faults.is_empty() => "The scenario has only actions.".to_owned(),
        0 => "It made no call during the faults, and was probed.".to_owned(),
        calls => format!("It made {} during the faults.", counted(calls, "call")),
    };
    Promise::judged(promise, true, finding)
}

fn lack(scenario: &Scenario, seen: &Observed) -> Option<String> {
    if seen.problem.is_some() {
        return seen.problem.clone();
    }
    if seen.calls.is_empty() {
        return Some("It made no call at all, so it may not use this cluster.".to_owned());
    }
    if seen.calls.len() >= CALLS_MAX {
        return Some(format!("Only its first {CALLS_MAX} calls were recorded."));
    }

    let of_faults =
        scenario.faults.iter().zip(&seen.faults).map(|(timed, period)| of_fault(timed, period.as_ref(), seen));
    let actions = scenario.actions.iter().enumerate();
    let of_actions = actions.map(|(index, action)| of_action(action, seen.actions.get(index), scenario, seen));
    of_faults.chain(of_actions).flatten().next()
}

/// Returns why the run says nothing about a fault.
fn of_fault(timed: &Timed, period: Option<&Range<Duration>>, seen: &Observed) -> Option<String> {
    let step = format!("`{}` at {}", timed.name, in_words(timed.at));
    let Some(period) = period else { return Some(format!("It ended before {step}. --repeat runs a short job again.")) };
    if period.start > timed.at + LATENESS_MAX {
        return Some(format!("{step} began only at {}.", seconds(period.start)));
    }

    let mut starts = seen.probes.iter().flatten().filter(|probe| probe.is_start && probe.error.is_none());
    if starts.any(|start| period.contains(&start.during.start) && start.during.end > period.end) {
        return Some(format!("It was started during {step}, but served its probe only after that fault."));
    }

    let during: Vec<&Call> = seen.to_regions().filter(|call| is_during(call, period)).collect();
    let is_probed = seen.probes.iter().flatten().any(|probe| !probe.is_start && period.contains(&probe.during.start));
    if during.is_empty() && !is_probed {
        return Some(format!("It made no call during {step}."));
    }

    let region = timed.region()?;
    if !seen.calls.iter().any(|call| call.began < period.end && call.region.as_str() == region) {
        return Some(format!("It never called {region}, which {step} strikes."));
    }

    let of_clients = if let ChaosRequest::Calls(fault) = &timed.fault { Some(fault) } else { None };
    let covered = during.iter().filter(|call| of_clients.is_none_or(|fault| fault.covers(call.usage.operation)));
    let (there, elsewhere): (Vec<&Call>, Vec<&Call>) =
        covered.copied().partition(|call| call.region.as_str() == region);
    let is_struck = there.iter().any(|call| of_clients.is_none() || call.is_struck);
    let has_avoided = there.is_empty() && (!elsewhere.is_empty() || during.is_empty());
    (!is_struck && !has_avoided).then(|| format!("{step} struck none of its calls."))
}

/// Returns why the run says nothing about an action.
fn of_action(
    (at, action): &(Duration, Action),
    done: Option<&Range<Duration>>,
    scenario: &Scenario,
    seen: &Observed,
) -> Option<String> {
    let step = format!("`{}` at {}", action.name(), in_words(*at));
    let Some(done) = done else { return Some(format!("It ended before {step} was done.")) };

    for (timed, period) in scenario.faults.iter().zip(&seen.faults) {
        if timed.period().contains(at) && period.as_ref().is_some_and(|period| done.end > period.end) {
            return Some(format!("{step} was done only at {}, after `{}` had ended.", seconds(done.end), timed.name));
        }
    }
    if done.start > *at + LATENESS_MAX {
        return Some(format!("{step} began only at {}.", seconds(done.start)));
    }

    let has_called = seen.calls.iter().any(|call| call.began >= done.end);
    let is_probed = seen.probes.iter().flatten().any(|probe| probe.during.end >= done.end);
    (!has_called && !is_probed).then(|| format!("It made no call after {step}."))
}

/// Returns whether a call began in a period, has failed in it, or has hung through it.
fn is_during(call: &Call, period: &Range<Duration>) -> bool {
    let overlaps = call.began < period.end && call.ended >= period.start;
    period.contains(&call.began) || overlaps && (!call.has_succeeded() || call.ended >= period.end)
}
