//! Finds a record by its sequence number, which increases from line to line and from file to file, or by its time.

use super::{LineKind, LogFiles};
use crate::chain::SealedLine;
use crate::history::{CLOCK_STEP_MAX, time_after};
use crate::{Chain, Cursor, Day, Head};
use kms_types::Timestamp;
use std::io;

/// Size of the part of a file that is read sequentially, in bytes.
const READ_AT_ONCE: u64 = 1024 * 1024;

impl LogFiles {
    /// Returns the record with a sequence number; `None` if it is missing or altered. Reads about 1 MiB of a plain file
    /// of any length.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn record(&self, sequence: u64) -> io::Result<Option<Head>> {
        let Some(Cursor { day, offset }) = self.shortly_before(sequence)? else { return Ok(None) };
        let chain = Chain::new(self.log().clone());
        let mut lines = self.lines(day, offset)?;
        while let Some(line) = lines.next_line()? {
            let Some(read) = SealedLine::parse(line.bytes) else { continue };
            if read.sequence >= sequence {
                let is_it = read.sequence == sequence && chain.hash_of(&read) == read.hash;
                return Ok(is_it.then_some(Head { sequence, hash: read.hash }));
            }
        }
        Ok(None)
    }

    /// Returns the position after the last record up to a sequence number; `None` if the files begin later.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn position_after(&self, sequence: u64) -> io::Result<Option<Cursor>> {
        let Some(mut position) = self.shortly_before(sequence)? else { return Ok(None) };
        let mut lines = self.lines(position.day, position.offset)?;
        while let Some(line) = lines.next_line()?.filter(|line| line.kind != LineKind::Unfinished) {
            let Some(read) = SealedLine::parse(line.bytes) else { continue };
            if read.sequence <= sequence {
                position.offset = line.end;
            }
            if read.sequence >= sequence {
                break;
            }
        }
        Ok(Some(position))
    }

    /// Returns the start of a line in a day, before which all records are older than `time`.
    pub(crate) fn offset_before(&self, day: Day, time: Timestamp) -> io::Result<u64> {
        let (mut from, mut to) = (0, self.open(day)?.length()?);
        while to - from > READ_AT_ONCE {
            let middle = from + (to - from) / 2;
            match time_after(self, Cursor { day, offset: middle })? {
                Some(found) if found.plus(CLOCK_STEP_MAX) < time => from = middle,
                Some(_) | None => to = middle,
            }
        }
        if from == 0 {
            return Ok(0);
        }
        Ok(self.lines(day, from)?.next_line()?.map_or(from, |partial| partial.end))
    }

    /// Returns the start of a line, at most 1 MiB before the place of the record with a sequence number.
    fn shortly_before(&self, sequence: u64) -> io::Result<Option<Cursor>> {
        for day in self.days().iter().rev().copied() {
            if self.first_from(day, 0, u64::MAX)?.is_none_or(|(_, first)| first > sequence) {
                continue;
            }
            let (mut from, mut to) = (0, self.open(day)?.length()?);
            while to.saturating_sub(from) > READ_AT_ONCE {
                let middle = from + (to - from) / 2;
                match self.first_from(day, middle, to)? {
                    Some((offset, found)) if found <= sequence => from = offset,
                    Some(_) | None => to = middle,
                }
            }
            return Ok(Some(Cursor { day, offset: from }));
        }
        Ok(None)
    }

    /// Returns position and sequence number of the first record that begins after an offset (or at the beginning of the
    /// file) and before `to`.
    fn first_from(&self, day: Day, offset: u64, to: u64) -> io::Result<Option<(u64, u64)>> {
        let mut lines = self.lines(day, offset)?;
        // The first line may have begun before the offset.
        let mut is_partial = offset > 0;
        while let Some(line) = lines.next_line()?.filter(|line| line.offset < to) {
            let read = SealedLine::parse(line.bytes).filter(|_| line.kind == LineKind::Whole && !is_partial);
            if let Some(read) = read {
                return Ok(Some((line.offset, read.sequence)));
            }
            is_partial = false;
        }
        Ok(None)
    }
}
