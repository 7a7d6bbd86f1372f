//! What `--mirror` adds to `verify` and `reconcile`: verifies each copy, and finds out why it ends where it does.

use super::Mirrored;
use crate::cli::audit::places::{DaysArgs, Logs, whole};
use crate::cli::audit::verify;
use crate::exit::Failure;
use crate::output::{self, Fit};
use kms_audit::{
    ArchivedDay, Chain, DeclaredBreak, Event, Evidence, Excerpt, Flaw, Head, LogFiles, MirroredLog, Report,
    SignedArchiveNote, Start, ended_by,
};
use kms_client::text::time;
use kms_node::checkpoint_copy::CheckpointCopy;
use serde_json::{Value, json};

/// A copy with its ends. They are read before the Regions' logs, which then have every record up to there.
#[derive(Debug)]
pub(in crate::cli::audit) struct Span {
    log: MirroredLog,
    before: Head,
    last: Event,
    /// The record that the mirror has stored last, according to its head file.
    stored: Option<Head>,
    /// The notes of its archived and expired pieces.
    notes: Vec<SignedArchiveNote>,
}

/// Why a copy ends.
#[derive(Debug, PartialEq, Eq)]
enum Ending {
    /// The Region's log has its last record.
    Present,
    /// It is the newest copy, and the Region's log was not read or has archived that record.
    Uncompared,
    /// The Region has declared the loss of this log.
    Declared(DeclaredBreak),
    /// The next copy continues with a later record of the Region.
    Interrupted,
    /// The Region has another log and has declared no loss. This is a finding.
    Undeclared,
}

/// The result for one copy.
#[derive(Debug)]
struct Verified {
    span: Span,
    ending: Ending,
    /// The days that were asked for.
    files: LogFiles,
    report: Report,
    /// The first and the last record before this copy that the mirror lacks.
    gap_before: Option<(u64, u64)>,
}

/// The results for all copies.
#[derive(Debug, Default)]
pub(in crate::cli::audit) struct Checked(Vec<Verified>);

impl Mirrored {
    /// Reads the ends of the copies that have records.
    pub(in crate::cli::audit) fn spans(&self) -> anyhow::Result<Vec<Span>> {
        let mut spans: Vec<Span> = Vec::new();
        for log in &self.0 {
            let stored = log.stored()?;
            let ends = log.before()?.zip(log.last()?);
            let mut notes = log.files.notes()?;

            if let Some((before, last)) = ends {
                let before = begin_of_notes(&mut notes, before);
                spans.push(Span { log: log.clone(), before, last, stored, notes });
            } else if stored.is_some() || !notes.is_empty() {
                self.check_emptied(log, &spans)?;
            }
        }
        Ok(spans)
    }

    /// Accepts a copy without records only if it is older than every record that the mirror has of its Region.
    fn check_emptied(&self, emptied: &MirroredLog, earlier: &[Span]) -> Result<(), Failure> {
        let name = emptied.files.log();
        let folder = emptied.folder.display();
        let is_newest =
            self.0.iter().rfind(|log| log.files.log() == name).is_some_and(|log| log.folder == emptied.folder);
        if is_newest || earlier.iter().any(|span| span.log.files.log() == name) {
            return Err(Failure::failed(format!("{folder} has lost its records")));
        }

        output::note(format_args!("{folder} has no records left: it was the oldest copy, and they were removed"));
        Ok(())
    }
}

/// Returns the head at which a copy begins, whose files begin after `before`. That is where its notes begin, as far as they
/// lead to the files without a gap. Drops earlier notes: the operator may have deleted the oldest pieces by hand since.
fn begin_of_notes(notes: &mut Vec<SignedArchiveNote>, before: Head) -> Head {
    let mut removed: Vec<&ArchivedDay> = notes.iter().flat_map(|signed| &signed.note.days).collect();
    removed.sort_by_key(|day| day.first);

    let mut begin = before;
    for day in removed.into_iter().rev() {
        if day.first <= begin.sequence && begin.sequence <= day.last.sequence {
            begin = Head { sequence: day.first.saturating_sub(1), hash: day.previous };
        }
    }

    notes.retain(|signed| signed.note.days.iter().any(|day| day.first > begin.sequence));
    begin
}

