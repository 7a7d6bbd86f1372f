//! Opens a log. From the stored head on, every record must continue the chain. An incomplete end is removed. Any other
//! fault is damage: the log stays closed unless an operator accepts it.

use super::head_note::{HeadFile, HeadNote, Unrecorded};
use super::segment_file::SegmentFile;
use super::{Damage, OpenError, WriterOptions, WriterPorts};
use crate::chain::SealedLine;
use crate::log_files::{LineKind, LogFiles, journal};
use crate::record::RECORD_BYTES_MAX;
use crate::{Chain, Cursor, Day, Head, LogName, Segment, Started, Volume};
use std::io;
use std::sync::Arc;

/// A log that can be continued.
pub(super) struct Opened {
    pub(super) chain: Chain,
    /// The last record.
    pub(super) head: Head,
    pub(super) file: Option<SegmentFile>,
    /// The segment that gets the next record of its day.
    pub(super) segment: Segment,
    pub(super) missing_line_end: bool,
    pub(super) head_file: HeadFile,
    pub(super) unrecorded: Option<Unrecorded>,
    pub(super) started: Started,
}

/// The end of a log.
struct End {
    head: Head,
    segment: Segment,
    /// Offset in the day.
    offset: u64,
    /// Records after `offset` that only the journal has.
    journaled: Vec<u8>,
    dropped_bytes: u64,
    missing_line_end: bool,
}

impl End {
    const fn new(head: Head, segment: Segment, offset: u64) -> Self {
        Self { head, segment, offset, journaled: Vec::new(), dropped_bytes: 0, missing_line_end: false }
    }
}

pub(super) fn open(ports: &WriterPorts, log: &LogName, options: &WriterOptions) -> Result<Opened, OpenError> {
    let chain = Chain::new(log.clone());
    let opened = HeadFile::open(&*ports.volume, log).map_err(OpenError::io("open the head file of the audit log"))?;
    let (head_file, note) = opened.ok_or(OpenError::InUse)?;
    let files = LogFiles::of(Arc::clone(&ports.volume), log.clone());
    let files = files.map_err(OpenError::io("list the files of the audit log"))?;
    let today = Day::of((ports.clock)());
    let scan = Scan { chain: &chain, volume: &*ports.volume, files: &files, known: &options.known_heads };
    let found = scan.end(note.as_ref(), today).map_err(OpenError::io("read the audit log"))?;
    let (end, went_on_after_damage_at) = match found {
        Ok(end) => (end, None),
        Err(damage) if !options.danger_go_on_after_damage => return Err(OpenError::Damaged(damage)),
        Err(damage) => {
            let end = scan.end_of_damaged(note.as_ref(), today).map_err(OpenError::io("read the damaged audit log"))?;
            tracing::error!(%damage, sequence = end.head.sequence, "continuing a damaged audit log");
            let sequence = end.head.sequence;
            (end, Some(sequence))
        }
    };
    // A compressed segment is never written to. It is the last one only if an attacker removed later files.
    let is_closed = scan.is_compressed(end.segment);
    let segment = if is_closed { end.segment.day.next().into() } else { end.segment };
    let file = if !is_closed && (files.is_plain(segment) || !end.journaled.is_empty()) {
        let file = SegmentFile::open(&*ports.volume, log, segment, end.offset - segment.start, end.journaled);
        Some(file.map_err(OpenError::io("open the file of the audit log"))?)
    } else {
        None
    };
    let started = Started {
        stopped_cleanly: note.is_none_or(|note| note.clean),
        dropped_bytes: end.dropped_bytes,
        went_on_after_damage_at,
    };
    Ok(Opened {
        head: end.head,
        file,
        segment,
        missing_line_end: end.missing_line_end,
        head_file,
        unrecorded: note.and_then(|note| note.unrecorded),
        started,
        chain,
    })
}

struct Scan<'a> {
    chain: &'a Chain,
    volume: &'a dyn Volume,
    files: &'a LogFiles,
    known: &'a [Head],
}

