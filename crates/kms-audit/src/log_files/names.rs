//! The segments of a log, and the names of its files.

use super::content::Codec;
use crate::archive::Keeper;
use crate::{Cursor, Day};
use kms_types::RegionName;
use std::fmt;

const PREFIX: &str = "audit-";
const PLAIN_SUFFIX: &str = ".jsonl";
const SUMMARY_SUFFIX: &str = ".summary";
/// Precedes the offset in the name of a segment. It sorts after `.jsonl`, so a day's first segment is listed first.
const OFFSET: &str = ".offset-";

/// One file of a log: the records of a day from an offset on, up to the next segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    /// The day.
    pub day: Day,
    /// The length of the day's earlier segments, in bytes before compression.
    pub start: u64,
}

/// What a file has of its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Compressed,
    Summary,
}

impl Segment {
    /// Returns the position of its first byte.
    #[must_use]
    pub const fn begin(self) -> Cursor {
        Cursor { day: self.day, offset: self.start }
    }

    /// Returns the Region and the segment whose records or summary a file with this name has.
    #[must_use]
    pub fn of_file(name: &str) -> Option<(RegionName, Self)> {
        let (region_and_day, _) = name.strip_prefix(PREFIX)?.split_once('.')?;
        let region_length = region_and_day.len().checked_sub("-2026-11-28".len())?;
        let region = RegionName::parse(region_and_day.get(..region_length)?).ok()?;

        let (segment, _) = parse(&region, name)?;
        Some((region, segment))
    }

    fn parse(text: &str) -> Option<Self> {
        let Some((day, start)) = text.split_once(OFFSET) else {
            return Day::parse(text).map(Self::from);
        };
        let segment = Self { day: Day::parse(day)?, start: start.parse().ok()? };
        // Each segment has exactly one name.
        (segment.to_string() == text).then_some(segment)
    }
}

impl From<Day> for Segment {
    fn from(day: Day) -> Self {
        Self { day, start: 0 }
    }
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.start {
            0 => write!(f, "{}", self.day),
            start => write!(f, "{}{OFFSET}{start:015}", self.day),
        }
    }
}

/// Returns the segment of a Region's file; `None` for any other file.
pub(super) fn parse(region: &RegionName, name: &str) -> Option<(Segment, Kind)> {
    let rest = name.strip_prefix(PREFIX)?.strip_prefix(region.as_str())?.strip_prefix('-')?;
    if let Some(segment) = rest.strip_suffix(SUMMARY_SUFFIX) {
        return Some((Segment::parse(segment)?, Kind::Summary));
    }

    let (segment, suffix) = rest.split_once(PLAIN_SUFFIX)?;
    if suffix.is_empty() {
        return Some((Segment::parse(segment)?, Kind::Plain));
    }
    if Codec::ALL.iter().any(|codec| codec.suffix() == suffix) {
        return Some((Segment::parse(segment)?, Kind::Compressed));
    }
    None
}

/// Returns the Region whose segment, head or notes a file has; `None` for any other file.
pub(crate) fn region_of(name: &str) -> Option<RegionName> {
    if let Some((region, _)) = Segment::of_file(name) {
        return Some(region);
    }
    let (region, _) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let region = RegionName::parse(region).ok()?;
    let names = [head_file(&region), notes_file(&region, Keeper::Region), notes_file(&region, Keeper::Mirror)];
    names.iter().any(|known| known == name).then_some(region)
}

/// Returns the name of the plain file of a segment.
pub(crate) fn plain_file(region: &RegionName, segment: Segment) -> String {
    format!("{PREFIX}{region}-{segment}{PLAIN_SUFFIX}")
}

/// Returns the name of the compressed file of a segment.
pub(crate) fn compressed_file(region: &RegionName, segment: Segment, codec: Codec) -> String {
    plain_file(region, segment) + codec.suffix()
}

/// Returns the name of the file with the summary of a segment.
pub(crate) fn summary_file(region: &RegionName, segment: Segment) -> String {
    format!("{PREFIX}{region}-{segment}{SUMMARY_SUFFIX}")
}

/// Returns every name that a segment can have, in the order for removing them: no summary outlasts its records.
pub(crate) fn all_files(region: &RegionName, segment: Segment) -> Vec<String> {
    let mut names = vec![summary_file(region, segment), plain_file(region, segment)];
    names.extend(Codec::ALL.map(|codec| compressed_file(region, segment, codec)));
    names
}

/// Returns the name of the file that stores the head and that the writer locks.
pub(crate) fn head_file(region: &RegionName) -> String {
    format!("{PREFIX}{region}.head")
}

/// Returns the name of the file that reserves space for operators.
#[must_use]
pub fn reserve_file(region: &RegionName) -> String {
    format!("{PREFIX}{region}.reserve")
}

/// Returns the name of the file with a second copy of the newest records.
pub(crate) fn journal_file(region: &RegionName) -> String {
    format!("{PREFIX}{region}.journal")
}

/// Returns the name of the file with the notes of removed segments.
pub(crate) fn notes_file(region: &RegionName, keeper: Keeper) -> String {
    match keeper {
        Keeper::Region => format!("{PREFIX}{region}.archived"),
        Keeper::Mirror => format!("{PREFIX}{region}.removed"),
    }
}

/// Returns whether verification reads a file with this name: a segment of the Region's log, a summary, or its notes.
#[must_use]
pub fn is_verified_file(region: &RegionName, name: &str) -> bool {
    parse(region, name).is_some() || name == notes_file(region, Keeper::Region)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_contain_region_and_segment() {
        let day = Day::parse("2026-11-28").unwrap();
        for (rest, start) in
            [(".jsonl", 0), (".jsonl.gz", 0), (".offset-000000000000007.jsonl.zst", 7), (".summary", 0)]
        {
            let (region, segment) = Segment::of_file(&format!("audit-eu-west-1-2026-11-28{rest}")).unwrap();
            assert_eq!((region.as_str(), segment), ("eu-west-1", Segment { day, start }));
        }

        for other in ["audit-eu-west-1.head", "audit--2026-11-28.jsonl", "audit-eu-west-1-2026-13-28.jsonl", "x.jsonl"]
        {
            assert_eq!(Segment::of_file(other), None, "{other}");
        }
    }
}
