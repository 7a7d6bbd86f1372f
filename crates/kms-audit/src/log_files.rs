//! The files of one log: their names, their order, and their lines in order. The file of a closed day may be
//! compressed; readers see the same lines at the same offsets.

use crate::record::RECORD_BYTES_MAX;
use crate::{Day, LogName, SignedArchiveNote, Volume};
use content::Content;
pub use damaged::DamagedDays;
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

pub(crate) mod content;
mod damaged;
pub(crate) mod gzip;
pub(crate) mod journal;
mod lookup;

/// Bytes that are read at once.
const CHUNK: usize = 256 * 1024;

const PREFIX: &str = "audit-";
const SUFFIX: &str = ".jsonl";
/// Added to the name of a day's file when it is compressed.
const COMPRESSED_SUFFIX: &str = ".gz";

/// Returns the name of the file of a day.
pub(crate) fn day_file(region: &RegionName, day: Day) -> String {
    format!("{PREFIX}{region}-{day}{SUFFIX}")
}

/// Returns the name of the compressed file of a day.
pub(crate) fn compressed_file(region: &RegionName, day: Day) -> String {
    day_file(region, day) + COMPRESSED_SUFFIX
}

/// Returns the name of the file that stores the head and that the writer locks.
pub(crate) fn head_file(region: &RegionName) -> String {
    format!("{PREFIX}{region}.head")
}

/// Returns the name of the file that reserves space for operators.
pub(crate) fn reserve_file(region: &RegionName) -> String {
    format!("{PREFIX}{region}.reserve")
}

/// Returns the name of the file with a second copy of the newest records.
pub(crate) fn journal_file(region: &RegionName) -> String {
    format!("{PREFIX}{region}.journal")
}

/// Returns the day in the name of a plain file.
fn day_of(region: &RegionName, name: &str) -> Option<Day> {
    let rest = name.strip_prefix(PREFIX)?.strip_prefix(region.as_str())?.strip_prefix('-')?;
    Day::parse(rest.strip_suffix(SUFFIX)?)
}

/// Returns the name of the file with the notes of archived days.
pub(crate) fn notes_file(region: &RegionName) -> String {
    format!("{PREFIX}{region}.archived")
}

/// Returns whether verification reads a file with this name: a day of the Region's log, or its notes of archived days.
#[must_use]
pub fn is_verified_file(region: &RegionName, name: &str) -> bool {
    day_of(region, name.strip_suffix(COMPRESSED_SUFFIX).unwrap_or(name)).is_some() || name == notes_file(region)
}

/// Files of one log, oldest first.
#[derive(Clone, Debug)]
pub struct LogFiles {
    volume: Arc<dyn Volume>,
    /// Directories with archived days.
    archives: Vec<Arc<dyn Volume>>,
    log: LogName,
    days: Vec<Day>,
    /// Days that have a compressed file and no plain one.
    compressed: BTreeSet<Day>,
    damaged: DamagedDays,
}

impl LogFiles {
    /// Lists the files of a log in a volume.
    ///
    /// # Errors
    /// If the volume cannot be listed.
    pub fn of(volume: Arc<dyn Volume>, log: LogName) -> io::Result<Self> {
        let names = volume.names()?;
        let plain: BTreeSet<Day> = names.iter().filter_map(|name| day_of(log.region(), name)).collect();
        let compressed = names.iter().filter_map(|name| day_of(log.region(), name.strip_suffix(COMPRESSED_SUFFIX)?));
        let compressed: BTreeSet<Day> = compressed.filter(|day| !plain.contains(day)).collect();
        let days = plain.union(&compressed).copied().collect();
        Ok(Self { volume, archives: Vec::new(), log, days, compressed, damaged: DamagedDays::default() })
    }

