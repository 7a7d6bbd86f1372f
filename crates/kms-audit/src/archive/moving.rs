//! Removes closed segments: copies them to an archive if there is one, has a note signed, and only then deletes them. Every
//! step can be repeated, so that the next call completes an interrupted one.

use super::copying::copy_segment;
use super::notes_file::{add_notes, keep_space_for_notes};
use super::target::{Takes, Target};
use super::{ArchiveNote, ArchivePlace, ArchivedDay, ArchivedSegments, PLACE_BYTES_MAX, Retention, SignedArchiveNote};
use crate::chain::SealedLine;
use crate::compression::{NoKeys, PART_SUFFIX};
use crate::event::{RawEvent, may_contain};
use crate::log_files::{names, unless_missing};
use crate::verify::Verification;
use crate::{APPLY_CONTROL_CHANGE, Day, Evidence, LogFiles, Segment, SignerError, Uuid};
use kms_types::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::ops::ControlFlow;
use std::sync::{Mutex, PoisonError};

/// Most old segments that are removed together. Their space is free only after the last one was copied.
const OLD_SEGMENTS_AT_ONCE: usize = 16;

/// Why segments were not removed. No segment is lost: each one is in the log's directory, or complete in the archive.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// Another thread works on the files of closed segments.
    #[error("closed segments of the log are being compressed or archived; try again later")]
    Busy,
    /// A removal waits for the same archive, and makes no progress.
    #[error("the folder does not answer")]
    Stalled,
    /// The caller disconnected, or the node stops.
    #[error("the archiving was stopped")]
    Stopped,
    /// The path is too long for a note.
    #[error(
        "the name of the folder has {0} bytes, and a note can name at most {PLACE_BYTES_MAX} with the folders below it"
    )]
    LongPlace(usize),
    /// The archive is the log's own directory.
    #[error("the folder is the one of the audit log itself")]
    SameFolder,
    /// The archive has a different file with the same name.
    #[error("the folder already has other records as {0}")]
    Occupied(String),
    /// The archive may be an empty mount point. This names the folder that would show that it is the right one.
    #[error(
        "the folder has no earlier records of this Region, as when its share is not mounted. Mount the share. If the folder \
         is right as it is, create the directory {0} for the same user"
    )]
    Emptied(String),
    /// The note cannot be signed.
    #[error(transparent)]
    Signer(#[from] SignerError),
    /// A file system failed, or no Region has signed a mirror's note.
    #[error("could not {action}")]
    Io {
        /// The attempted action.
        action: &'static str,
        /// The system's error.
        source: io::Error,
    },
}

impl ArchiveError {
    /// Returns a function that adds the attempted action to an error of the system.
    pub fn failed(action: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, source }
    }
}

/// Where removed segments go.
#[derive(Clone, Copy, Debug)]
pub enum Destination<'a> {
    /// They are moved to a directory.
    Archive(ArchivePlace<'a>),
    /// They are deleted.
    Expiry,
}

/// The result of a removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moved {
    /// Its note, which may include earlier removals of the same day.
    pub signed: SignedArchiveNote,
    /// Sequence number of the first record of this removal.
    pub first: u64,
    /// The day of that record.
    pub first_day: Day,
}

/// One removal.
#[derive(Clone, Copy)]
pub(crate) struct Move<'a> {
    /// The files in the log's own directory.
    pub(crate) files: &'a LogFiles,
    pub(crate) destination: Destination<'a>,
    /// Gets a note without a time, and returns it complete and signed.
    pub(crate) sign: &'a dyn Fn(ArchiveNote) -> Result<SignedArchiveNote, ArchiveError>,
    /// Called repeatedly; the removal stops soon after it returns `false`.
    pub(crate) continues: &'a dyn Fn() -> bool,
    /// Called after each day that was copied.
    pub(crate) copied: &'a dyn Fn(Day),
    /// Draws the random part of a new folder's name.
    pub(crate) draw: &'a dyn Fn() -> Uuid,
    /// Held while the removal changes the log's own directory.
    pub(crate) own_directory: &'a Mutex<()>,
}

/// Removes the segments of one log, and remembers what keeps later removals small and quick.
#[derive(Default)]
pub(crate) struct Remover {
    /// The latest note. The next one includes it if both are of the same day, so that the notes grow by the day and not
    /// by the segment. A note from the disk is never included, because signing it again would authenticate a forged one.
    last_note: Option<SignedArchiveNote>,
    /// The name of the archive's folder that this process has created last.
    folder: Option<String>,
    /// The stored bytes of compressed segments, which do not change.
    sizes: BTreeMap<Segment, u64>,
    /// Damaged segments that no note can describe. They stay, and must not keep later segments from being removed.
    without_records: BTreeSet<Segment>,
}

impl fmt::Debug for Remover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remover").finish_non_exhaustive()
    }
}

