//! Finds the unaltered records next to a place in a log. They give the ends of its runs and of its holes.

use super::{BLOCK, Line, LineKind, Lines, LogFiles, Segment, block_of};
use crate::chain::SealedLine;
use crate::event::time_in;
use crate::{Chain, Cursor, Day, Head};
use kms_types::Timestamp;
use std::io;

/// Bytes before a place that are read first. They usually contain a whole record.
const NEAR_BYTES: u64 = 16 * 1024;

/// An unaltered record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    /// Where its line begins.
    pub(crate) at: Cursor,
    /// The offset after its line.
    end: u64,
    pub(crate) before: Head,
    pub(crate) head: Head,
    pub(crate) time: Timestamp,
}

/// Consecutive records that some files have, according to the ends of their segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The head before the first record.
    pub before: Head,
    /// The last record.
    pub last: Head,
    /// The time of the first record.
    pub first_time: Timestamp,
    /// The time of the last record.
    pub last_time: Timestamp,
}

impl Mark {
    /// Returns the record in a line of a day, if it is complete and unaltered.
    pub(crate) fn of(chain: &Chain, day: Day, line: &Line<'_>) -> Option<Self> {
        let sealed = SealedLine::parse(line.bytes)?;
        if line.kind != LineKind::Whole || chain.hash_of(&sealed) != sealed.hash {
            return None;
        }
        Some(Self {
            at: Cursor { day, offset: line.offset },
            end: line.end,
            before: Head { sequence: sealed.sequence - 1, hash: sealed.previous },
            head: Head { sequence: sealed.sequence, hash: sealed.hash },
            time: time_in(line.bytes)?,
        })
    }
}

impl LogFiles {
    /// Returns the runs of the segments in their order, and whether the end of a segment is damaged. A compressed segment that
    /// begins where the previous one ends also continues its chain ([`Self::hides_gap`]). So this reads about two records for
    /// each day and each plain segment.
    pub(crate) fn runs(&self, segments: &[Segment]) -> io::Result<(Vec<Run>, bool)> {
        let mut stretches: Vec<(Vec<Segment>, u64)> = Vec::new();
        let mut has_damage = false;
        for &segment in segments {
            let end = self.open(segment).and_then(|content| content.end());
            has_damage |= end.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData);
            let Some(end) = readable(end)? else { continue };

            let continued = stretches.last_mut().filter(|(earlier, earlier_end)| {
                let is_same_day = earlier.last().is_some_and(|last| last.day == segment.day);
                is_same_day && *earlier_end == segment.start && !self.is_plain(segment)
            });
            match continued {
                Some((earlier, earlier_end)) => {
                    earlier.push(segment);
                    *earlier_end = end;
                }
                None => stretches.push((vec![segment], end)),
            }
        }

