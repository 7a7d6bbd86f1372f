//! Chooses the blocks of a piece that can have the records that a reader wants: by the piece's summary, or else by time.

use super::{BLOCK, Lines, LogFiles, Piece, block_of, unless_missing};
use crate::Day;
use crate::event::time_in;
use crate::summary::{Question, Summary};
use kms_types::Timestamp;
use std::io;
use std::ops::Range;
use std::time::Duration;

/// Records are in the order of their time, unless the clock was set back. Steps up to this length change no answer.
const CLOCK_STEP_MAX: Duration = Duration::from_secs(15 * 60);
/// Bytes at the end of a piece that have the time of a record.
const END_BYTES: u64 = 4 * 1024;

impl LogFiles {
    /// Opens a piece, and returns the numbers of the blocks to read, in ascending order; `None` if it has been removed.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub(crate) fn blocks(&self, piece: Piece, question: &Question) -> io::Result<Option<(Lines, Vec<u64>)>> {
        let Some(mut lines) = unless_missing(self.lines(piece, piece.start))? else { return Ok(None) };
        let length = lines.piece_length()?;

        if !question.wants_everything()
            && let Some(summary) = Summary::open(self, piece, length)?
            && let Some(blocks) = summary.blocks(question)?
        {
            return Ok(Some((lines, blocks)));
        }

        let blocks = by_time(&mut lines, piece, question)?.collect();
        Ok(Some((lines, blocks)))
    }

    /// Returns the start of a line in a piece, before which all its records are older than `time`.
    pub(crate) fn offset_before(&self, piece: Piece, time: Timestamp) -> io::Result<u64> {
        let mut lines = self.lines(piece, piece.start)?;
        let question = Question { from: Some(time), ..Question::default() };
        let first = by_time(&mut lines, piece, &question)?.start;

        lines.enter_block(first, 0)?;
        Ok(lines.position())
    }
}

/// Finds the blocks of the question's period by bisection. A block without a readable time stays in the range.
fn by_time(lines: &mut Lines, piece: Piece, question: &Question) -> io::Result<Range<u64>> {
    let mut blocks = 0..lines.piece_length()?.div_ceil(BLOCK);

    if let Some(to) = question.to
        && let Some(first) = first_time(lines, 0)?
    {
        let is_after = |time: Timestamp| time > to.plus(CLOCK_STEP_MAX);
        // After a clock that was far ahead, a piece begins with a later time than it continues with.
        let is_in_order = last_time(lines, piece)?.is_some_and(|last| first <= last.plus(CLOCK_STEP_MAX));
        if is_in_order && is_after(first) {
            return Ok(0..0);
        }
        if is_in_order {
            blocks.end = first_block(lines, &blocks, |time| time.is_some_and(is_after))?;
        }
    }

    if let Some(from) = question.from.filter(|from| Day::of(*from) == piece.day) {
        let may_be_wanted = |time: Option<Timestamp>| time.is_none_or(|time| time.plus(CLOCK_STEP_MAX) >= from);
        blocks.start = first_block(lines, &blocks, may_be_wanted)? - 1;
    }
    Ok(blocks)
}

/// Returns the first block after the range's first one whose first time `is_late`, or else the end of the range.
fn first_block(lines: &mut Lines, blocks: &Range<u64>, is_late: impl Fn(Option<Timestamp>) -> bool) -> io::Result<u64> {
    let mut from = blocks.start + 1;
    let mut to = blocks.end;
    while from < to {
        let middle = from + (to - from) / 2;
        if is_late(first_time(lines, middle)?) {
            to = middle;
        } else {
            from = middle + 1;
        }
    }
    Ok(from)
}

/// Returns the time of the first line of a block.
fn first_time(lines: &mut Lines, block: u64) -> io::Result<Option<Timestamp>> {
    let time = lines.enter_block(block, 0).and_then(|()| Ok(lines.next_line()?.and_then(|line| time_in(line.bytes))));
    unless_damaged(time)
}

/// Returns the time of one of the last records of a piece.
fn last_time(lines: &mut Lines, piece: Piece) -> io::Result<Option<Timestamp>> {
    let distance = lines.piece_length()?.saturating_sub(END_BYTES);
    let time = lines.enter_block(block_of(distance), piece.start + distance).and_then(|()| {
        let mut last = None;
        while let Some(line) = lines.next_line()? {
            last = time_in(line.bytes).or(last);
        }
        Ok(last)
    });
    unless_damaged(time)
}

/// Treats a damaged block like a line that is no record: it has no time.
fn unless_damaged(time: io::Result<Option<Timestamp>>) -> io::Result<Option<Timestamp>> {
    match time {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
        other => other,
    }
}
