//! The page of one scenario. Its first screen says who lost what, why, and what repairs it.

use super::{Report, UseFigures, range_in_words, tone_of};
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
        let row = |usage: &UseFigures| {
            vec![
                usage.caller.clone(),
                usage.key.clone(),
                usage.operation.to_owned(),
                usage.requests.to_string(),
                range_in_words(usage.lost, usage.doubtful),
                length(usage.longest_wait_ms),
                usage.diagnosis.as_ref().map(|diagnosis| diagnosis.cause.clone()).unwrap_or_default(),
            ]
        };
        Section {
            heading: "Uses".to_owned(),
            text: if self.uses.is_empty() { "The program made no call.".to_owned() } else { String::new() },
            columns: vec!["Caller", "Key", "Operation", "Requests", "Lost", "Longest gap", "Cause"],
            rows: self.uses.iter().map(row).collect(),
        }
    }

    pub(super) fn page(&self) -> Page {
        let tone = tone_of(&self.expectations);
        let mut alerts = self.losses();
        let findings: Vec<&str> = self.objections().iter().map(|objection| objection.finding.as_str()).collect();

        let mut facts = vec![
            ("Verdict", findings.join(" ")),
            ("Scenario", self.description.clone()),
            ("Program", self.command.clone()),
            ("Probe", self.probe.as_ref().map(|probe| probe.target.clone()).unwrap_or_default()),
            ("Begun", format!("{}, for {}", time(self.started_at_ms), length(self.duration_ms))),
            ("Came back", self.return_in_words.clone()),
        ];
        if alerts.is_empty() && !self.passed {
            alerts.push(Alert { tone, heading: facts.remove(0).1, lines: Vec::new() });
        }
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
        let judged = match &self.probe {
            Some(probe) => (probe.failed.to_string(), format!("failed of {}", counted(probe.probes, "probe"))),
            None => (self.lost_in_words(), format!("lost of {}", counted(self.requests, "request"))),
        };
        let used = if self.regions_used.is_empty() { "none".to_owned() } else { self.regions_used.join(", ") };
        vec![
            judged,
            (length(self.longest_gap_ms), "longest time that a use was unserved".to_owned()),
            (grouped(self.retries), "retries by the SDK".to_owned()),
            (counted(self.regions_used.len(), "Region"), format!("used: {used}")),
        ]
    }
}
