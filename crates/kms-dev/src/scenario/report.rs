//! The report of a scenario: as JSON for programs, as the drills' page for people, and as JUnit XML for CI.

use super::Scenario;
use super::verdict::{Ending, Observed, Return};
use crate::runtime_file::RuntimeFile;
use crate::traffic::Outcome;
use kms_client::text::{counted, grouped, time};
use kms_drill::directory;
use kms_drill::figures::{Course, RegionFigures};
use kms_drill::journal::Step;
use kms_drill::page::{Page, Tone};
use kms_drill::samples::{Sample, Samples, Work};
use kms_drill::timeline::{Chart, Period};
use kms_drill::verdict::{Promise, millis, seconds};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Version of the report.
const FORMAT: u32 = 1;

/// The whole report. Members are only added. Times count from the program's first call.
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
    /// Each expectation with its finding.
    pub expectations: Vec<Promise>,
    /// Absent if the program still ran at the end.
    exit_code: Option<u8>,
    longest_gap_ms: u64,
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

impl Report {
    /// The file with the page.
    pub const PAGE: &'static str = "scenario.html";

    pub(super) fn of(
        scenario: &Scenario,
        cluster: &RuntimeFile,
        command: String,
        seen: &Observed,
        steps: Vec<Step>,
    ) -> Self {
        let samples: Vec<_> = cluster.regions.iter().map(|it| (it.region.clone(), samples(seen, &it.region))).collect();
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
        let expectations = seen.judge(scenario);
        let now = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        Self {
            format: FORMAT,
            scenario: scenario.name.clone(),
            description: scenario.description.clone(),
            command,
            version: env!("CARGO_PKG_VERSION"),
            started_at_ms: now.saturating_sub(millis(seen.ended)),
            duration_ms: millis(seen.ended),
            passed: expectations.iter().all(|expectation| expectation.kept),
            expectations,
            exit_code: match seen.ending {
                Ending::Exited(code) => Some(code),
                Ending::Stopped => None,
            },
            longest_gap_ms: millis(seen.longest_gap().length()),
            calls: count(seen.calls.iter().filter(|call| call.outcome != Outcome::Pending).count()),
            failed_calls: count(seen.failed()),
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

    /// Returns the verdict: `Passed`, `Failed` or `Not proven`.
    #[must_use]
    pub fn verdict(&self) -> (Tone, &'static str) {
        if self.passed {
            (Tone::Kept, "Passed")
        } else if self.expectations.iter().any(Promise::is_broken) {
            (Tone::Broken, "Failed")
        } else {
            (Tone::Untried, "Not proven")
        }
    }

    /// Writes the three files. Returns where an earlier report in this directory is now.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub fn save(&self, directory: &Path) -> anyhow::Result<Option<PathBuf>> {
        let (json, page) = (serde_json::to_string_pretty(self)? + "\n", self.page().to_string());
        directory::write(directory, &[("scenario.json", &json), (Self::PAGE, &page), ("junit.xml", &self.junit())])
    }

    fn page(&self) -> Page {
        let (tone, verdict) = self.verdict();
        let length = |ms| seconds(Duration::from_millis(ms));
        let used = if self.regions_used.is_empty() { "none".to_owned() } else { self.regions_used.join(", ") };
        let facts = [
            ("Scenario", self.description.clone()),
            ("Program", self.command.clone()),
            ("Begun", format!("{}, for {}", time(self.started_at_ms), length(self.duration_ms))),
            ("Came back", self.return_in_words.clone()),
        ];
        Page {
            title: format!("Scenario {}", self.scenario),
            verdict: (tone, verdict.to_owned()),
            facts: facts.into_iter().filter(|(_, value)| !value.is_empty()).collect(),
            figures: vec![
                (length(self.longest_gap_ms), "longest time without a successful call".to_owned()),
                (grouped(self.failed_calls), format!("failed of {} calls", grouped(self.calls))),
                (grouped(self.retries), "retries by the SDK".to_owned()),
                (counted(self.regions_used.len(), "Region"), format!("used: {used}")),
            ],
            chart: Chart {
                duration_ms: self.duration_ms,
                course: self.course.clone(),
                steps: self.steps.clone(),
                outages: self.faults.clone(),
                ..Chart::default()
            },
            outage_label: "fault",
            promises_heading: "Expectations",
            promises: self.expectations.clone(),
            regions: self.regions.clone(),
            footer: format!(
                "Written by Meridian {} from the calls that reached the AWS endpoints of its development cluster. An \
                 answer counts as slow after 250 ms.",
                self.version
            ),
            ..Page::default()
        }
    }

    /// Returns one test case for each expectation. One that was not tried is a failure too, because CI systems count a
    /// skipped case as a pass.
    pub(super) fn junit(&self) -> String {
        let escape = |text: &str| quick_xml::escape::escape(text.replace(char::is_control, " ")).into_owned();
        let (name, tests) = (escape(&self.scenario), self.expectations.len());
        let failures = self.expectations.iter().filter(|expectation| !expectation.kept).count();
        let time = Duration::from_millis(self.duration_ms).as_secs_f64();
        let mut text = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n  \
             <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" errors=\"0\" time=\"{time}\">\n"
        );
        for expectation in &self.expectations {
            let finding = escape(&expectation.finding);
            let result = if expectation.kept {
                format!("<system-out>{finding}</system-out>")
            } else {
                format!("<failure type=\"{}\" message=\"{finding}\"/>", expectation.word())
            };
            let case = escape(&expectation.promise);
            text += &format!("    <testcase classname=\"{name}\" name=\"{case}\">{result}</testcase>\n");
        }
        text + "  </testsuite>\n</testsuites>\n"
    }
}

/// Returns the calls to a Region that have ended.
fn samples(seen: &Observed, region: &str) -> Samples {
    let mut samples = Samples::default();
    for call in seen.calls.iter().filter(|call| call.region.as_str() == region && call.outcome != Outcome::Pending) {
        let (began, took) = (call.began, call.ended.saturating_sub(call.began));
        let error = call.error().map(|error| format!("{} in {region}: {error}", call.operation));
        samples.add(Sample { work: Work::Api, began, took, is_answered: error.is_none() }, error);
    }
    samples
}
