//! The signed notes of removed segments. Each fixes the last record of a day's segments. If their files are missing, the note
//! replaces them.

use super::{Evidence, Flaw};
use crate::log_files::length;
use crate::{ArchiveNote, ArchivedDay, Day, Head, LogFiles, LogName, RecordHash, Segment, SignedArchiveNote, Verifier};
use kms_types::Timestamp;
use std::collections::BTreeSet;

/// Consecutive records of one note that were not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadDays {
    /// When they were moved.
    pub time: Timestamp,
    /// Where they were moved to; empty if they have expired.
    pub place: String,
    /// The first and the last day.
    pub days: (Day, Day),
    /// Sequence numbers of the first and the last record.
    pub records: (u64, u64),
    /// Index of the last change of the control log that is recorded there; zero if there is none.
    pub changes_to: u64,
    /// Number of other segments of their notes' days that exist, and were read.
    pub segments_found: u64,
    /// Whether the folder that their note names was read, and lacks them.
    pub is_missing_in_folder: bool,
}

impl UnreadDays {
    /// Adds the days to a list; merges them with the last entry if they continue it.
    pub(super) fn add_to(self, list: &mut Vec<Self>) {
        match list.last_mut() {
            Some(last)
                if last.is_missing_in_folder == self.is_missing_in_folder
                    && (last.time, &last.place, last.records.1.saturating_add(1))
                        == (self.time, &self.place, self.records.0) =>
            {
                (last.days.1, last.records.1, last.changes_to) = (self.days.1, self.records.1, self.changes_to);
                last.segments_found += self.segments_found;
            }
            _ => list.push(self),
        }
    }
}

impl std::fmt::Display for UnreadDays {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { days: (from, to), records: (first, last), place, .. } = self;
        if place.is_empty() {
            return write!(f, "records {first} to {last} ({from} to {to}) have expired");
        }
        write!(f, "records {first} to {last} ({from} to {to}) were moved to {place} and were not read")
    }
}

/// Segments that a note describes.
#[derive(Clone, Debug)]
pub(super) struct Noted {
    pub(super) day: ArchivedDay,
    time: Timestamp,
    archive: String,
    /// Number of them that are among the files.
    segments_found: u64,
    has_folder: bool,
    /// Whether one of them was removed while the verification ran.
    pub(super) is_being_removed: bool,
}

impl Noted {
    fn of(note: &ArchiveNote, day: &ArchivedDay) -> Self {
        let archive = note.archive().to_owned();
        Self { day: *day, time: note.time, archive, segments_found: 0, has_folder: false, is_being_removed: false }
    }

    /// Describes some of their records as not read.
    pub(super) fn unread(&self, first: u64, last: u64) -> UnreadDays {
        UnreadDays {
            time: self.time,
            place: self.archive.clone(),
            days: (self.day.day, self.day.day),
            records: (first, last),
            changes_to: self.day.changes_to,
            segments_found: self.segments_found,
            is_missing_in_folder: self.has_folder,
        }
    }
}

/// The notes that a Region has signed.
#[derive(Debug)]
pub(super) struct Archived<'a> {
    log: LogName,
    verifier: &'a dyn Verifier,
    notes: Vec<&'a ArchiveNote>,
    unsigned: usize,
    /// The last records that the notes name.
    heads: BTreeSet<Head>,
    /// The segments of which some are not among the files, by their first record.
    incomplete: Vec<Noted>,
}

impl<'a> Archived<'a> {
    pub(super) fn new(log: &LogName, evidence: &Evidence<'a>) -> Self {
        let genuine = evidence.archived.iter().filter(|signed| is_genuine(signed, log, evidence.verifier));
        let notes: Vec<&ArchiveNote> = genuine.map(|signed| &signed.note).collect();
        Self {
            log: log.clone(),
            verifier: evidence.verifier,
            unsigned: evidence.archived.len() - notes.len(),
            heads: notes.iter().flat_map(|note| &note.days).map(|day| day.last).collect(),
            notes,
            incomplete: Vec::new(),
        }
    }

    /// Finds the notes that describe missing files. Returns the flaws of the notes.
    pub(super) fn compare_with(&mut self, files: &LogFiles) -> Vec<Flaw> {
        for note in &self.notes {
            for day in note.days.iter().filter(|day| !files.has_all_of(day)) {
                let segments_found = length(files.segments_of(day).len());
                self.incomplete.push(Noted {
                    segments_found,
                    has_folder: files.has_folder_of(note),
                    ..Noted::of(note, day)
                });
            }
        }
        self.incomplete.sort_by_key(|noted| noted.day.first);
        vec![Flaw::ArchiveNote; self.unsigned]
    }

    /// Adds the latest of the notes that describes a segment which was just removed. Returns whether there is one.
    pub(super) fn add_note_of(&mut self, segment: Segment, notes: &[SignedArchiveNote]) -> bool {
        for signed in notes.iter().rev() {
            let Some(day) = signed.note.days.iter().find(|day| day.has(segment)) else { continue };
            if is_genuine(signed, &self.log, self.verifier) {
                self.heads.insert(day.last);
                self.incomplete.push(Noted { is_being_removed: true, ..Noted::of(&signed.note, day) });
                self.incomplete.sort_by_key(|noted| noted.day.first);
                return true;
            }
        }
        false
    }

    /// Returns the noted segments with the first unread records from `next` on and before `until`.
    pub(super) fn next_unread(&self, next: Option<u64>, until: u64) -> Option<Noted> {
        let next = next.unwrap_or_default();
        let mut left = self.incomplete.iter().filter(|noted| noted.day.last.sequence >= next);
        let first = left.clone().next().filter(|noted| noted.day.first.max(next) < until)?.day.first.max(next);

        // A later note of the same segments replaces an earlier one.
        left.rfind(|noted| noted.day.first <= first).cloned()
    }

    /// Returns the last record of the notes that describe missing files; zero if there is none.
    pub(super) fn last_unread(&self) -> u64 {
        self.incomplete.iter().map(|noted| noted.day.last.sequence).max().unwrap_or_default()
    }

    /// Returns the last record that a note names.
    pub(super) fn last_noted(&self) -> Option<u64> {
        self.heads.last().map(|head| head.sequence)
    }

    /// Returns the hash that a note has for a record, if it is another one.
    pub(super) fn contradicts(&self, head: Head) -> Option<RecordHash> {
        let [lowest, highest] = [0, u8::MAX].map(|byte| Head { hash: RecordHash::from_bytes([byte; 32]), ..head });
        self.heads.range(lowest..=highest).map(|noted| noted.hash).find(|hash| *hash != head.hash)
    }
}

fn is_genuine(signed: &SignedArchiveNote, log: &LogName, verifier: &dyn Verifier) -> bool {
    signed.note.log == *log && signed.is_genuine(verifier)
}
