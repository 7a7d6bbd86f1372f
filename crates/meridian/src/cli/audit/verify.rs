//! `meridian audit verify`.

use super::copies;
use crate::cli::time::{Point, now};
use crate::exit::Failure;
use crate::output::{self, Fit, Format};
use clap::Args;
use kms_audit::{Check, CheckedCopy, Days, Report, Segment, UnreadDays};
use kms_client::audit::{Opened, Sources};
use kms_client::text::{counted, time};
use kms_types::RegionName;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The options that select days.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct DaysArgs {
    /// First day to check, in UTC: a day such as 2026-11-28, or the day of a timestamp or of a duration ago such as 7d.
    #[arg(long, value_name = "TIME", value_parser = Point::parse)]
    from: Option<Point>,
    /// Last day to check, in the same forms.
    #[arg(long, value_name = "TIME", value_parser = Point::parse)]
    to: Option<Point>,
}

impl From<DaysArgs> for Days {
    fn from(DaysArgs { from, to }: DaysArgs) -> Self {
        let now = now();
        Self { from: from.map(|from| from.day(now)), to: to.map(|to| to.day(now)) }
    }
}

/// Verifies the logs, and prints the results for them and their copies. `end_progress` is called before that.
pub(super) fn run(mut opened: Opened<Check>, end_progress: impl FnOnce(), format: Format) -> anyhow::Result<()> {
    let mut reports = opened.logs.verify_logs()?;
    opened.logs.complete(&mut reports);
    end_progress();

    let check = &opened.logs;
    match format {
        Format::Json => output::json(&all_as_json(check, &reports))?,
        Format::Table => print(check, &reports),
    }
    match count_findings(check, &reports) {
        0 => Ok(outcome(&opened, &reports)?),
        count => Err(Failure::failed(format!("the audit log has {}", counted(count, "finding"))).into()),
    }
}

