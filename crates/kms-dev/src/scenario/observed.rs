//! Everything that happened in a run, as plain values. Times count from the beginning of the scenario.

use super::Scenario;
use super::catalogue::Catalogue;
use super::connections::Wait;
use super::evidence::Lack;
use crate::program::{KILLED, TERMINATED};
use crate::record::{Call, Leg};
use kms_drill::verdict::seconds;
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub(super) struct Observed {
    /// In the order of their beginning.
    pub(super) calls: Vec<Call>,
    pub(super) catalogue: Catalogue,
    pub(super) waits: Vec<Wait>,
    pub(super) probes: Vec<Probed>,
    /// How many probes have failed while the program may still have been starting. They do not count.
    pub(super) probes_before_start: usize,
    /// The result of the check, if it has run.
    pub(super) check: Option<Result<(), String>>,
    /// For each fault of the scenario, when it was in force; `None` if it never began.
    pub(super) faults: Vec<Option<Range<Duration>>>,
    /// When each finished action took place.
    pub(super) actions: Vec<Range<Duration>>,
    /// Why the scenario did not take its course.
    pub(super) problem: Option<Lack>,
    /// The end of each run of the program, in order.
    pub(super) exits: Vec<Exit>,
    pub(super) ended: Duration,
}

/// One probe, or all probes from a start of the program to the first successful one.
#[derive(Clone, Debug)]
pub(super) struct Probed {
    pub(super) during: Range<Duration>,
    pub(super) is_start: bool,
    /// Why it did not succeed in time.
    pub(super) error: Option<String>,
}

/// The end of one run of the program.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exit {
    /// When it ended on its own, or got SIGTERM.
    pub(super) at: Duration,
    pub(super) code: u8,
    /// Whether the scenario has stopped it.
    pub(super) is_stopped: bool,
}

impl Exit {
    /// Returns whether the scenario's signal has ended the program before it could report a result.
    pub(super) fn is_killed(&self) -> bool {
        self.is_stopped && [TERMINATED, KILLED].contains(&self.code)
    }

    /// Returns whether SIGKILL has followed the scenario's SIGTERM.
    pub(super) const fn has_outlasted_grace(&self) -> bool {
        self.is_stopped && self.code == KILLED
    }

    pub(super) fn is_failure(&self) -> bool {
        self.code != 0 && !self.is_killed()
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

impl Observed {
    /// Lets each fault begin with the first call that has failed since its time. The cluster confirms a fault a little
    /// after it takes effect, and a program may have ended by then.
    pub(super) fn date_back(&mut self, scenario: &Scenario) {
        for (timed, period) in scenario.faults.iter().zip(&mut self.faults) {
            let is_there = |call: &&Call| timed.region() == Some(call.region.as_str()) && call.began >= timed.at;
            let failed = self.calls.iter().filter(is_there).find(|call| call.has_failed());
            let Some(first) = failed.map(|call| call.began) else { continue };
            *period =
                Some(period.take().map_or(first..first + timed.length, |known| known.start.min(first)..known.end));
        }
    }

    /// Returns whether the scenario has stopped the program in this period.
    pub(super) fn was_stopped(&self, period: &RangeInclusive<Duration>) -> bool {
        self.exits.iter().any(|exit| exit.is_stopped && period.contains(&exit.at))
    }

    /// Returns the calls with the answers that the program got.
    pub(super) fn of_program(&self) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(|call| call.is_of_program())
    }

    /// Returns the calls that the program or its agent has sent to Regions.
    pub(super) fn to_regions(&self) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(|call| call.leg != Leg::ToAgent)
    }

    /// Returns the calls that show where the program works: all but STS and health checks, unless it makes no others.
    pub(super) fn work(&self) -> Vec<&Call> {
        let work: Vec<&Call> = self.calls.iter().filter(|call| call.is_of_kms() && !call.is_health_check()).collect();
        if work.is_empty() { self.calls.iter().collect() } else { work }
    }

    pub(super) fn retries(&self) -> usize {
        self.of_program().filter(|call| call.marks.is_retry).count()
    }

    /// Returns the Regions that were called, in the order of their first calls.
    pub(super) fn regions(&self) -> Vec<&RegionName> {
        let mut seen = BTreeSet::new();
        self.to_regions().map(|call| &call.region).filter(|region| seen.insert(*region)).collect()
    }

    /// Returns the Region of the first call, and whether the program has returned there.
    pub(super) fn came_back(&self) -> Option<(&RegionName, Return)> {
        let local = &self.calls.first()?.region;
        if self.calls.iter().all(|call| call.region == *local) {
            return Some((local, Return::NeverLeft));
        }

        let healed = self.faults.iter().flatten().map(|period| period.end).max().unwrap_or_default();
        let back = self.to_regions().find(|call| call.began >= healed && call.region == *local && call.has_succeeded());
        Some((local, back.map_or(Return::NotYet, |call| Return::After(call.ended.saturating_sub(healed)))))
    }

    pub(super) fn return_in_words(&self) -> String {
        match self.came_back() {
            None => "It made no call.".to_owned(),
            Some((local, Return::NeverLeft)) => format!("It never left {local}."),
            Some((local, Return::After(time))) => {
                format!("It was back in {local} {} after the last fault.", seconds(time))
            }
            Some((local, Return::NotYet)) => format!("It was not back in {local} at the end."),
        }
    }
}
