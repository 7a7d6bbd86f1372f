//! Verification of one log: reports every record that was edited, removed, moved or inserted, and a truncated log.
//!
//! It reads each line once, with bounded memory. The chain alone does not reveal a log that was truncated, or rewritten
//! from some record to its end. Checkpoints and known heads do.

use crate::log_files::content::Content;
use crate::log_files::{Lines, LogFiles, Segment};
use crate::{Chain, Day, Head, LogName, RecordHash, SignedArchiveNote, SignedCheckpoint, Verifier};
use archived::Archived;
use breaks::Losses;
use claims::Claims;
use kms_types::RegionName;
use missing::Missing;
use segments::{Judged, Progress, Sealed};
use std::io;
use std::ops::ControlFlow;
use std::sync::mpsc::Receiver;

mod archived;
pub(crate) mod breaks;
mod claims;
mod finding;
pub(crate) mod merges;
mod missing;
mod segments;

pub use archived::UnreadDays;
pub use breaks::{BreakReason, DeclaredBreak, Loss, ended_by};
pub use finding::{Finding, Flaw};
pub use merges::MERGE_COMPONENT;
pub(crate) use segments::Wanted;

/// Most findings that are listed. Further ones are only counted.
const FINDINGS_MAX: usize = 10_000;

/// The position of the first file in the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// With the first record of the log.
    Origin,
    /// After a known record, such as the last one of an archive.
    After(Head),
    /// At an unknown position. The first record is accepted as it is.
    Anywhere,
}

/// Evidence about a log besides its files.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    /// The position of the first file in the chain.
    pub start: Start,
    /// Records that are known to exist.
    pub heads: &'a [Head],
    /// Checkpoints of this log, in ascending order of sequence; may include those of former logs, before a declared
    /// break.
    pub checkpoints: &'a [SignedCheckpoint],
    /// Breaks that the Region has declared, oldest first.
    pub breaks: &'a [DeclaredBreak],
    /// The break that ended the log, if the files belong to a former log ([`ended_by`]).
    pub ended_by: Option<&'a DeclaredBreak>,
    /// Notes of removed segments. The records must agree with them, and they replace the segments whose files are missing.
    pub archived: &'a [SignedArchiveNote],
    /// Checks signatures.
    pub verifier: &'a dyn Verifier,
}

impl<'a> Evidence<'a> {
    /// Returns no evidence, to check some files of a log by their chain alone.
    pub(crate) const fn none(verifier: &'a dyn Verifier) -> Self {
        let (start, ended_by) = (Start::Anywhere, None);
        Self { start, heads: &[], checkpoints: &[], breaks: &[], ended_by, archived: &[], verifier }
    }
}

/// The result of verification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The log.
    pub log: LogName,
    /// Number of unaltered records at their position.
    pub records: u64,
    /// Sequence number of the first record; `None` if there is none.
    pub first: Option<u64>,
    /// The last record in the chain.
    pub last: Option<Head>,
    /// Number of checkpoints that match the log.
    pub checkpoints: u64,
    /// Sequence number of the last checkpoint that matches. No other Region has confirmed later records.
    pub countersigned_to: Option<u64>,
    /// Records that the Region has declared lost. They are no findings.
    pub losses: Vec<Loss>,
    /// The last record of a merge of the backup folder. The store had gone back before it, and so may the log have. Only a
    /// loss that a checkpoint shows is declared.
    pub last_merge: Option<u64>,
    /// Archived or expired records that were not read, oldest first.
    pub archived: Vec<UnreadDays>,
    /// The break that ended the log, if it is a former log.
    pub ended_by: Option<DeclaredBreak>,
    /// The findings in the order of the files; at most 10,000.
    pub findings: Vec<Finding>,
    /// Number of all findings.
    pub findings_total: u64,
}

impl Report {
    /// Returns whether there are no findings.
    #[must_use]
    pub const fn is_clean(&self) -> bool {
        self.findings_total == 0
    }

    /// Adds a finding that is in no file.
    pub(crate) fn add(&mut self, sequence: Option<u64>, flaw: Flaw) {
        self.findings_total += 1;
        self.findings.push(Finding { segment: None, line: None, sequence, flaw });
    }
}

