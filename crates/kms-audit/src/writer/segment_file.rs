//! The file of the open segment. An append is either durable or has no effect.

use super::journal::Journal;
use super::taken::{self, Remains};
use crate::log_files::plain_file;
use crate::{LogName, Segment, Volume, VolumeFile};
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

/// A thread that only syncs needs little stack, and a node may lock all its memory.
const STACK_BYTES: usize = 128 * 1024;

#[derive(Debug)]
pub(super) struct SegmentFile {
    segment: Segment,
    file: Box<dyn VolumeFile>,
    /// The same file, for the thread that syncs it.
    second: Arc<Mutex<Box<dyn VolumeFile>>>,
    /// That thread, and how many bytes of `journaled` it makes durable.
    syncing: Option<(JoinHandle<io::Result<()>>, usize)>,
    /// Length that is durable in this file.
    synced: u64,
    /// The bytes after `synced`, which are durable in the journal.
    journaled: Vec<u8>,
    /// Whether the file may contain anything else after `synced`, or has not been synced since it was opened.
    dirty: bool,
    /// Whether the file is known to end with an end of line. A damaged log may not.
    ends_line: bool,
}

/// The error of an append to a file that another program has deleted, renamed or truncated.
#[derive(Debug, thiserror::Error)]
#[error("another program has taken the file of the open segment")]
pub(super) struct Taken;

impl SegmentFile {
    /// Opens the file of a segment. Keeps its first `synced` bytes and continues with those from the journal.
    pub(super) fn open(
        volume: &dyn Volume,
        log: &LogName,
        segment: Segment,
        synced: u64,
        journaled: Vec<u8>,
    ) -> io::Result<Self> {
        let name = plain_file(log.region(), segment);
        let (file, second) = (volume.open_or_create(&name)?, Arc::new(Mutex::new(volume.open_or_create(&name)?)));
        // A killed writer may have left bytes that are only in the page cache. They are read like any others, so the file
        // must be synced before the head file names its end.
        let dirty = !journaled.is_empty() || file.length()? > 0 || synced > 0;
        // The file's name must be durable before its content counts as durable.
        volume.sync_names()?;
        Ok(Self { segment, file, second, syncing: None, synced, journaled, dirty, ends_line: false })
    }

    pub(super) const fn segment(&self) -> Segment {
        self.segment
    }

    /// Returns the length that is durable here or in the journal.
    pub(super) fn end(&self) -> u64 {
        self.synced + length(&self.journaled)
    }

    /// Returns the segment that would follow this one on the same day.
    pub(super) fn next_segment(&self) -> Segment {
        Segment { day: self.segment.day, start: self.segment.start + self.end() }
    }

    /// Appends bytes and makes them durable, in the journal if they fit. After an error the end is unchanged.
    pub(super) fn append(&mut self, bytes: &[u8], journal: &mut Journal) -> io::Result<()> {
        if self.dirty {
            self.settle(journal)?;
        }
        self.dirty = true;
        self.file.write_at(bytes, self.end())?;
        // After the write, so that no truncation before it can go unnoticed.
        if self.is_taken()? {
            return Err(io::Error::other(Taken));
        }
        if journal.append(bytes, self.syncing.is_some())? {
            self.journaled.extend_from_slice(bytes);
        } else {
            self.await_sync()?;
            self.file.sync()?;
            self.synced = self.end() + length(bytes);
            self.journaled.clear();
            journal.rewind();
        }
        (self.dirty, self.ends_line) = (false, true);
        Ok(())
    }

    /// Returns whether another program has deleted, renamed or truncated the file.
    pub(super) fn is_taken(&self) -> io::Result<bool> {
        if !self.file.has_its_name()? {
            return Ok(true);
        }
        let (Some(offset), true) = (self.end().checked_sub(1), self.ends_line) else { return Ok(false) };
        let mut last = [0];
        self.file.read_at(&mut last, offset)?;
        Ok(last != *b"\n")
    }

