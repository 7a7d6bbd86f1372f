//! Verifies the chains of mirrors and archives, and finds out why each one ends where it does.

use super::check::{Days, whole};
use super::{Folder, History};
use crate::log_files::Mark;
use crate::{
    ArchivedDay, Chain, CheckpointCopy, DeclaredBreak, Evidence, Excerpt, Finding, Flaw, Head, Report,
    SignedArchiveNote, Start, ended_by, verify,
};
use kms_types::Timestamp;
use std::io;
use std::path::PathBuf;

/// Why a copy ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The Region's log has its last record.
    Present,
    /// It is the newest copy, and the Region's log was not read or has archived that record.
    Uncompared,
    /// The Region has declared the loss of this log.
    Declared(DeclaredBreak),
    /// Another copy has later records of the same chain.
    Interrupted,
    /// The Region has another log and has declared no loss. This is a finding.
    Undeclared,
}

/// The result for one chain of a mirror or an archive.
#[derive(Debug)]
pub struct CheckedCopy {
    /// Its folder, or the newest one of them.
    pub folder: PathBuf,
    /// Whether a mirror writes it. Otherwise it is part of an archive.
    pub is_mirror: bool,
    /// The sequence number of its first record, also if only a note describes that record.
    pub first: u64,
    /// That of its last one.
    pub last: u64,
    /// The time of its last record.
    pub last_time: Timestamp,
    /// Why it ends there.
    pub ending: Ending,
    /// The verification of the days that were asked for.
    pub report: Report,
    /// The last record that a note or a checkpoint covers.
    pub signed_to: Option<u64>,
    /// The first and the last record before it that its mirror lacks.
    pub gap_before: Option<(u64, u64)>,
    /// Its index among the sources of the log's history.
    pub(super) source: usize,
}

impl CheckedCopy {
    /// Returns the number of findings.
    #[must_use]
    pub fn findings(&self) -> u64 {
        self.report.findings_total + u64::from(self.ending == Ending::Undeclared)
    }
}

/// The copies of one log, and what they are compared with.
pub(super) struct Copies<'a> {
    pub(super) history: &'a History,
    /// In the order of the history's sources.
    pub(super) folders: &'a [&'a Folder],
    /// The Region's own log, with all its days.
    pub(super) own: Option<&'a Folder>,
    /// The keys and breaks that count.
    pub(super) known: &'a CheckpointCopy,
    pub(super) days: Days,
}

