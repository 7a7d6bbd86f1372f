//! A token bucket in one atomic word, by the generic cell rate algorithm (ITU-T I.371).

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Holds the time at which the bucket is full again, in nanoseconds. A new bucket is full.
#[derive(Debug, Default)]
pub(super) struct Bucket(AtomicU64);

impl Bucket {
    /// Takes a token if there is one. The bucket holds `capacity` tokens, and gains one every `interval`.
    pub(super) fn take(&self, now: Duration, interval: Duration, capacity: u64) -> bool {
        let now = nanos(now);
        let interval = nanos(interval);
        let empty = now.saturating_add(interval.saturating_mul(capacity));

        let later = |full_at: u64| Some(full_at.max(now).saturating_add(interval)).filter(|full_at| *full_at <= empty);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, later).is_ok()
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_gives_its_capacity_at_once_and_then_its_rate() {
        let bucket = Bucket::default();
        let taken = |millis| {
            let take = |_: &u32| bucket.take(Duration::from_millis(millis), Duration::from_millis(200), 5);
            (0..100).filter(take).count()
        };
        assert_eq!([0, 199, 200, 600, 60_000].map(taken), [5, 0, 1, 2, 5]);
    }
}
