//! Judges a program by its requests or its probe, and by its exit codes. It has no effects.

use super::doubt::Doubt;
use super::observed::{Exit, Observed, Probed, Return};
use super::uses::{self, UseFigures};
use super::{Expect, Mode, Scenario, evidence};
use crate::faults::in_words;
use crate::record::{Leg, Outcome};
use kms_client::text::counted;
use kms_drill::verdict::{Promise, seconds};
use kms_types::RegionName;
use std::collections::BTreeSet;

/// The options with which a program's own answers decide.
const SETTLE: &str = "Judge a service with --probe, a job with --repeat, or a test suite with --wait.";

/// The result of a run.
#[derive(Clone, Debug)]
pub(super) struct Judgement {
    /// The program passes only if all of them were tried and kept.
    pub(super) expectations: Vec<Promise>,
    pub(super) uses: Vec<UseFigures>,
    /// What the verdict assumes, or cannot see.
    pub(super) notes: Vec<String>,
}

pub(super) fn judge(scenario: &Scenario, seen: &Observed) -> Judgement {
    let (uses, stall) = uses::count(scenario, seen);
    let evidence = evidence::judge(scenario, seen);
    let service = match &seen.probes {
        Some(probes) => judge_probes(&scenario.expect, probes),
        None => judge_requests(scenario, seen, &uses, stall.as_deref()),
    };

    let is_proven = evidence.kept;
    let mut expectations = vec![evidence];
    for promise in std::iter::once(service).chain(judge_options(&scenario.expect, seen)) {
        let is_vacuous = promise.kept && !is_proven;
        expectations.push(if is_vacuous { Promise::not_tried(promise.promise, promise.finding) } else { promise });
    }
    expectations.push(judge_exits(&seen.exits));

    Judgement { expectations, notes: notes(scenario, seen, &uses, stall.as_deref()), uses }
}

pub(super) fn lost(uses: &[UseFigures]) -> usize {
    uses.iter().map(|usage| usage.lost).sum()
}

pub(super) fn doubtful(uses: &[UseFigures]) -> usize {
    uses.iter().map(|usage| usage.doubtful).sum()
}

fn unsettled(uses: &[UseFigures]) -> usize {
    uses.iter().map(|usage| usage.unsettled).sum()
}

/// Returns the expectation that each of these is served in time.
fn served_in_time(what: &str, expect: &Expect) -> String {
    let promise = format!("Every {what} is served within {}", in_words(expect.longest_gap));
    if expect.lost_requests == 0 { promise } else { format!("{promise}, except at most {}", expect.lost_requests) }
}

fn judge_requests(scenario: &Scenario, seen: &Observed, uses: &[UseFigures], stall: Option<&str>) -> Promise {
    let promise = served_in_time("request", &scenario.expect);
    let allowed = scenario.expect.lost_requests;
    let requests: usize = uses.iter().map(|usage| usage.requests).sum();
    if requests == 0 {
        return Promise::not_tried(promise, "It finished no request after the first step.");
    }

    let lost = lost(uses);
    let doubtful = if seen.mode == Mode::Service { doubtful(uses) } else { unsettled(uses) };
    let finding = format!("It lost {} of {}.", uses::range_in_words(lost, doubtful), counted(requests, "request"));
    if lost > allowed {
        return Promise::judged(promise, false, finding);
    }

    if lost + unsettled(uses) > allowed {
        let advice = "Give every run the same work, and let it repeat a failed call. Or judge it with --probe.";
        return Promise::not_tried(promise, format!("{finding} {} {advice}", Doubt::LessWork.reading()));
    }
    if lost + doubtful > allowed
        && let Some(doubt) = uses.iter().find_map(|usage| usage.doubt)
    {
        return Promise::not_tried(promise, format!("{finding} {} {SETTLE}", doubt.reading()));
    }
    if !seen.of_program().any(|call| call.has_succeeded()) {
        return Promise::not_tried(promise, "None of its calls has succeeded.");
    }
    match stall {
        Some(stall) => Promise::not_tried(promise, format!("{stall} {SETTLE}")),
        None => Promise::judged(promise, true, finding),
    }
}

fn judge_probes(expect: &Expect, probes: &[Probed]) -> Promise {
    let promise = served_in_time("probe", expect);
    if probes.is_empty() {
        return Promise::not_tried(promise, "No probe ran during the scenario.");
    }

    let failed: Vec<_> = probes.iter().filter_map(|probe| Some((probe.during.start, probe.error.as_ref()?))).collect();
    let mut finding = format!("{} of {} failed.", failed.len(), counted(probes.len(), "probe"));
    if let Some((at, error)) = failed.first() {
        finding += &format!(" The first, at {}: {error}.", seconds(*at));
    }
    Promise::judged(promise, failed.len() <= expect.lost_requests, finding)
}