impl Copies<'_> {
    /// Verifies each copy. Also returns the folders of the oldest copies whose files were all deleted, as an operator may.
    pub(super) fn check(&self) -> io::Result<(Vec<CheckedCopy>, Vec<PathBuf>)> {
        let mut checked: Vec<CheckedCopy> = Vec::new();
        let mut emptied = Vec::new();
        // Newest first, because the later branches decide which breaks are left for the earlier ones.
        let members = self.history.branches.iter().rev().flat_map(|branch| &branch.members);
        for (&source, folder) in members.filter_map(|source| Some((source, *self.folders.get(*source)?))) {
            if self.is_emptied(source) {
                emptied.push(folder.path.clone());
                continue;
            }
            let ending = self.ending_of(source, folder, &checked)?;
            checked.push(self.verify(source, folder, ending)?);
        }
        // Files without any unaltered record are in no branch.
        for (source, folder) in self.folders.iter().enumerate() {
            if self.end_of(source) == 0 && !folder.files.segments().is_empty() {
                checked.push(self.verify(source, folder, Ending::Uncompared)?);
            }
        }

        checked.sort_by_key(|copy| copy.source);
        let mut continues_with = 1;
        for copy in checked.iter_mut().filter(|copy| copy.is_mirror) {
            copy.gap_before = Some((continues_with, copy.first - 1)).filter(|(from, to)| from <= to);
            continues_with = copy.last.saturating_add(1);
        }
        Ok((checked, emptied))
    }

    fn end_of(&self, source: usize) -> u64 {
        self.history.sources.get(source).map_or(0, |source| source.extent.end())
    }

    fn is_emptied(&self, source: usize) -> bool {
        let is_empty = |folder: &&Folder| folder.files.segments().is_empty();
        let mut of_mirror = self.folders.iter().enumerate().filter(|(_, folder)| folder.is_written);
        let is_oldest = of_mirror.clone().take_while(|(index, _)| *index <= source).all(|(_, folder)| is_empty(folder));
        self.folders.get(source).is_some_and(|folder| folder.is_written)
            && is_oldest
            && of_mirror.any(|(index, _)| index > source)
    }

    fn ending_of(&self, source: usize, folder: &Folder, later: &[CheckedCopy]) -> io::Result<Ending> {
        let History { sources, branches, relations, .. } = self.history;
        let Some((at, branch)) = branches.iter().enumerate().find(|(_, branch)| branch.members.contains(&source))
        else {
            return Ok(Ending::Uncompared);
        };
        let end = self.end_of(source);

        // A mirror may have received later records than the Region's files, which were listed after its head was read.
        let last = folder.stored.map(|(head, _)| head).or(last_record(folder)?.map(|mark| mark.head));
        if let Some((own, last)) = self.own.zip(last)
            && own.files.intact_record(last.sequence)? == Some(last)
        {
            return Ok(Ending::Present);
        }

        let is_copy = |index: &usize| *index != source && *index < self.folders.len();
        let is_further = |index: &usize| (self.end_of(*index), *index) > (end, source);
        let mut continuing = (0..sources.len()).filter(is_copy).filter(is_further);
        if continuing.any(|other| branch.members.contains(&other) || relations.between(source, other).agrees_to == end)
        {
            return Ok(Ending::Interrupted);
        }

        if self.history.is_present(branch) {
            let is_beyond_log = folder.stored.is_some_and(|(head, _)| head.sequence > self.end_of(self.folders.len()));
            return Ok(if is_beyond_log { Ending::Undeclared } else { Ending::Uncompared });
        }
        if let Some(declared) = self.break_of(folder, branch.end_time, later)? {
            return Ok(Ending::Declared(declared));
        }
        let is_before_period = self.days.from.is_some_and(|from| branch.end_time < from.start());
        Ok(if at + 1 == branches.len() || is_before_period { Ending::Uncompared } else { Ending::Undeclared })
    }

    /// Returns the break that has ended a copy's log.
    fn break_of(
        &self,
        folder: &Folder,
        end_time: Timestamp,
        later: &[CheckedCopy],
    ) -> io::Result<Option<DeclaredBreak>> {
        let files = &folder.files;
        let breaks = self.known.breaks_of(files.log());
        let by_records = match ended_by(files, &breaks, &self.known.checkpoints) {
            Err(error) if crate::log_files::is_of_segment(&error) => None,
            found => found?.and_then(|at| breaks.get(at)),
        };
        if by_records.is_some() {
            return Ok(by_records.cloned());
        }

        // The copy may end before the oldest checkpoint that is still known. Then the next break is its own.
        for declared in breaks.iter().filter(|declared| declared.time >= end_time) {
            let is_free = later.iter().all(|copy| copy.ending != Ending::Declared(declared.clone()));
            if is_free && files.intact_record(declared.present.sequence)? != Some(declared.present) {
                return Ok(Some(declared.clone()));
            }
        }
        Ok(None)
    }

    fn verify(&self, source: usize, folder: &Folder, ending: Ending) -> io::Result<CheckedCopy> {
        let files = &folder.files;
        let stored = folder.stored.map(|(head, _)| head);
        let mut notes = folder.notes.clone();
        let before = beginning(folder, &mut notes)?;
        let last = last_record(folder)?;

        let mut heads = Vec::from_iter(stored);
        let mut evidence = CheckpointCopy::new(files.log().cluster().clone());
        evidence.checkpoints.extend(folder.evidence.iter().flat_map(|beside| &beside.checkpoints).cloned());
        let declared = if let Ending::Declared(declared) = &ending { Some(declared) } else { None };
        if let Some(declared) = declared {
            let breaks = self.known.breaks_of(files.log());
            let earlier = breaks.iter().map(|it| it.index).filter(|index| *index < declared.index).max();
            let of_this_log = earlier.unwrap_or(0)..declared.index;
            let known = self.known.checkpoints.iter();
            evidence
                .checkpoints
                .extend(known.filter(|it| of_this_log.contains(&it.checkpoint.control_log_index)).cloned());
            heads.push(declared.lost);
        }

        let mut log = Excerpt { start: Start::After(before), ..whole(files.clone(), notes, &evidence) };
        if self.days.is_range() {
            log.limit(self.days.from, self.days.to)?;
        }
        // The end of a former log can be a loss, but records that the mirror has stored cannot.
        let is_cut = stored.is_some_and(|stored| stored.sequence > read_to(folder, last));
        let verifier = self.known.verifier();
        let evidence = Evidence {
            start: log.start,
            heads: if log.end.is_some() { log.end.as_slice() } else { &heads },
            checkpoints: &log.checkpoints,
            breaks: &[],
            ended_by: if is_cut { None } else { declared },
            archived: &log.archived,
            verifier: &verifier,
        };
        let mut report = verify(&log.files, &evidence)?;

        // A running mirror is writing that line.
        let is_being_written = |it: &mut Finding| {
            it.flaw == Flaw::Unfinished && it.sequence.is_none_or(|at| Some(at) > stored.map(|it| it.sequence))
        };
        if folder.is_written && report.findings.pop_if(is_being_written).is_some() {
            report.findings_total -= 1;
        }
        let genuine = folder.notes.iter().rev().find(|signed| signed.is_genuine(&verifier));
        let noted_to = genuine.and_then(|signed| signed.note.days.last()).map(|day| day.last.sequence);
        let signed_to = noted_to.max(report.countersigned_to);
        if let Some(last_read) = report.last.map(|last| last.sequence).filter(|to| Some(*to) > signed_to)
            && !folder.is_written
            && !self.is_vouched_for(source, last_read)
        {
            report.add(Some(signed_to.unwrap_or(before.sequence) + 1), Flaw::Unsigned { to: last_read });
        }

        let extent = self.history.sources.get(source).map(|source| &source.extent);
        Ok(CheckedCopy {
            folder: folder.path.clone(),
            is_mirror: folder.is_written,
            first: before.sequence + 1,
            last: read_to(folder, last),
            last_time: extent.map(super::Extent::end_time).unwrap_or_default(),
            ending,
            report,
            signed_to,
            gap_before: None,
            source,
        })
    }

    /// Returns whether a record without a note is also in the Region's log or in a mirror, or has a note elsewhere. A
    /// removal copies its segments before it has the note, and may be interrupted.
    fn is_vouched_for(&self, source: usize, sequence: u64) -> bool {
        let vouches = |(index, other): (usize, &super::Source)| {
            let is_written = self.folders.get(index).is_none_or(|folder| folder.is_written);
            let has_note = other.extent.removed.iter().any(|removed| removed.last.sequence >= sequence);
            index != source
                && (is_written || has_note)
                && self.history.relations.between(source, index).agrees_to >= sequence
        };
        self.history.sources.iter().enumerate().any(vouches)
    }
}

