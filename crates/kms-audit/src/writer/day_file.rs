//! The file of the present day. An append is either durable or has no effect.

use super::journal::Journal;
use crate::log_files::day_file;
use crate::{Day, LogName, Volume, VolumeFile};
use std::io;

#[derive(Debug)]
pub(super) struct DayFile {
    day: Day,
    file: Box<dyn VolumeFile>,
    /// Length that is durable in this file.
    synced: u64,
    /// The bytes after `synced`, which are durable in the journal.
    journaled: Vec<u8>,
    /// Whether the file may contain anything else after `synced`, or has not been synced since it was opened.
    dirty: bool,
}

impl DayFile {
    /// Opens the file of a day. Keeps its first `synced` bytes and continues with those from the journal.
    pub(super) fn open(
        volume: &dyn Volume,
        log: &LogName,
        day: Day,
        synced: u64,
        journaled: Vec<u8>,
    ) -> io::Result<Self> {
        let file = volume.open_or_create(&day_file(log.region(), day))?;
        // A killed writer may have left bytes that are only in the page cache. They are read like any others, so the file
        // must be synced before the head file names its end.
        let dirty = !journaled.is_empty() || file.length()? > 0 || synced > 0;
        // The file's name must be durable before its content counts as durable.
        volume.sync_names()?;
        Ok(Self { day, file, synced, journaled, dirty })
    }

    pub(super) const fn day(&self) -> Day {
        self.day
    }

    /// Returns the length that is durable here or in the journal.
    pub(super) fn end(&self) -> u64 {
        self.synced + length(&self.journaled)
    }

    /// Appends bytes and makes them durable, in the journal if they fit. After an error the end is unchanged.
    pub(super) fn append(&mut self, bytes: &[u8], journal: &mut Journal) -> io::Result<()> {
        if self.dirty {
            self.settle(journal)?;
        }
        self.dirty = true;
        self.file.write_at(bytes, self.end())?;
        if journal.write(bytes, self.journaled.len())? {
            self.journaled.extend_from_slice(bytes);
        } else {
            self.file.sync()?;
            self.synced = self.end() + length(bytes);
            self.journaled.clear();
        }
        self.dirty = false;
        Ok(())
    }

    /// Makes the file durable to its end without the journal. Removes what a failed write or a crash left after the end.
    pub(super) fn settle(&mut self, journal: &mut Journal) -> io::Result<()> {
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
        Ok(())
    }
}

fn length(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX)
}
