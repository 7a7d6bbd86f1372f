//! Prints the verdict of `meridian chaos run`.

use crate::output::{self, Format};
use kms_dev::scenario::{Report, Summary};
use kms_drill::page::{Alert, Section};

/// Most uses in the terminal. The report has all.
const USES_SHOWN: usize = 20;

pub(super) fn print(report: &Report, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(report);
    }

    let rows = report
        .regions
        .iter()
        .map(|region| vec![region.region.clone(), region.calls().to_string(), region.failed().to_string()]);
    output::line(format_args!("\n{}\n", output::table(&["REGION", "CALLS", "FAILED"], rows)));
    let errors = report.regions.iter().flat_map(|region| &region.errors);
    output::lines(errors.map(|error| format!("{} × {}", error.count, error.message)));
    output::line(format_args!("Retries by the SDK: {}. {}", report.retries, report.return_in_words));
    output::lines(report.notes.iter().map(|note| format!("Note: {note}")));

    print_uses(report.table_of_uses());
    for expectation in &report.expectations {
        let word = if expectation.kept { expectation.word().to_owned() } else { expectation.word().to_uppercase() };
        output::line(format_args!("{word:<9}  {}. {}", expectation.promise, expectation.finding));
    }

    print_losses(&report.losses());
    print_verdict(report.verdict, &report.scenario, &report.observed, &report.advice);
    Ok(())
}

pub(super) fn print_summary(summary: &Summary, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(summary);
    }

    output::lines(summary.notes().iter().map(|note| format!("Note: {note}")));
    print_table(summary.table());
    print_losses(&summary.losses());
    print_verdict(summary.verdict, Summary::NAME, &summary.observed, &summary.advice);
    Ok(())
}

fn print_losses(losses: &[Alert]) {
    for loss in losses {
        output::line(format_args!("\n{}", loss.heading));
        output::lines(loss.lines.iter().map(|line| format!("  {line}")));
    }
}

/// Prints the last lines: the verdict, what it rests on, and what settles it.
fn print_verdict<'a>(
    verdict: &str,
    scenario: &str,
    observed: &[String],
    advice: impl IntoIterator<Item = &'a &'static str>,
) {
    output::line(format_args!("\n{verdict}: {scenario}"));
    output::lines(observed.iter().map(|line| format!("  {line}")));
    output::lines(advice.into_iter().map(|line| format!("  Next: {line}")));
}

fn print_uses(mut uses: Section) {
    let hidden = uses.rows.len().saturating_sub(USES_SHOWN);
    uses.rows.truncate(USES_SHOWN);

    // The causes are too wide for a terminal's table, and follow the expectations.
    uses.columns.pop();
    uses.rows.iter_mut().for_each(|row| row.truncate(uses.columns.len()));

    print_table(uses);
    if hidden > 0 {
        output::line(format_args!("{hidden} more uses of keys are in the report (--report).\n"));
    }
}

fn print_table(table: Section) {
    let header: Vec<String> = table.columns.iter().map(|column| column.to_uppercase()).collect();
    let header: Vec<&str> = header.iter().map(String::as_str).collect();
    output::line(format_args!("\n{}\n", output::table(&header, table.rows)));
}
