//! The files of one log: its segments in the order of the chain. A closed segment may be compressed; readers see the same
//! lines at the same offsets.

use crate::archive::{Keeper, NotesFile};
use crate::{ArchivedDay, Cursor, Day, Event, Filter, LogName, Search, SignedArchiveNote, Volume, VolumeFile};
pub(crate) use archives::{ArchiveFolder, Archives};
use content::{Codec, Content};
pub use damaged::DamagedDays;
use kms_types::Timestamp;
pub(crate) use lines::{BLOCK, Line, LineKind, Lines, block_of};
pub use marks::Run;
pub(crate) use marks::{Mark, is_of_segment};
pub use names::{Segment, is_verified_file, reserve_file};
pub(crate) use names::{compressed_file, head_file, journal_file, plain_file, summary_file};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

mod archives;
mod blocks;
pub(crate) mod content;
mod damaged;
pub(crate) mod journal;
mod legacy_gzip;
mod lines;
mod lookup;
mod marks;
pub(crate) mod names;
pub(crate) mod zstandard;

/// Files of one log, oldest first.
#[derive(Clone, Debug)]
pub struct LogFiles {
    volume: Arc<dyn Volume>,
    /// The folders of the segments that are not in the log's own directory.
    archived: BTreeMap<Segment, Arc<ArchiveFolder>>,
    /// Where a segment is looked for if it has moved since the files were listed.
    archives: Archives,
    log: LogName,
    keeper: Keeper,
    segments: Vec<Segment>,
    /// Segments of the log's own directory that have a plain file.
    plain: BTreeSet<Segment>,
    /// Segments of that directory that have a summary.
    summarised: BTreeSet<Segment>,
    /// Segments of that directory that have several files, as after `unzstd`.
    doubled: BTreeSet<Segment>,
    damaged: DamagedDays,
}

impl LogFiles {
    /// Lists the files of a log in a volume.
    ///
    /// # Errors
    /// If the volume cannot be listed.
    pub fn of(volume: Arc<dyn Volume>, log: LogName) -> io::Result<Self> {
        let mut segments = BTreeSet::new();
        let mut plain = BTreeSet::new();
        let mut summarised = BTreeSet::new();
        let mut doubled = BTreeSet::new();
        for name in volume.names()? {
            let Some((segment, kind)) = names::parse(log.region(), &name) else { continue };
            if kind == names::Kind::Summary {
                summarised.insert(segment);
                continue;
            }
            if !segments.insert(segment) {
                doubled.insert(segment);
            }
            if kind == names::Kind::Plain {
                plain.insert(segment);
            }
        }

        Ok(Self {
            volume,
            archived: BTreeMap::new(),
            archives: Archives::default(),
            log,
            keeper: Keeper::Region,
            segments: segments.into_iter().collect(),
            plain,
            summarised,
            doubled,
            damaged: DamagedDays::default(),
        })
    }

    /// Says whose files these are. A mirror has notes of its own.
    pub(crate) fn kept_by(self, keeper: Keeper) -> Self {
        Self { keeper, ..self }
    }

    /// Reads the notes of the segments that were archived or have expired, oldest first. Damaged ones are left out, and
    /// signatures are not checked.
    ///
    /// # Errors
    /// When their file cannot be read, or is too long.
    pub fn notes(&self) -> io::Result<Vec<SignedArchiveNote>> {
        Ok(NotesFile::read(&*self.volume, self.log.region(), self.keeper)?.notes)
    }

    /// Returns the time of the oldest record, if earlier ones were archived or have expired and a search from `from` on would
    /// have found some of them.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn removed_before(&self, from: Option<Timestamp>) -> io::Result<Option<Timestamp>> {
        let notes = self.notes()?;
        let Some(removed) = notes.iter().flat_map(|signed| &signed.note.days).min_by_key(|day| day.first) else {
            return Ok(None);
        };

