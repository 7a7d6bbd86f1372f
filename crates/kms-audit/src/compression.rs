//! The work on a closed segment: checks its chain, writes its summary, and compresses it. The compressed file replaces the
//! plain one only after it was read back and compared.
//!
//! A crash leaves the plain file, the compressed one, or both. If there are both, readers use the plain file. A process
//! that has the plain file open can continue to read it.

use crate::log_files::content::{Codec, Content};
use crate::log_files::{BLOCK, LogFiles, Segment, compressed_file, length, summary_file, zstandard};
use crate::summary::{Summary, SummaryFile, WrittenSummary};
use crate::verify::Verification;
use crate::{Evidence, Signature, Verifier, Volume, VolumeFile};
use kms_types::RegionName;
use std::io;
use std::ops::ControlFlow;

/// Suffix of a file that is being written.
pub(crate) const PART_SUFFIX: &str = ".part";
/// Space that stays free for new records while a long segment is compressed, in bytes.
const FREE_MIN: u64 = 64 * 1024 * 1024;

/// Why a segment was not compressed or summarised. Its records are unchanged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotCompressed {
    /// The writer ends.
    #[error("the audit log is being closed")]
    Stopped,
    /// The file stays as it is, as evidence.
    #[error("the file has {0} findings")]
    Findings(u64),
    /// The chain is unbroken, but another program has replaced or removed records. The file stays as it is too.
    #[error("the file does not have the records that were written into it")]
    Replaced,
    /// The segment does not continue the chain of the previous one. The file stays as it is too.
    #[error("records are missing before the first one of the file")]
    AfterGap,
    /// The file system failed, or has too little space.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl NotCompressed {
    /// Returns whether the segment is damaged, so that another attempt would fail too.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Stopped => false,
            Self::Findings(_) | Self::Replaced | Self::AfterGap => true,
            Self::Io(error) => error.kind() == io::ErrorKind::InvalidData,
        }
    }
}

/// A closed segment in the log's own directory.
#[derive(Clone, Copy)]
pub(crate) struct ClosedSegment<'a> {
    pub(crate) files: &'a LogFiles,
    pub(crate) segment: Segment,
    /// The summary that this process has built while it wrote the segment. Without it the records are parsed.
    pub(crate) written: Option<&'a WrittenSummary>,
    /// Called repeatedly; the work stops soon after it returns `false`.
    pub(crate) continues: &'a dyn Fn() -> bool,
}

