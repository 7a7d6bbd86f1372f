//! Prints the report of a drill.

use crate::output;
use kms_drill::report::Report;
use kms_drill::verdict::seconds;
use std::time::Duration;

pub(super) fn print(report: &Report) {
    if let Some(applications) = report.impact.as_ref().map(|impact| &impact.applications) {
        output::line(&applications.sentence);
        output::lines(
            applications.uses.iter().map(|usage| {
                format!("  {}: {} Forecast: {}", usage.forecast.name(), usage.observed, usage.expectation())
            }),
        );
        output::line("");
    }

    let rows = report.regions.iter().map(|region| {
        let times = |micros: u64| seconds(Duration::from_micros(micros));
        let slow: u64 = region.kinds().iter().map(|(_, figures)| figures.slow).sum();
        vec![
            region.region.clone(),
            region.calls().to_string(),
            region.failed().to_string(),
            slow.to_string(),
            times(region.cryptography.median_us),
            times(region.cryptography.p99_us),
            times(region.shared_changes.longest_us),
        ]
    });
    output::line(output::table(&["REGION", "CALLS", "FAILED", "SLOW", "MEDIAN", "P99", "LONGEST CHANGE"], rows));
    output::line("");
    let width = if report.not_tried.is_empty() { 6 } else { 9 };
    for promise in report.promises.iter().chain(&report.not_tried) {
        let word = if promise.is_broken() { "BROKEN" } else { promise.word() };
        output::line(format_args!("{word:<width$}  {}. {}", promise.promise, promise.finding));
    }
    if let Some(impact) = &report.impact {
        output::line(format_args!("\n{}", impact.keys_sentence()));
        output::lines(impact.keys.iter().map(|key| format!("  {} {}", key.key_id, key.aliases.join(", "))));
        output::lines(impact.aliases.iter().map(|alias| format!("  {} of {}", alias.name, alias.key_id)));
        output::line(impact.principals_sentence());
        output::lines(impact.principals.iter().map(|it| format!("  {}", it.principal)));
    }
    if !report.notes.is_empty() {
        output::line("");
    }
    report.notes.iter().for_each(output::line);
}
