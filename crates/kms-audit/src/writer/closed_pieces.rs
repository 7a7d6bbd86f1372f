//! The thread that compresses and summarises closed pieces, one after the other: all of them at the start, then
//! each one when it closes.
//!
//! It has the normal priority. A plain piece takes fifteen times the space, so it must keep pace on a busy machine too.

use crate::compression::{ClosedPiece, NotCompressed};
use crate::summary::WrittenSummary;
use crate::{LogFiles, LogName, Piece, Volume};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Time after which failed work is tried again, and a deleted summary is noticed.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// Most summaries that wait in memory. If the thread is further behind, it parses the oldest pieces.
const SUMMARIES_MAX: usize = 4;

/// The pieces that are closed, as the writer reports them, and who works on them.
#[derive(Debug, Default)]
pub(super) struct Closing {
    state: Mutex<State>,
    changed: Condvar,
    is_stopped: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// The piece that is being written. Earlier files never change.
    open: Option<Piece>,
    /// Whether there may be new work since the thread last listed the files.
    has_news: bool,
    /// The summaries that the writer has built, until the thread takes them.
    summaries: BTreeMap<Piece, WrittenSummary>,
    /// The piece on which the thread works.
    in_work: Option<Piece>,
    /// The thread leaves the pieces up to this one alone, because they are being removed.
    claimed_to: Option<Piece>,
    /// The number of the latest claim. A removal that has hung must not end the claim of a later one.
    claims: u64,
}

/// Keeps the thread away from the oldest pieces until it is dropped.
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
    /// Reports the piece that is written from now on.
    pub(super) fn opened(&self, piece: Piece) {
        self.change(|state| state.open = Some(piece));
    }

    /// Keeps the summary of a piece that is about to count as closed.
    pub(super) fn keep_summary(&self, piece: Piece, summary: WrittenSummary) {
        let mut state = self.lock();
        state.summaries.insert(piece, summary);
        if state.summaries.len() > SUMMARIES_MAX {
            state.summaries.pop_first();
        }
    }

    /// Returns the piece that is being written; `None` before the first record.
    pub(super) fn open_piece(&self) -> Option<Piece> {
        self.lock().open
    }

    /// Claims the pieces up to `last`. Returns `None` if the thread still works on one of them after `timeout`.
    pub(super) fn claim(&self, last: Piece, timeout: Duration) -> Option<Claim<'_>> {
        let mut state = self.lock();
        state.claimed_to = Some(last);
        state.claims += 1;
        let claim = Claim(self, state.claims);

        let is_in_work = |state: &mut State| state.in_work.is_some_and(|piece| piece <= last);
        let waited = self.changed.wait_timeout_while(state, timeout, is_in_work);
        let (state, outcome) = waited.unwrap_or_else(PoisonError::into_inner);
        drop(state);
        if outcome.timed_out() { None } else { Some(claim) }
    }

    /// Waits for new work. Returns the open piece; `None` once the writer ends.
    fn next_round(&self) -> Option<Piece> {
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

    /// Does some work on a piece, unless the piece is claimed.
    fn work_on<T>(&self, piece: Piece, work: impl FnOnce() -> T) -> Option<T> {
        {
            let mut state = self.lock();
            if Some(piece) <= state.claimed_to {
                return None;
            }
            state.in_work = Some(piece);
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
pub(super) struct ClosedPieces {
    closing: Arc<Closing>,
    thread: Option<JoinHandle<()>>,
}

impl ClosedPieces {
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

    /// Ends the thread. A piece that is being compressed stays plain.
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
    /// Pieces that stay as they are, as evidence.
    damaged: BTreeSet<Piece>,
    /// Whether the summaries from before this start are known to be of this version.
    has_checked_summaries: bool,
}

impl Worker {
    fn run(mut self) {
        while let Some(open) = self.closing.next_round() {
            if let Err(error) = self.round(open) {
                tracing::warn!(%error, "the files of the audit log cannot be listed; closed pieces stay uncompressed");
            }
        }
    }

    /// Compresses the plain pieces before the open one. Then adds missing summaries, until another piece closes.
    fn round(&mut self, open: Piece) -> io::Result<()> {
        if self.compresses {
            let files = self.closed_files(open)?;
            for &piece in files.pieces().iter().filter(|piece| files.is_plain(**piece)) {
                self.attempt(&files, piece, "stays uncompressed", |closed| closed.compress());
            }
        }

        let files = self.closed_files(open)?;
        // Searches ask most often for recent records.
        for &piece in files.pieces().iter().rev() {
            if self.closing.open_piece() != Some(open) {
                return Ok(());
            }
            if !files.has_summary(piece) || !self.has_checked_summaries {
                self.attempt(&files, piece, "has no summary", |closed| closed.summarise_if_needed());
            }
        }
        self.has_checked_summaries = true;
        Ok(())
    }

    fn closed_files(&self, open: Piece) -> io::Result<LogFiles> {
        Ok(LogFiles::of(Arc::clone(&self.volume), self.log.clone())?.only(|piece| piece < open))
    }

    /// Works on a piece. A failure is logged with its `consequence`.
    fn attempt(
        &mut self,
        files: &LogFiles,
        piece: Piece,
        consequence: &str,
        work: impl FnOnce(ClosedPiece<'_>) -> Result<(), NotCompressed>,
    ) {
        let continues = || self.closing.continues();
        if self.damaged.contains(&piece) || !continues() {
            return;
        }

        let outcome = self.closing.work_on(piece, || {
            let written = self.closing.lock().summaries.remove(&piece);
            work(ClosedPiece { files, piece, written: written.as_ref(), continues: &continues })
        });
        let Some(Err(error)) = outcome else { return };
        match &error {
            NotCompressed::Stopped => return,
            // It was archived or has expired since the files were listed.
            NotCompressed::Io(error) if error.kind() == io::ErrorKind::NotFound => return,
            NotCompressed::Io(_) | NotCompressed::Findings(_) | NotCompressed::Replaced | NotCompressed::AfterGap => {}
        }

        if error.is_damage() {
            self.damaged.insert(piece);
        }
        tracing::warn!(%piece, %error, "a closed piece of the audit log {consequence}");
    }
}
