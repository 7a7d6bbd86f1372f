//! Moves closed days: copies them, signs a note, and only then removes them. Every step can be repeated, so that the
//! next call completes an interrupted one.

use super::notes_file::add_notes;
use super::{ArchiveNote, ArchivedDay, PLACE_BYTES_MAX, SignedArchiveNote, archive_notes};
use crate::chain::SealedLine;
use crate::compression::{NoKeys, PART_SUFFIX};
use crate::event::RawEvent;
use crate::log_files::{compressed_file, day_file};
use crate::verify::Verification;
use crate::{APPLY_CONTROL_CHANGE, Day, Evidence, LogFiles, LogName, Signer, SignerError, Volume, VolumeFile};
use kms_types::Timestamp;
use std::fmt;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Bytes that are copied at once.
const PIECE: usize = 256 * 1024;

/// Why days were not moved. No day is lost: each one is in the log's directory, or complete in the archive.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// Another thread works on the files of closed days.
    #[error("closed days are being compressed or archived; try again later")]
    Busy,
    /// The caller disconnected, or the node stops.
    #[error("the archiving was stopped")]
    Stopped,
    /// The path is too long for a note.
    #[error("the name of the folder has {0} bytes, and the limit is {PLACE_BYTES_MAX} bytes")]
    LongPlace(usize),
    /// The archive is the log's own directory.
    #[error("the folder is the one of the audit log itself")]
    SameFolder,
    /// The archive has a different file with the same name.
    #[error("the folder already has a different file {0}")]
    Occupied(String),
    /// The note cannot be signed.
    #[error(transparent)]
    Signer(#[from] SignerError),
    /// A file system failed.
    #[error("could not {action}")]
    Io {
        /// The attempted action.
        action: &'static str,
        /// The system's error.
        source: io::Error,
    },
}

fn failed(action: &'static str) -> impl FnOnce(io::Error) -> ArchiveError {
    move |source| ArchiveError::Io { action, source }
}

/// The days to move, and their destination.
#[derive(Clone, Copy)]
pub struct Archive<'a> {
    /// The directory that gets the days.
    pub to: &'a dyn Volume,
    /// The directory as the operator wrote it.
    pub place: &'a str,
    /// The day before which closed days are moved.
    pub before: Day,
    /// Called repeatedly; the move stops soon after it returns `false`.
    pub continues: &'a dyn Fn() -> bool,
    /// Called after each day that was copied.
    pub copied: &'a dyn Fn(Day),
}

impl fmt::Debug for Archive<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive").field("place", &self.place).field("before", &self.before).finish_non_exhaustive()
    }
}

/// A move of closed days.
pub(crate) struct Move<'a> {
    pub(crate) log: &'a LogName,
    pub(crate) from: &'a Arc<dyn Volume>,
    /// The days before [`Archive::before`] are closed: the writer no longer writes to them.
    pub(crate) archive: Archive<'a>,
}