/// Lists some files of one Region's log in one directory for verification.
///
/// # Errors
/// Fails if the files do not have the names of such segments, or if the cluster is unknown.
pub(super) fn of_files(files: &[PathBuf], sources: &Sources) -> Result<Opened<Check>, Failure> {
    let mut places = BTreeSet::new();
    let mut segments = BTreeSet::new();
    for file in files {
        if !file.is_file() {
            return Err(Failure::unavailable(format!("{} is no file", file.display())));
        }
        let Some((region, segment)) = file.file_name().and_then(|name| name.to_str()).and_then(Segment::of_file) else {
            return Err(Failure::usage(format!(
                "{} is not named like an audit log: audit-REGION-DAY.jsonl",
                file.display()
            )));
        };
        places
            .insert((file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")), region));
        segments.insert(segment);
    }

    let (Some((directory, region)), 1) = (places.first(), places.len()) else {
        return Err(Failure::usage("name files of one Region in one directory, or use --data-dir or --archive"));
    };
    Ok(sources.check_segments(directory, region, &Vec::from_iter(segments))?)
}

/// Returns the number of findings in the logs and their copies.
pub(super) fn count_findings(check: &Check, reports: &[Report]) -> u64 {
    reports.iter().map(|report| report.findings_total).chain(check.copies.iter().map(CheckedCopy::findings)).sum()
}

/// Returns the outcome of a check without findings.
///
/// # Errors
/// Fails if the log of a member was not read, or no record was.
pub(super) fn outcome(opened: &Opened<Check>, reports: &[Report]) -> Result<(), Failure> {
    if let Some((_, first)) = opened.unanswered.first() {
        let regions: Vec<&str> = opened.unanswered.iter().map(|(region, _)| region.as_str()).collect();
        return Err(Failure::new(first.kind().into(), format!("these logs were not checked: {}", regions.join(", "))));
    }

    let check = &opened.logs;
    if reports.iter().chain(check.copies.iter().map(|copy| &copy.report)).any(|report| report.records > 0) {
        return Ok(());
    }
    match (check.days.is_range(), reports) {
        (true, _) => Err(Failure::unavailable("no record of these days was read")),
        (false, []) => Err(Failure::unavailable("no record of the folders was read")),
        (false, _) => Ok(()),
    }
}

/// Returns the reports of the logs and then of their copies. Each has the keys that were found in folders.
pub(super) fn all_as_json(check: &Check, reports: &[Report]) -> Vec<Value> {
    let mut all: Vec<Value> = reports.iter().map(as_json).chain(check.copies.iter().map(copies::as_json)).collect();
    all.iter_mut().for_each(|report| report["folder_keys"] = copies::keys_as_json(check));
    all
}

/// Prints the results for the logs and their copies.
pub(super) fn print(check: &Check, reports: &[Report]) {
    if !reports.is_empty() {
        output::line(table(reports, check.is_partial));
    }
    findings(check, reports);
    for folder in &check.emptied {
        output::note(format_args!(
            "{} has no records left: it was the oldest copy, and they were removed",
            folder.display()
        ));
    }
    copies::print(check);
}

/// Formats a table with one line for each log.
fn table(reports: &[Report], is_partial: bool) -> String {
    let rows = reports.iter().map(|report| {
        vec![
            report.log.region().to_string(),
            report.records.to_string(),
            report.last.map_or_else(|| "-".to_owned(), |head| head.sequence.to_string()),
            report.checkpoints.to_string(),
            report.countersigned_to.map_or_else(|| "-".to_owned(), |sequence| sequence.to_string()),
            result(report, is_partial),
        ]
    });
    let fit = Fit { optional: &["LAST", "CHECKPOINTS"], ..Fit::default() };
    fit.table(&["REGION", "RECORDS", "LAST", "CHECKPOINTS", "COUNTERSIGNED TO", "RESULT"], rows)
}

/// Sums a report up. A log is whole only if it was read from its first record, and nothing shows a loss.
fn result(report: &Report, is_partial: bool) -> String {
    if !report.is_clean() {
        return counted(report.findings_total, "finding");
    }
    if report.ended_by.is_some() {
        return "former log, no findings".to_owned();
    }

    let clean = match report.losses.len() {
        0 => "no findings".to_owned(),
        1 => "no findings since a declared break".to_owned(),
        breaks => format!("no findings since the last of {breaks} declared breaks"),
    };
    let unread: u64 = report.archived.iter().map(|unread| unread.records.1.saturating_sub(unread.records.0) + 1).sum();
    if unread > 0 {
        format!("{clean}; {unread} records not read")
    } else if is_partial || !report.losses.is_empty() || report.last_merge.is_some() {
        clean
    } else {
        "whole".to_owned()
    }
}

/// Prints what no checkpoint covers, the removed records that were not read, every declared loss, and every finding
/// with its position.
fn findings(check: &Check, reports: &[Report]) {
    for (log, report) in check.logs.iter().zip(reports) {
        let region = report.log.region();
        if log.end.is_some() && report.records > 0 && report.countersigned_to < report.last.map(|last| last.sequence) {
            output::line(format_args!(
                "{region}: no checkpoint covers the end of the range; without --to, later ones do"
            ));
        } else if report.records > 0 && report.checkpoints == 0 {
            output::line(format_args!(
                "{region}: no checkpoint covers these records, so only their hashes were checked"
            ));
        }
        if let Some(end) = &report.ended_by {
            let declared = time(end.time.millis());
            output::line(format_args!("{region}: these files are of a former log; its end was declared {declared}"));
        }
        output::lines(unread_sentences(report).map(|sentence| format!("{region}: {sentence}")));
        let is_copied = |declared| check.copies.iter().any(|copy| copy.report.ended_by.as_ref() == Some(declared));
        for loss in report.losses.iter().filter(|loss| !is_copied(&loss.declared)) {
            let countersigners: Vec<&str> = loss.countersigners.iter().map(RegionName::as_str).collect();
            let vouching =
                if countersigners.is_empty() { "no other Region".to_owned() } else { countersigners.join(" and ") };
            output::line(format_args!(
                "{region}: {loss}; declared {}; {vouching} countersigned record {}",
                time(loss.declared.time.millis()),
                loss.to
            ));
        }
        if let Some(sequence) = report.last_merge.filter(|_| report.losses.is_empty()) {
            output::line(format_args!(
                "{region}: its data had gone back before record {sequence}, so the records after its last checkpoint before that \
                 may be lost"
            ));
        }
        output::lines(report.findings.iter().map(|finding| format!("{region}: {finding}")));
    }
}

/// Describes the records that notes have replaced. Retention writes a note each day, so consecutive ones are joined.
pub(super) fn unread_sentences(report: &Report) -> impl Iterator<Item = String> {
    let continues =
        |one: &UnreadDays, next: &UnreadDays| one.place == next.place && next.records.0 <= one.records.1 + 1;
    report.archived.chunk_by(continues).filter_map(|run| {
        let first = run.first()?;
        let last = run.last()?;
        let all = UnreadDays {
            days: (first.days.0, last.days.1),
            records: (first.records.0, last.records.1),
            segments_found: run.iter().map(|unread| unread.segments_found).sum(),
            ..last.clone()
        };
        Some(format!("{all}; the Region signed that on {}", time(last.time.millis())))
    })
}

pub(super) fn as_json(report: &Report) -> Value {
    json!({
        "region": report.log.region().as_str(),
        "records": report.records,
        "first": report.first,
        "last": report.last.map(|head| json!({ "sequence": head.sequence, "hash": format!("{:?}", head.hash) })),
        "checkpoints": report.checkpoints,
        "witnessed_to": report.countersigned_to,
        "declared_breaks": report.losses.iter().map(|loss| json!({
            "time_ms": loss.declared.time.millis(),
            "reason": loss.declared.reason.to_string(),
            "lost_from": loss.from,
            "lost_to": loss.to,
            "witnesses": loss.countersigners.iter().map(RegionName::as_str).collect::<Vec<_>>(),
            "may_be_archived": loss.may_be_archived,
        })).collect::<Vec<_>>(),
        "last_merge": report.last_merge,
        "archived": report.archived.iter().map(|unread| json!({
            "time_ms": unread.time.millis(),
            "directory": unread.place,
            "expired": unread.place.is_empty(),
            "pieces_found": unread.segments_found,
            "first_day": unread.days.0.to_string(),
            "last_day": unread.days.1.to_string(),
            "first_sequence": unread.records.0,
            "last_sequence": unread.records.1,
        })).collect::<Vec<_>>(),
        "ended_by": report.ended_by.as_ref().map(|end| json!({
            "time_ms": end.time.millis(),
            "reason": end.reason.to_string(),
        })),
        "findings_total": report.findings_total,
        "findings": report.findings.iter().map(|finding| json!({
            "day": finding.day().map(|day| day.to_string()),
            "piece_offset": finding.segment.map(|segment| segment.start),
            "line": finding.line,
            "sequence": finding.sequence,
            "text": finding.to_string(),
        })).collect::<Vec<_>>(),
    })
}