    /// Adds the archived days of another directory, according to the notes beside the log. Ignores other days in that
    /// directory, which may belong to a former log.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn with_archive(mut self, archive: Arc<dyn Volume>, notes: &[SignedArchiveNote]) -> io::Result<Self> {
        let there = Self::of(Arc::clone(&archive), self.log.clone())?;
        let notes = notes.iter().map(|signed| &signed.note).filter(|note| note.log == self.log);
        let moved: BTreeSet<Day> = notes.flat_map(|note| &note.days).map(|archived| archived.day).collect();
        self.days.extend(there.days.into_iter().filter(|day| moved.contains(day)));
        self.days.sort_unstable();
        self.days.dedup();
        self.archives.push(archive);
        Ok(self)
    }

    /// Keeps the files from a day on. A record is never in the file of a day before its own.
    #[must_use]
    pub fn starting(mut self, first: Day) -> Self {
        self.days.retain(|day| *day >= first);
        self
    }

    /// Keeps the files up to a day.
    #[must_use]
    pub fn ending(mut self, last: Day) -> Self {
        self.days.retain(|day| *day <= last);
        self
    }

    /// Keeps the files before a day.
    pub(crate) fn before(mut self, next: Day) -> Self {
        self.days.retain(|day| *day < next);
        self
    }

    /// Returns the log.
    #[must_use]
    pub const fn log(&self) -> &LogName {
        &self.log
    }

    /// Returns the days that have a file, oldest first.
    #[must_use]
    pub fn days(&self) -> &[Day] {
        &self.days
    }

    /// Returns the name of the plain file of a day.
    #[must_use]
    pub fn name(&self, day: Day) -> String {
        day_file(self.log.region(), day)
    }

    /// Returns whether a day had only a compressed file when the files were listed.
    pub(crate) fn is_compressed(&self, day: Day) -> bool {
        self.compressed.contains(&day)
    }

    /// Opens a day. Its file may have been compressed since the days were listed, or moved to a known archive.
    pub(crate) fn open(&self, day: Day) -> io::Result<Content> {
        let (plain, compressed) = (self.name(day), compressed_file(self.log.region(), day));
        for volume in std::iter::once(&self.volume).chain(&self.archives) {
            let opened = match volume.open(&plain) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Content::compressed(&**volume, &compressed),
                other => other.map(Content::Plain),
            };
            match opened {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => return other,
            }
        }
        Err(io::Error::new(io::ErrorKind::NotFound, format!("{plain} was moved or removed")))
    }

    /// Reads the lines of one file from an offset on.
    pub(crate) fn lines(&self, day: Day, offset: u64) -> io::Result<Lines> {
        Ok(Lines::new(self.open(day)?, offset))
    }
}

/// Reads lines with bounded memory.
#[derive(Debug)]
pub(crate) struct Lines {
    content: Content,
    /// Offset in the file of the next byte to read.
    read_to: u64,
    buffer: Vec<u8>,
    /// Start of the unread part of the buffer.
    start: usize,
}

/// One line of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Line<'a> {
    /// Offset of its first byte.
    pub(crate) offset: u64,
    /// Offset after its end of line.
    pub(crate) end: u64,
    /// Its bytes without the end of line, truncated to the length of the longest record.
    pub(crate) bytes: &'a [u8],
    pub(crate) kind: LineKind,
}

/// Whether a line is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineKind {
    /// It has an end of line.
    Whole,
    /// The file ends before the line does.
    Unfinished,
    /// It is longer than any record.
    TooLong,
}

impl Lines {
    pub(crate) fn new(content: Content, offset: u64) -> Self {
        Self { content, read_to: offset, buffer: Vec::new(), start: 0 }
    }

    /// Returns the next line; `None` at the end of the file.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn next_line(&mut self) -> io::Result<Option<Line<'_>>> {
        let offset = self.read_to - length(self.buffer.len() - self.start);
        let mut searched = self.start;
        let (end, kind) = loop {
            let unsearched = self.buffer.get(searched..).unwrap_or_default();
            if let Some(at) = memchr::memchr(b'\n', unsearched) {
                break (searched + at, LineKind::Whole);
            }
            if self.buffer.len() - self.start >= RECORD_BYTES_MAX {
                return self.skip_long_line(offset).map(Some);
            }
            let read = self.fill()?;
            searched = self.buffer.len() - read;
            if read == 0 {
                break (searched, LineKind::Unfinished);
            }
        };
        if kind == LineKind::Unfinished && end == self.start {
            return Ok(None);
        }
        let start = self.start;
        self.start = (end + 1).min(self.buffer.len());
        // The longest record includes its end of line.
        let bounded = end.min(start + RECORD_BYTES_MAX - 1);
        let kind = if bounded < end { LineKind::TooLong } else { kind };
        let bytes = self.buffer.get(start..bounded).unwrap_or_default();
        let taken = length(self.start - start);
        Ok(Some(Line { offset, end: offset + taken, bytes, kind }))
    }

    /// Appends the next part of the file to the buffer. Returns its number of bytes.
    fn fill(&mut self) -> io::Result<usize> {
        self.buffer.drain(..self.start);
        self.start = 0;
        let filled = self.buffer.len();
        self.buffer.resize(filled + CHUNK, 0);
        let read = self.content.read_at(self.buffer.get_mut(filled..).unwrap_or_default(), self.read_to)?;
        self.buffer.truncate(filled + read);
        self.read_to += length(read);
        Ok(read)
    }

    /// Skips the rest of a line that is longer than any record.
    fn skip_long_line(&mut self, offset: u64) -> io::Result<Line<'_>> {
        let mut kept: Vec<u8> = self.buffer.drain(..).skip(self.start).take(RECORD_BYTES_MAX - 1).collect();
        self.start = 0;
        // The buffer has no end of line, so everything in it belongs to this line.
        let mut taken = self.read_to - offset;
        loop {
            let read = self.fill()?;
            if let Some(at) = memchr::memchr(b'\n', &self.buffer) {
                taken += length(at + 1);
                self.buffer.drain(..=at);
                break;
            }
            taken += length(read);
            self.buffer.clear();
            if read == 0 {
                break;
            }
        }
        // The kept start of the line goes before the bytes after it.
        self.start = kept.len();
        kept.append(&mut self.buffer);
        self.buffer = kept;
        let bytes = self.buffer.get(..self.start).unwrap_or_default();
        Ok(Line { offset, end: offset + taken, bytes, kind: LineKind::TooLong })
    }
}

