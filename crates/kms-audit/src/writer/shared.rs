//! The state that the writer's thread shares with its callers: one atomic byte that every request reads, and a detailed
//! status.

use super::closed_segments::Closing;
use super::gathering::Gathering;
use super::head_note::Unrecorded;
use super::trouble::{Trouble, TroubleKind};
use super::{AuditError, Priority, TakenFiles};
use crate::Head;
use crate::key_requests::RecentRequests;
use kms_types::Timestamp;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The state of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriterStatus {
    /// Whether records can be written, and which.
    pub state: LogState,
    /// The last durable record: a checkpoint signs it.
    pub head: Head,
    /// Start of the present failure; `None` in the state [`LogState::Writing`].
    pub since: Option<Timestamp>,
    /// Requests that were refused since then.
    pub refused: u64,
    /// Requests that continued without a record and are not in a gap record yet.
    pub unrecorded: u64,
    /// Records that are not durable yet.
    pub waiting: u64,
    /// Records written since the log was opened.
    pub records_total: u64,
    /// Groups of records written since the log was opened; each is one sync.
    pub groups_total: u64,
    /// Files of the present day that other programs have taken since the log was opened.
    pub taken: Option<TakenFiles>,
}

/// Whether records can be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogState {
    /// All records can be written.
    Writing,
    /// The disk is full. Only operators' actions can be recorded.
    Full,
    /// The disk is full, including the reserve for operators.
    Exhausted,
    /// The device has failed.
    DeviceFailed,
}

impl LogState {
    const ALL: [Self; 4] = [Self::Writing, Self::Full, Self::Exhausted, Self::DeviceFailed];

    const fn trouble(self) -> Option<TroubleKind> {
        match self {
            Self::Writing => None,
            Self::Full => Some(TroubleKind::Full),
            Self::Exhausted => Some(TroubleKind::Exhausted),
            Self::DeviceFailed => Some(TroubleKind::Device),
        }
    }

    fn of(trouble: Option<TroubleKind>) -> Self {
        Self::ALL.into_iter().find(|state| state.trouble() == trouble).unwrap_or(Self::DeviceFailed)
    }
}

#[derive(Debug)]
pub(super) struct Shared {
    /// Index of the state in [`LogState::ALL`]. Requests read it without a lock.
    state: AtomicU8,
    waiting: AtomicU64,
    /// Start of the thread's present work in milliseconds since `origin`, plus one; zero while it waits.
    busy_since: AtomicU64,
    origin: Instant,
    status: Mutex<Inner>,
    recent_requests: Mutex<RecentRequests>,
    pub(super) gathering: Gathering,
    /// Which days are closed.
    pub(super) closing: Arc<Closing>,
}

#[derive(Debug)]
struct Inner {
    status: WriterStatus,
    /// Requests that continued without a record because the queue was full.
    overflow: Option<Unrecorded>,
}

impl Shared {
    pub(super) fn new(head: Head) -> Self {
        let status = WriterStatus {
            state: LogState::Writing,
            head,
            since: None,
            refused: 0,
            unrecorded: 0,
            waiting: 0,
            records_total: 0,
            groups_total: 0,
            taken: None,
        };
        Self {
            state: AtomicU8::new(0),
            waiting: AtomicU64::new(0),
            busy_since: AtomicU64::new(0),
            origin: Instant::now(),
            status: Mutex::new(Inner { status, overflow: None }),
            recent_requests: Mutex::default(),
            gathering: Gathering::default(),
            closing: Arc::default(),
        }
    }

    /// Checks whether a record can be accepted now.
    pub(super) fn admits(&self, priority: Priority, stalled_after: Duration) -> Result<(), AuditError> {
        if let Some(trouble) = self.state().trouble() {
            trouble.admits(priority)?;
        }
        let busy_since = self.busy_since.load(Ordering::Relaxed);
        let stalled =
            busy_since > 0 && Duration::from_millis(self.elapsed().saturating_sub(busy_since)) > stalled_after;
        if stalled { Err(AuditError::Stalled) } else { Ok(()) }
    }

    /// Stores whether the thread works or waits.
    pub(super) fn set_busy(&self, busy: bool) {
        self.busy_since.store(if busy { self.elapsed() } else { 0 }, Ordering::Relaxed);
    }

    pub(super) fn status(&self) -> WriterStatus {
        WriterStatus { waiting: self.waiting(), ..self.lock().status }
    }

    pub(super) fn publish(&self, trouble: Option<&Trouble>, head: Head, unrecorded: Option<Unrecorded>) {
        let state = LogState::of(trouble.map(|trouble| trouble.kind));
        let mut inner = self.lock();
        inner.status = WriterStatus {
            state,
            head,
            since: trouble.map(|trouble| trouble.since),
            refused: trouble.map_or(0, |trouble| trouble.refused),
            unrecorded: unrecorded.map_or(0, |unrecorded| unrecorded.count),
            ..inner.status
        };
        let place = LogState::ALL.iter().position(|other| *other == state).unwrap_or_default();
        self.state.store(u8::try_from(place).unwrap_or_default(), Ordering::Release);
    }

    pub(super) fn count_taken(&self, last: Timestamp, has_lost_records: bool) {
        let taken = &mut self.lock().status.taken;
        let (count, had_lost) = taken.map_or((0, false), |before| (before.count, before.has_lost_records));
        *taken = Some(TakenFiles { count: count + 1, last, has_lost_records: has_lost_records || had_lost });
    }

    pub(super) fn recent_requests(&self) -> MutexGuard<'_, RecentRequests> {
        self.recent_requests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn count_group(&self) {
        self.lock().status.groups_total += 1;
    }

    pub(super) fn count_records(&self, count: usize) {
        self.lock().status.records_total += u64::try_from(count).unwrap_or_default();
    }

    /// Counts a waiting record, and returns how many wait with it.
    pub(super) fn count_waiting(&self) -> u64 {
        self.waiting.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(super) fn waiting(&self) -> u64 {
        self.waiting.load(Ordering::SeqCst)
    }

    pub(super) fn count_answered(&self) {
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }

    /// Counts a request that continues without a record.
    pub(super) fn count_unrecorded(&self, time: Timestamp) {
        let mut inner = self.lock();
        inner.overflow = Some(Unrecorded::and(inner.overflow, time));
    }

    pub(super) fn take_unrecorded(&self) -> Option<Unrecorded> {
        self.lock().overflow.take()
    }

    fn state(&self) -> LogState {
        let place = usize::from(self.state.load(Ordering::Acquire));
        LogState::ALL.get(place).copied().unwrap_or(LogState::DeviceFailed)
    }

    fn elapsed(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_millis()).unwrap_or(u64::MAX).saturating_add(1)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
