//! Archives or deletes the closed segments of an open log: at an operator's request, or because they are old.

use super::removal_lock::{RemovalGuard, Requester, lock};
use super::{AuditLog, Message};
use crate::archive::{Keeper, Move, keep_space_for_notes};
use crate::compression::ClosedSegment;
use crate::{ArchiveError, ArchiveNote, ArchivePlace, Day, Destination, LogFiles, Moved, Segment};
use kms_types::Timestamp;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;

/// Lets readers fetch the records up to a sequence number before these are removed. It may block while its second
/// argument returns `true`.
pub type BeforeRemoval = Box<dyn Fn(u64, &dyn Fn() -> bool) + Send + Sync>;

/// The days that an operator archives, and their destination.
#[derive(Clone, Copy)]
pub struct Archive<'a> {
    /// The directory that gets the days.
    pub to: ArchivePlace<'a>,
    /// The day before which records are moved. A day that has not come yet means all records.
    pub before: Day,
    /// Called repeatedly; the move stops soon after it returns `false`.
    pub continues: &'a dyn Fn() -> bool,
    /// Called after each day that was copied.
    pub copied: &'a dyn Fn(Day),
}

impl fmt::Debug for Archive<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive").field("to", &self.to).field("before", &self.before).finish_non_exhaustive()
    }
}

impl AuditLog {
    /// Moves the records before a day to another directory, and writes a signed note with their hashes beside the log.
    /// The open segment is closed for that. Returns `None` when there are no such records. Copies
    /// whole files, so it may take minutes.
    ///
    /// # Errors
    /// [`ArchiveError`]; no record is lost then, and the next call completes the move.
    pub fn archive(&self, archive: Archive<'_>) -> Result<Option<Moved>, ArchiveError> {
        let Archive { to, before, continues, copied } = archive;
        let guard = self.removal_lock.take(Requester::Operator, to.place, self.deadline)?;
        let closing = &self.shared.closing;
        let today = Day::of((self.ports.clock)());
        let is_due = |open: Segment| before > today || open.day < before || open.day > today;
        if closing.open_segment().is_none_or(is_due) {
            self.close_segment()?;
        }

        let Some(open) = closing.open_segment() else { return Ok(None) };
        let mut files = self.list()?.only(|segment| segment < open);
        if before <= today {
            let count = files.count_before(files.segments(), before, today);
            let kept = files.segments().get(count.map_err(ArchiveError::failed("read a closed segment"))?).copied();
            files = files.only(|segment| kept.is_none_or(|kept| segment < kept));
        }

        let mut all: Option<Moved> = None;
        while let Some(moved) = self.remove(&guard, files.segments(), Destination::Archive(to), continues, copied)? {
            let last = moved.signed.note.days.last().map(|day| day.last_segment());
            files = files.only(|segment| Some(segment) > last);
            all = Some(Moved { signed: moved.signed.clone(), ..all.unwrap_or(moved) });
            if files.segments().is_empty() {
                break;
            }
        }
        Ok(all)
    }

    /// Removes some of the closed segments that are beyond the limits of the options at the time `now`. Call it again until
    /// it returns `None`.
    ///
    /// # Errors
    /// [`ArchiveError`]; the next call completes the removal.
    pub fn remove_old(
        &self,
        destination: Destination<'_>,
        now: Timestamp,
        continues: &dyn Fn() -> bool,
    ) -> Result<Option<Moved>, ArchiveError> {
        let closing = &self.shared.closing;
        let place = match destination {
            Destination::Archive(archive) => archive.place,
            Destination::Expiry => "",
        };
        let guard = self.removal_lock.take(Requester::Retention, place, self.deadline)?;
        let Some(open) = closing.open_segment() else { return Ok(None) };

        let files = self.list()?;
        let old = guard.remover().old_segments(&files, open, self.retention, now);
        let old = old.map_err(ArchiveError::failed("measure the audit log"))?;
        if old.is_empty() {
            return Ok(None);
        }
        if let Destination::Archive(archive) = destination {
            archive.check_mounted_after_loss(&files)?;
        }
        self.remove(&guard, &old, destination, continues, &|_| ())
    }

    /// Closes the open segment if a clock that was ahead has named it after a day that has not come. Call this once a day:
    /// no midnight closes such a segment, so its records would never become old.
    ///
    /// # Errors
    /// When the writer cannot close the segment.
    pub fn close_misdated_segment(&self, today: Day) -> Result<(), ArchiveError> {
        let closing = &self.shared.closing;
        let is_misdated = closing.open_segment().is_some_and(|open| open.day > today);
        if is_misdated { self.close_segment() } else { Ok(()) }
    }

    /// Sets what every removal waits for. Only the first call has an effect.
    pub fn set_before_removal(&self, wait: BeforeRemoval) {
        self.before_removal.get_or_init(|| wait);
    }

    /// Returns the segment that is being written; `None` before the first record.
    #[must_use]
    pub fn open_segment(&self) -> Option<Segment> {
        self.shared.closing.open_segment()
    }

    /// Allocates the space that the note of the next removal needs, so that a removal works on a full disk.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn keep_space_for_notes(&self) -> Result<(), ArchiveError> {
        let _own_directory = lock(&self.removal_lock.own_directory);
        let kept = keep_space_for_notes(&*self.ports.volume, &self.log, Keeper::Region);
        kept.map_err(ArchiveError::failed("allocate space for the notes of removed segments"))
    }

    fn remove(
        &self,
        guard: &RemovalGuard<'_>,
        segments: &[Segment],
        destination: Destination<'_>,
        continues: &dyn Fn() -> bool,
        copied: &dyn Fn(Day),
    ) -> Result<Option<Moved>, ArchiveError> {
        let continues = &|| guard.continues() && continues();
        let own_directory = &self.removal_lock.own_directory;
        let closing = &self.shared.closing;
        let claim = |last: &Segment| closing.claim(*last, self.deadline).ok_or(ArchiveError::Busy);
        let _claim = segments.last().map(claim).transpose()?;
        let files = self.list()?;

        if self.compresses && matches!(destination, Destination::Archive(_)) {
            let _own_directory = lock(own_directory);
            for &segment in segments.iter().filter(|segment| files.is_plain(**segment)) {
                if let Err(error) = (ClosedSegment { files: &files, segment, written: None, continues }).compress() {
                    tracing::info!(%segment, %error, "a segment of the audit log is archived without compression");
                }
            }
        }

        let sign = |note: ArchiveNote| {
            if let Some((wait, last)) = self.before_removal.get().zip(note.days.last()) {
                wait(last.last.sequence, continues);
            }
            Ok(ArchiveNote { time: (self.ports.clock)(), ..note }.sign(&*self.ports.signer)?)
        };
        let draw = &*self.ports.event_ids;
        let job = Move { files: &files, destination, sign: &sign, continues, copied, draw, own_directory };
        guard.remover().remove(job, segments)
    }

    /// Has the writer close the open segment, and waits for that.
    fn close_segment(&self) -> Result<(), ArchiveError> {
        let (done, outcome) = sync_channel(1);
        self.queue.try_send(Message::CloseSegment(done)).map_err(|_full| ArchiveError::Busy)?;
        self.writer.unpark();

        let closed = outcome.recv_timeout(self.deadline).unwrap_or_else(|_late| Err(io::ErrorKind::TimedOut.into()));
        closed.map_err(ArchiveError::failed("close the open segment of the audit log"))
    }

    fn list(&self) -> Result<LogFiles, ArchiveError> {
        LogFiles::of(Arc::clone(&self.ports.volume), self.log.clone())
            .map_err(ArchiveError::failed("list the audit log"))
    }
}
