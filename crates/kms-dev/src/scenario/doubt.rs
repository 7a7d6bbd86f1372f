//! Decides whether a request that was not served in time has a harmless reading too.
//!
//! The calls do not show what a program needs. A failed call may be a health check, one of two at once, or the refresh of a cache.
//! So a loss is certain only if no other successful call can have done the request's work.

use super::catalogue::Catalogue;
use super::observed::Observed;
use super::requests::{Request, ResolvedUse, resolved_use};
use crate::record::{Call, Leg, Outcome};
use kms_types::RegionName;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

/// What else may have done the work of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Doubt {
    /// An identical call has succeeded at about the same time.
    IdenticalCall,
    /// The request has stayed with one Region, and another one has served the program meanwhile.
    OtherRegion,
    /// The request has stayed with one Region, which has served another call in time.
    OtherCall,
    /// The program has had this call's answer at another time, or has got a data key before.
    Cache,
    /// A run of a job has exited with code 0, but had fewer successes of this use than a run without a fault.
    LessWork,
}

impl Doubt {
    /// Returns the harmless reading, as a sentence.
    pub(super) const fn reading(self) -> &'static str {
        match self {
            Self::IdenticalCall => {
                "An identical call has succeeded, which may have been for the same request or a new one."
            }
            Self::OtherRegion => {
                "Another Region served the program, so these may be health checks, or calls to two at once."
            }
            Self::Cache => "The program may work from a cache, and only refresh it or check the Region's health.",
            Self::OtherCall => "Later calls have succeeded, which may be repetitions with other content.",
            Self::LessWork => {
                "A run had fewer successful calls than one without a fault. It may have skipped a record, or had less work."
            }
        }
    }
}

/// When some calls have succeeded in each Region, in ascending order.
#[derive(Default)]
struct Times<'a>(BTreeMap<&'a RegionName, Vec<Duration>>);

