//! Removed pieces whose files are missing: their notes are used in place of the records.
//!
//! A note fixes the chain only at both ends of a day's pieces. So if one of them is missing, the others are not read.

use super::{Evidence, Flaw};
use crate::log_files::length;
use crate::{ArchiveNote, ArchivedDay, Day, LogFiles, LogName, Piece, RecordHash, SignedArchiveNote, Verifier};
use kms_types::Timestamp;
use std::collections::BTreeMap;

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
    /// Number of their pieces that exist, but were not read because others of the same day are missing.
    pub pieces_found: u64,
}

impl UnreadDays {
    fn of(note: &ArchiveNote, day: &ArchivedDay) -> Self {
        Self {
            time: note.time,
            place: note.place.clone(),
            days: (day.day, day.day),
            records: (day.first, day.last.sequence),
            changes_to: day.changes_to,
            pieces_found: 0,
        }
    }

    /// Adds the days to a list; merges them with the last entry if they continue it.
    pub(super) fn add_to(self, list: &mut Vec<Self>) {
        match list.last_mut() {
            Some(last)
                if (last.time, &last.place, last.records.1.saturating_add(1))
                    == (self.time, &self.place, self.records.0) =>
            {
                (last.days.1, last.records.1, last.changes_to) = (self.days.1, self.records.1, self.changes_to);
                last.pieces_found += self.pieces_found;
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
        write!(f, "records {first} to {last} ({from} to {to}) were moved to {place} and were not read")?;
        if self.pieces_found > 0 {
            write!(f, ", because only {} of their pieces were found", self.pieces_found)?;
        }
        Ok(())
    }
}

/// The pieces in notes that a Region has signed.
#[derive(Debug)]
pub(super) struct Archived<'a> {
    log: LogName,
    verifier: &'a dyn Verifier,
    /// By their first and last piece. A later note of the same pieces replaces an earlier one.
    waiting: BTreeMap<(Piece, Piece), (ArchivedDay, UnreadDays)>,
    /// The last piece that a note has replaced.
    passed_to: Option<Piece>,
    /// For each piece that was read, the sequence number of its first record and the hash before it.
    starts: BTreeMap<Piece, (u64, RecordHash)>,
    flaws: Vec<Flaw>,
}

/// Pieces that their note replaces.
#[derive(Debug)]
pub(super) struct Passed {
    pub(super) day: ArchivedDay,
    pub(super) unread: UnreadDays,
    /// Whether verification has already passed their first record. That happens if they were removed while it ran, or if
    /// a removal was interrupted and repeated.
    pub(super) overlaps: bool,
}

impl<'a> Archived<'a> {
    pub(super) fn new(log: &LogName, evidence: &Evidence<'a>) -> Self {
        let mut archived = Self {
            log: log.clone(),
            verifier: evidence.verifier,
            waiting: BTreeMap::new(),
            passed_to: None,
            starts: BTreeMap::new(),
            flaws: Vec::new(),
        };
        for signed in evidence.archived {
            if archived.is_genuine(signed) {
                signed.note.days.iter().for_each(|day| archived.add(&signed.note, day));
            } else {
                archived.flaws.push(Flaw::ArchiveNote);
            }
        }
        archived
    }

    fn is_genuine(&self, signed: &SignedArchiveNote) -> bool {
        signed.note.log == self.log && signed.is_genuine(self.verifier)
    }

    fn add(&mut self, note: &ArchiveNote, day: &ArchivedDay) {
        self.waiting.insert((day.first_piece(), day.last_piece()), (*day, UnreadDays::of(note, day)));
    }

    /// Drops the notes whose pieces are all among the files, because those are read. Returns those with a hole, and how many
    /// of their pieces exist. Missing ends are no hole: operators delete the oldest files, and a copy lacks the newest.
    pub(super) fn compare_with(&mut self, files: &LogFiles) -> Vec<(ArchivedDay, u64)> {
        self.waiting.retain(|_, (day, _)| !files.has_all_of(day));

        let mut with_hole = Vec::new();
        for (day, unread) in self.waiting.values_mut() {
            let present = files.pieces_of(day);
            unread.pieces_found = length(present.len());
            if present.first() == Some(&day.first_piece()) && present.last() == Some(&day.last_piece()) {
                with_hole.push((*day, unread.pieces_found));
            }
        }
        with_hole
    }

    /// Adds the latest of the notes that describes a piece. Returns whether there is one.
    pub(super) fn add_note_of(&mut self, piece: Piece, notes: &[SignedArchiveNote]) -> bool {
        for signed in notes.iter().rev() {
            let day = signed.note.days.iter().find(|day| (day.first_piece()..=day.last_piece()).contains(&piece));
            if let Some(day) = day
                && self.is_genuine(signed)
            {
                self.add(&signed.note, day);
                return true;
            }
        }
        false
    }

    /// Stores how a piece begins.
    pub(super) fn saw_start(&mut self, piece: Piece, sequence: u64, previous: RecordHash) {
        self.starts.insert(piece, (sequence, previous));
    }

    /// Returns whether a note has replaced the piece.
    pub(super) fn has_passed(&self, piece: Piece) -> bool {
        Some(piece) <= self.passed_to
    }

    /// Takes the flaws of the notes.
    pub(super) fn take_flaws(&mut self) -> Vec<Flaw> {
        std::mem::take(&mut self.flaws)
    }

    /// Takes the first pieces that begin with a file or before it; without a file, the first ones that are left.
    pub(super) fn next_up_to(&mut self, file: Option<Piece>) -> Option<Passed> {
        let first = self.waiting.first_entry().filter(|entry| file.is_none_or(|file| entry.key().0 <= file))?;
        let (day, unread) = first.remove();

        let was_read = self.starts.get(&day.first_piece()) == Some(&(day.first, day.previous));
        let overlaps = was_read || self.has_passed(day.first_piece());
        self.passed_to = self.passed_to.max(Some(day.last_piece()));
        Some(Passed { day, unread, overlaps })
    }
}
