//! The report of all built-in scenarios with one program.

use super::{FORMAT, Report, junit, tone_of, word_for};
use kms_drill::page::{Page, Section, Tone};
use serde::Serialize;
use std::collections::BTreeMap;

/// The verdicts of several scenarios.
#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    format: u32,
    scenario: &'static str,
    /// Whether the program has passed every scenario.
    pub passed: bool,
    /// The worst verdict.
    pub verdict: &'static str,
    #[serde(skip)]
    tone: Tone,
    scenarios: Vec<Report>,
    /// The scenarios that could not run, each with the reason.
    not_run: BTreeMap<&'static str, String>,
}

impl Summary {
    /// The name that selects all built-in scenarios.
    pub const NAME: &'static str = "all";

    /// Adds up the verdicts. A scenario that could not run is not proven.
    #[must_use]
    pub fn new(scenarios: Vec<Report>, not_run: BTreeMap<&'static str, String>) -> Self {
        let expectations: Vec<_> = scenarios.iter().flat_map(|report| report.expectations.clone()).collect();
        let tone = match tone_of(&expectations) {
            Tone::Kept if !not_run.is_empty() => Tone::Untried,
            tone => tone,
        };
        Self {
            format: FORMAT,
            scenario: Self::NAME,
            passed: tone == Tone::Kept,
            verdict: word_for(tone),
            tone,
            scenarios,
            not_run,
        }
    }

    /// Returns a row for each scenario.
    #[must_use]
    pub fn table(&self) -> Section {
        let mut rows = Vec::new();
        for report in &self.scenarios {
            let lost = match &report.probe {
                Some(probe) => format!("{} of {}", probe.failed, probe.probes),
                None => format!("{} of {}", report.lost_in_words(), report.requests),
            };
            let cause = match report.uses.first().and_then(|usage| usage.diagnosis.as_ref()) {
                Some(diagnosis) if tone_of(&report.expectations) == Tone::Broken => diagnosis.cause.clone(),
                _ => report.objections().first().map(|objection| objection.finding.clone()).unwrap_or_default(),
            };
            rows.push(vec![report.scenario.clone(), report.verdict.to_owned(), lost, cause]);
        }
        for (name, reason) in &self.not_run {
            rows.push([name, word_for(Tone::Untried), "-", reason].map(str::to_owned).into());
        }

        let columns = vec!["Scenario", "Verdict", "Lost", "Cause"];
        Section { heading: "Scenarios".to_owned(), text: String::new(), columns, rows }
    }

    /// Returns what the verdicts assume or cannot see, each note once.
    #[must_use]
    pub fn notes(&self) -> std::collections::BTreeSet<&String> {
        self.scenarios.iter().flat_map(|report| &report.notes).collect()
    }

    /// Returns the table, followed by the page of each scenario.
    pub(super) fn page(&self) -> String {
        let first_failure = self.scenarios.iter().find(|report| tone_of(&report.expectations) == Tone::Broken);
        let overview = Page {
            title: "All scenarios".to_owned(),
            verdict: (self.tone, self.verdict.to_owned()),
            alerts: first_failure.map(Report::losses).unwrap_or_default(),
            facts: self.scenarios.iter().take(1).map(|report| ("Program", report.command.clone())).collect(),
            overview: vec![self.table()],
            footer: "The report of each scenario follows. Each has run on a cluster of its own.".to_owned(),
            ..Page::default()
        };
        let details = self.scenarios.iter().map(|report| Page { is_appended: true, ..report.page() });
        std::iter::once(overview).chain(details).map(|page| page.to_string()).collect()
    }

    pub(super) fn suites(&self) -> String {
        let not_run = self.not_run.iter().map(|(name, reason)| junit::suite_without_verdict(name, reason));
        self.scenarios.iter().map(junit::suite).chain(not_run).collect()
    }
}
