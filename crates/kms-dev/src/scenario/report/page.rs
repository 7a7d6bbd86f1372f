//! The page of one scenario. Its first screen says who lost what, why, and what repairs it.

use super::{KeyUseStatistics, Report};
use kms_client::text::{counted, grouped, time};
use kms_drill::page::{Alert, Page, Section};
use kms_drill::timeline::Chart;
use kms_drill::verdict::seconds;
use std::time::Duration;

fn length(ms: u64) -> String {
    seconds(Duration::from_millis(ms))
}

impl Report {
    /// Returns a row for each use. The last column has the cause of its losses.
    #[must_use]
    pub fn table_of_uses(&self) -> Section {
        let row = |usage: &KeyUseStatistics| {
            vec![
                usage.caller.clone(),
                usage.key.clone(),
                usage.operation.to_owned(),
                usage.requests.to_string(),
                usage.lost.to_string(),
                length(usage.longest_wait_ms),
                usage.diagnosis.as_ref().map(|diagnosis| diagnosis.cause.clone()).unwrap_or_default(),
            ]
        };
        Section {
            tones: Vec::new(),
            heading: "Callers and keys".to_owned(),
            text: if self.uses.is_empty() { "The program made no call.".to_owned() } else { String::new() },
            columns: vec!["Caller", "Key", "Operation", "Requests", "Lost", "Longest gap", "Cause"],
            rows: self.uses.iter().map(row).collect(),
        }
    }

    pub(super) fn page(&self) -> Page {
        let tone = self.tone;
        let mut alerts = self.losses();
        if alerts.is_empty() && !self.passed {
            alerts.push(Alert { tone, heading: self.objection(), lines: Vec::new() });
        }

        let mut facts = vec![
            ("Observed", self.observed.join(" ")),
            ("Next", self.advice.join(" ")),
            ("Scenario", self.description.clone()),
            ("Program", self.command.clone()),
            ("Begun", format!("{}, for {}", time(self.started_at_ms), length(self.duration_ms))),
            ("Came back", self.return_in_words.clone()),
        ];
        facts.retain(|(_, value)| !value.is_empty());
        facts.extend(self.notes.iter().map(|note| ("Note", note.clone())));

        Page {
            title: format!("Scenario {}", self.scenario),
            verdict: (tone, self.verdict.to_owned()),
            alerts,
            facts,
            figures: self.figures(),
            overview: vec![self.table_of_uses()],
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
                "Written by Meridian {}. A request is a call with its repetitions, and counts from the first step on. The \
                 chart has the calls that reached the Regions, also those of the agent. An answer is slow after 250 ms.",
                self.version
            ),
            ..Page::default()
        }
    }

    fn figures(&self) -> Vec<(String, String)> {
        let used = if self.regions_used.is_empty() { "none".to_owned() } else { self.regions_used.join(", ") };
        vec![
            (self.lost_requests.to_string(), format!("lost of {}", counted(self.requests, "request"))),
            (length(self.longest_gap_ms), "longest time that a caller was unserved".to_owned()),
            (grouped(self.retries), "retries by the SDK".to_owned()),
            (counted(self.regions_used.len(), "Region"), format!("used: {used}")),
        ]
    }
}
