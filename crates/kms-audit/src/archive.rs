//! Segments that were archived or have expired, and the signed notes that describe them. A Region signs each note, so that
//! the rest of the log can be verified without those files. A missing segment without a note is a finding.

use crate::chain::push_short;
use crate::{Day, Head, LogName, RecordHash, Segment, Signature, Signer, SignerError, Verifier};
use kms_types::{RegionName, Timestamp};

mod copying;
pub(crate) mod layout;
mod line;
mod mounts;
mod moving;
mod notes_file;
mod retention;
mod target;

pub(crate) use copying::have_same_records;
pub use mounts::remember_mounts;
pub use moving::{ArchiveError, Destination, Moved};
pub(crate) use moving::{Move, Remover};
pub use notes_file::archive_notes;
pub(crate) use notes_file::{NotesFile, keep_space_for_notes, read_notes};
pub use retention::Retention;
pub use target::ArchivePlace;

/// The labels of a note's signature. The first version describes whole days that a Region has archived.
const LABEL_V1: &[u8] = b"meridian audit archive v1\0";
const LABEL_V2: &[u8] = b"meridian audit archive v2\0";
/// Longest place, in bytes.
pub(crate) const PLACE_BYTES_MAX: usize = 4096;

/// Who keeps the files of a log. A note of one does not apply to the files of the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keeper {
    Region,
    Mirror,
}

/// Consecutive segments of one day that were removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchivedDay {
    /// The day of the files.
    pub day: Day,
    /// Which of its segments.
    pub segments: ArchivedSegments,
    /// Sequence of their first record.
    pub first: u64,
    /// The hash before their first record.
    pub previous: RecordHash,
    /// Their last record.
    pub last: Head,
    /// The last change of the control log whose record is in these segments or in earlier ones of the note, by its index;
    /// zero for none.
    pub changes_to: u64,
    /// Number of findings in the files when they were removed.
    pub findings: u64,
}

/// A range of a day's segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchivedSegments {
    /// The start of the first one.
    pub first: u64,
    /// The start of the last one.
    pub last: u64,
    /// Their number.
    pub count: u64,
}

/// Segments that were removed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveNote {
    /// The log.
    pub log: LogName,
    /// When they were removed, or the last ones of them.
    pub time: Timestamp,
    /// The folder that they were moved to; empty if they have expired.
    pub place: String,
    /// The days, oldest first.
    pub days: Vec<ArchivedDay>,
    /// If a mirror has removed them from its copy: the Region that has recorded this and signs the note.
    pub mirror_signer: Option<RegionName>,
}

/// A note with a Region's signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedArchiveNote {
    /// The signed note.
    pub note: ArchiveNote,
    /// The signature of the log's Region, or of [`ArchiveNote::mirror_signer`].
    pub signature: Signature,
}

impl ArchivedSegments {
    /// The only segment that a day has below format level 10.
    pub const FIRST: Self = Self { first: 0, last: 0, count: 1 };
}

impl ArchivedDay {
    /// Returns the oldest of the segments.
    #[must_use]
    pub const fn first_segment(&self) -> Segment {
        Segment { day: self.day, start: self.segments.first }
    }

    /// Returns the newest of the segments.
    #[must_use]
    pub const fn last_segment(&self) -> Segment {
        Segment { day: self.day, start: self.segments.last }
    }

    /// Returns the head before their first record.
    #[must_use]
    pub const fn before(&self) -> Head {
        Head { sequence: self.first.saturating_sub(1), hash: self.previous }
    }

    /// Returns whether a segment is one of them.
    pub(crate) fn has(&self, segment: Segment) -> bool {
        (self.first_segment()..=self.last_segment()).contains(&segment)
    }

    pub(crate) fn is_continued_by(&self, next: &Self) -> bool {
        self.last == next.before()
    }
}

impl ArchiveNote {
    /// Returns whether the segments were deleted without a copy.
    #[must_use]
    pub const fn has_expired(&self) -> bool {
        self.place.is_empty()
    }

    /// Returns the archive that the segments were moved to, as the operator has named it; empty if they have expired.
    #[must_use]
    pub fn archive(&self) -> &str {
        layout::archive_of_place(&self.place, self.log.region())
    }

    pub(crate) const fn keeper(&self) -> Keeper {
        if self.mirror_signer.is_some() { Keeper::Mirror } else { Keeper::Region }
    }

    /// Returns whether the first version can express the note. It is then written in that version, which every release
    /// reads.
    fn fits_first_version(&self) -> bool {
        self.keeper() == Keeper::Region
            && !self.has_expired()
            && self.days.iter().all(|day| day.segments == ArchivedSegments::FIRST)
    }

    /// Returns the canonical bytes that the Region signs.
    #[must_use]
    pub fn signed_bytes(&self) -> Vec<u8> {
        let is_first_version = self.fits_first_version();
        let mut out = if is_first_version { LABEL_V1.to_vec() } else { LABEL_V2.to_vec() };
        self.log.push_to(&mut out);
        if !is_first_version {
            push_short(&mut out, self.mirror_signer.as_ref().map_or("", RegionName::as_str).as_bytes());
        }
        out.extend_from_slice(&self.time.millis().to_be_bytes());
        out.extend_from_slice(&u64::try_from(self.place.len()).unwrap_or(u64::MAX).to_be_bytes());
        out.extend_from_slice(self.place.as_bytes());

        for day in &self.days {
            push_short(&mut out, day.day.to_string().as_bytes());
            if !is_first_version {
                let ArchivedSegments { first, last, count } = day.segments;
                out.extend_from_slice([first, last, count].map(u64::to_be_bytes).as_flattened());
            }
            out.extend_from_slice(&day.first.to_be_bytes());
            out.extend_from_slice(day.previous.as_bytes());
            out.extend_from_slice(&day.last.sequence.to_be_bytes());
            out.extend_from_slice(day.last.hash.as_bytes());
            out.extend_from_slice(&day.changes_to.to_be_bytes());
            out.extend_from_slice(&day.findings.to_be_bytes());
        }
        out
    }

    /// Signs the note.
    ///
    /// # Errors
    /// [`SignerError`] if the key cannot be used.
    pub fn sign(self, signer: &dyn Signer) -> Result<SignedArchiveNote, SignerError> {
        let signature = signer.sign(&self.signed_bytes())?;
        Ok(SignedArchiveNote { note: self, signature })
    }
}

impl SignedArchiveNote {
    /// Returns whether the Region has signed the note.
    #[must_use]
    pub fn is_genuine(&self, verifier: &dyn Verifier) -> bool {
        let signer = self.note.mirror_signer.as_ref().unwrap_or(self.note.log.region());
        verifier.verify(signer, &self.note.signed_bytes(), &self.signature)
    }
}
