//! The writer: one thread that owns the log, chains records in the order of their arrival, and reports each one once it
//! is on stable storage. Records that arrive during a sync share the next one.

mod closed_segments;
mod derived;
mod engine;
mod error;
mod gathering;
pub(crate) mod head_note;
mod journal;
mod opening;
mod options;
mod removal;
mod removal_lock;
mod reserve;
mod segment_file;
mod shared;
mod taken;
mod trouble;

pub use error::{AuditError, Damage, OpenError};
pub use options::{Unrecordable, WriterOptions, WriterPorts};
pub use removal::{Archive, BeforeRemoval};
pub use shared::{LogState, WriterStatus};
pub use taken::TakenFiles;

use crate::{Cursor, Head, KeyRequest, LogFiles, LogName, ReadTo, Record, Retention};
use closed_segments::ClosedSegments;
use engine::Engine;
use removal_lock::RemovalLock;
use shared::Shared;
use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

/// Most records that wait for the disk. Further requests are refused, because the disk is too slow for them.
const QUEUE_RECORDS_MAX: usize = 4096;
/// Most bytes that are written at once. The rest waits for the next sync.
const GROUP_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Called when a record is on stable storage, or cannot be written. Runs on the writer's thread, so it must not block.
/// If that thread panics, the callback is dropped without a call.
pub type RecordedCallback = Box<dyn FnOnce(Result<Receipt, AuditError>) + Send>;

/// The outcome of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receipt {
    /// It is on stable storage.
    Recorded(Head),
    /// It could not be written, and its request continues because fail-open is configured. A gap record will count it.
    Unrecorded,
}

/// The origin of a record, which decides whether it can use the reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// A request.
    Request,
    /// An operator or the Region itself. On a full disk these records use the reserve.
    Operator,
}

/// What the writer's thread is asked to do.
enum Message {
    Record(Pending),
    /// Close the open segment, and send the outcome.
    CloseSegment(SyncSender<io::Result<()>>),
    /// End the log.
    Stop,
}

struct Pending {
    record: Record,
    priority: Priority,
    answer: RecordedCallback,
    shared: Arc<Shared>,
}

impl Pending {
    fn answer(self, outcome: Result<Receipt, AuditError>) {
        let Self { answer, shared, .. } = self;
        shared.count_answered();
        if catch_unwind(AssertUnwindSafe(|| answer(outcome))).is_err() {
            tracing::error!("a callback of the audit log panicked");
        }
    }
}

/// The audit log of this Region, open for writing. Dropping it writes the waiting records and ends the thread.
pub struct AuditLog {
    log: LogName,
    ports: WriterPorts,
    queue: SyncSender<Message>,
    writer: Thread,
    /// What [`Self::close`] ends.
    running: Mutex<(Option<JoinHandle<()>>, Option<ClosedSegments>)>,
    is_closed: AtomicBool,
    shared: Arc<Shared>,
    unrecordable: Unrecordable,
    deadline: Duration,
    compresses: bool,
    retention: Retention,
    removal_lock: RemovalLock,
    before_removal: OnceLock<BeforeRemoval>,
}

impl fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditLog").field("log", &self.log).field("status", &self.status()).finish_non_exhaustive()
    }
}

impl AuditLog {
    /// Opens the log, removes an incomplete record at its end, and starts the writer. A full or failing disk is no
    /// error: the log then refuses records until it can write.
    ///
    /// # Errors
    /// [`OpenError`], in particular if known records are missing.
    pub fn open(ports: WriterPorts, log: LogName, options: &WriterOptions) -> Result<Self, OpenError> {
        let opened = opening::open(&ports, &log, options)?;
        let shared = Arc::new(Shared::new(opened.head));
        let (queue, waiting) = sync_channel(QUEUE_RECORDS_MAX);
        let engine = Engine::start(ports.clone(), options, opened, Arc::clone(&shared));
        let interval = options.interval;
        let thread = thread::Builder::new()
            .name("audit-writer".into())
            .spawn({
                let shared = Arc::clone(&shared);
                move || run(&waiting, engine, &shared, interval)
            })
            .map_err(OpenError::io("start the thread of the audit log"))?;
        let mut opened = Self {
            log: log.clone(),
            ports,
            queue,
            writer: thread.thread().clone(),
            running: Mutex::new((Some(thread), None)),
            is_closed: AtomicBool::new(false),
            shared,
            unrecordable: options.unrecordable,
            deadline: options.deadline,
            compresses: options.compress_closed_days,
            retention: options.retention,
            removal_lock: RemovalLock::default(),
            before_removal: OnceLock::new(),
        };

        let volume = Arc::clone(&opened.ports.volume);
        let closed = ClosedSegments::start(volume, log, opened.compresses, Arc::clone(&opened.shared.closing));
        let closed = closed.map_err(OpenError::io("start the thread that compresses the log"))?;
        opened.running.get_mut().unwrap_or_else(PoisonError::into_inner).1 = Some(closed);
        Ok(opened)
    }

    /// Returns the log.
    #[must_use]
    pub const fn log(&self) -> &LogName {
        &self.log
    }

