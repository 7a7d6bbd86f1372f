//! Bounds the requests in work. Under overload each request would otherwise wait for all others. The excess is refused at
//! once, and the others are answered within a bounded time.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Shortest time between a refusal and the next request of the same connection.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Longest such time.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// Time between two refused connections that resume.
const RESUME_INTERVAL: Duration = Duration::from_millis(1);

/// The requests in work, and how many were refused.
#[derive(Debug)]
pub(crate) struct Admission {
    places: usize,
    in_work: AtomicUsize,
    refused: AtomicU64,
    /// When the connection that was refused last resumes.
    last_resumption: Mutex<Option<Instant>>,
}

/// A request in work.
#[derive(Debug)]
pub(crate) struct Place<'a>(&'a Admission);

impl Admission {
    /// Admits at most `places` requests at one time.
    pub(crate) const fn new(places: usize) -> Self {
        Self { places, in_work: AtomicUsize::new(0), refused: AtomicU64::new(0), last_resumption: Mutex::new(None) }
    }

    /// Counts a request as in work until the returned value is dropped. Returns `None` if there are too many.
    pub(crate) fn admit(&self) -> Option<Place<'_>> {
        let before = self.in_work.fetch_add(1, Ordering::Relaxed);
        let place = Place(self);
        if before < self.places {
            return Some(place);
        }
        self.refused.fetch_add(1, Ordering::Relaxed);
        None
    }

    /// Returns when a connection that is refused now may begin its next request. A refusal takes half the processor time
    /// of an answer. Refused connections therefore resume one after another, so that clients that retry at once cannot
    /// take that time from the admitted requests.
    pub(crate) fn resumption(&self, now: Instant) -> Instant {
        let mut last = self.last_resumption.lock();
        let next = last.map_or(now, |last| last + RESUME_INTERVAL);
        *last.insert(next.clamp(now + PAUSE_MIN, now + PAUSE_MAX))
    }

    /// Returns the number of refused requests since the start.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}

impl Drop for Place<'_> {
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
    fn the_pause_grows_with_the_refused_connections_and_shrinks_after_the_overload() {
        let (admission, now) = (Admission::new(2), Instant::now());
        let pauses: Vec<_> = (0..10_000).map(|_| (admission.resumption(now) - now).as_millis()).collect();
        assert_eq!([0, 1, 1_000, 9_999].map(|number| pauses[number]), [100, 101, 1_100, 3_000]);
        let later = now + PAUSE_MAX;
        assert_eq!(admission.resumption(later) - later, PAUSE_MIN);
    }
}