impl ClosedSegment<'_> {
    /// Replaces the plain file by a compressed one. The segment gets its summary first.
    pub(crate) fn compress(self) -> Result<(), NotCompressed> {
        let volume = self.files.volume();
        let plain_name = self.files.name(self.segment);
        let plain = volume.open(&plain_name)?;
        // The compressed file needs a part of the space that it then frees.
        let free_min = FREE_MIN.min(plain.length()? / 4);
        let may_continue = || -> io::Result<()> {
            if !(self.continues)() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            if volume.free()? < free_min { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
        };
        may_continue().map_err(|error| self.explain(error.into()))?;

        if !self.has_usable_summary()? {
            self.summarise()?;
        } else {
            self.check_chain(&mut |_| Ok(()))?;
            // A crash can leave the temporary name of a finished summary.
            volume.remove(&(summary_file(self.files.log().region(), self.segment) + PART_SUFFIX))?;
        }

        let name = compressed_file(self.files.log().region(), self.segment, Codec::Zstandard);
        let written = write_durably(volume, &name, |part, file| {
            zstandard::compress(&*plain, file, &may_continue)?;
            file.sync()?;
            self.compare(&*plain, Content::compressed(volume, part, Codec::Zstandard)?)
        });
        written.map_err(|error| self.explain(error))?;

        volume.remove(&plain_name)?;
        Ok(volume.sync_names()?)
    }

    /// Writes the summary. Replaces one that exists.
    pub(crate) fn summarise(self) -> Result<(), NotCompressed> {
        let name = summary_file(self.files.log().region(), self.segment);
        write_durably(self.files.volume(), &name, |_, file| {
            if let Some(written) = self.written {
                self.check_chain(&mut |_| Ok(()))?;
                return Ok(written.store(file)?);
            }

            let mut summary = SummaryFile::create(file)?;
            self.check_chain(&mut |line| summary.add_line(line))?;
            Ok(summary.finish()?)
        })
    }

    /// Writes the summary, unless the segment has one that readers can use.
    pub(crate) fn summarise_if_needed(self) -> Result<(), NotCompressed> {
        if self.has_usable_summary()? { Ok(()) } else { self.summarise() }
    }

    /// Returns whether the segment has a summary of this version and of its length.
    fn has_usable_summary(self) -> io::Result<bool> {
        let length = self.files.open(self.segment)?.length()?;
        Ok(Summary::open(self.files, self.segment, length)?.is_some_and(|summary| summary.is_present_version()))
    }

    /// Verifies the chain of the segment, and that it is what this process has written. Passes each record to `each`.
    fn check_chain(self, each: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> Result<(), NotCompressed> {
        let mut verification = Verification::new(self.files.log(), &Evidence::none(&NoKeys));
        let mut outcome = Ok(());
        let content = self.files.open(self.segment)?;
        let segment_length = content.length()?;
        let read = verification.read_segment(self.segment, content, &mut |line, _| {
            outcome = each(line);
            if outcome.is_ok() && (self.continues)() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        outcome?;
        if read.is_break() {
            return Err(NotCompressed::Stopped);
        }

        let report = verification.finish();
        if !report.is_clean() {
            return Err(NotCompressed::Findings(report.findings_total));
        }
        if self.written.is_some_and(|written| !written.is_of(segment_length, report.last)) {
            return Err(NotCompressed::Replaced);
        }
        if self.files.hides_gap(self.segment)? {
            return Err(NotCompressed::AfterGap);
        }
        Ok(())
    }

    /// Fails unless readers get the same bytes from both files.
    fn compare(self, plain: &dyn VolumeFile, mut compressed: Content) -> Result<(), NotCompressed> {
        let chunk = usize::try_from(BLOCK.min(plain.length()? + 1)).map_err(io::Error::other)?;
        let mut expected = vec![0; chunk];
        let mut found = vec![0; chunk];
        let mut offset = 0;
        loop {
            if !(self.continues)() {
                return Err(NotCompressed::Stopped);
            }
            let expected_count = plain.read_at(&mut expected, offset)?;
            let found_count = compressed.read_at(&mut found, offset)?;
            if expected.get(..expected_count) != found.get(..found_count) {
                return Err(io::Error::other("the compressed file differs from the plain one").into());
            }
            if expected_count == 0 {
                return Ok(());
            }
            offset += length(expected_count);
        }
    }

    fn explain(self, error: NotCompressed) -> NotCompressed {
        if (self.continues)() { error } else { NotCompressed::Stopped }
    }
}

/// Creates or replaces a file, completely or not at all. `write` gets a temporary file with its name, and must sync it.
pub(crate) fn write_durably<E: From<io::Error>>(
    volume: &dyn Volume,
    name: &str,
    write: impl FnOnce(&str, &mut dyn VolumeFile) -> Result<(), E>,
) -> Result<(), E> {
    let part = name.to_owned() + PART_SUFFIX;
    // A crash may have left a part.
    volume.remove(&part)?;

    let written = write(&part, &mut *volume.open_or_create(&part)?);
    if written.is_err() {
        // If it cannot be removed, the next attempt removes it.
        volume.remove(&part).unwrap_or_default();
    }
    written?;

    volume.rename(&part, name)?;
    Ok(volume.sync_names()?)
}

/// Accepts no signature. The check of a segment's chain needs none.
#[derive(Debug)]
pub(crate) struct NoKeys;

impl Verifier for NoKeys {
    fn verify(&self, _: &RegionName, _: &[u8], _: &Signature) -> bool {
        false
    }
}

#[cfg(test)]
mod tests;