    /// Checks whether a record would be accepted now. Callers check before the work, so that nothing is done that
    /// cannot be recorded.
    ///
    /// # Errors
    /// [`AuditError`] with the reason. With fail-open only a closed log is an error.
    pub fn check(&self, priority: Priority) -> Result<(), AuditError> {
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(AuditError::Closed);
        }
        match self.unrecordable {
            Unrecordable::Refuse => self.shared.admits(priority, self.deadline),
            Unrecordable::DangerGoOn => Ok(()),
        }
    }

    /// Passes a record to the writer and returns immediately. `answer` gets the outcome, on this thread if the record
    /// is refused immediately.
    pub fn submit(&self, record: Record, priority: Priority, answer: RecordedCallback) {
        if let Err(error) = self.check(priority) {
            return answer(Err(error));
        }
        let time = record.time();
        let waiting = self.shared.count_waiting();
        let pending = Pending { record, priority, answer, shared: Arc::clone(&self.shared) };
        match self.queue.try_send(Message::Record(pending)) {
            Ok(()) if self.shared.gathering.is_completed_by(waiting) => self.writer.unpark(),
            Err(TrySendError::Full(Message::Record(pending))) => match self.unrecordable {
                Unrecordable::Refuse => pending.answer(Err(AuditError::Busy)),
                Unrecordable::DangerGoOn => {
                    self.shared.count_unrecorded(time);
                    pending.answer(Ok(Receipt::Unrecorded));
                }
            },
            Err(TrySendError::Disconnected(Message::Record(pending))) => pending.answer(Err(AuditError::Closed)),
            Ok(()) | Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {}
        }
    }

    /// Writes a record and waits until it is on stable storage.
    ///
    /// # Errors
    /// [`AuditError`]; after [`AuditError::Deadline`] the record can still become durable.
    pub fn append(&self, record: Record, priority: Priority) -> Result<Receipt, AuditError> {
        let (done, outcome) = sync_channel(1);
        // After the deadline there is no receiver any more.
        self.submit(record, priority, Box::new(move |result| done.send(result).unwrap_or_default()));
        match outcome.recv_timeout(self.deadline) {
            Ok(result) => result,
            Err(RecvTimeoutError::Timeout) => Err(AuditError::Deadline),
            Err(RecvTimeoutError::Disconnected) => Err(AuditError::Closed),
        }
    }

    /// Returns how the log is.
    #[must_use]
    pub fn status(&self) -> WriterStatus {
        self.shared.status()
    }

    /// Passes the successful requests with keys after a position to `see`, with their numbers. If the last call has ended at
    /// that position, they come from memory. Otherwise [`crate::read_key_requests`] reads at most `lines_max` lines of `files`.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn key_requests(
        &self,
        files: impl FnOnce() -> io::Result<LogFiles>,
        from: Option<Cursor>,
        lines_max: usize,
        see: impl FnMut(&KeyRequest, u64),
    ) -> io::Result<ReadTo> {
        let recent = self.shared.recent_requests().take();
        recent.pass_on(files, from, lines_max, see)
    }

    /// Writes the waiting records, stores that the log ended normally, and ends the thread.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        let (writer, closed_segments) =
            std::mem::take(&mut *self.running.lock().unwrap_or_else(PoisonError::into_inner));
        // This comes before the writer releases the lock of the log, because the next process compresses closed segments
        // too.
        if let Some(mut closed_segments) = closed_segments {
            closed_segments.stop();
        }
        // A callback can be the last owner. It runs on the writer's thread, which ends when the queue is dropped.
        if let Some(writer) = writer.filter(|_| self.writer.id() != thread::current().id()) {
            // The queue is disconnected only after a panic, which the join reports.
            drop(self.queue.send(Message::Stop));
            if writer.join().is_err() {
                tracing::error!("the thread of the audit log panicked");
            }
        }
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        self.close();
    }
}

fn run(waiting: &Receiver<Message>, mut engine: Engine, shared: &Shared, interval: Duration) {
    let mut next_tick = Instant::now() + interval;
    let mut after_group = None;
    loop {
        let is_settled = engine.is_settled();
        // An idle writer still checks that no other program has taken its file.
        let wait = if is_settled { interval * 2 } else { next_tick.saturating_duration_since(Instant::now()) };
        let first = after_group.take().map_or_else(|| waiting.recv_timeout(wait), Ok);
        if is_settled {
            next_tick = Instant::now() + interval;
        }
        shared.set_busy(true);
        match first {
            Ok(Message::Record(first)) => {
                let (group, next) = gather(first, waiting);
                engine.write(group);
                after_group = next;
                if after_group.is_none() {
                    shared.gathering.wait(|| shared.waiting());
                }
            }
            // After its deadline, the caller has no receiver any more.
            Ok(Message::CloseSegment(done)) => done.send(engine.close_segment()).unwrap_or_default(),
            Err(RecvTimeoutError::Timeout) if is_settled => engine.tick(),
            Err(RecvTimeoutError::Timeout) => {}
            Ok(Message::Stop) | Err(RecvTimeoutError::Disconnected) => return engine.stop(),
        }
        if Instant::now() >= next_tick {
            engine.tick();
            next_tick = Instant::now() + interval;
        }
        shared.set_busy(false);
    }
}

/// Takes the waiting records, up to the limits of a group. Also returns the other message that has ended it.
fn gather(first: Pending, waiting: &Receiver<Message>) -> (Vec<Pending>, Option<Message>) {
    let mut bytes = first.record.body().len();
    let mut group = vec![first];
    while bytes < GROUP_BYTES_MAX && group.len() < QUEUE_RECORDS_MAX {
        let Ok(next) = waiting.try_recv() else { break };
        let Message::Record(next) = next else { return (group, Some(next)) };
        bytes += next.record.body().len();
        group.push(next);
    }
    (group, None)
}
