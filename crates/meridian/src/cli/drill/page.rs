//! Writes the report of a drill as one HTML page, which needs no other file and runs no script.

use super::figures::{CallError, CallFigures, RegionFigures};
use super::report::Report;
use super::timeline::{Timeline, time as time_of};
use super::verdict::seconds;
use askama::Template;
use kms_client::text::{grouped, time};
use kms_types::RegionName;
use std::time::Duration;

pub(super) const STYLE: &str = include_str!("page.css");

/// Returns the page. `signer` is the Region that signs it.
pub(super) fn render(report: &Report, signer: &RegionName) -> String {
    Page { report, signer, timeline: Timeline::of(report) }.to_string()
}

#[derive(Template)]
#[template(path = "drill.html")]
struct Page<'a> {
    report: &'a Report,
    signer: &'a RegionName,
    timeline: Timeline<'a>,
}

impl Page<'_> {
    fn title(&self) -> String {
        let region = self.report.outage.as_ref().map(|outage| outage.region.as_str()).unwrap_or_default();
        match self.report.drill {
            "region-loss" => format!("Loss of the Region {region}"),
            "restore" => format!("Loss of the disk of {region}"),
            _ => "Rotation under load".to_owned(),
        }
    }

    fn broken(&self) -> usize {
        self.report.promises.iter().filter(|promise| !promise.kept).count()
    }

    fn begun(&self) -> String {
        let length = seconds(Duration::from_millis(self.report.duration_ms));
        format!("{}, for {length}", time(self.report.started_at_ms))
    }

    /// Returns the four most important figures, each with its meaning.
    fn figures(&self) -> [(String, String); 4] {
        let report = self.report;
        let (name, words) = match report.drill {
            "region-loss" => ("recovery", "from the loss until another Region had taken over"),
            "restore" => ("recovery", "from the start with an empty disk until all keys were back"),
            _ => ("rotation", "until every Region had new material"),
        };
        let took = report.times_ms.get(name).copied().flatten();
        let took = took.map_or_else(|| "not reached".to_owned(), |took| seconds(Duration::from_millis(took)));
        let spared = || report.regions.iter().filter(|region| region.stayed_up);
        let calls: u64 = spared().map(RegionFigures::calls).sum();
        let failed: u64 = spared().map(RegionFigures::failed).sum();
        let (changes, ciphertexts) = (&report.shared_changes, &report.ciphertexts);
        [
            (took, words.to_owned()),
            (grouped(changes.lost), format!("lost of {} acknowledged shared changes", grouped(changes.acknowledged))),
            (grouped(failed), format!("failed of {} calls to Regions that stayed up", grouped(calls))),
            (
                grouped(ciphertexts.failed),
                format!(
                    "failed decryptions of {} ciphertexts, each in {} Regions",
                    grouped(ciphertexts.acknowledged),
                    ciphertexts.regions
                ),
            ),
        ]
    }

    fn errors(&self) -> Vec<&CallError> {
        self.report.regions.iter().flat_map(|region| &region.errors).collect()
    }
}

/// Returns a row of cells for each kind of call that was made in the Region.
fn rows(region: &RegionFigures) -> Vec<(&'static str, Vec<String>)> {
    let kinds = [("cryptography", &region.cryptography), ("shared changes", &region.shared_changes)];
    kinds.into_iter().filter(|(_, figures)| figures.calls > 0).map(|(kind, figures)| (kind, cells(figures))).collect()
}

fn cells(figures: &CallFigures) -> Vec<String> {
    let CallFigures { calls, failed, slow, median_us, p99_us, longest_us } = *figures;
    let times = [median_us, p99_us, longest_us].map(|micros| {
        let time = Duration::from_micros(micros);
        match micros {
            _ if calls == failed => "-".to_owned(),
            0..10_000 => format!("{:.1} ms", time.as_secs_f64() * 1_000.0),
            _ => seconds(time),
        }
    });
    [[calls, failed, slow].map(grouped), times].concat()
}

#[cfg(test)]
mod tests {
    use super::super::figures::{Course, RegionCourse};
    use super::super::journal::Step;
    use super::super::report::Period;
    use super::super::verdict::{Changes, Ciphertexts, Promise};
    use super::*;

    /// A report in which every text that can come from outside is `text`.
    fn report(text: &str) -> Report {
        let calls = CallFigures { calls: 12_345, failed: 2, ..CallFigures::default() };
        let error = CallError { message: text.to_owned(), count: 2 };
        Report {
            format: 1,
            drill: "region-loss",
            cluster_id: text.to_owned(),
            version: "0",
            key_arn: text.to_owned(),
            started_at_ms: 0,
            duration_ms: 2_000,
            passed: false,
            promises: vec![Promise { promise: text.to_owned(), kept: false, finding: text.to_owned() }],
            times_ms: [("recovery", Some(1_420))].into(),
            shared_changes: Changes::default(),
            ciphertexts: Ciphertexts::default(),
            regions: vec![RegionFigures {
                region: text.to_owned(),
                stayed_up: true,
                cryptography: calls,
                shared_changes: CallFigures::default(),
                errors: vec![error],
            }],
            steps: vec![Step { at_ms: 500, name: text.to_owned(), text: text.to_owned() }],
            outage: Some(Period { region: text.to_owned(), from_ms: 500, to_ms: 900 }),
            primary: vec![Period { region: text.to_owned(), from_ms: 0, to_ms: 2_000 }],
            notes: vec![text.to_owned()],
            course: Course {
                interval_ms: 250,
                regions: vec![RegionCourse {
                    region: text.to_owned(),
                    answered: vec![5, 0],
                    failed: vec![0, 2],
                    slow: vec![1, 0],
                }],
            },
        }
    }

    #[test]
    fn no_text_becomes_markup() {
        let signer = RegionName::parse("eu-west-1").unwrap();
        let page = render(&report("<b onload='x'>&\""), &signer);
        assert!(page.contains("&#60;b onload=&#39;x&#39;&#62;&#38;&#34;"));
        assert!(!page.contains("<b onload") && !page.contains("'x'"));
        // The same elements as without special characters.
        let plain = render(&report("plain"), &signer);
        let elements = |page: &str| page.matches('<').count();
        assert_eq!(elements(&page), elements(&plain));
        assert!(!plain.contains("<script") && !plain.contains("src=") && !plain.contains("href="));
    }

    #[test]
    fn the_page_has_the_figures_and_the_verdict() {
        let page = render(&report("r"), &RegionName::parse("eu-west-1").unwrap());
        for expected in ["1.42 s", "12,345", "1 promise was broken", "<path class=\"failed\"", "<path class=\"slow\""] {
            assert!(page.contains(expected), "{expected}");
        }
    }
}
