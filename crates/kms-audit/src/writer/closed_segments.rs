//! The thread that compresses and summarises closed segments, one after the other: all of them at the start, then
//! each one when it closes.
//!
//! It has the normal priority. A plain segment takes fifteen times the space, so it must keep pace on a busy machine too.

use crate::compression::{ClosedSegment, NotCompressed};
use crate::summary::WrittenSummary;
use crate::{LogFiles, LogName, Segment, Volume};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Time after which failed work is tried again, and a deleted summary is noticed.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// Most summaries that wait in memory. If the thread is further behind, it parses the oldest segments.
const SUMMARIES_MAX: usize = 4;

/// The segments that are closed, as the writer reports them, and who works on them.
#[derive(Debug, Default)]
pub(super) struct Closing {
    state: Mutex<State>,
    changed: Condvar,
    is_stopped: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// The segment that is being written. Earlier files never change.
    open: Option<Segment>,
    /// Whether there may be new work since the thread last listed the files.
    has_news: bool,
    /// The summaries that the writer has built, until the thread takes them.
    summaries: BTreeMap<Segment, WrittenSummary>,
    /// The segment on which the thread works.
    in_work: Option<Segment>,
    /// The thread leaves the segments up to this one alone, because they are being removed.
    claimed_to: Option<Segment>,
    /// The number of the latest claim. A removal that has hung must not end the claim of a later one.
    claims: u64,
}

/// Keeps the thread away from the oldest segments until it is dropped.
#[derive(Debug)]
pub(super) struct Claim<'a>(&'a Closing, u64);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.change(|state| {
            if state.claims == self.1 {
                state.claimed_to = None;
            }
        });
    }
}

impl Closing {
    /// Reports the segment that is written from now on.
    pub(super) fn opened(&self, segment: Segment) {
        self.change(|state| state.open = Some(segment));
    }

    /// Keeps the summary of a segment that is about to count as closed.
    pub(super) fn keep_summary(&self, segment: Segment, summary: WrittenSummary) {
        let mut state = self.lock();
        state.summaries.insert(segment, summary);
        if state.summaries.len() > SUMMARIES_MAX {
            state.summaries.pop_first();
        }
    }

    /// Returns the segment that is being written; `None` before the first record.
    pub(super) fn open_segment(&self) -> Option<Segment> {
        self.lock().open
    }

    /// Claims the segments up to `last`. Returns `None` if the thread still works on one of them after `timeout`.
    pub(super) fn claim(&self, last: Segment, timeout: Duration) -> Option<Claim<'_>> {
        let mut state = self.lock();
        state.claimed_to = Some(last);
        state.claims += 1;
        let claim = Claim(self, state.claims);

        let is_in_work = |state: &mut State| state.in_work.is_some_and(|segment| segment <= last);
        let waited = self.changed.wait_timeout_while(state, timeout, is_in_work);
        let (state, outcome) = waited.unwrap_or_else(PoisonError::into_inner);
        drop(state);
        if outcome.timed_out() { None } else { Some(claim) }
    }

    /// Waits for new work. Returns the open segment; `None` once the writer ends.
    fn next_round(&self) -> Option<Segment> {
        loop {
            let waits = |state: &mut State| !state.has_news && self.continues();
            let waited = self.changed.wait_timeout_while(self.lock(), RETRY_INTERVAL, waits);
            let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
            state.has_news = false;

            if !self.continues() {
                return None;
            }
            if state.open.is_some() {
                return state.open;
            }
        }
    }

    /// Does some work on a segment, unless the segment is claimed.
    fn work_on<T>(&self, segment: Segment, work: impl FnOnce() -> T) -> Option<T> {
        {
            let mut state = self.lock();
            if Some(segment) <= state.claimed_to {
                return None;
            }
            state.in_work = Some(segment);
        }

        let outcome = work();
        self.lock().in_work = None;
        self.changed.notify_all();
        Some(outcome)
    }

    fn continues(&self) -> bool {
        !self.is_stopped.load(Ordering::Relaxed)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        state.has_news = true;
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub(super) struct ClosedSegments {
    closing: Arc<Closing>,
    thread: Option<JoinHandle<()>>,
}

impl ClosedSegments {
    /// Starts the thread. Unless it `compresses`, it only writes summaries.
    pub(super) fn start(
        volume: Arc<dyn Volume>,
        log: LogName,
        compresses: bool,
        closing: Arc<Closing>,
    ) -> io::Result<Self> {
        let worker = Worker {
            volume,
            log,
            compresses,
            closing: Arc::clone(&closing),
            damaged: BTreeSet::new(),
            has_checked_summaries: false,
        };
        let thread = thread::Builder::new().name("audit-compress".into()).spawn(move || worker.run())?;
        Ok(Self { closing, thread: Some(thread) })
    }

    /// Ends the thread. A segment that is being compressed stays plain.
    pub(super) fn stop(&mut self) {
        self.closing.is_stopped.store(true, Ordering::Relaxed);
        self.closing.change(|_| ());
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that compresses the audit log panicked");
        }
    }
}

