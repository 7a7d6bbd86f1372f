//! Decides which requests were lost.
//!
//! A request is lost if it failed or took longer than the limit, and no identical request succeeded within the limit of its
//! beginning. One success covers one such request in each Region, because a failover may try several Regions.

use super::connections::Wait;
use super::observed::Observed;
use super::refusals::Baseline;
use super::requests::{Request, ResolvedKeyUse, resolved_use};
use super::{Mode, Scenario};
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A program that asks two Regions at once can have one answer this long before its other call arrives.
const HEDGE_SKEW: Duration = Duration::from_secs(1);
/// A call that has failed this shortly before SIGTERM had no chance of a repetition.
const REACTION: Duration = Duration::from_millis(250);

/// What became of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It was answered in time.
    Served,
    /// It was not, but an identical request succeeded in time, or it is a health check.
    Covered,
    Lost(Loss),
}

/// Why a request counts as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// It was not answered in time, and no identical request covers it.
    Unserved,
    /// A job's run had fewer successes of this use than a run without a failure.
    FewerSuccesses,
    /// A job had no run without a failure.
    NothingToCompare,
}

/// A request that ended after the first step, with its fate.
#[derive(Debug)]
pub(super) struct Judged<'a> {
    pub(super) request: &'a Request<'a>,
    /// Whether it has ended in a success or an expected refusal, however late.
    pub(super) is_answered: bool,
    pub(super) fate: Fate,
}

/// Returns the fate of each request from the first step on. `requests` are in the order of their beginning.
pub(super) fn judge<'a>(
    requests: &'a [Request<'a>],
    baseline: &Baseline<'a>,
    scenario: &Scenario,
    mode: Mode,
    seen: &'a Observed,
) -> Vec<Judged<'a>> {
    let limit = scenario.expect.longest_gap;
    let first_step = scenario.first_step();

    let mut judged = Vec::new();
    for request in requests {
        if request.ended() < first_step || is_cut_short(request, limit, seen) {
            continue;
        }
        let is_answered = request.last().has_succeeded() || baseline.expects(request);
        let fate = if is_answered && request.last().ended <= request.first.began + limit {
            Fate::Served
        } else if request.is_health_check() {
            Fate::Covered
        } else {
            Fate::Lost(Loss::Unserved)
        };
        judged.push(Judged { request, is_answered, fate });
    }

    let mut identical: BTreeMap<_, Vec<&mut Judged<'a>>> = BTreeMap::new();
    for one in &mut judged {
        let call = one.request.first;
        identical.entry((call.run, resolved_use(call, &seen.catalogue), call.digest)).or_default().push(one);
    }
    for group in identical.values_mut() {
        let unserved = group.iter().filter(|one| one.fate == Fate::Lost(Loss::Unserved));
        let regions: BTreeSet<&RegionName> = unserved.map(|one| &one.request.first.region).collect();
        for region in regions {
            cover(group, region, limit);
        }
    }

    if mode != Mode::Service {
        compare_runs(&mut judged, requests, seen);
    }
    judged
}

/// Counts the connections that have waited for longer than the limit, or that were given up with no call served within it.
/// The call of a connection is unknown, so any success covers it.
pub(super) fn lost_connections(seen: &Observed, limit: Duration) -> usize {
    let mut successes: Vec<_> = seen.of_program().filter(|call| call.has_succeeded()).map(|call| call.ended).collect();
    successes.sort_unstable();

    let is_lost = |wait: &&Wait| {
        let began = wait.during.start;
        let next = successes.get(successes.partition_point(|ended| *ended + HEDGE_SKEW < began));
        let is_covered =
            next.is_some_and(|ended| *ended <= began + limit) || seen.was_stopped(&(began..=began + limit));
        wait.length() > limit || !is_covered
    };
    seen.waits.iter().filter(is_lost).count()
}

/// Returns whether the scenario has stopped the program while it worked on a request that still had time.
fn is_cut_short(request: &Request<'_>, limit: Duration, seen: &Observed) -> bool {
    let began = request.first.began;
    let at_work = began..=(request.ended() + REACTION).min(began + limit);
    !request.last().has_succeeded() && seen.was_stopped(&at_work)
}

/// Pairs the unserved requests to one Region with successes of identical requests, the earliest first.
fn cover(identical: &mut [&mut Judged<'_>], region: &RegionName, limit: Duration) {
    // A success that followed an error in this Region has covered its own request.
    let is_spent = |request: &Request<'_>| {
        let mut earlier = request.calls().take(request.repetitions.len());
        earlier.any(|call| call.region == *region)
    };
    let served = identical.iter().filter(|one| one.fate == Fate::Served && !is_spent(one.request));
    let mut answers: Vec<_> = served.map(|one| one.request.last()).filter(|call| call.has_succeeded()).collect();
    answers.sort_by_key(|call| call.ended);
    let mut answers = answers.into_iter().peekable();

    for one in identical {
        let call = one.request.first;
        if one.fate != Fate::Lost(Loss::Unserved) || call.region != *region {
            continue;
        }

        let skew = |answered_in: &RegionName| if answered_in == region { Duration::ZERO } else { HEDGE_SKEW };
        while answers.next_if(|answer| answer.ended + skew(&answer.region) < call.began).is_some() {}
        if answers.next_if(|answer| answer.ended <= call.began + limit).is_some() {
            one.fate = Fate::Covered;
        }
    }
}

/// Applies the rule for a job that repeats identical successful calls. The next record's success looks like a repetition
/// there. So a run with a failure needs as many successes as a run without one.
fn compare_runs<'a>(judged: &mut [Judged<'a>], requests: &[Request<'a>], seen: &'a Observed) {
    let stopped: BTreeSet<u32> =
        (1..).zip(&seen.exits).filter(|(_, exit)| exit.is_stopped).map(|(run, _)| run).collect();
    let work = || requests.iter().filter(|request| !request.is_health_check()).flat_map(Request::calls);
    let disturbed: BTreeSet<u32> = work().filter(|call| call.has_failed()).map(|call| call.run).collect();

    let mut successes: BTreeMap<(u32, ResolvedKeyUse<'_>), usize> = BTreeMap::new();
    for call in work().filter(|call| call.has_succeeded()) {
        *successes.entry((call.run, resolved_use(call, &seen.catalogue))).or_default() += 1;
    }

    let mut usual: BTreeMap<ResolvedKeyUse<'_>, usize> = BTreeMap::new();
    for ((run, usage), count) in &successes {
        if !disturbed.contains(run) && !stopped.contains(run) {
            let most = usual.entry(usage.clone()).or_default();
            *most = (*most).max(*count);
        }
    }

    for one in judged {
        let request = one.request;
        let run = request.first.run;
        if one.fate != Fate::Covered || !request.is_of_loop || request.is_health_check() || stopped.contains(&run) {
            continue;
        }

        let usage = resolved_use(request.first, &seen.catalogue);
        let Some(needed) = usual.get(&usage) else {
            one.fate = Fate::Lost(Loss::NothingToCompare);
            continue;
        };
        // Each missing success accounts for one request.
        let accounted = successes.entry((run, usage)).or_default();
        if *accounted < *needed {
            *accounted += 1;
            one.fate = Fate::Lost(Loss::FewerSuccesses);
        }
    }
}