        let oldest = Search::new(self.clone(), Filter::default()).next().transpose()?.map(|found| found.event);
        let lacks_records = |oldest: &Event| removed.first < oldest.head.sequence && from < Some(oldest.time);
        Ok(oldest.filter(lacks_records).map(|oldest| oldest.time))
    }

    /// Returns whether every segment that a note describes is among the files.
    #[must_use]
    pub fn has_all_of(&self, archived: &ArchivedDay) -> bool {
        length(self.segments_of(archived).len()) == archived.segments.count
    }

    /// Returns the segments among the files that a note describes.
    pub(crate) fn segments_of(&self, archived: &ArchivedDay) -> &[Segment] {
        let from = self.segments.partition_point(|segment| *segment < archived.first_segment());
        let to = self.segments.partition_point(|segment| *segment <= archived.last_segment());
        self.segments.get(from..to).unwrap_or_default()
    }

    /// Keeps the files from a day on. A record is never in the file of a day before its own.
    #[must_use]
    pub fn starting(self, first: Day) -> Self {
        self.only(|segment| segment.day >= first)
    }

    /// Keeps the files up to a day.
    #[must_use]
    pub fn ending(self, last: Day) -> Self {
        self.only(|segment| segment.day <= last)
    }

    /// Keeps the segments for which `is_kept` returns `true`.
    #[must_use]
    pub fn only(mut self, is_kept: impl Fn(Segment) -> bool) -> Self {
        self.segments.retain(|segment| is_kept(*segment));
        self
    }

    /// Returns the log.
    #[must_use]
    pub const fn log(&self) -> &LogName {
        &self.log
    }

    /// Returns the segments that have a file, oldest first.
    #[must_use]
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// Returns the days that have a file, oldest first.
    #[must_use]
    pub fn days(&self) -> Vec<Day> {
        let mut days: Vec<Day> = self.segments.iter().map(|segment| segment.day).collect();
        days.dedup();
        days
    }

    /// Returns the segment that contains a position, or ends before it; `None` if its day has no such segment.
    pub(crate) fn segment_at(&self, position: Cursor) -> Option<Segment> {
        self.segments_from(position).first().copied().filter(|segment| segment.begin() <= position)
    }

    /// Returns the segments that can have lines at or after a position.
    pub(crate) fn segments_from(&self, position: Cursor) -> &[Segment] {
        let later = self.segments.partition_point(|segment| segment.begin() <= position);
        let is_within = |index: &usize| self.segments.get(*index).is_some_and(|segment| segment.day == position.day);
        let first = later.checked_sub(1).filter(is_within).unwrap_or(later);
        self.segments.get(first..).unwrap_or_default()
    }

    /// Returns the name of the plain file of a segment, or of a day's first segment.
    #[must_use]
    pub fn name(&self, segment: impl Into<Segment>) -> String {
        plain_file(self.log.region(), segment.into())
    }

    /// Returns the log's own directory.
    pub(crate) fn volume(&self) -> &dyn Volume {
        &*self.volume
    }

    /// Returns who keeps the files.
    pub(crate) const fn keeper(&self) -> Keeper {
        self.keeper
    }

    /// Returns whether a segment had a plain file when the files were listed.
    pub(crate) fn is_plain(&self, segment: Segment) -> bool {
        self.plain.contains(&segment)
    }

    /// Returns whether a segment had a summary when the files were listed.
    pub(crate) fn has_summary(&self, segment: Segment) -> bool {
        self.summarised.contains(&segment)
    }

    /// Returns the listing of the folder that has a segment, if the segment has several files there.
    pub(crate) fn folder_with_several_files(&self, segment: Segment) -> Option<&Self> {
        let folder = self.archived.get(&segment).map_or(self, |folder| &folder.files);
        folder.doubled.contains(&segment).then_some(folder)
    }

    /// Returns the segments that have a summary and no other file.
    pub(crate) fn summaries_without_segment(&self) -> impl Iterator<Item = Segment> {
        self.summarised.iter().copied().filter(|segment| self.segments.binary_search(segment).is_err())
    }

    /// Checks that this user may open every segment. Whoever reads a segment finds out whether it is missing or damaged.
    ///
    /// # Errors
    /// If a file cannot be opened.
    pub fn check_access(&self) -> io::Result<()> {
        for &segment in &self.segments {
            if let Err(error) = self.open(segment)
                && !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Opens a segment. Its file may have been compressed since the segments were listed, or moved to a known archive.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if it has been removed, and errors of reading.
    pub(crate) fn open(&self, segment: Segment) -> io::Result<Content> {
        let mut content = self.open_in(self.volume_of(segment), segment)?;
        if content.is_none()
            && let Some(folder) = self.moved_to(segment)?
        {
            content = self.open_in(&*folder, segment)?;
        }

        let removed =
            || io::Error::new(io::ErrorKind::NotFound, format!("{} was moved or removed", self.name(segment)));
        Ok(content.ok_or_else(removed)?.starting_at(segment.start))
    }

    fn open_in(&self, volume: &dyn Volume, segment: Segment) -> io::Result<Option<Content>> {
        if let Some(file) = unless_missing(volume.open(&self.name(segment)))? {
            return Ok(Some(Content::plain(file)));
        }
        for codec in Codec::ALL {
            let name = compressed_file(self.log.region(), segment, codec);
            if let Some(content) = unless_missing(Content::compressed(volume, &name, codec))? {
                return Ok(Some(content));
            }
        }
        Ok(None)
    }

    /// Opens the file with the summary of a segment; `None` if it has none.
    pub(crate) fn open_summary(&self, segment: Segment) -> io::Result<Option<Box<dyn VolumeFile>>> {
        unless_missing(self.volume_of(segment).open(&summary_file(self.log.region(), segment)))
    }

    /// Returns how many segments may be read together with this one.
    pub(crate) fn parallel_reads(&self, segment: Segment) -> usize {
        self.volume_of(segment).parallel_reads()
    }

    fn volume_of(&self, segment: Segment) -> &dyn Volume {
        self.archived.get(&segment).map_or(&*self.volume, |folder| folder.files.volume())
    }

    /// Reads the lines of one segment from an offset in its day on, or from its start.
    pub(crate) fn lines(&self, segment: Segment, offset: u64) -> io::Result<Lines> {
        Ok(Lines::new(self.open(segment)?, offset))
    }

    /// Returns the bytes that a segment and its summary take in the log's own directory.
    pub(crate) fn stored_bytes(&self, segment: Segment) -> io::Result<u64> {
        let mut bytes = 0;
        for name in names::all_files(self.log.region(), segment) {
            if let Some(file) = unless_missing(self.volume.open(&name))? {
                bytes += file.length()?;
            }
        }
        Ok(bytes)
    }
}

/// Returns `None` for a file that does not exist. An old segment can be removed at any time, also after it was listed.
pub(crate) fn unless_missing<T>(opened: io::Result<T>) -> io::Result<Option<T>> {
    match opened {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

pub(crate) fn length(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryVolume;
    use kms_types::{ClusterId, RegionName};

    fn log() -> LogName {
        LogName::new(ClusterId::parse("dev-1").unwrap(), RegionName::parse("eu-west-1").unwrap())
    }

    #[test]
    fn files_of_other_logs_and_other_things_are_not_listed() {
        let volume = MemoryVolume::new();
        let ours = [
            "audit-eu-west-1-2026-11-21.jsonl.gz",
            "audit-eu-west-1-2026-11-22.jsonl",
            "audit-eu-west-1-2026-11-22.jsonl.gz",
            "audit-eu-west-1-2026-11-23.jsonl.zst",
            "audit-eu-west-1-2026-11-23.offset-000000000000900.jsonl",
        ];
        let others = [
            "audit-eu-west-1-2026-13-01.jsonl",
            "audit-eu-west-12026-11-22.jsonl",
            "audit-eu-west-12-2026-11-22.jsonl",
            "audit-us-east-1-2026-11-22.jsonl",
            "audit-eu-west-1.head",
            "audit-eu-west-1-2026-11-20.jsonl.gz.part",
            "audit-eu-west-1-2026-11-20.summary",
            "audit-eu-west-1-2026-11-20.offset-900.jsonl",
            "audit-eu-west-1-2026-11-20.offset-000000000000000.jsonl",
        ];
        assert!(ours.is_sorted(), "a shell lists the segments in the order of the chain");
        ours.iter().chain(&others).for_each(|name| volume.put(name, b""));

        let files = LogFiles::of(Arc::new(volume), log()).unwrap();
        let [first, second, third] = ["2026-11-21", "2026-11-22", "2026-11-23"].map(|day| Day::parse(day).unwrap());
        let segments = [first.into(), second.into(), third.into(), Segment { day: third, start: 900 }];
        assert_eq!(files.segments(), segments);
        assert_eq!(files.days(), [first, second, third]);
        assert_eq!(segments.map(|segment| files.is_plain(segment)), [false, true, false, true]);
        assert_eq!(files.segment_at(Cursor { day: third, offset: 899 }), Some(segments[2]));
        assert_eq!(files.segment_at(Cursor { day: third, offset: 900 }), Some(segments[3]));
        assert_eq!(files.clone().starting(third).days(), [third]);
        assert_eq!(files.ending(first).days(), [first]);
    }
}