struct Worker {
    volume: Arc<dyn Volume>,
    log: LogName,
    compresses: bool,
    closing: Arc<Closing>,
    /// Segments that stay as they are, as evidence.
    damaged: BTreeSet<Segment>,
    /// Whether the summaries from before this start are known to be of this version.
    has_checked_summaries: bool,
}

impl Worker {
    fn run(mut self) {
        while let Some(open) = self.closing.next_round() {
            if let Err(error) = self.round(open) {
                tracing::warn!(%error, "the files of the audit log cannot be listed; closed segments stay uncompressed");
            }
        }
    }

    /// Compresses the plain segments before the open one. Then adds missing summaries, until another segment closes.
    fn round(&mut self, open: Segment) -> io::Result<()> {
        if self.compresses {
            let files = self.closed_files(open)?;
            for &segment in files.segments().iter().filter(|segment| files.is_plain(**segment)) {
                self.attempt(&files, segment, "stays uncompressed", |closed| closed.compress());
            }
        }

        let files = self.closed_files(open)?;
        // Searches ask most often for recent records.
        for &segment in files.segments().iter().rev() {
            if self.closing.open_segment() != Some(open) {
                return Ok(());
            }
            if !files.has_summary(segment) || !self.has_checked_summaries {
                self.attempt(&files, segment, "has no summary", |closed| closed.summarise_if_needed());
            }
        }
        self.has_checked_summaries = true;
        Ok(())
    }

    fn closed_files(&self, open: Segment) -> io::Result<LogFiles> {
        Ok(LogFiles::of(Arc::clone(&self.volume), self.log.clone())?.only(|segment| segment < open))
    }

    /// Works on a segment. A failure is logged with its `consequence`.
    fn attempt(
        &mut self,
        files: &LogFiles,
        segment: Segment,
        consequence: &str,
        work: impl FnOnce(ClosedSegment<'_>) -> Result<(), NotCompressed>,
    ) {
        let continues = || self.closing.continues();
        if self.damaged.contains(&segment) || !continues() {
            return;
        }

        let outcome = self.closing.work_on(segment, || {
            let written = self.closing.lock().summaries.remove(&segment);
            work(ClosedSegment { files, segment, written: written.as_ref(), continues: &continues })
        });
        let Some(Err(error)) = outcome else { return };
        match &error {
            NotCompressed::Stopped => return,
            // It was archived or has expired since the files were listed.
            NotCompressed::Io(error) if error.kind() == io::ErrorKind::NotFound => return,
            NotCompressed::Io(_) | NotCompressed::Findings(_) | NotCompressed::Replaced | NotCompressed::AfterGap => {}
        }

        if error.is_damage() {
            self.damaged.insert(segment);
        }
        tracing::warn!(%segment, %error, "a closed segment of the audit log {consequence}");
    }
}
