//! Adds up the requests and the losses of each use.

use super::catalogue::Catalogue;
use super::diagnosis::{self, Diagnosis};
use super::losses::{self, Fate, Judged};
use super::observed::Observed;
use super::refusals::Baseline;
use super::requests::{self, Request};
use super::{Mode, Scenario, Timed};
use crate::record::Call;
use kms_client::text::counted;
use kms_drill::verdict::millis;
use kms_failover::KeyUse;
use kms_types::RegionName;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// The requests of one use, from the first step on.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct KeyUseStatistics {
    pub(super) caller: String,
    /// Empty for an operation without a key.
    pub(super) key: String,
    pub(super) operation: &'static str,
    pub(super) requests: usize,
    pub(super) lost: usize,
    /// Always 0 and null. The members of a released report stay.
    doubtful: usize,
    doubt: (),
    /// Requests with a refusal that the program also gets without a fault.
    expected_refusals: usize,
    /// The longest time from the beginning of a request until it was served, or a later one of this use.
    pub(super) longest_wait_ms: u64,
    /// The most frequent cause of the losses.
    #[serde(flatten)]
    pub(super) diagnosis: Option<Diagnosis>,
    /// Whether a loop of identical calls makes these numbers uncertain.
    identical_calls: bool,
}

impl KeyUseStatistics {
    /// Returns a sentence with the caller, the key and the number of lost requests.
    pub(super) fn loss_in_words(&self) -> String {
        let requests = counted(self.requests, &format!("{} request", self.operation));
        let key = if self.key.is_empty() { String::new() } else { format!(" with {}", self.key) };
        format!("{} lost {} of {requests}{key}.", self.caller, self.lost)
    }
}

/// Returns the figures of every use, those with the most lost requests first.
pub(super) fn count(scenario: &Scenario, mode: Mode, seen: &Observed) -> Vec<KeyUseStatistics> {
    let baseline = Baseline::of(scenario, &seen.calls);
    let first_step = scenario.first_step();
    let is_final = |request: &Request<'_>| request.last().ended < first_step || baseline.expects(request);
    let requests = requests::group(&seen.calls, &seen.catalogue, &is_final);

    // A use whose requests all precede the first step has a row too.
    let mut by_use: BTreeMap<&KeyUse, Vec<Judged<'_>>> =
        requests.iter().map(|request| (&*request.first.usage, Vec::new())).collect();
    for judged in losses::judge(&requests, &baseline, scenario, mode, seen) {
        by_use.entry(&judged.request.first.usage).or_default().push(judged);
    }

    let mut figures: Vec<_> = by_use.iter().map(|(usage, judged)| add_up(usage, judged, scenario, seen)).collect();
    figures.extend(of_connections(seen, scenario.expect.longest_gap));
    figures.sort_by_key(|figures| std::cmp::Reverse(figures.lost));
    figures
}

/// Returns when the last unserved request from before `steps_ended` reaches its limit.
pub(super) fn last_deadline(
    scenario: &Scenario,
    calls: &[Call],
    catalogue: &Catalogue,
    steps_ended: Duration,
) -> Option<Duration> {
    let baseline = Baseline::of(scenario, calls);
    let is_served = |request: &Request<'_>| request.last().has_succeeded() || baseline.expects(request);
    let requests = requests::group(calls, catalogue, &is_served);

    let unserved = requests.iter().filter(|request| request.first.began < steps_ended && !is_served(request));
    unserved.map(|request| request.first.began + scenario.expect.longest_gap).max()
}

fn add_up(usage: &KeyUse, requests: &[Judged<'_>], scenario: &Scenario, seen: &Observed) -> KeyUseStatistics {
    let limit = scenario.expect.longest_gap;
    let keys: Vec<&str> = usage.keys.iter().map(|key| seen.catalogue.label(key)).collect();
    let mut figures = KeyUseStatistics {
        caller: usage.caller.clone(),
        key: keys.join(" to "),
        operation: usage.operation,
        requests: requests.len(),
        ..KeyUseStatistics::default()
    };

    let mut diagnoses: BTreeMap<Diagnosis, usize> = BTreeMap::new();
    let mut next_answer = seen.ended;
    for Judged { request, is_answered, fate } in requests.iter().rev() {
        if *is_answered {
            next_answer = request.ended();
        }
        let wait = next_answer.saturating_sub(request.first.began).max(request.length());
        figures.longest_wait_ms = figures.longest_wait_ms.max(millis(wait));
        figures.expected_refusals += usize::from(*is_answered && !request.last().has_succeeded());
        figures.identical_calls |= request.is_of_loop && *fate != Fate::Served;

        if let Fate::Lost(loss) = fate {
            figures.lost += 1;
            let diagnosis = diagnosis::of_loss(*loss, request, &local_of(request, scenario), &seen.catalogue, limit);
            *diagnoses.entry(diagnosis).or_default() += 1;
        }
    }

    figures.diagnosis = diagnoses.into_iter().max_by_key(|(_, count)| *count).map(|(diagnosis, _)| diagnosis);
    figures
}

/// Returns a row for the connections that have waited. Their calls were never sent, so they have no caller and no key.
fn of_connections(seen: &Observed, limit: Duration) -> Option<KeyUseStatistics> {
    let longest = seen.waits.iter().max_by_key(|wait| wait.length())?;
    let lost = losses::lost_connections(seen, limit);

    Some(KeyUseStatistics {
        caller: "The program".to_owned(),
        operation: "Connect",
        requests: seen.waits.len(),
        lost,
        longest_wait_ms: millis(longest.length()),
        diagnosis: (lost > 0).then(|| diagnosis::of_connection(longest, limit)),
        ..KeyUseStatistics::default()
    })
}

/// Returns the Region whose fault has cost a request. A program may have left that Region before the request.
fn local_of(request: &Request<'_>, scenario: &Scenario) -> RegionName {
    let called = &request.first.region;
    let struck = scenario.faults.iter().filter_map(Timed::region).min_by_key(|region| *region != called.as_str());
    struck.and_then(|region| RegionName::parse(region).ok()).unwrap_or_else(|| called.clone())
}
