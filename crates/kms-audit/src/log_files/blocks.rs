//! Chooses the blocks of a segment that can have the records that a reader wants: by the segment's summary, or else by time.

use super::{BLOCK, Lines, LogFiles, Segment, unless_missing};
use crate::event::time_in;
use crate::summary::{Question, Summary};
use kms_types::Timestamp;
use std::io;

impl LogFiles {
    /// Opens a segment, and returns the numbers of the blocks to read, in ascending order; `None` if it has been removed.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub(crate) fn blocks(&self, segment: Segment, question: &Question) -> io::Result<Option<(Lines, Vec<u64>)>> {
        let Some(mut lines) = unless_missing(self.lines(segment, segment.start))? else { return Ok(None) };
        let length = lines.segment_length()?;

        if !question.wants_everything()
            && let Some(summary) = Summary::open(self, segment, length)?
            && let Some(blocks) = summary.blocks(question)?
        {
            return Ok(Some((lines, blocks)));
        }

        let blocks = by_time(&mut lines, question)?;
        Ok(Some((lines, blocks)))
    }

    /// Returns the start of a line in a segment, before which all its records are older than `time`.
    pub(crate) fn offset_before(&self, segment: Segment, time: Timestamp) -> io::Result<u64> {
        let mut lines = self.lines(segment, segment.start)?;
        let question = Question { from: Some(time), ..Question::default() };
        let first = by_time(&mut lines, &question)?.first().copied().unwrap_or(0);

        lines.enter_block(first, 0)?;
        Ok(lines.position())
    }
}

/// Finds the blocks of the question's period. The clock may have been set back, so no block shows the times of another one.
fn by_time(lines: &mut Lines, question: &Question) -> io::Result<Vec<u64>> {
    let count = lines.segment_length()?.div_ceil(BLOCK);
    if question.from.is_none() && question.to.is_none() {
        return Ok((0..count).collect());
    }

    let mut blocks = Vec::new();
    for block in 0..count {
        // The last block may still get later records.
        let from = if block + 1 == count { None } else { question.from };
        match overlaps(lines, block, from, question.to) {
            Ok(false) => {}
            // The reader of a damaged block reports the damage.
            Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
            Ok(true) | Err(_) => blocks.push(block),
        }
    }
    Ok(blocks)
}

/// Returns whether the times of a block's records overlap a period. A block without a readable time does.
fn overlaps(lines: &mut Lines, block: u64, from: Option<Timestamp>, to: Option<Timestamp>) -> io::Result<bool> {
    let mut has_time = false;
    let mut reaches_from = false;
    let mut begins_before_to = false;

    lines.enter_block(block, 0)?;
    while let Some(line) = lines.next_line()? {
        let Some(time) = time_in(line.bytes) else { continue };
        has_time = true;
        reaches_from |= from.is_none_or(|from| time >= from);
        begins_before_to |= to.is_none_or(|to| time <= to);
        if reaches_from && begins_before_to {
            return Ok(true);
        }
    }
    Ok(!has_time)
}
