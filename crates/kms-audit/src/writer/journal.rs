//! The journal: a second copy of the newest records on disk blocks that exist already.
//!
//! Each sync of a growing file also commits the file system's own journal, which takes longer than the write. A sync of
//! this file does not. Records are therefore synced here first. After a power cut the log is completed from the journal.
//!
//! The journal has two halves. One takes the new records while another thread syncs the day's file with those of the other.

use crate::log_files::journal_file;
use crate::{LogName, Volume, VolumeFile};
use std::io;
use std::sync::Arc;

/// Bytes that are written at once to take the space.
static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];

#[derive(Debug)]
pub(super) struct Journal {
    volume: Arc<dyn Volume>,
    name: String,
    bytes: u64,
    state: State,
    /// Where the next record goes.
    position: u64,
    /// Where the present half starts.
    start: u64,
}

#[derive(Debug)]
enum State {
    /// It may be used when there is space.
    Unused,
    Used(Box<dyn VolumeFile>),
    /// The disk needs its space.
    Released,
}

impl Journal {
    /// Creates a journal of this size without taking the space.
    pub(super) fn new(volume: Arc<dyn Volume>, log: &LogName, bytes: u64) -> Self {
        Self { volume, name: journal_file(log.region()), bytes, state: State::Unused, position: 0, start: 0 }
    }

    /// Takes the space, unless the disk needed it since the last call of `reconsider`.
    pub(super) fn hold(&mut self) -> io::Result<()> {
        if self.bytes == 0 || !matches!(self.state, State::Unused) {
            return Ok(());
        }
        match self.filled() {
            Ok(file) => {
                self.state = State::Used(file);
                Ok(())
            }
            Err(error) => {
                self.release();
                Err(error)
            }
        }
    }

    /// Returns the file, completely written, so that no later write needs a new block.
    fn filled(&self) -> io::Result<Box<dyn VolumeFile>> {
        let mut file = self.volume.open_or_create(&self.name)?;
        let mut length = file.length()?;
        // Leaves at least as much space as it takes.
        if length < self.bytes && self.volume.free()? < self.bytes.saturating_mul(2) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        while length < self.bytes {
            let count = usize::try_from(self.bytes - length).unwrap_or(usize::MAX).min(ZEROS.len());
            file.write_at(ZEROS.get(..count).unwrap_or_default(), length)?;
            length += u64::try_from(count).unwrap_or_default();
        }
        // Readers find the second half by the length.
        if length > self.bytes {
            file.set_length(self.bytes)?;
        }
        // Records of a former run are in the day's file by now.
        erase(&mut *file)?;
        self.volume.sync_names()?;
        Ok(file)
    }

    /// Returns whether its file takes space. A former run may have left one that is not used yet.
    pub(super) fn takes_space(&self) -> bool {
        match self.state {
            State::Used(_) => true,
            State::Unused => self.volume.open(&self.name).is_ok(),
            State::Released => false,
        }
    }

    /// Gives the space back.
    pub(super) fn release(&mut self) {
        self.state = State::Released;
        if let Err(error) = self.volume.remove(&self.name).and_then(|()| self.volume.sync_names()) {
            tracing::warn!(%error, "the space of the audit log's journal could not be released");
        }
    }

    /// Allows the journal to take its space again.
    pub(super) fn reconsider(&mut self) {
        if matches!(self.state, State::Released) {
            self.state = State::Unused;
        }
    }

    /// Appends bytes and syncs them. Returns `false` if they do not fit or there is no journal. With `keeps_other_half`,
    /// they must fit into the present half.
    pub(super) fn append(&mut self, bytes: &[u8], keeps_other_half: bool) -> io::Result<bool> {
        let limit = if keeps_other_half { self.start + self.half() } else { self.bytes };
        let State::Used(file) = &mut self.state else { return Ok(false) };
        let end = self.position.saturating_add(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
        if end > limit {
            return Ok(false);
        }
        file.write_at(bytes, self.position)?;
        file.sync()?;
        self.position = end;
        Ok(true)
    }

    /// Returns whether the present half is nearly full.
    pub(super) const fn is_filling(&self) -> bool {
        self.position - self.start > self.half() / 4 * 3
    }

    /// Continues in the other half, whose records must be durable in the day's file. Returns `false` if the present
    /// records extend into that half.
    pub(super) fn turn(&mut self) -> bool {
        let can_turn = self.start > 0 || self.position <= self.half();
        if can_turn {
            self.start = self.half() - self.start;
            self.position = self.start;
        }
        can_turn
    }

    /// Starts again at the beginning. All records must be durable in the day's file.
    pub(super) const fn rewind(&mut self) {
        (self.start, self.position) = (0, 0);
    }

    /// Makes the content unusable, so that no refused record returns after a crash.
    pub(super) fn erase(&mut self) -> io::Result<()> {
        if let State::Used(file) = &mut self.state { erase(&mut **file) } else { Ok(()) }
    }

    const fn half(&self) -> u64 {
        self.bytes / 2
    }
}

fn erase(file: &mut dyn VolumeFile) -> io::Result<()> {
    for start in [0, file.length()? / 2] {
        file.write_at(&[0], start)?;
    }
    file.sync()
}