/// Verifies the files of a log, and their summaries.
///
/// # Errors
/// If a file cannot be read. Faults of the log are in the report.
pub fn verify(files: &LogFiles, evidence: &Evidence<'_>) -> io::Result<Report> {
    let mut verification = Verification::new(files.log(), evidence);
    verification.read(files, Wanted { checks_summaries: true, needs_line: merges::may_be_merge }, |_, _| ())?;
    Ok(verification.finish())
}

/// A line of a log's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    segment: Segment,
    /// From one; zero where no line was read.
    line: u64,
}

/// A verification in progress.
#[derive(Debug)]
pub(crate) struct Verification<'a> {
    chain: Chain,
    claims: Claims<'a>,
    losses: Losses<'a>,
    archived: Archived<'a>,
    missing: Missing,
    /// The next sequence number; `None` before the first record of files with an unknown position.
    next: Option<u64>,
    /// The hashes that the next record may contain as the previous one: the real hash of the record before it, and the
    /// hash that is written in that record. They differ if it was edited. `None` if that record was not read.
    links: Option<[RecordHash; 2]>,
    place: Place,
    report: Report,
}

impl<'a> Verification<'a> {
    pub(crate) fn new(log: &LogName, evidence: &Evidence<'a>) -> Self {
        let chain = Chain::new(log.clone());
        let origin = chain.origin();
        let (next, hash) = match evidence.start {
            Start::Origin => (Some(1), origin.hash),
            Start::After(head) => (Some(head.sequence.saturating_add(1)), head.hash),
            Start::Anywhere => (None, origin.hash),
        };
        let report = Report {
            log: log.clone(),
            records: 0,
            first: None,
            last: None,
            checkpoints: 0,
            countersigned_to: None,
            losses: Vec::new(),
            last_merge: None,
            archived: Vec::new(),
            ended_by: evidence.ended_by.cloned(),
            findings: Vec::new(),
            findings_total: 0,
        };
        let (claims, losses, archived) =
            (Claims::new(log, evidence), Losses::new(evidence), Archived::new(log, evidence));
        // No line was read yet, so no finding has this position.
        let place = Place { segment: Day::of(kms_types::Timestamp::default()).into(), line: 0 };
        Self {
            chain,
            claims,
            losses,
            archived,
            missing: Missing::default(),
            next,
            links: Some([hash; 2]),
            place,
            report,
        }
    }

    /// Reads all files, and passes the unaltered records that are wanted to `each`.
    pub(crate) fn read(
        &mut self,
        files: &LogFiles,
        wanted: Wanted,
        mut each: impl FnMut(&[u8], Head),
    ) -> io::Result<()> {
        for flaw in self.archived.compare_with(files) {
            self.report(Finding { segment: None, line: None, sequence: None, flaw });
        }

        segments::read_in_parallel(files, wanted, |segment, results| {
            match self.take_segment(segment, results, &mut each) {
                // A running Region or mirror removes old segments at any time, after it has written their note.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    if self.archived.add_note_of(segment, &files.notes()?) { Ok(()) } else { Err(error) }
                }
                Err(error) => self.unreadable(segment, error),
                Ok(()) => Ok(()),
            }
        })?;

