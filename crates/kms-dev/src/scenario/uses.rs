//! Decides which requests were lost, and adds them up for each use.

use super::catalogue::Catalogue;
use super::diagnosis::{Diagnosis, diagnose};
use super::doubt::{Doubt, Successes};
use super::observed::Observed;
use super::refusals::Baseline;
use super::requests::{self, Request};
use super::{Mode, Scenario, Timed, pace};
use crate::record::Call;
use kms_client::text::counted;
use kms_drill::verdict::millis;
use kms_failover::Use;
use kms_types::RegionName;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// A call that has failed this shortly before SIGTERM had no chance of a repetition.
const REACTION: Duration = Duration::from_millis(250);

/// The requests of one use, from the first step on.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct UseFigures {
    pub(super) caller: String,
    /// Empty for an operation without a key.
    pub(super) key: String,
    pub(super) operation: &'static str,
    pub(super) requests: usize,
    /// Requests that are lost in every reading of the calls.
    pub(super) lost: usize,
    /// Further requests that were not served in time, but which the program may not have needed.
    pub(super) doubtful: usize,
    /// How many of those a job's exit code does not settle.
    #[serde(skip)]
    pub(super) unsettled: usize,
    /// The most frequent harmless reading of the doubtful requests.
    pub(super) doubt: Option<Doubt>,
    /// Requests with a refusal that the program also gets without a fault.
    pub(super) expected_refusals: usize,
    /// The longest time from the beginning of a request until it was served, or a later one of this use.
    pub(super) longest_wait_ms: u64,
    /// The most frequent cause of the losses, or else of the doubtful requests.
    #[serde(flatten)]
    pub(super) diagnosis: Option<Diagnosis>,
    /// Whether a loop of identical calls makes these numbers uncertain.
    pub(super) identical_calls: bool,
}

impl UseFigures {
    /// Returns a sentence with the caller, the key and the number of lost requests.
    pub(super) fn loss_in_words(&self) -> String {
        let requests = counted(self.requests, &format!("{} request", self.operation));
        let key = if self.key.is_empty() { String::new() } else { format!(" with {}", self.key) };
        format!("{} lost {} of {requests}{key}.", self.caller, range_in_words(self.lost, self.doubtful))
    }
}

/// Returns a number of lost requests, with the doubtful ones as its upper bound.
pub(super) fn range_in_words(lost: usize, doubtful: usize) -> String {
    match (lost, doubtful) {
        (_, 0) => lost.to_string(),
        (0, _) => format!("up to {doubtful}"),
        _ => format!("{lost} to {}", lost + doubtful),
    }
}

/// Returns the figures of every use, those with the most lost requests first, and why the program may have stopped working.
pub(super) fn count(scenario: &Scenario, seen: &Observed) -> (Vec<UseFigures>, Option<String>) {
    let baseline = Baseline::of(scenario, &seen.calls);
    let first_step = scenario.first_step();
    let is_final = |request: &Request<'_>| request.last().ended < first_step || baseline.expects(request);
    let requests = requests::group(&seen.calls, &seen.catalogue, &is_final);

    // A job or a suite ends when its work is done, and its exit code says so.
    let stall = if seen.mode == Mode::Service { pace::stall(scenario, seen, &requests) } else { None };

    let mut by_use: BTreeMap<&Use, Vec<Request<'_>>> = BTreeMap::new();
    for request in requests {
        let judged = by_use.entry(&request.first.usage).or_default();
        if request.ended() >= first_step && !is_cut_short(&request, scenario, seen) {
            judged.push(request);
        }
    }

    let successes = Successes::of(seen);
    let figures = by_use.iter().map(|(usage, requests)| add_up(usage, requests, scenario, seen, &baseline, &successes));
    let mut figures: Vec<_> = figures.collect();
    figures.sort_by_key(|figures| std::cmp::Reverse((figures.lost, figures.doubtful)));
    (figures, stall)
}

