//! Space reserved for operators' actions: a file of zeros that is deleted when the disk is full.

use crate::log_files::{reserve_file, unless_missing};
use crate::{LogName, Volume};
use std::io;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Reserve {
    volume: Arc<dyn Volume>,
    name: String,
    bytes: u64,
    margin: u64,
    held: bool,
}

impl Reserve {
    /// Creates a reserve without taking the space.
    pub(super) fn new(volume: Arc<dyn Volume>, log: &LogName, bytes: u64, margin: u64) -> Self {
        Self { volume, name: reserve_file(log.region()), bytes, margin, held: false }
    }

    /// Takes the complete space, or none.
    pub(super) fn hold(&mut self) -> io::Result<()> {
        if self.held || self.bytes == 0 {
            return Ok(());
        }
        if self.margin > 0 && !self.leaves_margin()? {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let taken = self.volume.open_or_create(&self.name).and_then(|mut file| {
            file.allocate(self.bytes)?;
            file.sync()
        });
        if taken.is_err() {
            // A part of the space would be useless. If it cannot be removed now, `release` removes it.
            self.volume.remove(&self.name).unwrap_or_default();
        }
        taken?;
        self.held = true;
        Ok(())
    }

    /// Returns whether the file is complete, or can be completed without the margin. An attempt would not do: while it fails,
    /// ext4 has no space for anything else.
    fn leaves_margin(&self) -> io::Result<bool> {
        let length = unless_missing(self.volume.open(&self.name))?.map_or(Ok(0), |file| file.length())?;
        let missing = self.bytes.saturating_sub(length);
        Ok(missing == 0 || self.volume.free()? >= missing.saturating_add(self.margin))
    }

    /// Deletes the reserve. A failure is only logged, because the writer continues with the available space.
    pub(super) fn release(&mut self) {
        self.held = false;
        if let Err(error) = self.volume.remove(&self.name).and_then(|()| self.volume.sync_names()) {
            tracing::warn!(%error, "the reserve of the audit log could not be removed");
        }
    }
}
