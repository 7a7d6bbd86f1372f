//! The report of a scenario: as JSON for programs, as the drills' page for people, and as JUnit XML for CI.

mod directory;
mod junit;
mod page;
mod summary;

pub use directory::ReportDirectory;
pub use summary::Summary;

use super::answers::Answer;
use super::key_uses::KeyUseStatistics;
use super::observed::{Observed, Return};
use super::verdict::{self, Judgement};
use super::{Scenario, Subject};
use crate::record::Outcome;
use kms_drill::figures::{Course, RegionFigures};
use kms_drill::journal::Step;
use kms_drill::page::{Alert, Tone};
use kms_drill::samples::{Sample, Samples, Work};
use kms_drill::timeline::Period;
use kms_drill::verdict::{Promise, millis};
use serde::Serialize;
use std::collections::BTreeSet;

/// The losses of this many uses are always explained. Those of further uses are if they have another cause.
const LOSSES_SHOWN: usize = 3;
/// Version of the report.
const FORMAT: u32 = 1;

/// The whole report. Members are only added. Times count from the beginning of the scenario.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    format: u32,
    /// Name of the scenario.
    pub scenario: String,
    description: String,
    /// The program's command line.
    command: String,
    version: &'static str,
    started_at_ms: u64,
    duration_ms: u64,
    /// Whether every expectation was tried and kept.
    pub passed: bool,
    /// `Passed`, `Failed` or `Not proven`.
    pub verdict: &'static str,
    #[serde(skip)]
    tone: Tone,
    #[serde(skip)]
    is_out_of_reach: bool,
    own_answer: Answer,
    /// What the verdict rests on, in sentences.
    pub observed: Vec<String>,
    /// What a further run needs for a pass.
    pub advice: Vec<&'static str>,
    /// Each expectation with its finding.
    pub expectations: Vec<Promise>,
    /// Absent if the program still ran at the end.
    exit_code: Option<u8>,
    /// The longest wait of any use. Idle time does not count.
    longest_gap_ms: u64,
    /// Requests to KMS from the first step on.
    requests: usize,
    lost_requests: usize,
    /// Always 0. The members of a released report stay.
    doubtful_requests: usize,
    uses: Vec<KeyUseStatistics>,
    probe: Option<ProbeFigures>,
    /// The command of the check.
    check: Option<String>,
    /// How often the program was started.
    runs: usize,
    failed_runs: usize,
    /// What the verdict assumes, or cannot see.
    pub notes: Vec<String>,
    /// Calls that have reached a Region, also from the agent.
    calls: u64,
    failed_calls: u64,
    /// Calls that an SDK has marked as repeated attempts.
    pub retries: u64,
    /// In the order of their first calls.
    regions_used: Vec<String>,
    /// Whether the program has used its first Region again after the faults; absent if it never left.
    came_back: Option<bool>,
    /// The same for people.
    #[serde(skip)]
    pub return_in_words: String,
    /// The calls to each Region.
    pub regions: Vec<RegionFigures>,
    steps: Vec<Step>,
    faults: Vec<Period>,
    course: Course,
}

#[derive(Clone, Debug, Serialize)]
struct ProbeFigures {
    /// The URL or the command.
    target: String,
    probes: usize,
    failed: usize,
}

