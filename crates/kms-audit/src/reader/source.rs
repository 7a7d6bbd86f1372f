//! What the reader needs of a source, and how files provide it.

use crate::log_files::LogFiles;
use crate::{
    Day, DeclaredBreak, Filter, Head, Page, PageBounds, RecordHash, Run, Search, Sequences, SignedArchiveNote, Tail,
    tail_while,
};
use kms_types::Timestamp;
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::sync::Arc;

/// A page of local files: small enough for a reader that merges many logs.
const PAGE: PageBounds = PageBounds { records: 200, bytes: 1024 * 1024, lines: 20_000 };

/// One chain in one place.
#[derive(Clone, Debug)]
pub struct Source {
    /// Whether it is the Region's own log, which may grow and is later than every copy.
    pub is_own_log: bool,
    /// What it has.
    pub extent: Extent,
    /// How it is read.
    pub holder: Arc<dyn Holder>,
}

/// What a source has, and what it knows of the other records of its chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// The records that it has, oldest first.
    pub runs: Vec<Run>,
    /// What its notes say, oldest first.
    pub removed: Vec<Removed>,
    /// The last record that it has stored according to its head file, with the day of that record's file.
    pub stored: Option<(Head, Day)>,
    /// The ends of former logs that the Region has declared lost.
    pub losses: Vec<LostEnd>,
    /// Whether one of its segments begins or ends with something that is no record.
    pub has_damage: bool,
}

/// Records of one day that were archived or have expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removed {
    /// The head before the first one.
    pub before: Head,
    /// The last one.
    pub last: Head,
    /// The day of their files.
    pub day: Day,
    /// When they were removed.
    pub time: Timestamp,
    /// Their archive; empty if they have expired.
    pub archive: String,
}

/// The declaration that a former log is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostEnd {
    /// When it was declared.
    pub time: Timestamp,
    /// The sequence number of the last record that the log is known to have had.
    pub sequence: u64,
}

/// The pages of a search. The last one has `ended` set.
pub type Pages = Box<dyn FnMut() -> io::Result<Page> + Send>;

/// Reads the records of a source.
pub trait Holder: Send + Sync + fmt::Debug {
    /// Returns the hash of a record; `None` if it is missing or damaged.
    ///
    /// # Errors
    /// When the source cannot be read.
    fn hash_of(&self, sequence: u64) -> io::Result<Option<RecordHash>>;

    /// Begins a search, as [`Search::within`] does. With `tested`, pages may have groups, as in [`Search::with_groups`].
    ///
    /// # Errors
    /// When the source cannot be read.
    fn search(&self, filter: &Filter, range: Sequences, tested: Option<&BTreeSet<String>>) -> io::Result<Pages>;

    /// Returns the last matching records of a range.
    ///
    /// # Errors
    /// When the source cannot be read, or `continues` has returned `false`.
    fn tail(&self, filter: &Filter, range: Sequences, count: usize, continues: &dyn Fn() -> bool) -> io::Result<Tail>;
}

impl Holder for LogFiles {
    fn hash_of(&self, sequence: u64) -> io::Result<Option<RecordHash>> {
        Ok(self.intact_record(sequence)?.map(|head| head.hash))
    }

    fn search(&self, filter: &Filter, range: Sequences, tested: Option<&BTreeSet<String>>) -> io::Result<Pages> {
        let mut search = Search::within(self.clone(), filter.clone(), range, None)?;
        if let Some(tested) = tested {
            search = search.with_groups(tested.clone());
        }
        Ok(Box::new(move || search.page(PAGE)))
    }

    fn tail(&self, filter: &Filter, range: Sequences, count: usize, continues: &dyn Fn() -> bool) -> io::Result<Tail> {
        tail_while(self, filter, Some(range), count, continues)
    }
}

impl Extent {
    /// Describes files with their notes and the log's declared breaks. Of the days before `from` it has only the last
    /// segments and the last note, which show that nothing later is missing.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn of(
        files: &LogFiles,
        notes: &[SignedArchiveNote],
        breaks: &[DeclaredBreak],
        from: Option<Timestamp>,
    ) -> io::Result<Self> {
        let first_day = from.map(Day::of);
        let earlier = files.segments().partition_point(|segment| Some(segment.day) < first_day);
        // The last segment may be empty.
        let (runs, has_damage) = files.runs(files.segments().get(earlier.saturating_sub(2)..).unwrap_or_default())?;

        let mut removed = Vec::new();
        for note in notes.iter().map(|signed| &signed.note) {
            removed.extend(note.days.iter().map(|day| Removed {
                before: day.before(),
                last: day.last,
                day: day.day,
                time: note.time,
                archive: note.archive().to_owned(),
            }));
        }
        removed.sort_by_key(|removed| (removed.day, removed.last.sequence));
        removed.drain(..removed.partition_point(|removed| Some(removed.day) < first_day).saturating_sub(1));

        let losses = breaks.iter().map(|it| LostEnd { time: it.time, sequence: it.lost.sequence }).collect();
        Ok(Self { runs, removed, stored: None, losses, has_damage })
    }

    /// Returns the last record that the source has or knows of; zero if there is none.
    pub(super) fn end(&self) -> u64 {
        self.heads().map(|head| head.sequence).max().unwrap_or_default()
    }

    /// Returns the time of its last record, or else the latest time that this record can have.
    pub(super) fn end_time(&self) -> Timestamp {
        let end = self.end();
        let of_run = self.runs.iter().find(|run| run.last.sequence == end).map(|run| run.last_time);
        let of_note = self.removed.iter().find(|it| it.last.sequence == end).map(Removed::latest);
        of_run.or(of_note).or(self.stored.map(|(_, day)| day.end())).unwrap_or_default()
    }

    /// Returns the records whose hashes the extent itself has.
    pub(super) fn heads(&self) -> impl Iterator<Item = Head> {
        let of_runs = self.runs.iter().flat_map(|run| [run.before, run.last]);
        let of_notes = self.removed.iter().flat_map(|removed| [removed.before, removed.last]);
        // The head before the first record is the same in all logs of a Region.
        of_runs.chain(of_notes).chain(self.stored.map(|(head, _)| head)).filter(|head| head.sequence > 0)
    }
}

impl Removed {
    /// Returns the earliest time that the records can have; `None` if a clock that was ahead has named their files.
    pub(super) fn earliest(&self) -> Option<Timestamp> {
        Some(self.day.start()).filter(|start| *start <= self.time)
    }

    /// Returns the latest time that they can have.
    pub(super) fn latest(&self) -> Timestamp {
        self.day.end().min(self.time)
    }
}

impl Source {
    /// Returns the hash of a record, from the extent if that has it.
    pub(super) fn hash_of(&self, sequence: u64) -> io::Result<Option<RecordHash>> {
        match self.extent.heads().find(|head| head.sequence == sequence) {
            Some(head) => Ok(Some(head.hash)),
            None => self.holder.hash_of(sequence),
        }
    }
}