/// Judges what only some scenarios expect.
fn judge_options(expect: &Expect, seen: &Observed) -> Vec<Promise> {
    let mut promises = Vec::new();

    let failed = seen.of_program().filter_map(|call| call.error()).count();
    for (what, most, found) in
        [("failed call", expect.failed_calls, failed), ("repeated attempt", expect.retries, seen.retries())]
    {
        let Some(most) = most else { continue };
        promises.push(Promise::judged(
            format!("It has at most {}", counted(most, what)),
            found <= most,
            format!("It had {found}."),
        ));
    }

    if let Some(allowed) = &expect.regions {
        let used = seen.regions();
        let is_kept = used.iter().all(|region| allowed.contains(region));
        let finding =
            if used.is_empty() { "It made no call.".to_owned() } else { format!("It called {}.", list(used)) };
        promises.push(Promise::judged(format!("It calls only {}", list(allowed)), is_kept, finding));
    }

    if expect.returns {
        let is_kept = seen.came_back().is_none_or(|(_, back)| back != Return::NotYet);
        promises.push(Promise::judged("It returns to its first Region", is_kept, seen.return_in_words()));
    }
    promises
}

fn judge_exits(exits: &[Exit]) -> Promise {
    let promise = "It does not end with an error";
    let failures: Vec<&Exit> = exits.iter().filter(|exit| exit.is_failure()).collect();
    let Some(shown) = failures.first().copied().or(exits.last()) else {
        return Promise::not_tried(promise, "It was not started.");
    };

    let mut finding = if shown.is_killed() {
        "It still ran at the end, and got SIGTERM.".to_owned()
    } else if shown.is_stopped {
        format!("It answered SIGTERM with exit code {}.", shown.code)
    } else {
        format!("It ended with exit code {}.", shown.code)
    };
    if exits.len() > 1 {
        finding += &format!(" {} of its {} runs failed.", failures.len(), exits.len());
    }
    Promise::judged(promise, failures.is_empty(), finding)
}

fn notes(scenario: &Scenario, seen: &Observed, uses: &[UseFigures], stall: Option<&str>) -> Vec<String> {
    let mut notes = Vec::new();

    if seen.probes.is_some() {
        if lost(uses) + doubtful(uses) > 0 {
            let number = uses::range_in_words(lost(uses), doubtful(uses));
            notes.push(format!(
                "The program lost {number} of its requests to KMS. Only the probe is judged, so check that it covers them."
            ));
        } else if let Some(stall) = stall {
            notes.push(format!("{stall} Only the probe is judged, so check that it covers this work."));
        }
    } else {
        if seen.mode != Mode::Service && doubtful(uses) > 0 && lost(uses) + unsettled(uses) == 0 {
            let requests = counted(doubtful(uses), "request");
            notes.push(format!(
                "The calls leave {requests} in doubt, so the exit code decides. Check that the program exits with an error if it \
                 has lost work."
            ));
        }

        let is_refused = seen.of_program().any(|call| matches!(call.outcome, Outcome::Refused(_)));
        let has_ended_well = seen.exits.last().is_some_and(|exit| exit.code == 0 && !exit.is_stopped);
        if lost(uses) > 0 && is_refused && has_ended_well {
            notes.push(
                "If a test expects one of these refusals, allow for it with `lost_requests` in the scenario."
                    .to_owned(),
            );
        }

        let is_killed = seen.exits.last().is_some_and(Exit::is_killed);
        if is_killed && seen.calls.last().is_some_and(|call| call.ended < scenario.first_step()) {
            notes.push("If the program works from a cache, judge it with --probe.".to_owned());
        } else if is_killed && lost(uses) > 0 {
            notes.push("If the program does not need the lost requests, judge it with --probe.".to_owned());
        } else if is_killed {
            notes.push(format!("The program was stopped before it reported a result of its own. {SETTLE}"));
        }
    }

    let at_front_door = seen.calls.iter().filter(|call| call.leg == Leg::ToFrontDoor);
    if at_front_door.map(|call| &call.region).collect::<BTreeSet<_>>().len() > 1 {
        notes.push(
            "The program reached several Regions through AWS_ENDPOINT_URL, which behaves like each Region's own endpoint, as \
             at AWS. The verdict does not hold for an installation with one address."
                .to_owned(),
        );
    }
    notes
}

/// Joins the names of Regions.
fn list<'a>(regions: impl IntoIterator<Item = &'a RegionName>) -> String {
    regions.into_iter().map(RegionName::as_str).collect::<Vec<_>>().join(", ")
}
