//! Lays the report of a drill out as a page.

use crate::Probed;
use crate::applications::{Application, Outcome};
use crate::figures::RegionFigures;
use crate::impact::Impact;
use crate::page::{Page, Section, Tone};
use crate::report::Report;
use crate::timeline::Chart;
use crate::verdict::seconds;
use kms_client::text::{grouped, time};
use kms_types::RegionName;
use std::time::Duration;

/// Returns the page. `signer` is the Region that signs it.
pub(crate) fn of(report: &Report, signer: &RegionName) -> Page {
    let region = report.outage.as_ref().map(|outage| outage.region.as_str()).unwrap_or_default();
    Page {
        is_appended: false,
        alerts: Vec::new(),
        overview: report.impact.iter().map(applications).chain(probes(report)).collect(),
        title: match report.drill {
            "region-loss" => format!("Loss of the Region {region}"),
            "restore" => format!("Loss of the disk of {region}"),
            _ => "Rotation under load".to_owned(),
        },
        verdict: report.verdict(),
        facts: facts(report),
        figures: figures(report),
        chart: Chart {
            duration_ms: report.duration_ms,
            course: report.course.clone(),
            steps: report.steps.clone(),
            outages: report.outage.iter().cloned().collect(),
            primary: report.primary.clone(),
        },
        outage_label: "lost",
        promises_heading: "Checks",
        promises: [report.promises.as_slice(), &report.not_tried].concat(),
        sections: report.impact.iter().map(keys_left).collect(),
        regions: report.regions.clone(),
        notes: report.notes.clone(),
        footer: format!(
            "Written by Meridian {} and signed by the Region {signer}, which confirms when it got this report and from \
             whom. `meridian drill verify` checks that this page and drill.json are unchanged. An answer counts as slow \
             after 250 ms, a shared change after 1 s.",
            report.version
        ),
    }
}

fn facts(report: &Report) -> Vec<(&'static str, String)> {
    let length = |ms| seconds(Duration::from_millis(ms));
    let mut facts = vec![
        ("Cluster", report.cluster_id.clone()),
        ("Run by", format!("the operator “{}”", report.operator)),
        ("Key", report.key_arn.clone()),
        ("Begun", format!("{}, for {}", time(report.started_at_ms), length(report.duration_ms))),
    ];
    facts.extend(report.outage.iter().map(|outage| ("Outage", length(outage.to_ms.saturating_sub(outage.from_ms)))));
    let endpoints: Vec<_> = report.endpoints.iter().map(|(region, url)| format!("{region} at {url}")).collect();
    facts.push(("AWS API", if endpoints.is_empty() { "not called".to_owned() } else { endpoints.join(", ") }));
    facts
}

/// Returns the four most important figures, each with its meaning.
fn figures(report: &Report) -> Vec<(String, String)> {
    let (name, words) = match report.drill {
        "region-loss" => ("recovery", "until the key had a new primary Region; this is no application's time"),
        "restore" => ("recovery", "from the start with an empty disk until the multi-Region keys were back"),
        _ => ("rotation", "until every Region had new material"),
    };
    let took = report.times_ms.get(name).copied().flatten();
    let took = took.map_or_else(|| "not reached".to_owned(), |took| seconds(Duration::from_millis(took)));
    let spared = || report.regions.iter().filter(|region| region.stayed_up);
    let calls: u64 = spared().map(RegionFigures::calls).sum();
    let failed: u64 = spared().map(RegionFigures::failed).sum();
    let (changes, ciphertexts) = (&report.shared_changes, &report.ciphertexts);
    let (all, regions) = (grouped(ciphertexts.acknowledged), ciphertexts.regions);
    let recovered = report.impact.as_ref().map(|impact| {
        let (applications, within) = (&impact.applications, seconds(Duration::from_millis(report.within_ms)));
        (
            format!("{} of {}", applications.recovered_count, applications.total()),
            format!("applications recovered within {within}"),
        )
    });
    let of_cluster = [
        (took, words.to_owned()),
        (grouped(changes.lost), format!("lost of {} acknowledged shared changes", grouped(changes.acknowledged))),
        (grouped(failed), format!("failed of {} calls to Regions that stayed up", grouped(calls))),
        (grouped(ciphertexts.failed), format!("failed decryptions of {all} ciphertexts, each in {regions} Regions")),
    ];
    recovered.into_iter().chain(of_cluster).take(4).collect()
}

fn applications(impact: &Impact) -> Section {
    let applications = &impact.applications;
    let rows = applications.rows.iter().map(|row| {
        let forecast = row.forecast.as_ref().map(|cause| format!(" Forecast: {cause}")).unwrap_or_default();
        vec![row.name.clone(), row.result(), row.interval(), format!("{}{forecast}", row.detail)]
    });
    let tone = |row: &Application| match row.outcome {
        Outcome::Recovered => Tone::Kept,
        Outcome::Unknown => Tone::Untried,
        Outcome::Late | Outcome::Stopped => Tone::Broken,
    };

    let method = "A time runs from the cut to the first call that another Region served.";
    let sentences =
        [applications.sentence.as_str(), method].into_iter().chain(applications.gaps.iter().map(String::as_str));
    Section {
        heading: "Applications".to_owned(),
        text: sentences.collect::<Vec<_>>().join(" "),
        columns: vec!["Application", "Result", "Calls every", "What the audit logs show"],
        rows: rows.collect(),
        tones: applications.rows.iter().map(tone).collect(),
    }
}

