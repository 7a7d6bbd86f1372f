//! Bounds the requests in work. Under overload each request would otherwise wait for all others. The excess is refused at
//! once, and the others are answered within a bounded time.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Shortest time between a refusal and the next request of the same connection, in milliseconds.
const PAUSE_MIN_MS: u64 = 100;
/// Longest such time.
const PAUSE_MAX_MS: u64 = 3_000;

/// The requests in work, and how many were refused.
#[derive(Debug)]
pub(crate) struct Admission {
    permits: usize,
    in_work: AtomicUsize,
    refused: AtomicU64,
    started: Instant,
    /// Milliseconds from `started` until the connection that was refused last resumes.
    last_resumption: AtomicU64,
}

/// A request in work.
#[derive(Debug)]
pub(crate) struct Permit<'a>(&'a Admission);

impl Admission {
    /// Admits at most `permits` requests at one time.
    pub(crate) fn new(permits: usize) -> Self {
        Self {
            permits,
            in_work: AtomicUsize::new(0),
            refused: AtomicU64::new(0),
            started: Instant::now(),
            last_resumption: AtomicU64::new(0),
        }
    }

    /// Counts a request as in work until the returned value is dropped. Returns `None` if there are too many.
    pub(crate) fn admit(&self) -> Option<Permit<'_>> {
        let before = self.in_work.fetch_add(1, Ordering::Relaxed);
        let permit = Permit(self);
        if before < self.fewest_permits() || before < self.permits_at(Instant::now()) {
            return Some(permit);
        }
        self.refused.fetch_add(1, Ordering::Relaxed);
        None
    }

    /// Returns when a connection that is refused now may begin its next request. Refusals take processor time too.
    /// Refused connections therefore resume a millisecond apart, so that clients that retry at once cannot take that time
    /// from the admitted requests.
    pub(crate) fn resumption(&self, now: Instant) -> Instant {
        let now = self.millis(now);
        let next = |last: u64| (last + 1).clamp(now + PAUSE_MIN_MS, now + PAUSE_MAX_MS);
        let last = self.last_resumption.update(Ordering::Relaxed, Ordering::Relaxed, next);
        self.started + Duration::from_millis(next(last))
    }

    /// Returns the limit, which falls by one for every three paused connections. A full queue absorbs a burst. In a
    /// lasting overload it only adds latency and cache misses.
    fn permits_at(&self, now: Instant) -> usize {
        let paused = self.last_resumption.load(Ordering::Relaxed).saturating_sub(self.millis(now) + PAUSE_MIN_MS);
        self.permits.saturating_sub(usize::try_from(paused / 3).unwrap_or(usize::MAX)).max(self.fewest_permits())
    }

    const fn fewest_permits(&self) -> usize {
        self.permits.div_ceil(4)
    }

    fn millis(&self, now: Instant) -> u64 {
        u64::try_from(now.duration_since(self.started).as_millis()).unwrap_or_default()
    }

    /// Returns the number of refused requests since the start.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.in_work.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_excess_is_refused_and_counted_until_a_request_ends() {
        let admission = Admission::new(2);
        let (first, second) = (admission.admit(), admission.admit());
        assert!(first.is_some() && second.is_some());
        assert!(admission.admit().is_none() && admission.admit().is_none());
        drop(first);
        assert!(admission.admit().is_some());
        assert_eq!(admission.refused(), 2);
    }

    #[test]
    fn a_lasting_overload_lengthens_the_pause_and_lowers_the_limit_until_it_ends() {
        let admission = Admission::new(1_024);
        let refuse = |now| ((admission.resumption(now) - now).as_millis(), admission.permits_at(now));
        let steps: Vec<_> = (0..10_000).map(|_| refuse(admission.started)).collect();
        let expected = [(100, 1_024), (101, 1_024), (1_000, 724), (3_000, 256)];
        assert_eq!([0, 1, 900, 9_999].map(|number| steps[number]), expected);
        assert_eq!(refuse(admission.started + Duration::from_secs(3)), (100, 1_024));
    }
}