impl Remover {
    /// Returns the stored bytes of each segment.
    pub(crate) fn sizes(&mut self, files: &LogFiles) -> io::Result<Vec<u64>> {
        let mut sizes = Vec::new();
        for &segment in files.segments() {
            let bytes = match self.sizes.get(&segment) {
                Some(bytes) => *bytes,
                None => files.stored_bytes(segment)?,
            };
            sizes.push((segment, bytes));
        }

        let is_final = |(segment, _): &(Segment, u64)| !files.is_plain(*segment) && files.has_summary(*segment);
        self.sizes = sizes.iter().copied().filter(is_final).collect();
        Ok(sizes.into_iter().map(|(_, bytes)| bytes).collect())
    }

    /// Returns the next segments before `open` that are beyond the limits.
    pub(crate) fn old_segments(
        &mut self,
        files: &LogFiles,
        open: Segment,
        retention: Retention,
        now: Timestamp,
    ) -> io::Result<Vec<Segment>> {
        let mut count = retention.count_too_many(&self.sizes(files)?, files.volume().free()?);
        if let Some(first_day) = retention.first_day(now) {
            count = count.max(files.count_before(files.segments(), first_day, Day::of(now))?);
        }
        let old: Vec<Segment> =
            files.segments().iter().copied().take(count).filter(|segment| *segment < open).collect();
        Ok(self.first_batch(&old))
    }

    /// Returns as many of some old segments as are removed together.
    pub(crate) fn first_batch(&self, old: &[Segment]) -> Vec<Segment> {
        old.iter()
            .copied()
            .filter(|segment| !self.without_records.contains(segment))
            .take(OLD_SEGMENTS_AT_ONCE)
            .collect()
    }

    /// Removes the first of some closed segments: as many as go into one folder. Returns `None` if none of them has a record.
    pub(crate) fn remove(&mut self, job: Move<'_>, segments: &[Segment]) -> Result<Option<Moved>, ArchiveError> {
        let notes = job.files.notes().map_err(ArchiveError::failed("read the notes of removed segments"))?;
        if let Destination::Archive(archive) = job.destination {
            archive.check(job.files, &notes)?;
        }

        let mut target: Option<Target> = None;
        let mut days: Vec<ArchivedDay> = Vec::new();
        let mut removable = Vec::new();
        for (index, &segment) in segments.iter().enumerate() {
            let Some(archived) = job.describe(segment)? else {
                if job.is_empty(segment) {
                    removable.push(segment);
                } else {
                    self.without_records.insert(segment);
                }
                continue;
            };

            if let Destination::Archive(archive) = job.destination {
                let target = match &mut target {
                    Some(target) if takes_more(target, &days, &archived) => target,
                    Some(_) => break,
                    None => {
                        let chosen = archive.target(job.files, &notes, &archived, &mut self.folder, job.draw);
                        target.insert(chosen.map_err(ArchiveError::failed("prepare a folder in the archive"))?)
                    }
                };
                self.copy(job, segment, target)?;
            }

            add(&mut days, archived);
            removable.push(segment);
            if segments.get(index + 1).is_none_or(|next| next.day != segment.day) {
                (job.copied)(segment.day);
            }
        }

        let note = if days.is_empty() { None } else { Some(self.sign_note(job, target.as_ref(), &notes, days)?) };
        if let (Destination::Archive(archive), Some(target)) = (job.destination, &target) {
            archive.list(job.files, target).map_err(ArchiveError::failed("list the folder in the archive"))?;
        }
        job.finish(note.as_ref(), &removable)?;
        self.last_note = note.as_ref().map(|note| note.moved.signed.clone());
        Ok(note.map(|note| note.moved))
    }

    fn copy(&mut self, job: Move<'_>, segment: Segment, target: &Target) -> Result<(), ArchiveError> {
        if target.takes == Takes::Nothing {
            return Ok(());
        }
        let copied = copy_segment(job.files, segment, &*target.folder, job.continues);
        // Another chain has written into this folder, as after a snapshot with memory. The next attempt begins a new one.
        if matches!(copied, Err(ArchiveError::Occupied(_))) {
            self.folder = None;
        }
        copied
    }

    /// Has the note signed, and stores it in the archive. The archive gets the log's earlier `notes` too, so that it shows
    /// where all earlier records have gone.
    fn sign_note(
        &mut self,
        job: Move<'_>,
        target: Option<&Target>,
        notes: &[SignedArchiveNote],
        days: Vec<ArchivedDay>,
    ) -> Result<NewNote, ArchiveError> {
        let files = job.files;
        let place = target.map_or("", |target| target.place.as_str());
        let Some(&first) = days.first() else { return Err(ArchiveError::Stopped) };
        let is_continued = |earlier: &SignedArchiveNote| match earlier.note.days.as_slice() {
            [only] => earlier.note.place == place && continues(only, &first),
            _ => false,
        };
        let included = self.last_note.take().filter(is_continued);

        let mut all_days = included.as_ref().map(|earlier| earlier.note.days.clone()).unwrap_or_default();
        for day in days {
            add(&mut all_days, day);
        }
        let signed = (job.sign)(ArchiveNote {
            log: files.log().clone(),
            time: Timestamp::default(),
            place: place.to_owned(),
            days: all_days,
            mirror_signer: None,
        })?;

        if let Some(target) = target.filter(|target| target.takes != Takes::Nothing) {
            let all = [notes, std::slice::from_ref(&signed)].concat();
            let added = add_notes(&*target.folder, files.log(), files.keeper(), &all, included.as_ref());
            added.map_err(ArchiveError::failed("write the note of removed segments"))?;
        }
        Ok(NewNote { moved: Moved { signed, first: first.first, first_day: first.day }, included })
    }
}