        self.pass_unread(self.archived.last_unread().saturating_add(1));
        Ok(())
    }

    /// Takes the lines of one segment from its thread.
    fn take_segment(
        &mut self,
        segment: Segment,
        results: Receiver<Progress>,
        each: &mut dyn FnMut(&[u8], Head),
    ) -> io::Result<()> {
        self.place = Place { segment, line: 0 };
        let findings_before = self.report.findings_total;
        for progress in results {
            let lines = match progress {
                Progress::Lines(lines) => lines,
                Progress::Ended(has_right_summary) => {
                    // The summary of altered records differs too, and that is no further finding.
                    if !has_right_summary? && self.report.findings_total == findings_before {
                        self.find_at(Place { segment, line: 0 }, None, Flaw::Summary);
                    }
                    return Ok(());
                }
            };
            for (judged, bytes) in lines {
                if let Some((head, bytes)) = self.line(judged).zip(bytes) {
                    if merges::is_merge(&bytes) {
                        self.report.last_merge = Some(head.sequence);
                    }
                    each(&bytes, head);
                }
            }
        }
        Err(io::Error::other("the thread that reads a segment has ended early"))
    }

    /// Reads one segment, and passes its unaltered records to `each` until that returns `Break`.
    pub(crate) fn read_segment(
        &mut self,
        segment: Segment,
        content: Content,
        each: &mut dyn FnMut(&[u8], Head) -> ControlFlow<()>,
    ) -> io::Result<ControlFlow<()>> {
        self.place = Place { segment, line: 0 };
        let mut lines = Lines::new(content, segment.start);
        while let Some(line) = lines.next_line()? {
            let head = self.line(Judged::of(&self.chain, &line));
            if head.is_some_and(|head| each(line.bytes, head).is_break()) {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Reports a compressed segment that cannot be decompressed, as a finding.
    ///
    /// # Errors
    /// Any other error of reading.
    pub(crate) fn unreadable(&mut self, segment: Segment, error: io::Error) -> io::Result<()> {
        if error.kind() != io::ErrorKind::InvalidData {
            return Err(error);
        }
        let line = if self.place.segment == segment { self.place.line } else { 0 };
        self.find_at(Place { segment, line: line + 1 }, self.next, Flaw::Unreadable { reason: error.to_string() });
        Ok(())
    }

    /// Passes the records before `until` that only notes describe, because their segments are not among the files.
    fn pass_unread(&mut self, until: u64) {
        let place = self.place;
        while let Some(noted) = self.archived.next_unread(self.next, until) {
            let day = noted.day;
            let first = self.next.unwrap_or_default().max(day.first);
            let last = day.last.sequence.min(until - 1);
            self.place = Place { segment: day.first_segment(), line: 0 };
            if first == day.first {
                self.is_due(first, &day.previous);
                if day.findings > 0 {
                    self.find(Some(first), Flaw::Archived { findings: day.findings });
                }
            }

            // Operators delete the oldest files, and a copy lacks the newest. Nothing explains a hole between them.
            if first > day.first && last < day.last.sequence && !noted.is_being_removed {
                self.find(Some(first), Flaw::Missing { from: first, to: last });
            } else {
                noted.unread(first, last).add_to(&mut self.report.archived);
            }

            self.next = Some(last.saturating_add(1));
            self.links = None;
            if last == day.last.sequence {
                self.links = Some([day.last.hash; 2]);
                self.report.last = Some(day.last);
                self.losses.about_archived(day.last);
                self.compare(day.last);
            }
        }
        self.place = place;
    }

    /// Checks the next line. Returns the record's position in the chain if it is unaltered and in order.
    fn line(&mut self, judged: Judged) -> Option<Head> {
        self.place.line += 1;
        match judged {
            Judged::Genuine(sealed) => return self.genuine(&sealed),
            Judged::Altered(sealed, hash, foreign) => self.altered(&sealed, hash, foreign),
            Judged::Unfinished(sequence) => self.find(sequence.or(self.next), Flaw::Unfinished),
            Judged::NotARecord => self.find(self.next, Flaw::NotARecord),
        }
        None
    }

    /// Processes a line with a wrong hash: an edited record, or one of the log of the `foreign` Region.
    fn altered(&mut self, sealed: &Sealed, hash: RecordHash, foreign: Option<RegionName>) {
        if self.place.line == 1 && foreign.is_none() {
            self.pass_unread(sealed.sequence);
        }
        let is_linked = self.links.is_some_and(|links| links.contains(&sealed.previous));
        let in_place = self.next.is_none() || is_linked || Some(sealed.sequence) == self.next;
        let sequence = if in_place { self.next.unwrap_or(sealed.sequence) } else { sealed.sequence };
        let flaw = foreign.map_or(Flaw::Edited, |region| Flaw::Foreign { region });
        let stands_for_a_record = in_place && flaw == Flaw::Edited;
        self.find(Some(sequence), flaw);
        if stands_for_a_record {
            // The next record contains the hash from before the edit, which this line may still have, or the present
            // one.
            self.advance(sequence, [hash, sealed.hash]);
        }
    }

    /// Processes an unaltered record. Reports it if it is not at its position.
    fn genuine(&mut self, sealed: &Sealed) -> Option<Head> {
        let sequence = sealed.sequence;
        // A note describes whole segments, never for records within one.
        if self.place.line == 1 {
            self.pass_unread(sequence);
        }
        if sealed.day != self.place.segment.day {
            self.find(Some(sequence), Flaw::OtherDay { day: sealed.day });
        }
        if !self.is_due(sequence, &sealed.previous) {
            return None;
        }

        self.advance(sequence, [sealed.hash; 2]);
        let head = Head { sequence, hash: sealed.hash };
        self.report.records += 1;
        self.report.first.get_or_insert(sequence);
        self.report.last = Some(head);
        self.losses.about(head);
        self.compare(head);
        Some(head)
    }

    /// Returns whether a record continues the chain. Reports missing records before it.
    fn is_due(&mut self, sequence: u64, previous: &RecordHash) -> bool {
        let Some(next) = self.next else { return true };
        if sequence < next {
            let flaw = if self.missing.remove(sequence) { Flaw::Moved } else { Flaw::Repeated };
            self.find(Some(sequence), flaw);
            return false;
        }
        if sequence > next {
            self.miss(next, sequence - 1);
        } else if self.links.is_some_and(|links| !links.contains(previous)) {
            self.find(Some(sequence), Flaw::Unlinked);
        }
        true
    }

    /// Compares a record with the evidence about it.
    fn compare(&mut self, head: Head) {
        for claim in self.claims.about(head) {
            match claim {
                Ok(()) => {}
                Err((sequence, flaw)) => self.find(Some(sequence), flaw),
            }
        }
        if let Some(signed) = self.archived.contradicts(head) {
            self.find(Some(head.sequence), Flaw::NotAsNoted { signed });
        }
    }

    fn advance(&mut self, sequence: u64, links: [RecordHash; 2]) {
        self.next = Some(sequence.saturating_add(1));
        self.links = Some(links);
    }

    /// Stores a range of missing records. They may appear later in the files.
    fn miss(&mut self, from: u64, to: u64) {
        if let Some((from, to)) = self.missing.add(self.place, from, to) {
            self.find(Some(from), Flaw::Missing { from, to });
        }
    }

    fn find(&mut self, sequence: Option<u64>, flaw: Flaw) {
        self.find_at(self.place, sequence, flaw);
    }

    /// Reports a flaw in a line, or in a segment as a whole.
    fn find_at(&mut self, place: Place, sequence: Option<u64>, flaw: Flaw) {
        let Place { segment, line } = place;
        self.report(Finding { segment: Some(segment), line: (line > 0).then_some(line), sequence, flaw });
    }

    fn report(&mut self, finding: Finding) {
        self.report.findings_total += 1;
        if self.report.findings.len() < FINDINGS_MAX {
            self.report.findings.push(finding);
        }
    }

    /// Returns the report, after the checks that need the end of the log.
    pub(crate) fn finish(mut self) -> Report {
        for (place, from, to) in std::mem::take(&mut self.missing).into_ranges() {
            self.find_at(place, Some(from), Flaw::Missing { from, to });
        }
        let end = self.next.unwrap_or(1);
        let (losses, not_lost) = self.losses.finish();
        self.report.losses = losses;
        let (known, flaws) = self.claims.beyond(end);
        for (sequence, flaw) in not_lost.into_iter().chain(flaws) {
            self.report(Finding { segment: None, line: None, sequence: Some(sequence), flaw });
        }
        // A loss does not excuse records that were archived.
        if let Some(to) = self.archived.last_noted().filter(|to| *to >= end) {
            let flaw = Flaw::CutOff { from: end, to: known.map_or(to, |known| known.max(to)) };
            self.report(Finding { segment: None, line: None, sequence: Some(end), flaw });
        } else if let Some(to) = known {
            if let Some(loss) = self.losses.of_the_end(end, to) {
                self.report.losses.push(loss);
            } else {
                let flaw = Flaw::CutOff { from: end, to };
                self.report(Finding { segment: None, line: None, sequence: Some(end), flaw });
            }
        }
        (self.report.checkpoints, self.report.countersigned_to) = self.claims.agreed();
        self.report.findings.sort_by_key(|finding| (finding.segment.is_none(), finding.segment, finding.line));
        self.report
    }
}
