//! A range of days of one log, with the evidence that applies to it.
//!
//! The records next to the range fix its ends, so that verification finds records that were removed there.

use crate::chain::SealedLine;
use crate::verify::breaks::log_number;
use crate::{
    Chain, Day, DeclaredBreak, Filter, Head, LogFiles, Segment, SignedArchiveNote, SignedCheckpoint, Start, tail,
};
use std::io;

/// The part of a log that is verified.
#[derive(Clone, Debug)]
pub struct Excerpt {
    /// The files.
    pub files: LogFiles,
    /// Where they begin in the chain.
    pub start: Start,
    /// Their last record, according to the next day. `None` if they reach the end of the log.
    pub end: Option<Head>,
    /// Checkpoints of the log in ascending order of sequence.
    pub checkpoints: Vec<SignedCheckpoint>,
    /// Breaks that the Region has declared, oldest first.
    pub breaks: Vec<DeclaredBreak>,
    /// Notes of days that were moved elsewhere.
    pub archived: Vec<SignedArchiveNote>,
}

impl Excerpt {
    /// Leaves out the days before `first` and after `last`. A day next to the range stays if its adjacent record is
    /// damaged, so that verification reports it.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn limit(&mut self, first: Option<Day>, last: Option<Day>) -> io::Result<()> {
        if let Some(last) = last {
            self.end_with(self.last_file_day(last)?)?;
        }
        if let Some(first) = first {
            self.begin_with(first)?;
        }
        // A break is checked by a record of the present log. Without that record, the former logs are left out too.
        let after = if let Start::After(head) = self.start { head.sequence } else { 0 };
        let is_read = |head: Head| head.sequence > after && self.end.is_none_or(|end| head.sequence <= end.sequence);
        if self.breaks.last().is_some_and(|declared| !is_read(declared.present)) {
            let breaks = std::mem::take(&mut self.breaks);
            self.checkpoints.retain(|signed| log_number(&breaks, &signed.checkpoint) == breaks.len());
        }
        Ok(())
    }

    /// Returns the last archived or expired segment that is not among the files.
    fn last_unread(&self) -> Option<Segment> {
        let removed = self.archived.iter().flat_map(|signed| &signed.note.days);
        removed.filter(|archived| !self.files.has_all_of(archived)).map(|archived| archived.last_segment()).max()
    }

    /// Returns the day of the last files that have records up to `last`. That is a later day if a clock that was ahead has
    /// named the next files: records from before a file's day show it.
    fn last_file_day(&self, last: Day) -> io::Result<Day> {
        let Some(next) = self.files.days().into_iter().find(|day| *day > last) else { return Ok(last) };
        let of_next = self.files.clone().starting(next).ending(next);

        // The first segment may have only the records with the wrong time.
        for &segment in of_next.segments().iter().take(2).chain(of_next.segments().last()) {
            if self.files.last_in(&[segment], u64::MAX)?.is_some_and(|record| Day::of(record.time) < next) {
                return Ok(next);
            }
        }
        Ok(last)
    }

    fn end_with(&mut self, last: Day) -> io::Result<()> {
        for segment in self.files.segments().iter().copied().filter(|segment| segment.day > last).collect::<Vec<_>>() {
            let day = segment.day;
            let read = self.files.lines(segment, segment.start).and_then(|mut lines| {
                let line = lines.next_line()?;
                let next = line.and_then(|line| self.intact(line.bytes, day));
                Ok(next.map(|next| Head { sequence: next.sequence.saturating_sub(1), hash: next.previous }))
            });
            let Some(end) = self.files.unless_damaged(day, read)?.flatten() else { continue };
            self.files = self.files.clone().only(|earlier| earlier < segment);
            self.end = Some(end);
            // By time as well, so that an invented next day cannot exclude the checkpoints that contradict the range.
            self.checkpoints
                .retain(|it| it.checkpoint.head.sequence <= end.sequence || Day::of(it.checkpoint.time) <= last);
            break;
        }
        Ok(())
    }

    fn begin_with(&mut self, mut first: Day) -> io::Result<()> {
        let last_unread = self.last_unread();
        // Up to the last archived segment that is not read, the notes lead to the range.
        let earlier = self.files.clone().only(|segment| segment.day < first && Some(segment) > last_unread);
        for day in earlier.days().into_iter().rev() {
            let found = tail(&earlier.clone().starting(day).ending(day), &Filter::default(), 1);
            let found = self.files.unless_damaged(day, found)?.unwrap_or_default();
            if let Some(record) = found.last().and_then(|found| self.intact(found.text.as_bytes(), day)) {
                self.start = Start::After(Head { sequence: record.sequence, hash: record.hash });
                break;
            }
            first = day;
        }
        self.files = self.files.clone().starting(first);
        Ok(())
    }

    /// Returns the record in a line if it is unaltered and belongs to this day.
    fn intact<'a>(&self, line: &'a [u8], day: Day) -> Option<SealedLine<'a>> {
        let chain = Chain::new(self.files.log().clone());
        SealedLine::parse(line).filter(|sealed| sealed.day == day && chain.hash_of(sealed) == sealed.hash)
    }
}
