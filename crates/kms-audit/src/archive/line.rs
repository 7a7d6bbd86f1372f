//! A note as one line of JSON. Version 2 adds ranges of segments, expiry, and the notes of mirrors.

use super::{ArchiveNote, ArchivedDay, ArchivedSegments, PLACE_BYTES_MAX, SignedArchiveNote};
use crate::json::JsonLine;
use crate::signing::{read_signature, write_signature};
use crate::{Day, Head, LogName, RecordHash, Signature};
use kms_types::{ClusterId, RegionName, Timestamp};
use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Line {
    #[serde(rename = "version")]
    _version: IgnoredAny,
    cluster: String,
    region: String,
    mirror_signer: Option<String>,
    time_millis: u64,
    place: String,
    days: Vec<DayLine>,
    key: Option<String>,
    signature: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct DayLine {
    day: String,
    first_offset: Option<u64>,
    last_offset: Option<u64>,
    #[serde(rename = "pieces")]
    segments: Option<u64>,
    first: u64,
    previous: String,
    last: u64,
    hash: String,
    changes_to: u64,
    findings: u64,
}

impl ArchiveNote {
    /// Returns the line of the note without a signature, as a mirror sends it to a Region.
    #[must_use]
    pub fn to_line(&self) -> String {
        write(self, None)
    }

    /// Reads a line; `None` if [`ArchiveNote::to_line`] did not write it.
    #[must_use]
    pub fn parse_line(line: &str) -> Option<Self> {
        let (note, signature) = read(line)?;
        signature.is_none().then_some(note)
    }
}

impl SignedArchiveNote {
    /// Returns the line, without its end.
    #[must_use]
    pub fn to_line(&self) -> String {
        write(&self.note, Some(&self.signature))
    }

    /// Reads a line; `None` if [`SignedArchiveNote::to_line`] did not write it. The signature is not checked.
    #[must_use]
    pub fn parse_line(line: &str) -> Option<Self> {
        let (note, signature) = read(line)?;
        Some(Self { note, signature: signature? })
    }
}

fn write(note: &ArchiveNote, signature: Option<&Signature>) -> String {
    let is_first_version = note.fits_first_version();
    let mut line = JsonLine::open_line();
    line.number("version", if is_first_version { 1 } else { 2 });
    line.word("cluster", note.log.cluster().as_str());
    line.word("region", note.log.region().as_str());
    if let Some(signer) = &note.mirror_signer {
        line.word("mirrorSigner", signer.as_str());
    }
    line.number("timeMillis", note.time.millis());
    // An escaped character takes at most six bytes, so the place is never truncated.
    line.text("place", &note.place, 6 * PLACE_BYTES_MAX);

    line.open_list("days");
    for day in &note.days {
        line.open_item();
        line.word("day", &day.day.to_string());
        if !is_first_version {
            line.number("firstOffset", day.segments.first);
            line.number("lastOffset", day.segments.last);
            line.number("pieces", day.segments.count);
        }
        line.number("first", day.first);
        line.hex("previous", day.previous.as_bytes());
        line.number("last", day.last.sequence);
        line.hex("hash", day.last.hash.as_bytes());
        line.number("changesTo", day.changes_to);
        line.number("findings", day.findings);
        line.close();
    }
    line.close_list();

    if let Some(signature) = signature {
        write_signature(&mut line, signature);
    }
    line.close();
    line.into_text()
}

fn read(line: &str) -> Option<(ArchiveNote, Option<Signature>)> {
    let read: Line = serde_json::from_str(line).ok()?;
    let note = ArchiveNote {
        log: LogName::new(ClusterId::parse(&read.cluster).ok()?, RegionName::parse(&read.region).ok()?),
        time: Timestamp::from_millis(read.time_millis),
        place: read.place,
        days: read.days.iter().map(read_day).collect::<Option<_>>()?,
        mirror_signer: read.mirror_signer.as_deref().map(RegionName::parse).transpose().ok()?,
    };
    let signature = match read.key.zip(read.signature) {
        Some((key, signature)) => Some(read_signature(&key, &signature)?),
        None => None,
    };

    // Each note has exactly one form.
    (write(&note, signature.as_ref()) == line).then_some((note, signature))
}

fn read_day(day: &DayLine) -> Option<ArchivedDay> {
    let segments = match day.segments {
        Some(count) => ArchivedSegments { first: day.first_offset?, last: day.last_offset?, count },
        None => ArchivedSegments::FIRST,
    };
    Some(ArchivedDay {
        day: Day::parse(&day.day)?,
        segments,
        first: day.first,
        previous: RecordHash::parse(&day.previous)?,
        last: Head { sequence: day.last, hash: RecordHash::parse(&day.hash)? },
        changes_to: day.changes_to,
        findings: day.findings,
    })
}