/// Returns when the last unserved request from before `steps_ended` reaches its limit, or the silence of a steady use does.
pub(super) fn last_deadline(
    scenario: &Scenario,
    calls: &[Call],
    catalogue: &Catalogue,
    steps_ended: Duration,
) -> Option<Duration> {
    let limit = scenario.expect.longest_gap;
    let baseline = Baseline::of(scenario, calls);
    let is_served = |request: &Request<'_>| request.last().has_succeeded() || baseline.expects(request);
    let requests = requests::group(calls, catalogue, &is_served);

    let unserved = requests.iter().filter(|request| request.first.began < steps_ended && !is_served(request));
    let paces = pace::of_uses(scenario, &requests, catalogue);
    let of_silences = paces.iter().filter_map(|(_, pace)| pace.deadline(steps_ended + scenario.after / 2, limit));
    unserved.map(|request| request.first.began + limit).chain(of_silences).max()
}

/// Returns whether the scenario has stopped the program while it worked on a request that still had time.
fn is_cut_short(request: &Request<'_>, scenario: &Scenario, seen: &Observed) -> bool {
    if request.last().has_succeeded() {
        return false;
    }
    let began = request.first.began;
    let at_work = began..=(request.ended() + REACTION).min(began + scenario.expect.longest_gap);
    seen.exits.iter().any(|exit| exit.is_stopped && at_work.contains(&exit.at))
}

fn add_up<'a>(
    usage: &Use,
    requests: &[Request<'a>],
    scenario: &Scenario,
    seen: &Observed,
    baseline: &Baseline<'a>,
    successes: &Successes<'a>,
) -> UseFigures {
    let limit = scenario.expect.longest_gap;
    let keys: Vec<&str> = usage.keys.iter().map(|key| seen.catalogue.label(key)).collect();
    let mut figures = UseFigures {
        caller: usage.caller.clone(),
        key: keys.join(" to "),
        operation: usage.operation,
        requests: requests.len(),
        ..UseFigures::default()
    };

    let mut diagnoses: BTreeMap<(bool, Diagnosis), usize> = BTreeMap::new();
    let mut doubts: BTreeMap<Doubt, usize> = BTreeMap::new();
    let mut next_answer = seen.ended;
    for request in requests.iter().rev() {
        let is_expected = baseline.expects(request);
        let is_answered = request.last().has_succeeded() || is_expected;
        if is_answered {
            next_answer = request.ended();
        }

        let wait = next_answer.saturating_sub(request.first.began).max(request.length());
        figures.longest_wait_ms = figures.longest_wait_ms.max(millis(wait));
        figures.expected_refusals += usize::from(is_expected);
        let is_served = is_answered && request.length() <= limit;
        if is_served && !request.is_presumed() {
            continue;
        }

        let mut doubt = if is_served { Some(Doubt::IdenticalCall) } else { successes.doubt(request, limit) };
        if seen.mode != Mode::Service {
            doubt = doubt.filter(|doubt| successes.show_recovery(*doubt, request, limit));
            if doubt.is_some() && successes.has_less_work(request) {
                doubt = Some(Doubt::LessWork);
                figures.unsettled += 1;
            }
        }
        match doubt {
            Some(doubt) => *doubts.entry(doubt).or_default() += 1,
            None => figures.lost += 1,
        }

        figures.identical_calls |= request.is_of_loop || request.is_presumed();
        if is_served {
            continue;
        }
        let diagnosis = diagnose(request, &home_of(request, scenario), &seen.catalogue, limit);
        *diagnoses.entry((doubt.is_none(), diagnosis)).or_default() += 1;
    }

    figures.doubtful = doubts.values().sum();
    figures.doubt = doubts.into_iter().max_by_key(|(_, count)| *count).map(|(doubt, _)| doubt);
    let likeliest = diagnoses.into_iter().max_by_key(|((is_certain, _), count)| (*is_certain, *count));
    figures.diagnosis = likeliest.map(|((_, diagnosis), _)| diagnosis);
    figures
}

/// Returns the Region whose fault has cost a request. A program may have left that Region before the request.
fn home_of(request: &Request<'_>, scenario: &Scenario) -> RegionName {
    let called = &request.first.region;
    let struck = scenario.faults.iter().filter_map(Timed::region).min_by_key(|region| *region != called.as_str());
    struck.and_then(|region| RegionName::parse(region).ok()).unwrap_or_else(|| called.clone())
}
