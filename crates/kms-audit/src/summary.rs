//! The summary of a closed segment: what each of its blocks contains, so that a search skips most blocks, and its calls in
//! groups, so that a forecast reads few records.
//!
//! A summary follows from the records alone. It is a file of its own, which can be deleted and is then built again.
//! Readers ignore one that is damaged, or of another version or length, and read the records.
//!
//! ```text
//! header   "MASUMM02" (8)   length of the segment, earliest time, latest time, place of the calls (8 each)   check (8)
//! blocks   a Zstandard frame; for each block: earliest time, latest time, length of its filter (8 each), the filter
//! calls    a Zstandard frame (`calls.rs`), unless the calls differ too much
//! ```
//!
//! Numbers are little-endian, and times are milliseconds. Any change of the terms or of a call's members needs a new
//! version, because verification builds each summary again and compares.
//!
//! Archives and mirrors keep summaries of version 01. Searches use their blocks, and verification checks them. Their groups
//! do not distinguish calls such as `CreateGrant` and `ListAliases`, so a forecast reads those segments record by record.

mod bloom;
mod building;
mod calls;
mod terms;

pub(crate) use building::{Fingerprint, Summariser, SummaryFile, WrittenSummary};
pub use calls::CallGroup;
pub(crate) use calls::Calls;
pub(crate) use terms::{Question, Term};

use crate::log_files::{BLOCK, LogFiles, Segment};
use crate::volume::FileFrom;
use crate::{RECORD_BYTES_MAX, VolumeFile};
use kms_types::Timestamp;
use sha2::{Digest as _, Sha256};
use std::io::{self, Read};
use std::sync::Arc;

const TAG_WITHOUT_VERSION: &[u8] = b"MASUMM";
const HEADER_BYTES: usize = 48;
/// A filter is shorter than the lines of its block.
const FILTER_BYTES_MAX: u64 = BLOCK + RECORD_BYTES_MAX as u64;
/// A decoder takes at most 2 to this power of bytes. The encoder needs less.
const WINDOW_LOG_MAX: u32 = 22;

/// The versions of summaries that readers use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Version {
    First,
    #[default]
    Present,
}

impl Version {
    /// Returns the first bytes of a summary.
    const fn tag(self) -> [u8; 8] {
        match self {
            Self::First => *b"MASUMM01",
            Self::Present => *b"MASUMM02",
        }
    }

    fn of(tag: [u8; 8]) -> Option<Self> {
        [Self::First, Self::Present].into_iter().find(|version| version.tag() == tag)
    }
}

/// The earliest and the latest time of some records, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Times {
    earliest: u64,
    latest: u64,
}

impl Times {
    /// The times of no record.
    const NONE: Self = Self { earliest: u64::MAX, latest: 0 };
    /// The times of a line that cannot be read.
    const ANY: Self = Self { earliest: 0, latest: u64::MAX };

    const fn of(time: Timestamp) -> Self {
        Self { earliest: time.millis(), latest: time.millis() }
    }

    fn include(&mut self, other: Self) {
        self.earliest = self.earliest.min(other.earliest);
        self.latest = self.latest.max(other.latest);
    }

    /// Returns whether one of the records can be in the question's period.
    fn meet(self, question: &Question) -> bool {
        self.earliest <= self.latest
            && question.from.is_none_or(|from| self.latest >= from.millis())
            && question.to.is_none_or(|to| self.earliest < to.millis())
    }

    /// Returns whether all of the records are in the question's period.
    fn are_within(self, question: &Question) -> bool {
        question.from.is_none_or(|from| self.earliest >= from.millis())
            && question.to.is_none_or(|to| self.latest < to.millis())
    }
}

/// The start of a summary's file.
#[derive(Clone, Copy, Debug)]
struct Header {
    version: Version,
    segment_length: u64,
    times: Times,
    /// Offset of the calls in the file; zero if there are none.
    calls_at: u64,
}

impl Header {
    fn to_bytes(self) -> Vec<u8> {
        let numbers = [self.segment_length, self.times.earliest, self.times.latest, self.calls_at];
        let mut bytes = [self.version.tag().as_slice(), numbers.map(u64::to_le_bytes).as_flattened()].concat();
        let check = Sha256::digest(&bytes);
        bytes.extend(check.iter().take(8));
        bytes
    }

    /// Reads the header of a file; `None` if it is damaged or of another version.
    fn read(file: &dyn VolumeFile) -> io::Result<Option<Self>> {
        let mut bytes = [0; HEADER_BYTES];
        file.read_at(&mut bytes, 0)?;
        let &[tag, length, earliest, latest, calls_at, _] = bytes.as_chunks::<8>().0 else { return Ok(None) };
        let Some(version) = Version::of(tag) else { return Ok(None) };
        let [segment_length, earliest, latest, calls_at] = [length, earliest, latest, calls_at].map(u64::from_le_bytes);

        let header = Self { version, segment_length, times: Times { earliest, latest }, calls_at };
        Ok((header.to_bytes() == bytes).then_some(header))
    }
}

/// The summary that a segment has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    Fingerprint(Version, [u8; 32]),
    Damaged,
}

impl Stored {
    /// Returns the version in which verification builds the summary again.
    pub(crate) const fn version(self) -> Version {
        match self {
            Self::Fingerprint(version, _) => version,
            Self::Damaged => Version::Present,
        }
    }
}