        let mut runs: Vec<Run> = Vec::new();
        for (stretch, end) in &stretches {
            let begin = stretch.first().map_or(0, |segment| segment.start);
            let (Some(first), Some(last)) = (self.first_in(stretch, 0)?, self.last_in(stretch, u64::MAX)?) else {
                has_damage |= *end > begin && !self.is_being_written(stretch.last(), begin)?;
                continue;
            };
            has_damage |=
                first.at.offset > begin || last.end < *end && !self.is_being_written(stretch.last(), last.end)?;

            match runs.last_mut().filter(|run| run.last == first.before) {
                Some(run) => (run.last, run.last_time) = (last.head, last.time),
                None => runs.push(Run {
                    before: first.before,
                    last: last.head,
                    first_time: first.time,
                    last_time: last.time,
                }),
            }
        }
        runs.retain(|run| run.before.sequence < run.last.sequence);
        Ok((runs, has_damage))
    }

    /// Returns whether records are missing before a segment, although it begins where the previous one ends. Such a segment
    /// must stay plain, because [`Self::runs`] would not notice the gap otherwise.
    pub(crate) fn hides_gap(&self, segment: Segment) -> io::Result<bool> {
        if segment.start == 0 {
            return Ok(false);
        }
        let Some(earlier) = self.mark_before(segment.begin())? else { return Ok(false) };
        let Some(first) = self.first_in(&[segment], 0)? else { return Ok(false) };

        let is_adjacent = Cursor { offset: earlier.end, ..earlier.at } == segment.begin();
        Ok(is_adjacent && earlier.head != first.before)
    }

    /// Returns whether the line at an offset is the one that a writer is adding to the last segment, or has just added.
    fn is_being_written(&self, segment: Option<&Segment>, offset: u64) -> io::Result<bool> {
        let is_open = |segment: &&Segment| self.is_plain(**segment) && Some(*segment) == self.segments().last();
        let Some(&segment) = segment.filter(is_open).filter(|segment| segment.start <= offset) else {
            return Ok(false);
        };
        let Some(mut lines) = readable(self.lines(segment, offset))? else { return Ok(true) };

        let chain = Chain::new(self.log().clone());
        let is_sound =
            |line: Line<'_>| line.kind == LineKind::Unfinished || Mark::of(&chain, segment.day, &line).is_some();
        Ok(lines.next_line()?.is_none_or(is_sound))
    }

    /// Returns the first unaltered record that begins at a position or later.
    pub(crate) fn mark_from(&self, position: Cursor) -> io::Result<Option<Mark>> {
        let offset = if self.segment_at(position).is_some() { position.offset } else { 0 };
        self.first_in(self.segments_from(position), offset)
    }

    /// Returns the last unaltered record that begins before a position.
    pub(crate) fn mark_before(&self, position: Cursor) -> io::Result<Option<Mark>> {
        let earlier = self.segments().get(..self.segments().partition_point(|segment| segment.begin() < position));
        let earlier = earlier.unwrap_or_default();
        let is_same_day = earlier.last().is_some_and(|segment| segment.day == position.day);
        self.last_in(earlier, if is_same_day { position.offset } else { u64::MAX })
    }

    /// Returns the first unaltered record of some segments. The first segment is read from `offset` on.
    pub(crate) fn first_in(&self, segments: &[Segment], mut offset: u64) -> io::Result<Option<Mark>> {
        let chain = Chain::new(self.log().clone());
        for &segment in segments {
            let from = std::mem::take(&mut offset).max(segment.start);
            let Some(mut lines) = readable(self.lines(segment, from))? else { continue };

            for block in block_of(from - segment.start)..lines.segment_length()?.div_ceil(BLOCK) {
                let mut first = None;
                let take = &mut |line: &Line<'_>| {
                    first = Mark::of(&chain, segment.day, line);
                    first.is_none()
                };
                readable(scan(&mut lines, block, from, take))?;
                if first.is_some() {
                    return Ok(first);
                }
            }
        }
        Ok(None)
    }

    /// Returns the last unaltered record of some segments. In the last segment it begins before `offset`.
    pub(crate) fn last_in(&self, segments: &[Segment], mut offset: u64) -> io::Result<Option<Mark>> {
        let chain = Chain::new(self.log().clone());
        for &segment in segments.iter().rev() {
            let to = std::mem::replace(&mut offset, u64::MAX);
            let Some(mut lines) = readable(self.lines(segment, segment.start))? else { continue };
            let to = to.min(segment.start.saturating_add(lines.segment_length()?));

            let last_block = block_of(to.saturating_sub(segment.start));
            let whole_blocks = (0..=last_block).rev().map(|block| (block, 0));
            for (block, from) in std::iter::once((last_block, to.saturating_sub(NEAR_BYTES))).chain(whole_blocks) {
                let mut last = None;
                let take = &mut |line: &Line<'_>| {
                    if line.offset < to {
                        last = Mark::of(&chain, segment.day, line).or(last);
                    }
                    line.offset < to
                };
                readable(scan(&mut lines, block, from, take))?;
                if last.is_some() {
                    return Ok(last);
                }
            }
        }
        Ok(None)
    }

    /// Returns the index of the last segment that begins with a record up to a sequence number; zero if there is none.
    pub(crate) fn index_of(&self, sequence: u64) -> io::Result<usize> {
        let mut low = 0;
        let mut high = self.segments().len();
        // Most readers begin with the oldest segment.
        let mut probe = 1;
        while high - low > 1 {
            let first = self.first_in(self.segments().get(probe..high).unwrap_or_default(), 0)?;
            if first.is_some_and(|first| first.head.sequence <= sequence) {
                low = probe;
            } else {
                high = probe;
            }
            probe = low + (high - low) / 2;
        }
        Ok(low)
    }

    /// Returns the index of the last segment that can have records up to a sequence number. A segment whose beginning is
    /// damaged can have any that are not known to come later.
    pub(crate) fn last_index_for(&self, sequence: u64) -> io::Result<usize> {
        let later = self.segments().get(self.index_of(sequence)? + 1..).unwrap_or_default();
        let next = self.first_in(later, 0)?;
        Ok(self
            .segments()
            .partition_point(|segment| next.is_none_or(|next| segment.begin() < next.at))
            .saturating_sub(1))
    }

    /// Returns the record with a sequence number; `None` if it is missing or damaged.
    pub(crate) fn intact_record(&self, sequence: u64) -> io::Result<Option<Head>> {
        let Some(&segment) = self.segments().get(self.index_of(sequence)?) else { return Ok(None) };
        Ok(readable(self.record_in(segment, sequence))?.flatten())
    }

    /// Returns how many of the first of these segments have only records from before a day.
    ///
    /// A clock that was ahead names the segments after a day that has not come. Their records show how old they are.
    pub(crate) fn count_before(&self, segments: &[Segment], before: Day, today: Day) -> io::Result<usize> {
        let mut count = 0;
        for (index, &segment) in segments.iter().enumerate() {
            let mut day = segment.day;
            if day > today && day >= before {
                day = self.last_in(&[segment], u64::MAX)?.map_or(day, |last| Day::of(last.time));
            }

            if day < before {
                count = index + 1;
            } else if day <= today {
                break;
            }
        }
        Ok(count)
    }
}

/// Passes the lines of a block from an offset on to `take`, until that returns `false`.
fn scan(lines: &mut Lines, block: u64, from: u64, take: &mut dyn FnMut(&Line<'_>) -> bool) -> io::Result<()> {
    lines.enter_block(block, from)?;
    while lines.next_line()?.is_some_and(|line| take(&line)) {}
    Ok(())
}

/// Returns whether an error means that a segment is damaged or was removed. Its neighbours can still be read then.
pub(crate) fn is_of_segment(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::NotFound)
}

fn readable<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Err(error) if is_of_segment(&error) => Ok(None),
        other => other.map(Some),
    }
}
