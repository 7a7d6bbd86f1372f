//! `meridian audit verify`.

use super::mirrored::Checked;
use super::places::Logs;
use crate::exit::Failure;
use crate::output::{self, Fit, Format};
use kms_audit::{Evidence, Report, UnreadDays, verify};
use kms_client::text::time;
use kms_types::RegionName;
use serde_json::{Value, json};

pub(super) fn run(logs: &Logs, format: Format) -> anyhow::Result<()> {
    let verifier = logs.copy.verifier();
    let mut reports = Vec::new();
    for log in &logs.logs {
        let evidence = Evidence {
            start: log.start,
            heads: log.end.as_slice(),
            checkpoints: &log.checkpoints,
            breaks: &log.breaks,
            ended_by: logs.ended_by.as_ref(),
            archived: &log.archived,
            verifier: &verifier,
        };
        reports.push(verify(&log.files, &evidence)?);
    }
    logs.end_progress();
    let wrong = reports.iter().map(|report| report.findings_total).sum::<u64>() + logs.mirror.findings();
    match format {
        Format::Json => output::json(&reports.iter().map(as_json).chain(logs.mirror.as_json()).collect::<Vec<_>>())?,
        Format::Table => {
            output::line(table(&reports));
            findings(logs, &reports);
        }
    }
    if wrong == 0 {
        Ok(logs.outcome(&reports)?)
    } else {
        Err(Failure::failed(format!("the audit log has {wrong} findings")).into())
    }
}

/// Prints the results for a mirror that was read without any Region.
pub(super) fn of_mirror(checked: &Checked, format: Format) -> anyhow::Result<()> {
    match format {
        Format::Json => output::json(&checked.as_json().collect::<Vec<_>>())?,
        Format::Table => checked.print(),
    }
    match checked.findings() {
        0 if checked.has_records() => Ok(()),
        0 => Err(Failure::unavailable("no record of the mirror was read").into()),
        wrong => Err(Failure::failed(format!("the mirror has {wrong} findings")).into()),
    }
}

/// Formats a table with one line for each log.
pub(super) fn table(reports: &[Report]) -> String {
    let rows = reports.iter().map(|report| {
        vec![
            report.log.region().to_string(),
            report.records.to_string(),
            report.last.map_or_else(|| "-".to_owned(), |head| head.sequence.to_string()),
            report.checkpoints.to_string(),
            report.countersigned_to.map_or_else(|| "-".to_owned(), |sequence| sequence.to_string()),
            result(report),
        ]
    });
    let fit = Fit { optional: &["LAST", "CHECKPOINTS"], ..Fit::default() };
    fit.table(&["REGION", "RECORDS", "LAST", "CHECKPOINTS", "COUNTERSIGNED TO", "RESULT"], rows)
}

fn result(report: &Report) -> String {
    if report.is_clean() && report.ended_by.is_some() {
        return "former log, no findings".to_owned();
    }
    match (report.is_clean(), report.losses.len()) {
        (true, 0) => "whole".to_owned(),
        (true, 1) => "whole since a declared break".to_owned(),
        (true, breaks) => format!("whole since the last of {breaks} declared breaks"),
        (false, _) => format!("{} findings", report.findings_total),
    }
}

/// Prints what no checkpoint covers, the removed records that were not read, every declared loss, and every finding
/// with its position.
pub(super) fn findings(logs: &Logs, reports: &[Report]) {
    for (log, report) in logs.logs.iter().zip(reports) {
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
        for loss in report.losses.iter().filter(|loss| !logs.mirror.has_log_before(&loss.declared)) {
            let countersigners: Vec<&str> = loss.countersigners.iter().map(RegionName::as_str).collect();
            let vouching =
                if countersigners.is_empty() { "no other Region".to_owned() } else { countersigners.join(" and ") };
            output::line(format_args!(
                "{region}: {loss}; declared {}; {vouching} countersigned record {}",
                time(loss.declared.time.millis()),
                loss.to
            ));
        }
        output::lines(report.findings.iter().map(|finding| format!("{region}: {finding}")));
    }
    logs.mirror.print();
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
            pieces_found: run.iter().map(|unread| unread.pieces_found).sum(),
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
        "archived": report.archived.iter().map(|unread| json!({
            "time_ms": unread.time.millis(),
            "directory": unread.place,
            "expired": unread.place.is_empty(),
            "pieces_found": unread.pieces_found,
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
            "piece_offset": finding.piece.map(|piece| piece.start),
            "line": finding.line,
            "sequence": finding.sequence,
            "text": finding.to_string(),
        })).collect::<Vec<_>>(),
    })
}
