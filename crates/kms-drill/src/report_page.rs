//! Lays the report of a drill out as a page.

use crate::figures::RegionFigures;
use crate::impact::Impact;
use crate::page::{Page, Section, Tone};
use crate::report::Report;
use crate::timeline::Chart;
use crate::verdict::seconds;
use kms_client::text::{counted, grouped, time};
use kms_types::RegionName;
use std::time::Duration;

/// Returns the page. `signer` is the Region that signs it.
pub(crate) fn of(report: &Report, signer: &RegionName) -> Page {
    let region = report.outage.as_ref().map(|outage| outage.region.as_str()).unwrap_or_default();
    Page {
        is_appended: false,
        alerts: Vec::new(),
        overview: report.impact.iter().map(applications).collect(),
        title: match report.drill {
            "region-loss" => format!("Loss of the Region {region}"),
            "restore" => format!("Loss of the disk of {region}"),
            _ => "Rotation under load".to_owned(),
        },
        verdict: verdict(report),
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
        promises_heading: "Promises",
        promises: [report.promises.as_slice(), &report.not_tried].concat(),
        sections: report.impact.iter().flat_map(sections).collect(),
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

fn verdict(report: &Report) -> (Tone, String) {
    let broken = report.promises.iter().filter(|promise| promise.is_broken()).count();
    let stopped = report.impact.as_ref().map_or(0, |impact| impact.applications.count);
    let unproven = report.impact.as_ref().map_or(0, |impact| impact.applications.unproven_count);
    match (broken, report.not_tried.len()) {
        (0, _) if stopped > 0 => (
            Tone::Untried,
            format!(
                "{} kept, but {} did not fail over",
                counted(report.promises.len(), "promise"),
                counted(stopped, "application")
            ),
        ),
        (0, _) if unproven > 0 => (
            Tone::Untried,
            format!(
                "{} kept, but the failover of {} is not proven",
                counted(report.promises.len(), "promise"),
                counted(unproven, "application")
            ),
        ),
        (0, 0) => (Tone::Kept, "Every promise was kept".to_owned()),
        (0, untried) => {
            (Tone::Untried, format!("{} kept, {untried} not tried", counted(report.promises.len(), "promise")))
        }
        (1, _) => (Tone::Broken, "1 promise was broken".to_owned()),
        (broken, _) => (Tone::Broken, format!("{broken} promises were broken")),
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
        "region-loss" => ("recovery", "from the loss until another Region had taken over"),
        "restore" => ("recovery", "from the start with an empty disk until all keys were restored"),
        _ => ("rotation", "until every Region had new material"),
    };
    let took = report.times_ms.get(name).copied().flatten();
    let took = took.map_or_else(|| "not reached".to_owned(), |took| seconds(Duration::from_millis(took)));
    let spared = || report.regions.iter().filter(|region| region.stayed_up);
    let calls: u64 = spared().map(RegionFigures::calls).sum();
    let failed: u64 = spared().map(RegionFigures::failed).sum();
    let (changes, ciphertexts) = (&report.shared_changes, &report.ciphertexts);
    let (all, regions) = (grouped(ciphertexts.acknowledged), ciphertexts.regions);
    vec![
        (took, words.to_owned()),
        (grouped(changes.lost), format!("lost of {} acknowledged shared changes", grouped(changes.acknowledged))),
        (grouped(failed), format!("failed of {} calls to Regions that stayed up", grouped(calls))),
        (grouped(ciphertexts.failed), format!("failed decryptions of {all} ciphertexts, each in {regions} Regions")),
    ]
}

fn applications(impact: &Impact) -> Section {
    let rows = impact.applications.uses.iter().map(|usage| {
        let forecast = &usage.forecast;
        vec![
            forecast.caller.clone(),
            forecast.key_label(),
            forecast.operation.to_owned(),
            usage.observed.clone(),
            usage.expectation(),
        ]
    });
    Section {
        heading: "Applications".to_owned(),
        text: impact.applications.sentence.clone(),
        columns: vec!["Caller", "Key", "Operation", "During the outage", "Forecast"],
        rows: rows.collect(),
    }
}

fn sections(impact: &Impact) -> [Section; 2] {
    let keys = impact.keys.iter().map(|key| {
        let kind = if key.multi_region { "multi-Region key without an enabled replica" } else { "single-Region key" };
        vec![kind.to_owned(), key.key_id.clone(), key.aliases.join(", ")]
    });
    let aliases = impact
        .aliases
        .iter()
        .map(|alias| vec!["alias that no replica has".to_owned(), alias.key_id.clone(), alias.name.clone()]);
    let principals =
        impact.principals.iter().map(|it| vec![it.principal.clone(), grouped(it.calls), time(it.last_call_ms)]);
    [
        Section {
            heading: if impact.has_stopped { "Keys and aliases that stopped" } else { "Keys and aliases at risk" }
                .to_owned(),
            text: impact.keys_sentence(),
            columns: vec!["Kind", "Key", "Aliases"],
            rows: keys.chain(aliases).collect(),
        },
        Section {
            heading: "Principals that no other Region served".to_owned(),
            text: impact.principals_sentence(),
            columns: vec!["Principal", "Calls before the outage", "Last call"],
            rows: principals.collect(),
        },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::{CallError, CallFigures, Course, RegionCourse};
    use crate::impact::{AliasLeft, KeyLeft, StayingPrincipal};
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
                principals: vec![StayingPrincipal { principal: text(), calls: 1, last_call_ms: 0 }],
                gaps: vec![text()],
                ..Impact::default()
            }),
            primary: vec![Period { region: text(), from_ms: 0, to_ms: 2_000 }],
            notes: vec![text()],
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
        for expected in ["1.42 s", "12,345", "1 promise was broken", "<path class=\"failed\"", "<path class=\"slow\""] {
            assert!(page.contains(expected), "{expected}");
        }
    }

    #[test]
    fn a_promise_that_was_not_tried_shows_in_the_verdict() {
        let mut report = Report { promises: vec![Promise::judged("a", true, "")], ..report("r") };
        assert!(render(&report).contains("Every promise was kept"));
        report.not_tried.push(Promise::not_tried("b", ""));
        let page = render(&report);
        assert!(page.contains("1 promise kept, 1 not tried") && page.contains("mark untried\">not tried"), "{page}");
    }
}
