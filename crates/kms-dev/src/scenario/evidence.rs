//! Checks that a run says something about every step: each has happened on time, and the program has met it.

use super::observed::Observed;
use super::{Action, Mode, Scenario, Subject, Timed};
use crate::chaos_socket::ChaosRequest;
use crate::faults::in_words;
use crate::record::{CALLS_MAX, Call, Leg};
use kms_client::text::counted;
use kms_drill::verdict::seconds;
use std::ops::Range;
use std::time::Duration;

/// A step that begins later than this after its time tests something else than the scenario says.
const LATENESS_MAX: Duration = Duration::from_secs(5);

const USE_ENVIRONMENT: &str = "Let the program call AWS_ENDPOINT_URL, or the endpoints in MERIDIAN_ENDPOINT_….";
const RUN_AGAIN: &str = "Judge a short job with --repeat, which runs it again, and without --wait.";
const KEEP_BUSY: &str = "Give the program work during every step. If it works from a cache, add --probe.";
const RELIEVE_MACHINE: &str = "Run the scenario again on a machine with less load.";

/// Why a run says nothing about a step, which makes it "Not proven".
#[derive(Clone, Debug)]
pub(super) struct Lack {
    pub(super) finding: String,
    /// What settles it.
    pub(super) advice: &'static str,
    /// Whether the step could not strike the program, because that uses the shared endpoint.
    pub(super) is_out_of_reach: bool,
}

impl Lack {
    pub(super) fn new(finding: impl Into<String>, advice: &'static str) -> Self {
        Self { finding: finding.into(), advice, is_out_of_reach: false }
    }
}

/// Returns how the program has met the steps, as a sentence.
pub(super) fn judge(scenario: &Scenario, subject: &Subject, seen: &Observed) -> Result<String, Lack> {
    if let Some(lack) = lack(scenario, seen).or_else(|| of_killed_job(subject, seen)) {
        return Err(lack);
    }

    Ok(match calls_during_faults(seen) {
        _ if scenario.faults.is_empty() => "The scenario has only actions.".to_owned(),
        0 => "It made no call during the faults, and was probed.".to_owned(),
        calls => format!("It made {} during the faults.", counted(calls, "call")),
    })
}

/// Counts the program's calls and waiting connections during the faults.
pub(super) fn calls_during_faults(seen: &Observed) -> usize {
    let calls = seen.of_program().filter(|call| seen.faults.iter().flatten().any(|period| is_during(call, period)));
    calls.count() + seen.waits.len()
}

fn lack(scenario: &Scenario, seen: &Observed) -> Option<Lack> {
    if seen.problem.is_some() {
        return seen.problem.clone();
    }
    if seen.calls.is_empty() && seen.waits.is_empty() {
        return Some(Lack::new("It made no call at all, so it may not use this cluster.", USE_ENVIRONMENT));
    }
    if seen.calls.len() >= CALLS_MAX {
        let finding = format!("Only its first {CALLS_MAX} calls were recorded.");
        return Some(Lack::new(finding, "Shorten the scenario, or give the program less work."));
    }

    let of_faults =
        scenario.faults.iter().zip(&seen.faults).map(|(timed, period)| of_fault(timed, period.as_ref(), seen));
    let actions = scenario.actions.iter().enumerate();
    let of_actions = actions.map(|(index, action)| of_action(action, seen.actions.get(index), scenario, seen));
    let of_steps = of_faults.chain(of_actions).flatten().next();
    if of_steps.is_none() && !seen.of_program().any(Call::has_succeeded) {
        return Some(Lack::new("None of its calls has succeeded.", "Give it its keys and permissions with --seed."));
    }
    of_steps
}

/// Returns why a job's exit code says nothing about a fault: a `restart` has killed the run that met it.
fn of_killed_job(subject: &Subject, seen: &Observed) -> Option<Lack> {
    if subject.mode == Mode::Service || subject.check.is_some() {
        return None;
    }

    let mut began = Duration::ZERO;
    for exit in &seen.exits {
        let has_met_fault = seen.faults.iter().flatten().any(|period| period.start < exit.at && began < period.end);
        if exit.is_killed() && has_met_fault {
            let finding =
                format!("`restart` at {} ended a run that had met a fault, before it could answer.", seconds(exit.at));
            return Some(Lack::new(finding, "Add --check COMMAND, or let the job answer SIGTERM with its exit code."));
        }
        began = exit.at;
    }
    None
}

