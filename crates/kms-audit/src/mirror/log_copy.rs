//! The copy of one unbroken chain. Its days have the bytes of the Region's, in segments of the mirror's own.

use super::{MirrorError, continues, head_before, head_of};
use crate::chain::SealedLine;
use crate::log_files::{LineKind, plain_file};
use crate::writer::head_note::{HeadFile, HeadNote};
use crate::{Chain, Cursor, Head, LogFiles, LogName, Segment, Volume};
use std::io;
use std::sync::Arc;

/// A copy that is open for writing. After an error it must be opened again.
#[derive(Debug)]
pub struct LogCopy {
    volume: Arc<dyn Volume>,
    chain: Chain,
    head_file: HeadFile,
    /// The end of the verified records; `None` before the first one.
    end: Option<HeadNote>,
    /// The start of the segment in which `end` is.
    segment_start: u64,
    /// The length at which a segment is closed.
    segment_bytes: u64,
}

impl LogCopy {
    /// Opens a copy, and finds its last record. Bytes after it are those of an interrupted write. They stay until the
    /// next write completes them, because a shipper reads a file again that has become shorter.
    ///
    /// # Errors
    /// [`MirrorError::Damaged`] if the record that was stored last is missing or altered.
    pub fn open(volume: Arc<dyn Volume>, log: LogName) -> Result<Self, MirrorError> {
        let (head_file, mut end) = HeadFile::open(&*volume, &log)?.ok_or(MirrorError::InUse)?;
        let (files, chain) = (LogFiles::of(Arc::clone(&volume), log.clone())?, Chain::new(log));
        let is_intact = match end {
            Some(HeadNote { day, offset: 0, .. }) => files.segments().last().is_none_or(|last| *last <= day.into()),
            Some(HeadNote { day, offset, head, .. }) => {
                files.record(head.sequence)? == Some(head)
                    && files.position_after(head.sequence)?.is_some_and(|at| (at.day, at.offset) == (day, offset))
            }
            None => files.segments().is_empty(),
        };
        if !is_intact {
            return Err(MirrorError::Damaged);
        }

        let segment = end.and_then(|end| files.segment_at(Cursor { day: end.day, offset: end.offset }));
        if let Some((end, segment)) = end.as_mut().zip(segment) {
            // A compressed segment is the last one only if another program has removed later files.
            if !files.is_plain(segment) {
                return Err(MirrorError::Damaged);
            }
            let mut lines = files.lines(segment, end.offset)?;
            while let Some(line) = lines.next_line()?.filter(|line| line.kind == LineKind::Whole) {
                let is_next = |it: &SealedLine<'_>| continues(end.head, it) && chain.hash_of(it) == it.hash;
                let Some(record) = SealedLine::parse(line.bytes).filter(is_next) else { break };
                (end.head, end.offset) = (head_of(&record), line.end);
            }
            // A killed mirror may have left records that are only in the page cache.
            volume.open_or_create(&files.name(segment))?.sync()?;
            volume.sync_names()?;
        }

        let has_records =
            |end: &HeadNote| end.offset > 0 || files.segments().first().is_some_and(|first| first.day < end.day);
        let segment_start = segment.map_or(0, |segment| segment.start);
        Ok(Self { end: end.filter(has_records), segment_start, segment_bytes: u64::MAX, volume, chain, head_file })
    }

    /// Begins another segment whenever the open one has this many bytes.
    pub const fn close_segments_at(&mut self, bytes: u64) {
        self.segment_bytes = bytes;
    }

    pub(super) fn free(&self) -> io::Result<u64> {
        self.volume.free()
    }

    /// Returns the last record, which is durable.
    #[must_use]
    pub fn head(&self) -> Option<Head> {
        self.end.map(|end| end.head)
    }

    /// Verifies records that continue the copy, and makes them durable.
    ///
    /// # Errors
    /// [`MirrorError::Altered`] if one of them does not; nothing is stored then. Errors of the file system.
    pub fn append(&mut self, lines: &[String]) -> Result<(), MirrorError> {
        let (mut head, mut records) = (self.head(), Vec::new());
        for line in lines {
            let is_next =
                |it: &SealedLine<'_>| head.is_none_or(|head| continues(head, it)) && self.chain.hash_of(it) == it.hash;
            let record = SealedLine::parse(line.as_bytes()).filter(is_next);
            let record = record.ok_or(MirrorError::Altered { after: head.map_or(0, |head| head.sequence) })?;
            head = Some(head_of(&record));
            records.push((line.as_str(), record));
        }
        Ok(self.append_verified(&records)?)
    }

    pub(super) fn append_verified(&mut self, records: &[(&str, SealedLine<'_>)]) -> io::Result<()> {
        for of_day in records.chunk_by(|(_, before), (_, next)| before.day == next.day) {
            let (Some((_, first)), Some((_, last))) = (of_day.first(), of_day.last()) else { continue };
            let mut end = match self.end {
                // A closed day never changes, whatever day a record names.
                Some(end) if end.day >= first.day && end.offset - self.segment_start < self.segment_bytes => end,
                Some(end) if end.day >= first.day => {
                    self.begin(Segment { day: end.day, start: end.offset }, end.head)?
                }
                Some(_) | None => self.begin(first.day.into(), head_before(first))?,
            };
            let mut bytes = Vec::with_capacity(of_day.iter().map(|(line, _)| line.len() + 1).sum());
            for (line, _) in of_day {
                bytes.extend_from_slice(line.as_bytes());
                bytes.push(b'\n');
            }

            let segment = Segment { day: end.day, start: self.segment_start };
            let mut file = self.volume.open_or_create(&plain_file(self.chain.log().region(), segment))?;
            let stored = end.offset - segment.start;
            if file.length()? < stored {
                return Err(io::Error::other("another program has deleted or truncated the newest file"));
            }
            file.write_at(&bytes, stored)?;
            (end.head, end.offset) = (head_of(last), end.offset + bytes.len() as u64);
            if file.length()? > end.offset - segment.start {
                file.set_length(end.offset - segment.start)?;
            }
            file.sync()?;
            if stored == 0 {
                self.volume.sync_names()?;
            }
            self.head_file.write(&end)?;
            self.end = Some(end);
        }
        Ok(())
    }

    /// Ends the copy: no later record will continue it.
    pub(super) fn close(mut self) -> io::Result<()> {
        self.trim()?;
        self.end.map_or(Ok(()), |end| self.head_file.write(&end))
    }

    /// Names a segment in the head file before its file exists, so that only that file can have an incomplete end.
    fn begin(&mut self, segment: Segment, head: Head) -> io::Result<HeadNote> {
        self.trim()?;
        let end = HeadNote { day: segment.day, offset: segment.start, head, clean: false, unrecorded: None };
        self.head_file.write(&end)?;
        self.segment_start = segment.start;
        Ok(end)
    }

    /// Removes what an interrupted write has left after the last record.
    fn trim(&self) -> io::Result<()> {
        let files = LogFiles::of(Arc::clone(&self.volume), self.chain.log().clone())?;
        let Some(end) = self.end else {
            // No file has a record, and the first one may be of another day.
            return files.segments().iter().try_for_each(|segment| self.volume.remove(&files.name(*segment)));
        };
        let segment = Segment { day: end.day, start: self.segment_start };
        if files.is_plain(segment) && files.open(segment)?.end()? > end.offset {
            let mut file = self.volume.open_or_create(&files.name(segment))?;
            file.set_length(end.offset - segment.start)?;
            file.sync()?;
        }
        Ok(())
    }
}