fn length(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryVolume;
    use kms_types::ClusterId;
    use proptest::prelude::*;

    fn log() -> LogName {
        LogName::new(ClusterId::parse("dev-1").unwrap(), RegionName::parse("eu-west-1").unwrap())
    }

    fn read(content: &[u8]) -> Vec<(u64, u64, Vec<u8>, LineKind)> {
        let volume = MemoryVolume::new();
        volume.put("a", content);
        let mut lines = Lines::new(Content::Plain(volume.open("a").unwrap()), 0);
        let mut found = Vec::new();
        while let Some(line) = lines.next_line().unwrap() {
            found.push((line.offset, line.end, line.bytes.to_vec(), line.kind));
        }
        found
    }

    #[test]
    fn a_line_that_is_too_long_is_reported_and_skipped() {
        for extra in [0, 1, CHUNK, 3 * CHUNK] {
            let long = vec![b'x'; RECORD_BYTES_MAX + extra];
            let content = [b"a\n", long.as_slice(), b"\nb\n"].concat();
            let found = read(&content);
            assert_eq!(found.len(), 3, "{extra}");
            let end = length(long.len()) + 3;
            assert_eq!((found[1].0, found[1].1, found[1].3), (2, end, LineKind::TooLong), "{extra}");
            assert_eq!(found[2], (end, end + 2, b"b".to_vec(), LineKind::Whole), "{extra}");
            assert_eq!(read(&long)[0].3, LineKind::TooLong);
        }
    }

    #[test]
    fn files_of_other_logs_and_other_things_are_not_listed() {
        let volume = MemoryVolume::new();
        let ours = [
            "audit-eu-west-1-2026-11-23.jsonl",
            "audit-eu-west-1-2026-11-22.jsonl",
            "audit-eu-west-1-2026-11-22.jsonl.gz",
            "audit-eu-west-1-2026-11-21.jsonl.gz",
        ];
        let others = [
            "audit-eu-west-1-2026-13-01.jsonl",
            "audit-eu-west-12026-11-22.jsonl",
            "audit-eu-west-12-2026-11-22.jsonl",
            "audit-us-east-1-2026-11-22.jsonl",
            "audit-eu-west-1.head",
            "audit-eu-west-1-2026-11-20.jsonl.gz.part",
        ];
        ours.iter().chain(&others).for_each(|name| volume.put(name, b""));
        let files = LogFiles::of(Arc::new(volume), log()).unwrap();
        let [first, second, third] = ["2026-11-21", "2026-11-22", "2026-11-23"].map(|day| Day::parse(day).unwrap());
        assert_eq!(files.days(), [first, second, third]);
        assert_eq!([first, second, third].map(|day| files.is_compressed(day)), [true, false, false]);
        assert_eq!(files.clone().starting(third).days(), [third]);
        assert_eq!(files.ending(first).days(), [first]);
    }

    proptest! {
        #[test]
        fn lines_put_together_again_are_the_file(parts in prop::collection::vec("[a\n]{0,5}|b{0,9}", 0..40), big in 0..2_usize) {
            let mut content = parts.concat().into_bytes();
            content.extend(std::iter::repeat_n(b'c', big * RECORD_BYTES_MAX / 2));
            let mut again = Vec::new();
            for (offset, end, bytes, kind) in read(&content) {
                prop_assert_eq!(offset, length(again.len()));
                again.extend(bytes);
                if kind == LineKind::Whole {
                    again.push(b'\n');
                }
                prop_assert!(end == length(again.len()) || kind == LineKind::TooLong);
            }
            prop_assert_eq!(again, content);
        }
    }
}
