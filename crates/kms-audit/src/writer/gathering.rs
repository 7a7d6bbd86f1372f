//! Lets the records of concurrent callers share a sync, which takes more processor time than several requests.
//!
//! Callers that were just answered usually send their next request. The writer therefore waits until as many records are
//! queued as there were recently, but only briefly. It does not wait if there were at most two.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Most callers for which the writer does not wait.
const PROMPT_CALLERS: u64 = 2;
/// Most records that the writer waits for. The sync is then a small part of each record's cost.
const AWAITED_MAX: u64 = 64;
/// Longest wait for each caller beyond [`PROMPT_CALLERS`]: about the processor time of a request and its client.
const WAIT_PER_CALLER: Duration = Duration::from_micros(70);
/// Longest wait after a sync.
const WAIT_MAX: Duration = Duration::from_millis(1);

/// What the writer and its callers know about the next group of records. A missed update only shortens a group or lets
/// the writer wait to its limit.
#[derive(Debug, Default)]
pub(super) struct Gathering {
    /// Most records that have waited at one time since the last call of [`Self::wait`].
    callers: AtomicU64,
    /// Number of records that the writer waits for; zero while it does not wait.
    awaited: AtomicU64,
}

impl Gathering {
    /// Updates the number of recent callers. Returns whether `waiting` completes the group; the caller must then unpark the
    /// writer.
    pub(super) fn is_completed_by(&self, waiting: u64) -> bool {
        self.callers.fetch_max(waiting, Ordering::Relaxed);
        self.awaited.load(Ordering::SeqCst) == waiting
    }

    /// Parks the writer after a sync, until the next group is complete or the time for it has passed.
    pub(super) fn wait(&self, waiting: impl Fn() -> u64) {
        let callers = self.callers.swap(0, Ordering::Relaxed);
        self.wait_for(callers.min(AWAITED_MAX), longest_wait(callers), waiting);
    }

    fn wait_for(&self, records: u64, longest: Duration, waiting: impl Fn() -> u64) {
        let (started, mut left) = (Instant::now(), longest);
        self.awaited.store(records, Ordering::SeqCst);
        while !left.is_zero() && waiting() < records {
            thread::park_timeout(left);
            left = longest.saturating_sub(started.elapsed());
        }
        self.awaited.store(0, Ordering::SeqCst);
    }
}

fn longest_wait(callers: u64) -> Duration {
    let further = u32::try_from(callers.saturating_sub(PROMPT_CALLERS)).unwrap_or(u32::MAX);
    WAIT_PER_CALLER.saturating_mul(further).min(WAIT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_writer_waits_only_for_concurrent_callers_and_never_for_long() {
        assert_eq!([0, 1, 2].map(longest_wait), [Duration::ZERO; 3]);
        assert!(longest_wait(3) > Duration::ZERO && longest_wait(3) < longest_wait(4));
        assert_eq!(longest_wait(u64::MAX), WAIT_MAX);
    }

    #[test]
    fn only_the_last_awaited_record_wakes_the_writer() {
        let (gathering, waiting) = (Gathering::default(), AtomicU64::new(0));
        thread::scope(|scope| {
            let writer =
                scope.spawn(|| gathering.wait_for(3, Duration::from_secs(60), || waiting.load(Ordering::SeqCst)));
            while gathering.awaited.load(Ordering::SeqCst) == 0 {
                thread::yield_now();
            }
            assert_eq!([1, 2, 3, 4].map(|count| gathering.is_completed_by(count)), [false, false, true, false]);
            waiting.store(3, Ordering::SeqCst);
            writer.thread().unpark();
        });
        assert!(!gathering.is_completed_by(3), "the writer no longer waits");
    }

    #[test]
    fn callers_that_do_not_return_are_awaited_once() {
        let (gathering, checks) = (Gathering::default(), AtomicU64::new(0));
        let none_waits = || {
            checks.fetch_add(1, Ordering::Relaxed);
            0
        };
        gathering.is_completed_by(16);
        gathering.wait(none_waits);
        assert_ne!(checks.swap(0, Ordering::Relaxed), 0);
        gathering.wait(none_waits);
        assert_eq!(checks.load(Ordering::Relaxed), 0);
    }
}
