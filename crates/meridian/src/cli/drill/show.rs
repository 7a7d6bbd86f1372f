//! Prints the report of a drill. Without `--wide` it has the applications, and what has not gone well.

use crate::output;
use kms_client::text::counted;
use kms_drill::Impact;
use kms_drill::report::Report;
use kms_drill::verdict::seconds;
use std::time::Duration;

pub(super) fn print(report: &Report) {
    if let Some(impact) = &report.impact {
        print_applications(impact);
    }
    for probe in &report.probes {
        let gap = seconds(Duration::from_millis(probe.longest_gap_ms));
        output::line(format_args!("The longest gap of the probe `{}` was {gap}.", probe.probe));
    }
    if output::is_wide() {
        print_calls(report);
    }

    output::line("");
    print_promises(report);
    if let Some(impact) = report.impact.as_ref().filter(|it| output::is_wide() || it.key_count + it.alias_count > 0) {
        print_keys(impact);
    }
    report.notes.iter().for_each(output::line);
    output::line(format_args!("Result: {}.", report.headline));
}

fn print_applications(impact: &Impact) {
    let applications = &impact.applications;
    output::line(format_args!("\n{}", applications.sentence));
    applications.gaps.iter().for_each(output::line);
    if applications.rows.is_empty() {
        return;
    }

    let rows = applications.rows.iter().map(|row| {
        let forecast = row.forecast.iter().filter(|_| output::is_wide()).map(|cause| format!("Forecast: {cause}"));
        (
            vec![row.name.clone(), row.result(), row.interval()],
            [row.detail.clone()].into_iter().chain(forecast).collect(),
        )
    });
    output::line(output::table_with_sentences(&["APPLICATION", "RESULT", "INTERVAL"], "DETAIL", rows.collect()));
}

fn print_calls(report: &Report) {
    let rows = report.regions.iter().map(|region| {
        let times = |micros: u64| seconds(Duration::from_micros(micros));
        let slow: u64 = region.kinds().iter().map(|(_, figures)| figures.slow).sum();
        let timed = if region.cryptography.calls > 0 { &region.cryptography } else { &region.aws_api };
        vec![
            region.region.clone(),
            region.calls().to_string(),
            region.failed().to_string(),
            slow.to_string(),
            times(timed.median_us),
            times(timed.p99_us),
            times(region.shared_changes.longest_us),
        ]
    });
    output::line("");
    output::line(output::table(&["REGION", "CALLS", "FAILED", "SLOW", "MEDIAN", "P99", "LONGEST CHANGE"], rows));
}

fn print_promises(report: &Report) {
    let width = if report.not_tried.is_empty() { 6 } else { 9 };
    let all = report.promises.iter().chain(&report.not_tried);
    for promise in all.filter(|promise| output::is_wide() || !promise.kept) {
        let word = if promise.is_broken() { "FAILED" } else { promise.word() };
        output::line(format_args!("{word:<width$}  {}. {}", promise.promise, promise.finding));
    }

    if !output::is_wide() {
        let kept = counted(report.promises.iter().filter(|promise| promise.kept).count(), "check");
        output::line(format_args!("The cluster passed {kept}; --wide lists them."));
    }
}

fn print_keys(impact: &Impact) {
    output::line(impact.keys_sentence());
    if output::is_wide() {
        output::lines(impact.keys.iter().map(|key| format!("  {} {}", key.key_id, key.aliases.join(", "))));
        output::lines(impact.aliases.iter().map(|alias| format!("  {} of {}", alias.name, alias.key_id)));
    }
}
