//! The work of the writer's thread, as single steps, so that tests can stop between them.
//!
//! A record is acknowledged only after the sync that covers it. After a failure the writer refuses records, removes
//! unsynced bytes, and tries again until it can write a record of the failure.

use super::derived::Derived;
use super::head_note::{HeadFile, HeadNote, Unrecorded};
use super::journal::Journal;
use super::opening::Opened;
use super::reserve::Reserve;
use super::segment_file::{SegmentFile, Taken};
use super::trouble::{Trouble, TroubleKind};
use super::{AuditError, Pending, Priority, Receipt, Shared, Unrecordable, WriterOptions, WriterPorts};
use crate::log_files::length;
use crate::{
    Chain, Cursor, Day, Gap, Head, LogEvent, Record, Retention, Segment, ServiceEvent, ServiceRecord, Started,
};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

/// Bytes after which the head is stored again. A restart reads the log from the stored head, so this limits the time of
/// a restart.
const NOTE_BYTES: u64 = 16 * 1024 * 1024;

pub(super) struct Engine {
    ports: WriterPorts,
    unrecordable: Unrecordable,
    chain: Chain,
    /// The last durable record.
    head: Head,
    /// The file that is being written; `None` before the first record.
    file: Option<SegmentFile>,
    /// The segment before which no file is opened again.
    segment: Segment,
    /// The length at which the open segment is closed.
    segment_bytes: u64,
    /// What that length follows from.
    fixed_segment_bytes: Option<u64>,
    retention: Retention,
    /// Whether the file ends within a line, so that an end of line must precede the next record.
    missing_line_end: bool,
    head_file: Arc<Mutex<HeadFile>>,
    /// The note that the head file has, or that another thread is storing.
    noted: Option<HeadNote>,
    reserve: Reserve,
    journal: Journal,
    trouble: Option<Trouble>,
    unrecorded: Option<Unrecorded>,
    /// The content of the first record, until it is written.
    started: Option<Started>,
    /// The report of a file that was taken, until it is written.
    fault: Option<String>,
    derived: Derived,
    shared: Arc<Shared>,
    buffer: Vec<u8>,
}

impl Engine {
    /// Starts with an opened log, and writes the first record. If this fails, the writer starts in the state after any
    /// other failure.
    pub(super) fn start(ports: WriterPorts, options: &WriterOptions, opened: Opened, shared: Arc<Shared>) -> Self {
        let reserve =
            Reserve::new(Arc::clone(&ports.volume), opened.chain.log(), options.reserve_bytes, options.margin_bytes);
        let journal = Journal::new(Arc::clone(&ports.volume), opened.chain.log(), options.journal_bytes);
        let mut engine = Self {
            ports,
            unrecordable: options.unrecordable,
            chain: opened.chain,
            head: opened.head,
            file: opened.file,
            segment: opened.segment,
            segment_bytes: 0,
            fixed_segment_bytes: options.segment_bytes,
            retention: options.retention,
            missing_line_end: opened.missing_line_end,
            head_file: Arc::new(Mutex::new(opened.head_file)),
            noted: None,
            reserve,
            journal,
            trouble: None,
            unrecorded: opened.unrecorded,
            started: Some(opened.started),
            fault: None,
            derived: Derived::new(Arc::clone(&shared)),
            shared,
            buffer: Vec::new(),
        };
        engine.shared.recent_requests().end_at(engine.end());
        engine.choose_segment_bytes();
        if let Err(error) = engine.catch_up() {
            engine.fail(&error);
        }
        engine.publish();
        engine
    }

    /// Writes a group of records and answers them.
    pub(super) fn write(&mut self, group: Vec<Pending>) {
        self.use_journal();
        let mut waiting = VecDeque::from(group);
        while let Some(first) = waiting.front() {
            if let Err(error) = self.admits(first.priority) {
                if let Some(pending) = waiting.pop_front() {
                    self.turn_away(pending, error);
                }
                continue;
            }
            self.write_day(&mut waiting);
        }
        if self.trouble.is_none() {
            self.own_up();
        }
        if self.bytes_since_note() > NOTE_BYTES || self.journal.is_filling() {
            self.note_soon();
        }
        self.shared.count_group();
        self.publish();
    }