/// A signed note that the log's directory has yet to get.
struct NewNote {
    moved: Moved,
    /// The earlier note that it replaces.
    included: Option<SignedArchiveNote>,
}

/// Returns whether a folder that has received `days` takes the next segment too.
fn takes_more(target: &Target, days: &[ArchivedDay], next: &ArchivedDay) -> bool {
    match target.takes {
        Takes::Chain => days.last().is_some_and(|last| last.is_continued_by(next)),
        Takes::Note | Takes::Nothing => false,
    }
}

/// Returns whether some segments directly follow others of the same day.
fn continues(earlier: &ArchivedDay, next: &ArchivedDay) -> bool {
    earlier.day == next.day && earlier.is_continued_by(next)
}

/// Adds segments to the days of a note. After a gap they get an entry of their own, so that verification still finds it.
fn add(days: &mut Vec<ArchivedDay>, mut next: ArchivedDay) {
    next.changes_to = days.last().map_or(0, |earlier| earlier.changes_to).max(next.changes_to);
    let Some(earlier) = days.last_mut().filter(|earlier| continues(earlier, &next)) else {
        return days.push(next);
    };

    earlier.segments.last = next.segments.last;
    earlier.segments.count += next.segments.count;
    earlier.last = next.last;
    earlier.changes_to = next.changes_to;
    earlier.findings += next.findings;
}

impl Move<'_> {
    /// Stores the note beside the log, and deletes the segments.
    fn finish(self, note: Option<&NewNote>, segments: &[Segment]) -> Result<(), ArchiveError> {
        let _own_directory = self.own_directory.lock().unwrap_or_else(PoisonError::into_inner);
        // Another removal may have taken over while this one waited for its archive.
        if !(self.continues)() {
            return Err(ArchiveError::Stopped);
        }

        if let Some(NewNote { moved, included }) = note {
            let files = self.files;
            let signed = std::slice::from_ref(&moved.signed);
            let added = add_notes(files.volume(), files.log(), files.keeper(), signed, included.as_ref());
            added.map_err(ArchiveError::failed("write the note of removed segments"))?;
        }
        self.delete(segments).map_err(ArchiveError::failed("remove a segment from the log's directory"))
    }

    /// Reads a segment and describes it for the note; `None` if it has no record.
    fn describe(self, segment: Segment) -> Result<Option<ArchivedDay>, ArchiveError> {
        let mut verification = Verification::new(self.files.log(), &Evidence::none(&NoKeys));
        let mut first = None;
        let mut changes_to = 0;
        let read = self.files.open(segment).and_then(|content| {
            verification.read_segment(segment, content, &mut |line, head| {
                if first.is_none() {
                    first = SealedLine::parse(line).map(|sealed| (head.sequence, sealed.previous));
                }
                changes_to = change_recorded_by(line).unwrap_or_default().max(changes_to);
                if (self.continues)() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })
        });
        match read {
            Ok(ControlFlow::Continue(())) => {}
            Ok(ControlFlow::Break(())) => return Err(ArchiveError::Stopped),
            Err(error) => {
                verification.unreadable(segment, error).map_err(ArchiveError::failed("read a closed segment"))?
            }
        }

        let report = verification.finish();
        let (Some((first, previous)), Some(last)) = (first, report.last) else { return Ok(None) };
        let segments = ArchivedSegments { first: segment.start, last: segment.start, count: 1 };
        Ok(Some(ArchivedDay {
            day: segment.day,
            segments,
            first,
            previous,
            last,
            changes_to,
            findings: report.findings_total,
        }))
    }

    fn is_empty(self, segment: Segment) -> bool {
        self.files.open(segment).and_then(|content| content.length()).is_ok_and(|length| length == 0)
    }

    fn delete(self, segments: &[Segment]) -> io::Result<()> {
        let volume = self.files.volume();
        for &segment in segments {
            for name in names::all_files(self.files.log().region(), segment) {
                for name in [name.clone() + PART_SUFFIX, name] {
                    if unless_missing(volume.open(&name))?.is_some() {
                        volume.remove(&name)?;
                    }
                }
            }
            // After a power cut, the remaining segments must have no gap between them.
            volume.sync_names()?;
        }

        // The next removal needs this space only if the disk is full then.
        if let Err(error) = keep_space_for_notes(volume, self.files.log(), self.files.keeper()) {
            tracing::debug!(%error, "no space is kept for the next note of removed audit records");
        }
        Ok(())
    }
}

/// Returns the index of the change that a record of the event `ApplyControlChange` names.
fn change_recorded_by(line: &[u8]) -> Option<u64> {
    let text = str::from_utf8(line).ok().filter(|text| may_contain(text, APPLY_CONTROL_CHANGE))?;
    let event = RawEvent::parse_text(text)?;
    if event.name == APPLY_CONTROL_CHANGE { event.meridian.control_log_index } else { None }
}