fn probes(report: &Report) -> Option<Section> {
    let rows = report.probes.iter().map(|it| {
        let gap = seconds(Duration::from_millis(it.longest_gap_ms));
        vec![it.probe.clone(), gap, it.last_error.clone().unwrap_or_default()]
    });
    let tone = |it: &Probed| if it.longest_gap_ms < report.within_ms { Tone::Kept } else { Tone::Broken };

    let section = Section {
        heading: "Probes".to_owned(),
        text: String::new(),
        columns: vec!["Probe", "Longest gap", "Last error"],
        rows: rows.collect(),
        tones: report.probes.iter().map(tone).collect(),
    };
    (!report.probes.is_empty()).then_some(section)
}

fn keys_left(impact: &Impact) -> Section {
    let keys = impact.keys.iter().map(|key| {
        let kind = if key.multi_region { "multi-Region key without an enabled replica" } else { "single-Region key" };
        vec![kind.to_owned(), key.key_id.clone(), key.aliases.join(", ")]
    });
    let aliases = impact
        .aliases
        .iter()
        .map(|alias| vec!["alias that no replica has".to_owned(), alias.key_id.clone(), alias.name.clone()]);
    Section {
        heading: if impact.has_stopped { "Keys and aliases that stopped" } else { "Keys and aliases at risk" }
            .to_owned(),
        text: impact.keys_sentence(),
        columns: vec!["Kind", "Key", "Aliases"],
        rows: keys.chain(aliases).collect(),
        tones: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::applications::Applications;
    use crate::figures::{CallError, CallFigures, Course, RegionCourse};
    use crate::impact::{AliasLeft, KeyLeft};
    use crate::journal::Step;
    use crate::timeline::Period;
    use crate::verdict::Promise;

    /// A report in which every text that can come from outside is `text`.
    fn report(text: &str) -> Report {
        let text = || text.to_owned();
        let mut region = RegionFigures::of(&text(), true, &Default::default());
        region.cryptography = CallFigures { calls: 12_345, failed: 2, ..CallFigures::default() };
        region.errors = vec![CallError { message: text(), count: 2 }];
        let course = RegionCourse { region: text(), answered: vec![5, 0], failed: vec![0, 2], slow: vec![1, 0] };
        Report {
            drill: "region-loss",
            cluster_id: text(),
            operator: text(),
            key_arn: text(),
            duration_ms: 2_000,
            promises: vec![Promise::judged(text(), false, text())],
            times_ms: [("recovery", Some(1_420))].into(),
            endpoints: [(text(), text())].into(),
            regions: vec![region],
            steps: vec![Step { at_ms: 500, name: text(), text: text() }],
            outage: Some(Period { region: text(), from_ms: 500, to_ms: 900 }),
            impact: Some(Impact {
                region: text(),
                keys: vec![KeyLeft { key_id: text(), multi_region: false, aliases: vec![text()] }],
                aliases: vec![AliasLeft { name: text(), key_id: text() }],
                applications: Applications {
                    rows: vec![Application {
                        principal: text(),
                        name: text(),
                        outcome: Outcome::Recovered,
                        recovery_ms: Some(1),
                        usual_interval_ms: None,
                        detail: text(),
                        forecast: Some(text()),
                    }],
                    sentence: text(),
                    ..Applications::default()
                },
                ..Impact::default()
            }),
            primary: vec![Period { region: text(), from_ms: 0, to_ms: 2_000 }],
            notes: vec![text()],
            probes: vec![Probed { probe: text(), longest_gap_ms: 1, last_error: Some(text()) }],
            course: Course { interval_ms: 250, regions: vec![course] },
            ..Report::default()
        }
    }

    fn render(report: &Report) -> String {
        of(report, &RegionName::parse("eu-west-1").unwrap()).to_string()
    }

    #[test]
    fn no_text_becomes_markup() {
        let page = render(&report("<b onload='x'>&\""));
        assert!(page.contains("&#60;b onload=&#39;x&#39;&#62;&#38;&#34;"));
        assert!(!page.contains("<b onload") && !page.contains("'x'"));
        // The same elements as without special characters.
        let plain = render(&report("plain"));
        let elements = |page: &str| page.matches('<').count();
        assert_eq!(elements(&page), elements(&plain));
        assert!(!plain.contains("<script") && !plain.contains("src=") && !plain.contains("href="));
    }

    #[test]
    fn the_page_has_the_figures_and_the_verdict() {
        let page = render(&report("r"));
        for expected in ["1.42 s", "12,345", "1 check failed", "<path class=\"failed\"", "<path class=\"slow\""] {
            assert!(page.contains(expected), "{expected}");
        }
    }

    #[test]
    fn the_headline_is_green_only_if_every_application_has_recovered_in_time() {
        let tone = |applications| {
            let impact = Some(Impact { applications, ..Impact::default() });
            Report { promises: vec![Promise::judged("a", true, "")], impact, ..Report::default() }.verdict().0
        };
        let recovered = Applications { recovered_count: 3, ..Applications::default() };
        assert_eq!(tone(recovered.clone()), Tone::Kept);
        assert_eq!(tone(Applications { count: 1, ..recovered.clone() }), Tone::Broken);
        assert_eq!(tone(Applications { late_count: 1, ..recovered.clone() }), Tone::Broken);
        assert_eq!(tone(Applications { unproven_count: 1, ..recovered.clone() }), Tone::Untried);
        assert_eq!(tone(Applications { gaps: vec![String::new()], ..recovered }), Tone::Untried);
    }

    #[test]
    fn a_promise_that_was_not_tried_shows_in_the_verdict() {
        let mut report = Report { promises: vec![Promise::judged("a", true, "")], ..report("r") };
        assert!(render(&report).contains("Every check passed"));
        report.not_tried.push(Promise::not_tried("b", ""));
        let page = render(&report);
        assert!(page.contains("1 check passed, 1 not tried") && page.contains("mark untried\">not tried"), "{page}");
    }
}
