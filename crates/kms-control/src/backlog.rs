//! The entries that are on their way over a link. They distinguish a slow link from a broken one.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Bytes that a slow link carries in a millisecond.
pub(crate) const BYTES_PER_MS: usize = 32;

/// Returns the time that a slow link needs for this many bytes.
pub(crate) fn carrying_time(bytes: usize) -> Duration {
    Duration::from_millis(u64::try_from(bytes / BYTES_PER_MS).unwrap_or(u64::MAX))
}

/// The unanswered entries of one link.
#[derive(Debug, Default)]
pub(crate) struct Backlog(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    bytes: usize,
    /// Whether entries were sent that the peer has not confirmed, also on a stream that has failed since.
    is_waiting: bool,
    /// When the peer last confirmed entries, or answered a heartbeat while none were waiting.
    answered: Option<Instant>,
}

impl Backlog {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, bytes: usize) {
        let mut state = self.lock();
        state.bytes += bytes;
        state.is_waiting |= bytes > 0;
    }

    /// Removes the bytes of a stream that has ended without an answer to them.
    pub(crate) fn remove(&self, bytes: usize) {
        let mut state = self.lock();
        state.bytes = state.bytes.saturating_sub(bytes);
    }

    /// Records the answer to a request with this many bytes of entries. Heartbeats pass a link that drops large packets too.
    pub(crate) fn note_answer(&self, bytes: usize) {
        let mut state = self.lock();
        if bytes > 0 || !state.is_waiting {
            state.bytes = state.bytes.saturating_sub(bytes);
            state.is_waiting = state.bytes > 0;
            state.answered = Some(Instant::now());
        }
    }

    /// Returns the time that a slow link needs for the unanswered entries.
    pub(crate) fn carrying_time(&self) -> Duration {
        carrying_time(self.lock().bytes)
    }

    /// Returns whether entries are on their way, and explain the silence since the last answer. Sending them again gives
    /// them no further time.
    pub(crate) fn is_within_time(&self, deadline: Duration) -> bool {
        let state = self.lock();
        let allowed = deadline + carrying_time(state.bytes);
        state.bytes > 0 && state.answered.is_some_and(|answered| answered.elapsed() < allowed)
    }
}