    /// Writes the first records that belong in the same file. After a failure they are still waiting.
    fn write_day(&mut self, waiting: &mut VecDeque<Pending>) {
        let mut day = None;
        let mut taken = VecDeque::new();
        while let Some(next) = waiting.front() {
            let its_day = next.record.day().max(self.segment.day);
            // A late record goes into the file of the record before it, so that the files have the order of the chain.
            let file_day = day.map_or(its_day, |day| its_day.max(day));
            if day.is_some_and(|day| day != file_day) || self.admits(next.priority).is_err() {
                break;
            }
            day = Some(file_day);
            taken.extend(waiting.pop_front());
        }
        let Some(day) = day else { return };
        match self.append(day, taken.iter().map(|pending| &pending.record)) {
            Ok(heads) => {
                self.shared.count_records(heads.len());
                self.publish();
                for (pending, head) in taken.into_iter().zip(heads) {
                    pending.answer(Ok(Receipt::Recorded(head)));
                }
            }
            Err(error) => {
                self.fail(&error);
                taken.append(waiting);
                *waiting = taken;
            }
        }
    }

    /// Chains, writes and syncs records. After an error the log is unchanged.
    fn append<'a>(&mut self, day: Day, records: impl IntoIterator<Item = &'a Record>) -> io::Result<Vec<Head>> {
        self.open(day)?;
        self.buffer.clear();
        if self.missing_line_end {
            self.buffer.push(b'\n');
        }
        let mut head = self.head;
        let mut heads = Vec::new();
        let mut lines = Vec::new();
        for record in records {
            let start = self.buffer.len();
            head = self.chain.seal(&head, day, record.body(), &mut self.buffer);
            heads.push(head);
            lines.push((record, start..self.buffer.len() - 1));
        }
        let file = self.file.as_mut().ok_or(io::ErrorKind::NotFound)?;
        match file.append(&self.buffer, &mut self.journal) {
            // Records need the space more than the journal does.
            Err(error) if is_full(&error) && self.journal.takes_space() => {
                file.settle(&mut self.journal)?;
                self.journal.release();
                tracing::warn!("the disk is full; the audit log continues without its journal, which is slower");
                file.append(&self.buffer, &mut self.journal)?;
            }
            Err(error) if error.get_ref().is_some_and(|cause| cause.is::<Taken>()) => {
                self.replace_if_taken()?;
                self.file.as_mut().ok_or(io::ErrorKind::NotFound)?.append(&self.buffer, &mut self.journal)?;
            }
            appended => appended?,
        }
        self.head = head;
        self.missing_line_end = false;

        let end = self.end();
        let length_before = (end.offset - self.segment.start).saturating_sub(length(self.buffer.len()));
        let lines = lines.into_iter().map(|(record, line)| (record, self.buffer.get(line).unwrap_or_default()));
        self.derived.add(lines, length_before, end);

        // After an error the next record tries again.
        self.report_open_segment().unwrap_or_default();
        Ok(heads)
    }

    /// Lets the earlier segments count as closed. The head file must name the open segment first: a start after a crash reads
    /// the file that it names, so that file must not be moved yet.
    fn report_open_segment(&mut self) -> io::Result<()> {
        if self.shared.closing.open_segment() != Some(self.segment) {
            self.note(false)?;
            self.shared.closing.opened(self.segment);
        }
        Ok(())
    }

    /// Closes the open segment now, unless it is empty. This needs no space, so it works on a full disk.
    pub(super) fn close_segment(&mut self) -> io::Result<()> {
        // After an error the next file may exist, so no further record must go into this one.
        self.segment_bytes = 0;
        let closed = self.open(self.segment.day).and_then(|()| self.report_open_segment());
        if let Err(error) = &closed {
            self.fail(error);
        }
        closed
    }

    /// Opens the segment for the next records of a day, unless it is open. The previous file is complete and synced then.
    fn open(&mut self, day: Day) -> io::Result<()> {
        if self.file.as_ref().is_some_and(|file| file.segment().day == day && !self.is_complete(file)) {
            return Ok(());
        }
        self.replace_if_taken()?;
        if let Some(before) = &mut self.file {
            // Only the last file can have an incomplete end.
            before.settle(&mut self.journal)?;
        }

        let next = self.file.as_ref().map_or(self.segment, SegmentFile::next_segment).max(day.into());
        let opened = SegmentFile::open(&*self.ports.volume, self.chain.log(), next, 0, Vec::new())?;
        if let Some(closed) = self.file.replace(opened) {
            self.derived.close(closed.segment(), closed.end(), self.head);
        }
        self.journal.reconsider();
        self.segment = next;
        self.choose_segment_bytes();
        Ok(())
    }

    /// Returns whether the next record of the same day begins another segment.
    fn is_complete(&self, file: &SegmentFile) -> bool {
        file.end() >= self.segment_bytes.max(1) && !self.missing_line_end
    }

    fn choose_segment_bytes(&mut self) {
        // A disk that cannot report its space gets the shortest segments.
        let by_space = || self.retention.segment_bytes(self.ports.volume.free().unwrap_or_default());
        self.segment_bytes = self.fixed_segment_bytes.unwrap_or_else(by_space);
    }

    /// Continues in a new file if another program has deleted, renamed or truncated the present one.
    fn replace_if_taken(&mut self) -> io::Result<()> {
        let Some(file) = &mut self.file else { return Ok(()) };
        if !file.is_taken()? {
            return Ok(());
        }
        let (volume, last, day) = (&*self.ports.volume, self.head.sequence, file.segment().day);
        self.head_file.lock().unwrap_or_else(PoisonError::into_inner).keep_name(volume)?;
        let is_whole = file.replace(volume, self.chain.log(), last)?;
        self.segment = file.segment();
        // The journal may have been removed too, and the new file has its records.
        self.journal.release();
        self.journal.reconsider();
        let outcome = if is_whole {
            "All its records were written again.".to_owned()
        } else {
            format!("The new file lacks records before number {}.", last.saturating_add(1))
        };
        let text = format!("Another program has deleted, renamed or truncated the audit file of {day}. {outcome}");
        tracing::error!("{text}");
        self.shared.count_taken((self.ports.clock)(), !is_whole);
        (self.fault, self.noted) = (Some(text), None);
        self.note(false)
    }

    fn admits(&self, priority: Priority) -> Result<(), AuditError> {
        self.trouble.as_ref().map_or(Ok(()), |trouble| trouble.kind.admits(priority))
    }

    /// Answers a record that cannot be written.
    fn turn_away(&mut self, pending: Pending, error: AuditError) {
        match self.unrecordable {
            Unrecordable::Refuse => {
                if let Some(trouble) = &mut self.trouble {
                    trouble.refused = trouble.refused.saturating_add(1);
                }
                pending.answer(Err(error));
            }
            Unrecordable::DangerGoOn => {
                self.unrecorded = Some(Unrecorded::and(self.unrecorded, pending.record.time()));
                pending.answer(Ok(Receipt::Unrecorded));
            }
        }
    }

    /// Changes the state after a failure. On a full disk the reserve is released once. When that is used up, nothing
    /// can be written.
    fn fail(&mut self, error: &io::Error) {
        let before = self.trouble.as_ref().map(|trouble| trouble.kind);
        let kind = match before {
            _ if !is_full(error) => TroubleKind::Device,
            None => TroubleKind::Full,
            Some(TroubleKind::Full | TroubleKind::Exhausted) => TroubleKind::Exhausted,
            Some(TroubleKind::Device) => TroubleKind::Full,
        };
        if kind == TroubleKind::Full {
            self.reserve.release();
        }
        match &mut self.trouble {
            Some(trouble) => trouble.kind = kind,
            None => self.trouble = Some(Trouble { kind, since: (self.ports.clock)(), refused: 0 }),
        }
        // The rest of a failed write only takes space. If it cannot be removed now, it is removed before the next
        // write.
        let settled = self.file.as_mut().map_or(Ok(()), |file| file.settle(&mut self.journal));
        // A disk can turn out to be full only at a sync. Until then, the journal may have the only copy of some records.
        if is_full(error) && settled.is_ok() && self.journal.takes_space() {
            self.journal.release();
        }
        // Published before the refusals, so that a refused caller already sees the state that explains them.
        self.publish();
        if before != Some(kind) {
            tracing::error!(%error, state = kind.as_str(), "the audit log cannot be written; requests are affected");
        }
    }

    /// Does the periodic work: another attempt after a failure, otherwise storing the head.
    pub(super) fn tick(&mut self) {
        if self.trouble.is_some() {
            self.recover();
        } else if let Err(error) = self.replace_if_taken() {
            self.fail(&error);
        } else {
            self.own_up();
            self.note_soon();
        }
        self.publish();
    }

    /// Returns whether nothing is left to do until the next record.
    pub(super) fn is_settled(&self) -> bool {
        let is_noted =
            self.noted == Some(self.position(false)) && !self.file.as_ref().is_some_and(SegmentFile::is_syncing);
        self.trouble.is_none() && self.unrecorded.is_none() && is_noted
    }

    /// Ends the log normally.
    pub(super) fn stop(&mut self) {
        if self.trouble.is_none() {
            self.own_up();
        }
        if self.trouble.is_none() {
            let stopped = self.own_record(ServiceEvent::Log(LogEvent::Stopped));
            match self.append(stopped.day().max(self.segment.day), [&stopped]) {
                Ok(_) => self.note(true).unwrap_or_else(|error| self.fail(&error)),
                Err(error) => self.fail(&error),
            }
        }
        self.publish();
    }

    /// Tries to recover from a failure: allocates the reserve again, and writes a record of the failure.
    fn recover(&mut self) {
        match self.catch_up() {
            Ok(()) => {
                tracing::info!("the audit log can be written again");
                self.trouble = None;
            }
            Err(error) => {
                match &mut self.trouble {
                    // The free space does not suffice for the reserve. It may suffice for operators' records.
                    Some(trouble) if is_full(&error) && trouble.kind != TroubleKind::Device => {
                        trouble.kind = TroubleKind::Full;
                        self.reserve.release();
                    }
                    _ => self.fail(&error),
                }
                if self.noted.is_some_and(|noted| noted.unrecorded != self.unrecorded) {
                    // An error does not matter here, because the count is also in memory.
                    self.note(false).unwrap_or_default();
                }
            }
        }
    }

    /// Writes the outstanding records of the log itself: its opening, a gap, its recovery.
    fn catch_up(&mut self) -> io::Result<()> {
        self.replace_if_taken()?;
        if let Some(file) = &mut self.file {
            file.settle(&mut self.journal)?;
        }
        // The head is stored first, so that a later start knows what this writer found. If the device fails here, no
        // record is written that the next attempt would repeat.
        self.note(false)?;
        self.reserve.hold()?;
        if let Some(started) = self.started {
            self.append_own(ServiceEvent::Log(LogEvent::Started(&started)))?;
            self.started = None;
        }
        if let Some(unrecorded) = self.unrecorded {
            self.append_gap(unrecorded)?;
        } else if let Some(Trouble { since, refused, .. }) = self.trouble {
            self.append_own(ServiceEvent::Log(LogEvent::Recovered { since, refused }))?;
        }
        self.note(false)
    }

    /// Records a file that was taken, and a gap for requests that continued while the queue was full.
    fn own_up(&mut self) {
        if let Some(text) = self.fault.take()
            && let Err(error) = self.append_own(ServiceEvent::ReportFault { component: "AuditLog", text: &text })
        {
            self.fault = Some(text);
            return self.fail(&error);
        }
        if let Some(more) = self.shared.take_unrecorded() {
            self.unrecorded = Some(Unrecorded::merged(self.unrecorded, more));
        }
        if let Some(unrecorded) = self.unrecorded
            && let Err(error) = self.append_gap(unrecorded)
        {
            self.fail(&error);
        }
    }

    fn append_gap(&mut self, unrecorded: Unrecorded) -> io::Result<()> {
        let Unrecorded { count, first, last, at_least } = unrecorded;
        let gap = Gap { unrecorded: count, at_least, first, last, after: self.head };
        let signature = self.ports.signer.sign(&gap.signed_bytes(self.chain.log())).ok();
        self.append_own(ServiceEvent::Log(LogEvent::Gap { gap: &gap, signature: signature.as_ref() }))?;
        self.unrecorded = None;
        Ok(())
    }

    fn append_own(&mut self, event: ServiceEvent<'_>) -> io::Result<()> {
        let record = self.own_record(event);
        self.append(record.day().max(self.segment.day), [&record]).map(|_| self.shared.count_records(1))
    }

    fn own_record(&self, event: ServiceEvent<'_>) -> Record {
        let (event_id, time) = ((self.ports.event_ids)(), (self.ports.clock)());
        ServiceRecord { event_id, time, event, control_log_index: None }.record(self.chain.log().region())
    }

    /// Stores the head, on another thread if the journal can take the records that arrive meanwhile.
    fn note_soon(&mut self) {
        let noted = self.begin_note().and_then(|has_begun| if has_begun { Ok(()) } else { self.note(false) });
        noted.unwrap_or_else(|error| self.fail(&error));
    }

    /// Returns whether another thread is storing a head now.
    fn begin_note(&mut self) -> io::Result<bool> {
        let (note, head_file) = (self.position(false), Arc::clone(&self.head_file));
        let Some(file) = self.file.as_mut() else { return Ok(false) };
        file.poll_sync()?;
        if file.begin_sync(&mut self.journal, move || write_head(&head_file, &note))? {
            self.noted = Some(note);
        }
        Ok(file.is_syncing())
    }

    /// Takes the space of the journal. The log works without one.
    fn use_journal(&mut self) {
        if self.trouble.is_none()
            && let Err(error) = self.journal.hold()
        {
            tracing::warn!(%error, "the audit log has no space for its journal and continues without, which is slower");
        }
    }

    /// Stores the head in the head file, unless it is there already. The record is durable in the open segment by then.
    fn note(&mut self, clean: bool) -> io::Result<()> {
        if let Some(file) = &mut self.file {
            file.settle(&mut self.journal)?;
        }
        let note = self.position(clean);
        if self.noted != Some(note) {
            write_head(&self.head_file, &note)?;
            self.noted = Some(note);
        }
        Ok(())
    }

    /// Returns the position after the last durable record.
    fn end(&self) -> Cursor {
        let next = self.file.as_ref().map_or(self.segment, SegmentFile::next_segment);
        Cursor { day: next.day, offset: next.start }
    }

    /// Returns the end of the log for the head file.
    fn position(&self, clean: bool) -> HeadNote {
        let end = self.end();
        HeadNote { day: end.day, offset: end.offset, head: self.head, clean, unrecorded: self.unrecorded }
    }

    fn bytes_since_note(&self) -> u64 {
        let end = self.end();
        let (day, offset) = self.noted.map_or((self.segment.day, self.segment.start), |note| (note.day, note.offset));
        if end.day == day { end.offset.saturating_sub(offset) } else { u64::MAX }
    }

    fn publish(&self) {
        self.shared.publish(self.trouble.as_ref(), self.head, self.unrecorded);
    }
}

fn write_head(file: &Mutex<HeadFile>, note: &HeadNote) -> io::Result<()> {
    file.lock().unwrap_or_else(PoisonError::into_inner).write(note)
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