/// Returns the last record that a copy has, or that a note describes.
fn read_to(folder: &Folder, last: Option<Mark>) -> u64 {
    let noted = folder.notes.iter().flat_map(|signed| &signed.note.days).map(|day| day.last.sequence);
    noted.chain(last.map(|mark| mark.head.sequence)).max().unwrap_or_default()
}

fn last_record(folder: &Folder) -> io::Result<Option<Mark>> {
    folder.files.last_in(folder.files.segments(), u64::MAX)
}

/// Returns the head at which a copy begins. That is where its notes begin, as far as they lead to its files without a gap.
/// Drops earlier notes: the operator may have deleted a mirror's oldest segments by hand since.
fn beginning(folder: &Folder, notes: &mut Vec<SignedArchiveNote>) -> io::Result<Head> {
    let mut removed: Vec<&ArchivedDay> = folder.notes.iter().flat_map(|signed| &signed.note.days).collect();
    removed.sort_by_key(|day| day.first);
    let first_record = folder.files.first_in(folder.files.segments(), 0)?.map(|mark| mark.before);
    let origin = Chain::new(folder.files.log().clone()).origin();

    let mut begin = first_record.or(removed.last().map(|day| day.last)).unwrap_or(origin);
    for day in removed.into_iter().rev() {
        if day.first <= begin.sequence.saturating_add(1) && begin.sequence <= day.last.sequence {
            begin = day.before();
        }
    }

    notes.retain(|signed| signed.note.days.iter().any(|day| day.first > begin.sequence));
    Ok(if begin.sequence == 0 { origin } else { begin })
}