/// Verifies the copies. `logs` are the Regions' own, with all their days.
pub(in crate::cli::audit) fn check(spans: Vec<Span>, logs: Option<&Logs>, days: DaysArgs) -> anyhow::Result<Checked> {
    let mut copies: Vec<Verified> = Vec::new();
    // Newest first, because the later copies decide which breaks are left for the earlier ones.
    for span in spans.into_iter().rev() {
        let name = span.log.files.log();
        if logs.is_some_and(|logs| logs.copy.cluster_id != *name.cluster()) {
            return Err(Failure::usage(format!("the mirror is that of the cluster {}", name.cluster())).into());
        }
        let later: Vec<&Verified> = copies.iter().filter(|copy| copy.report.log == *name).collect();
        let own = logs.and_then(|logs| logs.logs.iter().find(|log| log.files.log() == name));
        let saved = saved_beside(&span.log)?;
        let known = match (logs, later.first()) {
            (Some(logs), _) => logs.copy.clone(),
            (None, Some(newest)) => saved_beside(&newest.span.log)?,
            (None, None) => saved.clone(),
        };
        let ending = ending_of(&span, &later, own, &known)?;
        let (files, report) = verify_copy(&span, &ending, saved, known, days)?;
        let continues_with = span.last.head.sequence + 1;
        if let Some(next) = copies.last_mut().filter(|next| next.report.log == *name) {
            next.gap_before =
                next.gap_before.filter(|(_, to)| continues_with <= *to).map(|(_, to)| (continues_with, to));
        }
        let gap_before = (span.before.sequence > 0).then_some((1, span.before.sequence));
        copies.push(Verified { span, ending, files, report, gap_before });
    }
    copies.reverse();
    Ok(Checked(copies))
}

fn saved_beside(log: &MirroredLog) -> anyhow::Result<CheckpointCopy> {
    Ok(CheckpointCopy::read(&log.folder)?.unwrap_or_else(|| CheckpointCopy::new(log.files.log().cluster().clone())))
}

/// `later` are the Region's later copies, newest first.
fn ending_of(
    span: &Span,
    later: &[&Verified],
    own: Option<&Excerpt>,
    known: &CheckpointCopy,
) -> anyhow::Result<Ending> {
    let (files, last) = (&span.log.files, span.last.head);
    if own.map(|own| own.files.record(last.sequence)).transpose()?.flatten() == Some(last) {
        return Ok(Ending::Present);
    }
    let breaks = known.breaks_of(files.log());
    let is_free = |declared: &&DeclaredBreak| later.iter().all(|it| it.ending != Ending::Declared((*declared).clone()));
    let mut ended = ended_by(files, &breaks, &known.checkpoints)?.and_then(|at| breaks.get(at));
    // The copy may end before the oldest checkpoint that is still known. Then the next break is its own.
    for declared in breaks.iter().filter(|declared| declared.time >= span.last.time).filter(is_free) {
        if ended.is_none() && files.record(declared.present.sequence)? != Some(declared.present) {
            ended = Some(declared);
        }
    }
    let mut archived = own.iter().flat_map(|own| &own.archived).flat_map(|signed| &signed.note.days);
    let is_archived = archived.any(|day| (day.first..=day.last.sequence).contains(&last.sequence));
    let goes_on = |next: &Verified| next.span.before == last || next.span.before.sequence > last.sequence;
    Ok(match (ended, later.last()) {
        (_, Some(next)) if goes_on(next) => Ending::Interrupted,
        (Some(declared), _) => Ending::Declared(declared.clone()),
        (None, None) if own.is_none() || is_archived => Ending::Uncompared,
        (None, _) => Ending::Undeclared,
    })
}

fn verify_copy(
    span: &Span,
    ending: &Ending,
    mut saved: CheckpointCopy,
    known: CheckpointCopy,
    days: DaysArgs,
) -> anyhow::Result<(LogFiles, Report)> {
    let (files, mut heads) = (span.log.files.clone(), Vec::from_iter(span.stored));
    let ended_by = if let Ending::Declared(declared) = ending { Some(declared) } else { None };
    if let Some(declared) = ended_by {
        let earlier =
            known.breaks_of(files.log()).iter().map(|it| it.index).filter(|index| *index < declared.index).max();
        let of_this_log = earlier.unwrap_or(0)..declared.index;
        saved
            .checkpoints
            .extend(known.checkpoints.into_iter().filter(|it| of_this_log.contains(&it.checkpoint.control_log_index)));
        heads.push(declared.lost);
    }
    saved.keys.extend(known.keys);
    saved.breaks.clear();
    let is_origin = span.before.sequence == 0;
    let start = Start::After(if is_origin { Chain::new(files.log().clone()).origin() } else { span.before });
    let mut log = Excerpt { start, ..whole(files, span.notes.clone(), &saved) };
    days.limit(&mut log)?;
    // The end of a former log can be a loss, but records that the mirror has stored cannot.
    let is_cut = span.stored.is_some_and(|stored| stored.sequence > span.last.head.sequence);
    let evidence = Evidence {
        start: log.start,
        heads: if log.end.is_some() { log.end.as_slice() } else { &heads },
        checkpoints: &log.checkpoints,
        breaks: &[],
        ended_by: ended_by.filter(|_| !is_cut),
        archived: &log.archived,
        verifier: &saved.verifier(),
    };
    let mut report = kms_audit::verify(&log.files, &evidence)?;
    // A running mirror is writing that line.
    let is_being_written =
        |it: &kms_audit::Finding| it.flaw == Flaw::Unfinished && it.sequence > span.stored.map(|it| it.sequence);
    if report.findings.pop_if(|last| is_being_written(last)).is_some() {
        report.findings_total -= 1;
    }
    Ok((log.files, report))
}

