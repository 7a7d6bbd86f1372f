//! Finds a record by its sequence number, which increases from line to line and from segment to segment.

use super::{BLOCK, LineKind, LogFiles, Segment, unless_missing};
use crate::chain::SealedLine;
use crate::{Chain, Cursor, Head};
use std::io;

impl LogFiles {
    /// Returns the record with a sequence number; `None` if it is missing or altered. Finds it by bisection.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn record(&self, sequence: u64) -> io::Result<Option<Head>> {
        let Some(segment) = self.segment_with(sequence)? else { return Ok(None) };
        self.record_in(segment, sequence)
    }

    /// The same within one segment.
    pub(super) fn record_in(&self, segment: Segment, sequence: u64) -> io::Result<Option<Head>> {
        let chain = Chain::new(self.log().clone());
        let mut lines = self.lines(segment, self.shortly_before(segment, sequence)?)?;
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
        let Some(segment) = self.segment_with(sequence)? else { return Ok(None) };
        let offset = self.shortly_before(segment, sequence)?;
        let mut position = Cursor { day: segment.day, offset };
        let mut lines = self.lines(segment, offset)?;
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

    /// Returns the start of a line, at most one block before the place of the record with a sequence number.
    fn shortly_before(&self, segment: Segment, sequence: u64) -> io::Result<u64> {
        let mut from = segment.start;
        let mut to = self.open(segment)?.end()?;
        while to.saturating_sub(from) > BLOCK {
            let middle = from + (to - from) / 2;
            match self.first_from(segment, middle, to)? {
                Some((offset, found)) if found <= sequence => from = offset,
                Some(_) | None => to = middle,
            }
        }
        Ok(from)
    }

    /// Returns the last segment that begins with a record up to a sequence number.
    fn segment_with(&self, sequence: u64) -> io::Result<Option<Segment>> {
        let mut candidates = self.segments().to_vec();
        let mut found = None;
        // A damaged segment matters only if no readable segment shows that the record is elsewhere.
        let mut damaged: Vec<(Segment, io::Error)> = Vec::new();

        // Most records that are asked for are recent.
        let mut probe = candidates.len().saturating_sub(1);
        while let Some(&segment) = candidates.get(probe) {
            match unless_missing(self.first_from(segment, segment.start, u64::MAX)).map(Option::flatten) {
                Ok(Some((_, first))) if first <= sequence => {
                    found = Some(segment);
                    candidates.drain(..=probe);
                    damaged.retain(|(other, _)| *other > segment);
                }
                Ok(Some(_)) => {
                    candidates.truncate(probe);
                    damaged.retain(|(other, _)| *other < segment);
                }
                Ok(None) => _ = candidates.remove(probe),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    damaged.push((candidates.remove(probe), error));
                }
                Err(error) => return Err(error),
            }
            probe = candidates.len() / 2;
        }

        damaged.pop().map_or(Ok(found), |(_, error)| Err(error))
    }

    /// Returns position and sequence number of the first record that begins after an offset (or at the beginning of the
    /// segment) and before `to`.
    fn first_from(&self, segment: Segment, offset: u64, to: u64) -> io::Result<Option<(u64, u64)>> {
        let mut lines = self.lines(segment, offset)?;
        // The first line may have begun before the offset.
        let mut is_partial = offset > segment.start;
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