impl Report {
    pub(super) fn of(
        scenario: &Scenario,
        regions: &[String],
        subject: &Subject,
        seen: &Observed,
        steps: Vec<Step>,
    ) -> Self {
        let samples: Vec<_> = regions.iter().map(|region| (region.clone(), samples(seen, region))).collect();
        let mut faults = Vec::new();
        for (timed, period) in scenario.faults.iter().zip(&seen.faults) {
            let Some(period) = period else { continue };
            let (from_ms, to_ms) = (millis(period.start), millis(period.end.min(seen.ended)));
            let struck = samples.iter().filter(|(name, _)| timed.region().is_none_or(|region| region == name));
            faults.extend(struck.map(|(name, _)| Period { region: name.clone(), from_ms, to_ms }));
        }
        let figures = |(name, samples): &(String, Samples)| {
            RegionFigures::of(name, faults.iter().all(|period| period.region != *name), samples)
        };

        let Judgement { tone, answer, is_out_of_reach, expectations, uses, observed, advice, notes } =
            verdict::judge(scenario, subject, seen);
        let probe = subject.probe.as_ref().map(|target| ProbeFigures {
            target: target.to_string(),
            probes: seen.probes.len(),
            failed: seen.probes.iter().filter(|probe| probe.error.is_some()).count(),
        });

        let now = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        Self {
            format: FORMAT,
            scenario: scenario.name.clone(),
            description: scenario.description.clone(),
            command: subject.line(),
            version: env!("CARGO_PKG_VERSION"),
            started_at_ms: now.saturating_sub(millis(seen.ended)),
            duration_ms: millis(seen.ended),
            passed: tone == Tone::Kept,
            verdict: word_for(tone),
            tone,
            is_out_of_reach,
            own_answer: answer,
            observed,
            advice,
            expectations,
            exit_code: seen.exits.last().filter(|exit| !exit.is_stopped).map(|exit| exit.code),
            longest_gap_ms: uses.iter().map(|usage| usage.longest_wait_ms).max().unwrap_or_default(),
            requests: uses.iter().map(|usage| usage.requests).sum(),
            lost_requests: verdict::lost(&uses),
            doubtful_requests: 0,
            uses,
            probe,
            check: subject.check.clone(),
            runs: seen.exits.len(),
            failed_runs: seen.exits.iter().filter(|exit| exit.is_failure()).count(),
            notes,
            calls: count(seen.to_regions().filter(|call| call.outcome != Outcome::Pending).count()),
            failed_calls: count(seen.to_regions().filter_map(|call| call.error()).count()),
            retries: count(seen.retries()),
            regions_used: seen.regions().into_iter().map(ToString::to_string).collect(),
            came_back: seen.came_back().filter(|(_, it)| *it != Return::NeverLeft).map(|(_, it)| it != Return::NotYet),
            return_in_words: seen.return_in_words(),
            regions: samples.iter().map(figures).collect(),
            steps,
            course: Course::of(seen.ended, &samples),
            faults,
        }
    }

    /// Returns the uses that have lost requests, each with its cause and its repair.
    #[must_use]
    pub fn losses(&self) -> Vec<Alert> {
        let tone = if self.tone == Tone::Broken { Tone::Broken } else { Tone::Untried };
        let mut explained = BTreeSet::new();

        let mut alerts = Vec::new();
        for usage in &self.uses {
            let Some(diagnosis) = &usage.diagnosis else { continue };
            if explained.insert(diagnosis) || alerts.len() < LOSSES_SHOWN {
                let lines = vec![diagnosis.cause.clone(), format!("Repair: {}", diagnosis.repair)];
                alerts.push(Alert { tone, heading: usage.loss_in_words(), lines });
            }
        }
        alerts
    }

    /// Returns the finding that decides against a pass: that of the first broken expectation, or else of one that was not tried.
    fn objection(&self) -> String {
        let unkept = self.expectations.iter().filter(|expectation| !expectation.kept);
        unkept.min_by_key(|expectation| !expectation.tried).map(|first| first.finding.clone()).unwrap_or_default()
    }
}

const fn word_for(tone: Tone) -> &'static str {
    match tone {
        Tone::Kept => "Passed",
        Tone::Broken => "Failed",
        Tone::Untried => "Not proven",
    }
}

/// Returns the calls to a Region that have ended.
fn samples(seen: &Observed, region: &str) -> Samples {
    let mut samples = Samples::default();
    for call in seen.to_regions().filter(|call| call.region.as_str() == region && call.outcome != Outcome::Pending) {
        let (began, took) = (call.began, call.ended.saturating_sub(call.began));
        let error = call.error().map(|error| format!("{} in {region}: {error}", call.usage.operation));
        samples.add(Sample { work: Work::Api, began, took, is_answered: error.is_none() }, error);
    }
    samples
}