/// Returns why the run says nothing about a fault.
fn of_fault(timed: &Timed, period: Option<&Range<Duration>>, seen: &Observed) -> Option<Lack> {
    let step = format!("`{}` at {}", timed.name, in_words(timed.at));
    if let Some(region) = timed.fault.blocked_region()
        && uses_only_shared_endpoint(region, seen)
    {
        let finding = format!("{step} was not tried: the program calls {region} only at the shared endpoint.");
        let advice = "Let the program call the Regions' own endpoints in MERIDIAN_ENDPOINT_…, or add --agent.";
        return Some(Lack { is_out_of_reach: true, ..Lack::new(finding, advice) });
    }

    let Some(period) = period else { return Some(Lack::new(format!("It ended before {step}."), RUN_AGAIN)) };
    if period.start > timed.at + LATENESS_MAX {
        return Some(Lack::new(format!("{step} began only at {}.", seconds(period.start)), RELIEVE_MACHINE));
    }

    let mut starts = seen.probes.iter().filter(|probe| probe.is_start && probe.error.is_none());
    if starts.any(|start| period.contains(&start.during.start) && start.during.end > period.end) {
        let finding = format!("It was started during {step}, but served its probe only after that fault.");
        return Some(Lack::new(finding, "Let it fail over at its start, or add --agent."));
    }

    if seen.waits.iter().any(|wait| timed.region() == Some(&wait.region) && period.contains(&wait.during.start)) {
        return None;
    }
    let during: Vec<&Call> = seen.to_regions().filter(|call| is_during(call, period)).collect();
    let is_probed = seen.probes.iter().any(|probe| !probe.is_start && period.contains(&probe.during.start));
    if during.is_empty() && !is_probed {
        let has_ended = seen.exits.last().is_some_and(|exit| !exit.is_stopped && exit.at < period.end);
        if timed.fault.blocked_region().is_some() && !has_ended {
            let advice = "Let it fail over, or use AWS_ENDPOINT_URL with --agent. If it waits for the Region or works from a cache, \
                 add a --probe that succeeds once it has started.";
            return Some(Lack::new(format!("None of its calls reached a Region during {step}."), advice));
        }

        let advice = if has_ended { RUN_AGAIN } else { KEEP_BUSY };
        return Some(Lack::new(format!("It made no call during {step}."), advice));
    }

    // If a Region refuses connections from the start, only later calls show that the program uses it.
    let region = timed.region()?;
    let is_blocked_at_start = timed.at.is_zero() && timed.fault.blocked_region().is_some();
    let is_in_time = |call: &Call| call.began < period.end || is_blocked_at_start;
    let mut telling = seen.work().into_iter().chain(during.iter().copied().filter(|call| !call.has_succeeded()));
    if !telling.any(|call| call.region.as_str() == region && is_in_time(call)) {
        let finding = format!("It never called {region}, which {step} strikes, to use a key.");
        return Some(Lack::new(finding, "Name the program's first Region with --region."));
    }

    let of_clients = if let ChaosRequest::Calls(fault) = &timed.fault { Some(fault) } else { None };
    let covered = during.iter().filter(|call| of_clients.is_none_or(|fault| fault.covers(call.usage.operation)));
    let (there, elsewhere): (Vec<&Call>, Vec<&Call>) =
        covered.copied().partition(|call| call.region.as_str() == region);
    let is_struck = there.iter().any(|call| of_clients.is_none() || call.is_struck);
    let has_avoided = there.is_empty() && (!elsewhere.is_empty() || during.is_empty());
    if is_struck || has_avoided {
        return None;
    }
    let advice = "Give the program more work, or widen `operations` and `share` in the scenario.";
    Some(Lack::new(format!("{step} struck none of its calls."), advice))
}

/// Returns whether the program works in a Region, and only at the endpoint of all Regions.
fn uses_only_shared_endpoint(region: &str, seen: &Observed) -> bool {
    let mut calls =
        seen.work().into_iter().filter(|call| call.leg != Leg::ToAgent && call.region.as_str() == region).peekable();
    let has_waited = seen.waits.iter().any(|wait| wait.region == region);
    !has_waited && calls.peek().is_some() && calls.all(|call| call.leg == Leg::ToSharedEndpoint)
}

/// Returns why the run says nothing about an action.
fn of_action(
    (at, action): &(Duration, Action),
    done: Option<&Range<Duration>>,
    scenario: &Scenario,
    seen: &Observed,
) -> Option<Lack> {
    let step = format!("`{}` at {}", action.name(), in_words(*at));
    let Some(done) = done else { return Some(Lack::new(format!("It ended before {step} was done."), RUN_AGAIN)) };

    for (timed, period) in scenario.faults.iter().zip(&seen.faults) {
        if timed.period().contains(at) && period.as_ref().is_some_and(|period| done.end > period.end) {
            let finding = format!("{step} was done only at {}, after `{}` had ended.", seconds(done.end), timed.name);
            return Some(Lack::new(finding, "Leave a majority of the --regions running, or lengthen the fault."));
        }
    }
    if done.start > *at + LATENESS_MAX {
        return Some(Lack::new(format!("{step} began only at {}.", seconds(done.start)), RELIEVE_MACHINE));
    }

    let has_called = seen.calls.iter().any(|call| call.began >= done.end);
    let is_probed = seen.probes.iter().any(|probe| probe.during.end >= done.end);
    (!has_called && !is_probed).then(|| Lack::new(format!("It made no call after {step}."), KEEP_BUSY))
}

/// Returns whether a call began in a period, has failed in it, or has hung through it.
fn is_during(call: &Call, period: &Range<Duration>) -> bool {
    let overlaps = call.began < period.end && call.ended >= period.start;
    period.contains(&call.began) || overlaps && (!call.has_succeeded() || call.ended >= period.end)
}
