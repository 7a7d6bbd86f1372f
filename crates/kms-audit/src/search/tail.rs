//! Finds the last matching records, by reading blocks from the end of the log.

use super::filter::Read;
use super::holes::Continuity;
use super::{Filter, Found, Hole, Sequences};
use crate::log_files::{Line, LineKind, Lines, LogFiles, Mark, Segment, is_of_segment};
use crate::{Cursor, Day};
use std::io;

/// Most records that [`tail`] returns.
pub const TAIL_RECORDS_MAX: usize = 10_000;
/// Most text that [`tail`] returns, in bytes.
const TAIL_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Most holes that a tail passes. A file with more is searched no further.
const HOLES_MAX: usize = 100;

/// The last matching records of some files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tail {
    /// The records, newest last.
    pub found: Vec<Found>,
    /// The damage among them, if the tail was limited to a range.
    pub holes: Vec<Hole>,
}

/// Returns the last matching records, newest last: at most `count`, at most 10,000, and at most 64 MiB.
///
/// # Errors
/// When a file cannot be read.
pub fn tail(files: &LogFiles, filter: &Filter, count: usize) -> io::Result<Vec<Found>> {
    Ok(tail_while(files, filter, None, count, &|| true)?.found)
}

/// Like [`tail`], but stops when `continues` returns `false`. Within a range it passes damage, and names the holes.
///
/// # Errors
/// When a file cannot be read; [`io::ErrorKind::TimedOut`] when `continues` stopped it.
pub fn tail_while(
    files: &LogFiles,
    filter: &Filter,
    range: Option<Sequences>,
    count: usize,
    continues: &dyn Fn() -> bool,
) -> io::Result<Tail> {
    let mut segments = files.segments();
    if let Some(range) = range {
        segments = segments.get(files.index_of(range.first)?..=files.last_index_for(range.last)?).unwrap_or_default();
    }
    let mut reading = Backwards {
        files,
        filter,
        range: range.map(|range| (range, Continuity::new(files, range))),
        count: count.min(TAIL_RECORDS_MAX),
        later: None,
        bytes: 0,
        tail: Tail::default(),
    };

    let question = filter.question();
    let check_time = || if continues() { Ok(()) } else { Err(io::Error::from(io::ErrorKind::TimedOut)) };
    for &segment in segments.iter().rev() {
        if reading.is_full() || filter.from.is_some_and(|from| segment.day < Day::of(from)) {
            break;
        }
        check_time()?;
        let (mut lines, mut blocks) = match files.blocks(segment, &question) {
            Ok(Some(opened)) => opened,
            Ok(None) => continue,
            Err(error) => {
                reading.pass_error(segment.begin(), error)?;
                continue;
            }
        };

        while !reading.is_full()
            && let Some(block) = blocks.pop()
        {
            check_time()?;
            reading.read_block(segment, &mut lines, block)?;
        }
    }

    reading.tail.found.reverse();
    Ok(reading.tail)
}

/// A tail in progress. Its records are newest first.
struct Backwards<'a> {
    files: &'a LogFiles,
    filter: &'a Filter,
    range: Option<(Sequences, Continuity)>,
    count: usize,
    /// The unaltered record that was read last.
    later: Option<Mark>,
    bytes: usize,
    tail: Tail,
}

impl Backwards<'_> {
    const fn is_full(&self) -> bool {
        self.tail.found.len() >= self.count || self.bytes > TAIL_BYTES_MAX || self.tail.holes.len() >= HOLES_MAX
    }

    fn read_block(&mut self, segment: Segment, lines: &mut Lines, block: u64) -> io::Result<()> {
        let mut of_block = Vec::new();
        let read = lines.enter_block(block, 0).and_then(|()| {
            while let Some(line) = lines.next_line()?.filter(|line| line.kind != LineKind::Unfinished) {
                of_block.push((line.offset, line.end, line.kind, line.bytes.to_vec()));
            }
            Ok(())
        });
        if let Err(error) = read {
            self.pass_error(Cursor { day: segment.day, offset: lines.position() }, error)?;
        }

        while !self.is_full()
            && let Some((offset, end, kind, bytes)) = of_block.pop()
        {
            self.take(segment.day, &Line { offset, end, bytes: &bytes, kind })?;
        }
        Ok(())
    }

    fn take(&mut self, day: Day, line: &Line<'_>) -> io::Result<()> {
        if !self.is_due(day, line)? {
            return Ok(());
        }
        let (event, text) = match self.filter.read(line.bytes) {
            Read::Wanted(event, text) => (event, text),
            Read::Other => return Ok(()),
            Read::Unreadable => return self.add_damage(Cursor { day, offset: line.offset }),
        };

        self.bytes += text.len();
        if self.bytes <= TAIL_BYTES_MAX {
            self.tail.found.push(Found { day, offset: line.offset, text, event: *event });
        }
        Ok(())
    }

    /// Returns whether a line has an unaltered record of the range. Reports the damage in it, and the records that are missing
    /// after it.
    fn is_due(&mut self, day: Day, line: &Line<'_>) -> io::Result<bool> {
        let Some((range, continuity)) = &self.range else { return Ok(line.kind == LineKind::Whole) };
        let Some(mark) = continuity.mark(day, line) else {
            return self.add_damage(Cursor { day, offset: line.offset }).map(|()| false);
        };
        let is_in_range = (range.first..=range.last).contains(&mark.head.sequence);
        let is_repeated = self.tail.found.last().is_some_and(|later| later.event.head == mark.head);

        let end = Cursor { day, offset: line.end };
        if self.later.replace(mark).is_some_and(|later| later.at == end && later.before != mark.head) {
            self.add_hole(end, end)?;
        }
        Ok(is_in_range && !is_repeated)
    }

    fn pass_error(&mut self, at: Cursor, error: io::Error) -> io::Result<()> {
        if self.range.is_some() && is_of_segment(&error) { self.add_damage(at) } else { Err(error) }
    }

    fn add_damage(&mut self, at: Cursor) -> io::Result<()> {
        self.add_hole(at, Cursor { offset: at.offset.saturating_add(1), ..at })
    }

    fn add_hole(&mut self, at: Cursor, from: Cursor) -> io::Result<()> {
        let Some((_, continuity)) = &self.range else { return Ok(()) };
        let (hole, _) = continuity.hole(self.files, at, from, true)?;
        self.tail.holes.extend(hole.filter(|hole| self.tail.holes.last() != Some(hole)));
        Ok(())
    }
}