impl Checked {
    /// Returns the number of findings.
    pub(in crate::cli::audit) fn findings(&self) -> u64 {
        self.0.iter().map(Verified::findings).sum()
    }

    /// Returns the files that were verified.
    pub(in crate::cli::audit) fn files(&self) -> impl Iterator<Item = LogFiles> {
        self.0.iter().map(|copy| copy.files.clone())
    }

    /// Returns whether any record was verified.
    pub(in crate::cli::audit) fn has_records(&self) -> bool {
        self.0.iter().any(|copy| copy.report.records > 0)
    }

    /// Returns whether a copy has the log that a break has ended.
    pub(in crate::cli::audit) fn has_log_before(&self, declared: &DeclaredBreak) -> bool {
        self.0.iter().any(|copy| copy.report.ended_by.as_ref() == Some(declared))
    }

    /// Prints a table of the copies, their gaps and their findings.
    pub(in crate::cli::audit) fn print(&self) {
        if self.0.is_empty() {
            return;
        }
        let rows = self.0.iter().map(|copy @ Verified { span, report, .. }| {
            let result = match (copy.findings(), &copy.ending) {
                (0, Ending::Present) => "copy of the present log".to_owned(),
                (0, Ending::Declared(_)) => "former log, no findings".to_owned(),
                (0, _) => "no findings".to_owned(),
                (count, _) => format!("{count} findings"),
            };
            let signed = report.countersigned_to.map_or_else(|| "-".to_owned(), |sequence| sequence.to_string());
            vec![
                copy.name(),
                (span.before.sequence + 1).to_string(),
                span.last.head.sequence.to_string(),
                signed,
                result,
            ]
        });
        output::line(Fit::default().table(&["MIRROR", "FIRST", "LAST", "COUNTERSIGNED TO", "RESULT"], rows));
        for copy in &self.0 {
            let findings = copy.report.findings.iter().map(ToString::to_string);
            output::lines(copy.sentences().into_iter().chain(findings).map(|text| format!("{}: {text}", copy.name())));
        }
    }

    /// Returns the reports in the form of those of the Regions' logs, with the further member `mirror`.
    pub(in crate::cli::audit) fn as_json(&self) -> impl Iterator<Item = Value> {
        self.0.iter().map(|copy| {
            let ending = match copy.ending {
                Ending::Present => "present",
                Ending::Uncompared => "not_compared",
                Ending::Declared(_) => "declared_break",
                Ending::Interrupted => "gap",
                Ending::Undeclared => "undeclared_break",
            };
            let mut report = verify::as_json(&copy.report);
            report["findings_total"] = json!(copy.findings());
            report["mirror"] = json!({
                "folder": copy.span.log.folder.display().to_string(),
                "ending": ending,
                "last_time_ms": copy.span.last.time.millis(),
                "gap_before": copy.gap_before.map(|(from, to)| json!({ "from": from, "to": to })),
            });
            report
        })
    }
}

impl Verified {
    fn findings(&self) -> u64 {
        self.report.findings_total + u64::from(self.ending == Ending::Undeclared)
    }

    fn name(&self) -> String {
        format!("{}/{}", self.report.log.region(), self.span.log.folder.file_name().unwrap_or_default().display())
    }

    /// Names the records before and after the copy that are missing.
    fn sentences(&self) -> Vec<String> {
        let (last, at) = (self.span.last.head.sequence, time(self.span.last.time.millis()));
        let before = self.gap_before.map(|(from, to)| format!("the mirror lacks records {from} to {to}"));
        let after = match &self.ending {
            Ending::Present | Ending::Interrupted => None,
            Ending::Uncompared => {
                Some(format!("ends with record {last} of {at}, which was not compared with the Region"))
            }
            Ending::Declared(declared) => {
                let gone = match declared.lost.sequence {
                    known if known > last => format!("records {} to {known} are gone, and any later ones", last + 1),
                    _ => "no later record is known, and any after that time is gone".to_owned(),
                };
                let (reason, declared) = (declared.reason, time(declared.time.millis()));
                Some(format!("ends with record {last} of {at}; {gone}: {reason}; declared {declared}"))
            }
            Ending::Undeclared => {
                Some(format!("the Region no longer has record {last} of {at}, and has not declared that it lost it"))
            }
        };
        before.into_iter().chain(verify::unread_sentences(&self.report)).chain(after).collect()
    }
}