/// When the program's calls have succeeded.
pub(super) struct Successes<'a> {
    catalogue: &'a Catalogue,
    /// By run, use and digest.
    identical: BTreeMap<(u32, ResolvedUse<'a>, u64), Times<'a>>,
    of_runs: BTreeMap<u32, Times<'a>>,
    /// When each run has got its first data key.
    first_data_keys: BTreeMap<u32, Duration>,
    /// The most successes of a run in which no call has failed.
    of_undisturbed_run: Option<usize>,
    /// The successes of each use in each run, and the most in a run in which no call has failed.
    of_uses: BTreeMap<(u32, ResolvedUse<'a>), usize>,
    of_undisturbed_uses: BTreeMap<ResolvedUse<'a>, usize>,
    /// The runs that the scenario has stopped before their end.
    stopped: BTreeSet<u32>,
}

impl<'a> Successes<'a> {
    pub(super) fn of(seen: &'a Observed) -> Self {
        let mut calls: Vec<_> = seen.of_program().filter(|call| call.has_succeeded()).collect();
        calls.sort_by_key(|call| call.ended);

        let mut all = Self {
            catalogue: &seen.catalogue,
            identical: BTreeMap::new(),
            of_runs: BTreeMap::new(),
            first_data_keys: BTreeMap::new(),
            of_undisturbed_run: None,
            of_uses: BTreeMap::new(),
            of_undisturbed_uses: BTreeMap::new(),
            stopped: (1..).zip(&seen.exits).filter(|(_, exit)| exit.is_stopped).map(|(run, _)| run).collect(),
        };
        for call in calls {
            let usage = resolved_use(call, all.catalogue);
            *all.of_uses.entry((call.run, usage.clone())).or_default() += 1;
            all.identical.entry((call.run, usage, call.digest)).or_default().push(call);
            all.of_runs.entry(call.run).or_default().push(call);
            if call.usage.operation.starts_with("GenerateDataKey") || opens_stored_data(call) {
                all.first_data_keys.entry(call.run).or_insert(call.ended);
            }
        }

        let disturbed: BTreeSet<u32> =
            seen.of_program().filter(|call| call.has_failed()).map(|call| call.run).collect();
        let undisturbed = all.of_runs.keys().filter(|run| !disturbed.contains(run));
        all.of_undisturbed_run = undisturbed.map(|run| all.count(*run)).max();
        for ((_, usage), count) in all.of_uses.iter().filter(|((run, _), _)| !disturbed.contains(run)) {
            let most = all.of_undisturbed_uses.entry(usage.clone()).or_default();
            *most = (*most).max(*count);
        }
        all
    }

    fn count(&self, run: u32) -> usize {
        self.of_runs.get(&run).map_or(0, |times| times.0.values().map(Vec::len).sum())
    }

    /// Returns the first harmless reading of a request that was not served within `limit`; `None` if it is certainly lost.
    pub(super) fn doubt(&self, request: &Request<'a>, limit: Duration) -> Option<Doubt> {
        let first = request.first;
        let in_time = first.began..=first.began + limit;
        let meanwhile = first.began.saturating_sub(limit)..=first.began + limit;

        let identical = self.identical.get(&(first.run, resolved_use(first, self.catalogue), first.digest));
        if identical.is_some_and(|times| times.has_one(&in_time, None)) {
            return Some(Doubt::IdenticalCall);
        }

        // A request that was failed over or refused shows that the program has wanted this very answer.
        let has_stayed = first.leg != Leg::ToAgent
            && request.calls().all(|call| call.region == first.region && !matches!(call.outcome, Outcome::Refused(_)));
        let of_run = self.of_runs.get(&first.run);
        let has_one_elsewhere = |times: &Times<'_>| times.has_one(&meanwhile, Some(&first.region));
        if has_stayed && of_run.is_some_and(has_one_elsewhere) {
            // Of two calls at once, one can be answered before the other one begins.
            let has_twin = identical.is_some_and(has_one_elsewhere);
            return Some(if has_twin { Doubt::IdenticalCall } else { Doubt::OtherRegion });
        }

        if has_stayed && of_run.is_some_and(|times| times.has_one(&in_time, None)) {
            return Some(Doubt::OtherCall);
        }

        let has_data_key = self.first_data_keys.get(&first.run).is_some_and(|since| *since <= first.began);
        let may_be_unneeded = has_data_key && has_stayed && !opens_stored_data(first);
        (may_be_unneeded || request.is_of_loop && identical.is_some()).then_some(Doubt::Cache)
    }

    /// Returns whether the exit code 0 of a job settles a doubt. Some jobs skip a record in silence, and no exit code says
    /// how long the job has waited. So the calls must show a recovery too.
    pub(super) fn show_recovery(&self, doubt: Doubt, request: &Request<'a>, limit: Duration) -> bool {
        let is_in_time = request.length() <= limit;
        let has_done_all = self.of_undisturbed_run.is_some_and(|usual| self.count(request.first.run) >= usual);
        match doubt {
            Doubt::IdenticalCall => true,
            Doubt::OtherRegion => is_in_time,
            Doubt::OtherCall => is_in_time && has_done_all,
            Doubt::Cache | Doubt::LessWork => false,
        }
    }

    /// Returns whether a job's run has done less of a request's work than a run without a fault. Another record's success
    /// looks like a recovery, so only that count shows a skipped record. A call that describes or lists is a health check.
    pub(super) fn has_less_work(&self, request: &Request<'a>) -> bool {
        let first = request.first;
        let is_check = ["Describe", "List"].iter().any(|verb| first.usage.operation.starts_with(verb));
        if is_check || self.stopped.contains(&first.run) {
            return false;
        }

        let usage = resolved_use(first, self.catalogue);
        let usual = self.of_undisturbed_uses.get(&usage).copied().unwrap_or_default();
        self.of_uses.get(&(first.run, usage)).copied().unwrap_or_default() < usual
    }
}

fn opens_stored_data(call: &Call) -> bool {
    call.usage.operation == "Decrypt" && !call.has_own_data
}

impl<'a> Times<'a> {
    fn push(&mut self, call: &'a Call) {
        self.0.entry(&call.answered_by).or_default().push(call.ended);
    }

    fn has_one(&self, period: &RangeInclusive<Duration>, except_in: Option<&RegionName>) -> bool {
        let mut regions = self.0.iter().filter(|(region, _)| Some(**region) != except_in);
        regions.any(|(_, times)| {
            let first = times.get(times.partition_point(|time| time < period.start()));
            first.is_some_and(|time| period.contains(time))
        })
    }
}