/// A summary that readers can use.
#[derive(Debug)]
pub(crate) struct Summary {
    file: Arc<dyn VolumeFile>,
    header: Header,
}

impl Summary {
    /// Opens the summary of a segment with this length; `None` if there is no such summary.
    ///
    /// # Errors
    /// When its file cannot be read.
    pub(crate) fn open(files: &LogFiles, segment: Segment, segment_length: u64) -> io::Result<Option<Self>> {
        let Some(file) = files.open_summary(segment)? else { return Ok(None) };
        let header = Header::read(&*file)?.filter(|header| header.segment_length == segment_length);
        Ok(header.map(|header| Self { file: file.into(), header }))
    }

    /// Returns what verification compares for a segment with this length; `None` if it has no summary of a known version.
    ///
    /// # Errors
    /// When its file cannot be read.
    pub(crate) fn stored(files: &LogFiles, segment: Segment, segment_length: u64) -> io::Result<Option<Stored>> {
        let Some(file) = files.open_summary(segment)? else { return Ok(None) };
        let mut tag = [0; 8];
        file.read_at(&mut tag, 0)?;
        if Version::of(tag).is_none() && tag.starts_with(TAG_WITHOUT_VERSION) {
            return Ok(None);
        }

        let header = Header::read(&*file)?.filter(|header| header.segment_length == segment_length);
        let Some(header) = header else { return Ok(Some(Stored::Damaged)) };
        let fingerprint = Self { file: file.into(), header }.fingerprint()?;
        Ok(Some(fingerprint.map_or(Stored::Damaged, |fingerprint| Stored::Fingerprint(header.version, fingerprint))))
    }

    /// Returns whether the summary has the version that is written today.
    pub(crate) fn is_present_version(&self) -> bool {
        self.header.version == Version::Present
    }

    /// Returns the blocks that can have a record for the question; `None` if the summary is damaged.
    ///
    /// # Errors
    /// When its file cannot be read.
    pub(crate) fn blocks(&self, question: &Question) -> io::Result<Option<Vec<u64>>> {
        if !self.header.times.meet(question) {
            return Ok(Some(Vec::new()));
        }

        self.read_frame(HEADER_BYTES as u64, |frame| {
            let mut blocks = Vec::new();
            let mut filter = Vec::new();
            for block in 0..self.header.segment_length.div_ceil(BLOCK) {
                let times = Times { earliest: read_number(frame)?, latest: read_number(frame)? };
                let filter_length = read_number(frame)?.min(FILTER_BYTES_MAX);
                filter.resize(usize::try_from(filter_length).map_err(io::Error::other)?, 0);
                frame.read_exact(&mut filter)?;

                if times.meet(question) && question.may_match(|term| bloom::may_contain(&filter, term)) {
                    blocks.push(block);
                }
            }
            Ok(blocks)
        })
    }

    /// Returns the calls of the segment, if it has them in groups and is completely within the question's period.
    ///
    /// # Errors
    /// When its file cannot be read.
    pub(crate) fn calls_within(&self, question: &Question) -> io::Result<Option<Calls>> {
        if self.header.calls_at == 0 || !self.is_present_version() || !self.header.times.are_within(question) {
            return Ok(None);
        }
        self.read_frame(self.header.calls_at, Calls::read)
    }

    /// Returns the fingerprint of everything that readers take from the summary; `None` if it is damaged.
    fn fingerprint(&self) -> io::Result<Option<[u8; 32]>> {
        let Header { segment_length, times, calls_at, .. } = self.header;
        let mut fingerprint = Fingerprint::default();

        let bytes_max = (segment_length.div_ceil(BLOCK) + 1).saturating_mul(FILTER_BYTES_MAX);
        let copy = |frame: &mut dyn Read| io::copy(&mut frame.take(bytes_max), &mut fingerprint);
        if self.read_frame(HEADER_BYTES as u64, copy)?.is_none() {
            return Ok(None);
        }

        let mut calls = None;
        if calls_at > 0 {
            let Some(read) = self.read_frame(calls_at, Calls::read)? else { return Ok(None) };
            calls = Some(read);
        }
        fingerprint.finish(times, calls.as_ref()).map(Some)
    }

    /// Passes the content of the frame at a place to `read`, which must read all of it. Returns `None` if it is damaged.
    fn read_frame<T>(&self, place: u64, read: impl FnOnce(&mut dyn Read) -> io::Result<T>) -> io::Result<Option<T>> {
        let mut source = Watched { file: FileFrom { file: Arc::clone(&self.file), place }, failure: None };
        let mut frame = zstd::Decoder::new(&mut source)?.single_frame();
        frame.window_log_max(WINDOW_LOG_MAX)?;

        // The decoder compares the checksum at the end of the frame.
        let value = read(&mut frame).ok().filter(|_| frame.read(&mut [0]).is_ok_and(|more| more == 0));
        drop(frame);
        source.failure.map_or(Ok(value), Err)
    }
}

/// Keeps the error of a file, so that a failing disk is not mistaken for damaged content.
struct Watched {
    file: FileFrom,
    failure: Option<io::Error>,
}

impl Read for Watched {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read(buffer).map_err(|error| {
            self.failure = Some(error);
            io::ErrorKind::Other.into()
        })
    }
}

fn read_number(from: &mut dyn Read) -> io::Result<u64> {
    let mut bytes = [0; 8];
    from.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}