    /// Continues in a new file with the records that can still be read. Returns whether those are all; otherwise this is
    /// the next segment from now on. `mark` is the last sequence number.
    pub(super) fn replace(&mut self, volume: &dyn Volume, log: &LogName, mark: u64) -> io::Result<bool> {
        // Nothing depends on that sync any more, but its thread must not store a position in the former file later.
        self.await_sync().unwrap_or_default();
        let remains = Remains { file: &*self.file, synced: self.synced, journaled: &self.journaled };
        let next = Segment { start: self.segment.start + self.synced, ..self.segment };
        let [name, next_name] = [self.segment, next].map(|segment| plain_file(log.region(), segment));
        let is_whole = taken::replace(volume, [&name, &next_name], &remains, mark)?;

        let (segment, synced) = if is_whole { (self.segment, self.end()) } else { (next, length(&self.journaled)) };
        *self = Self { ends_line: true, ..Self::open(volume, log, segment, synced, Vec::new())? };
        Ok(is_whole)
    }

    /// Returns whether another thread syncs the file, or has a result that [`Self::await_sync`] has not taken.
    pub(super) const fn is_syncing(&self) -> bool {
        self.syncing.is_some()
    }

    /// Syncs the file to its present end on another thread, which then runs `afterwards`. Does nothing and returns `false`
    /// if the journal has no half for the records that arrive meanwhile.
    pub(super) fn begin_sync(
        &mut self,
        journal: &mut Journal,
        afterwards: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) -> io::Result<bool> {
        if self.dirty || self.is_syncing() || self.journaled.is_empty() || !journal.turn() {
            return Ok(false);
        }
        let file = Arc::clone(&self.second);
        let sync = move || file.lock().unwrap_or_else(PoisonError::into_inner).sync().and_then(|()| afterwards());
        // Without the thread, the next append must not rely on the half that the journal has left.
        self.dirty = true;
        let thread = thread::Builder::new().name("audit-sync".into()).stack_size(STACK_BYTES).spawn(sync)?;
        (self.syncing, self.dirty) = (Some((thread, self.journaled.len())), false);
        Ok(true)
    }

    /// Takes the result of the other thread if that has ended.
    pub(super) fn poll_sync(&mut self) -> io::Result<()> {
        if self.syncing.as_ref().is_some_and(|(thread, _)| thread.is_finished()) { self.await_sync() } else { Ok(()) }
    }

    fn await_sync(&mut self) -> io::Result<()> {
        let Some((thread, bytes)) = self.syncing.take() else { return Ok(()) };
        let synced = thread.join().unwrap_or_else(|_| Err(io::Error::other("the sync of the open segment panicked")));
        synced.inspect_err(|_| self.dirty = true)?;
        self.synced += length(self.journaled.drain(..bytes).as_slice());
        Ok(())
    }

    /// Makes the file durable to its end without the journal. Removes what a failed write or a crash left after the end.
    pub(super) fn settle(&mut self, journal: &mut Journal) -> io::Result<()> {
        // A failure of the other thread leaves the file dirty, so its work is repeated here.
        if let Err(error) = self.await_sync() {
            tracing::warn!(%error, "the sync of the audit log's file failed and is repeated");
        }
        if self.dirty {
            // After a failed sync it is unknown which pages are on the disk, and no later sync writes them.
            if !self.journaled.is_empty() {
                self.file.write_at(&self.journaled, self.synced)?;
            }
            self.file.set_length(self.end())?;
        }
        if self.dirty || !self.journaled.is_empty() {
            let was_dirty = std::mem::replace(&mut self.dirty, true);
            self.file.sync()?;
            self.synced = self.end();
            self.journaled.clear();
            if was_dirty {
                journal.erase()?;
            }
            self.dirty = false;
        }
        journal.rewind();
        Ok(())
    }
}

fn length(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX)
}