impl Scan<'_> {
    fn end(&self, note: Option<&HeadNote>, today: Day) -> io::Result<Result<End, Damage>> {
        let Some(note) = note else {
            let empty = self.last_with_content()?.is_none();
            let end = End::new(self.chain.origin(), today.into(), 0);
            return Ok(if empty { self.check_known(end) } else { Err(Damage::NoHead) });
        };
        if !self.is_at_its_place(note)? {
            return Ok(Err(Damage::HeadMismatch { sequence: note.head.sequence }));
        }
        let mut end = match self.follow(note)? {
            Ok(end) => end,
            Err(damage) => return Ok(Err(damage)),
        };
        if !note.clean
            && let Some(damage) = self.complete(&mut end)?
        {
            return Ok(Err(damage));
        }
        if note.clean && (end.head != note.head || end.dropped_bytes > 0) {
            return Ok(Err(Damage::BeyondEnd { last: note.head.sequence }));
        }
        Ok(self.check_known(end))
    }

    /// Returns the segment that the head file names.
    fn segment_of(&self, note: &HeadNote) -> Segment {
        self.files.segment_at(Cursor { day: note.day, offset: note.offset }).unwrap_or(note.day.into())
    }

    /// Returns whether the stored head is the last record before the stored offset.
    fn is_at_its_place(&self, note: &HeadNote) -> io::Result<bool> {
        let segment = self.segment_of(note);
        // The segments before it may have been archived.
        if note.offset == segment.start {
            return Ok(true);
        }
        if self.end_of(segment)? < note.offset {
            return Ok(false);
        }
        let mut content = self.files.open(segment)?;
        let window = (note.offset - segment.start).min(u64::try_from(RECORD_BYTES_MAX).unwrap_or(u64::MAX));
        let mut bytes = vec![0; usize::try_from(window).unwrap_or(RECORD_BYTES_MAX)];
        content.read_at(&mut bytes, note.offset - window)?;
        let Some(lines) = bytes.strip_suffix(b"\n") else { return Ok(false) };
        let last = lines.rsplit(|b| *b == b'\n').next().unwrap_or_default();
        let read = SealedLine::parse(last);
        Ok(read.is_some_and(|line| {
            let head = Head { sequence: line.sequence, hash: line.hash };
            head == note.head && self.chain.hash_of(&line) == line.hash
        }))
    }

    /// Follows the chain from the stored head to its end.
    fn follow(&self, note: &HeadNote) -> io::Result<Result<End, Damage>> {
        let first = self.segment_of(note);
        let mut end = End::new(note.head, first, note.offset);
        let last = self.last_with_content()?;
        for segment in self.files.segments().iter().copied().filter(|segment| *segment >= first) {
            end.segment = segment;
            end.offset = if segment == first { note.offset } else { segment.start };
            let mut lines = self.files.lines(segment, end.offset)?;
            while let Some(line) = lines.next_line()? {
                let read = SealedLine::parse(line.bytes).filter(|_| line.kind == LineKind::Whole);
                let Some(head) = read.and_then(|read| self.continued(&end, &read)) else {
                    if last.is_some_and(|last| last > segment) || self.is_compressed(segment) {
                        return Ok(Err(Damage::Broken { last: end.head.sequence }));
                    }
                    end.dropped_bytes = self.end_of(segment)? - end.offset;
                    return Ok(Ok(end));
                };
                if let Some(damage) = self.contradiction(&head) {
                    return Ok(Err(damage));
                }
                (end.head, end.offset) = (head, line.end);
            }
        }
        Ok(Ok(end))
    }

    /// Adds the records that the journal has and the last file lost in a power cut.
    fn complete(&self, end: &mut End) -> io::Result<Option<Damage>> {
        let mut damage = None;
        journal::read(self.volume, self.chain.log(), |line, sealed| {
            if sealed.sequence <= end.head.sequence {
                return true;
            }
            let Some(head) = self.continued(end, sealed) else { return false };
            damage = self.contradiction(&head);
            end.head = head;
            end.journaled.extend_from_slice(line);
            end.journaled.push(b'\n');
            damage.is_none()
        })?;
        let replaced = u64::try_from(end.journaled.len()).unwrap_or(u64::MAX);
        end.dropped_bytes = end.dropped_bytes.saturating_sub(replaced);
        Ok(damage)
    }

    /// Returns the new head if a line continues the chain.
    fn continued(&self, end: &End, line: &SealedLine<'_>) -> Option<Head> {
        let follows = line.previous == end.head.hash
            && Some(line.sequence) == end.head.sequence.checked_add(1)
            && line.day == end.segment.day
            && self.chain.hash_of(line) == line.hash;
        follows.then_some(Head { sequence: line.sequence, hash: line.hash })
    }

    fn check_known(&self, end: End) -> Result<End, Damage> {
        if let Some(damage) = self.contradiction(&end.head) {
            return Err(damage);
        }
        match self.known.iter().map(|known| known.sequence).max() {
            Some(known) if known > end.head.sequence => Err(Damage::Truncated { last: end.head.sequence, known }),
            Some(_) | None => Ok(end),
        }
    }

    fn contradiction(&self, head: &Head) -> Option<Damage> {
        let contradicts = |known: &&Head| known.sequence == head.sequence && known.hash != head.hash;
        self.known.iter().find(contradicts).map(|known| Damage::Contradicted { sequence: known.sequence })
    }

    /// Returns the position at which a damaged log continues: at the end of its last file, with the sequence number
    /// after the highest one in the head file, the caller's known heads, the last file and the journal. Nothing is
    /// removed, and no sequence number is used twice.
    fn end_of_damaged(&self, note: Option<&HeadNote>, today: Day) -> io::Result<End> {
        let mut head = self.chain.origin();
        let heads = note.iter().map(|note| note.head).chain(self.known.iter().copied());
        for known in heads {
            if known.sequence > head.sequence {
                head = known;
            }
        }
        let last = self.last_with_content()?;
        let segment = self.files.segments().last().copied().unwrap_or(today.into());
        let (mut missing_line_end, mut last_sequence) = (false, 0);
        if let Some(last) = last {
            let mut lines = self.files.lines(last, last.start)?;
            while let Some(line) = lines.next_line()? {
                missing_line_end = last == segment && line.kind == LineKind::Unfinished;
                let read = SealedLine::parse(line.bytes).filter(|read| self.chain.hash_of(read) == read.hash);
                last_sequence = read.map_or(last_sequence, |read| last_sequence.max(read.sequence));
                if let Some(read) = read.filter(|read| read.sequence > head.sequence) {
                    head = Head { sequence: read.sequence, hash: read.hash };
                }
            }
        }
        let mut end = End { missing_line_end, ..End::new(head, segment, self.end_of(segment)?) };
        if !self.is_compressed(segment) {
            self.keep_journaled(&mut end, last_sequence)?;
        }
        Ok(end)
    }

    /// Adds the records of the journal that are later than the last one in a damaged log's files. The writer would
    /// overwrite them.
    fn keep_journaled(&self, end: &mut End, mut last_sequence: u64) -> io::Result<()> {
        journal::read(self.volume, self.chain.log(), |line, sealed| {
            if sealed.day == end.segment.day && sealed.sequence > last_sequence {
                last_sequence = sealed.sequence;
                if std::mem::take(&mut end.missing_line_end) {
                    end.journaled.push(b'\n');
                }
                end.journaled.extend_from_slice(line);
                end.journaled.push(b'\n');
                if sealed.sequence > end.head.sequence {
                    end.head = Head { sequence: sealed.sequence, hash: sealed.hash };
                }
            }
            true
        })
    }

    fn last_with_content(&self) -> io::Result<Option<Segment>> {
        for &segment in self.files.segments().iter().rev() {
            if self.end_of(segment)? > segment.start {
                return Ok(Some(segment));
            }
        }
        Ok(None)
    }

    /// Returns the offset after a segment; its start if it has no file.
    fn end_of(&self, segment: Segment) -> io::Result<u64> {
        if self.files.segments().contains(&segment) { self.files.open(segment)?.end() } else { Ok(segment.start) }
    }

    fn is_compressed(&self, segment: Segment) -> bool {
        self.files.segments().contains(&segment) && !self.files.is_plain(segment)
    }
}