impl Move<'_> {
    /// Moves the days, and returns the note; `None` if no day has to be moved.
    pub(crate) fn run(&self, time: Timestamp, signer: &dyn Signer) -> Result<Option<SignedArchiveNote>, ArchiveError> {
        let Archive { to, place, before, copied, .. } = self.archive;
        if place.len() > PLACE_BYTES_MAX {
            return Err(ArchiveError::LongPlace(place.len()));
        }
        self.check_place()?;
        let files = LogFiles::of(Arc::clone(self.from), self.log.clone()).map_err(failed("list the audit log"))?;
        let mut days: Vec<ArchivedDay> = Vec::new();
        for day in files.days().iter().copied().filter(|day| *day < before) {
            let changes_to = days.last().map_or(0, |day| day.changes_to);
            // A note describes records, so a file without any stays.
            let Some(archived) = self.read(&files, day, changes_to)? else { continue };
            for name in self.names(day).map_err(failed("list the audit log"))? {
                self.copy(&name)?;
            }
            days.push(archived);
            copied(day);
        }
        if days.is_empty() {
            return Ok(None);
        }
        let moved: Vec<Day> = days.iter().map(|archived| archived.day).collect();
        let note = ArchiveNote { log: self.log.clone(), time, place: place.to_owned(), days };
        let signed = note.sign(signer)?;
        let mut notes = archive_notes(&**self.from, self.log).map_err(failed("read the notes of archived days"))?;
        notes.push(signed.clone());
        // The archive gets the earlier notes too, so that it can be verified alone.
        for volume in [to, &**self.from] {
            add_notes(volume, self.log, &notes).map_err(failed("write the note of archived days"))?;
        }
        self.remove(&moved).map_err(failed("remove an archived day from the log's directory"))?;
        Ok(Some(signed))
    }

    /// Refuses the log's own directory under any path: each file would count as its own copy, and would then be
    /// removed.
    fn check_place(&self) -> Result<(), ArchiveError> {
        let probe = format!("audit-{}.probe", self.log.region());
        self.from.remove(&probe).map_err(failed("write into the log's directory"))?;
        self.archive.to.open_or_create(&probe).map_err(failed("write into the folder"))?;
        let names = self.from.names();
        self.archive.to.remove(&probe).map_err(failed("write into the folder"))?;
        let names = names.map_err(failed("list the audit log"))?;
        if names.contains(&probe) { Err(ArchiveError::SameFolder) } else { Ok(()) }
    }

    /// Returns the files of a day: two after a crash between compressing and removing the plain one.
    fn names(&self, day: Day) -> io::Result<Vec<String>> {
        let region = self.log.region();
        let present = self.from.names()?;
        Ok([day_file(region, day), compressed_file(region, day)].into_iter().filter(|n| present.contains(n)).collect())
    }

    /// Copies a file and compares the copy. An existing copy must be equal.
    fn copy(&self, name: &str) -> Result<(), ArchiveError> {
        let from = self.from.open(name).map_err(failed("read a closed day"))?;
        match self.archive.to.open(name) {
            Ok(there) => {
                let is_same = is_same(&*from, &*there).map_err(failed("compare a closed day with its copy"))?;
                return if is_same { Ok(()) } else { Err(ArchiveError::Occupied(name.to_owned())) };
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed("read a file in the folder")(error)),
        }
        let part = name.to_owned() + PART_SUFFIX;
        let written = self.write(&*from, name, &part);
        if written.is_err() {
            // If it cannot be removed, the next attempt removes it.
            self.archive.to.remove(&part).unwrap_or_default();
            self.check_continues()?;
        }
        written.map_err(failed("copy a closed day into the folder"))
    }

    fn write(&self, from: &dyn VolumeFile, name: &str, part: &str) -> io::Result<()> {
        self.archive.to.remove(part)?;
        let mut copy = self.archive.to.open_or_create(part)?;
        let (mut piece, mut at) = (vec![0; PIECE], 0);
        loop {
            let read = from.read_at(&mut piece, at)?;
            if read == 0 {
                break;
            }
            if !(self.archive.continues)() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            copy.write_at(piece.get(..read).unwrap_or_default(), at)?;
            at += u64::try_from(read).unwrap_or(u64::MAX);
        }
        copy.sync()?;
        if !is_same(from, &*copy)? {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the copy differs"));
        }
        self.archive.to.rename(part, name)?;
        self.archive.to.sync_names()
    }

    /// Reads a day and describes it for the note; `None` if the day has no record.
    fn read(&self, files: &LogFiles, day: Day, changes_to: u64) -> Result<Option<ArchivedDay>, ArchiveError> {
        let mut verification = Verification::new(self.log, &Evidence::none(&NoKeys));
        let (mut first, mut changes_to) = (None, changes_to);
        let read = files.open(day).and_then(|content| {
            verification.read_day(day, content, &mut |line, head| {
                let previous = SealedLine::parse(line).map(|sealed| sealed.previous);
                first = first.or(previous.map(|previous| (head.sequence, previous)));
                changes_to = change_recorded_by(line).unwrap_or_default().max(changes_to);
                if (self.archive.continues)() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })
        });
        match read {
            Ok(ControlFlow::Continue(())) => {}
            Ok(ControlFlow::Break(())) => return Err(ArchiveError::Stopped),
            Err(error) => verification.unreadable(day, error).map_err(failed("read a closed day"))?,
        }
        let report = verification.finish();
        Ok(first.zip(report.last).map(|((first, previous), last)| {
            let findings = report.findings_total;
            ArchivedDay { day, first, previous, last, changes_to, findings }
        }))
    }

    fn check_continues(&self) -> Result<(), ArchiveError> {
        if (self.archive.continues)() { Ok(()) } else { Err(ArchiveError::Stopped) }
    }

    fn remove(&self, days: &[Day]) -> io::Result<()> {
        for day in days {
            for name in self.names(*day)? {
                self.from.remove(&name)?;
            }
        }
        self.from.sync_names()
    }
}

fn is_same(one: &dyn VolumeFile, other: &dyn VolumeFile) -> io::Result<bool> {
    if one.length()? != other.length()? {
        return Ok(false);
    }
    let (mut ours, mut theirs, mut at) = (vec![0; PIECE], vec![0; PIECE], 0);
    loop {
        let (read, same) = (one.read_at(&mut ours, at)?, other.read_at(&mut theirs, at)?);
        if read != same || ours.get(..read) != theirs.get(..read) {
            return Ok(false);
        }
        if read == 0 {
            return Ok(true);
        }
        at += u64::try_from(read).unwrap_or(u64::MAX);
    }
}

/// Returns the index of the change that a record of the event `ApplyControlChange` names.
fn change_recorded_by(line: &[u8]) -> Option<u64> {
    let mark = str::from_utf8(line).ok()?.contains(APPLY_CONTROL_CHANGE);
    let event = mark.then(|| RawEvent::parse(line)).flatten()?;
    if event.name == APPLY_CONTROL_CHANGE { event.meridian.control_log_index } else { None }
}
