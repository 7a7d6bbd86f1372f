//! Which segments of a log are old. No I/O and no clock.

use crate::Day;
use kms_types::Timestamp;

const DAY_MILLIS: u64 = 86_400_000;
/// A segment takes at most this part of the free space and of the log's limit, because it is plain until it is closed.
const SEGMENTS_IN_FREE_SPACE: u64 = 32;
const SEGMENTS_IN_LIMIT: u64 = 8;
/// Bounds for the length of a segment, in bytes. Searches and forecasts read the open segment without a summary.
const SEGMENT_BYTES_MIN: u64 = 1024 * 1024;
const SEGMENT_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// How much of a log stays in its directory. Without any limit, the log keeps half of the space that it could use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// Most bytes of its files.
    pub keep_bytes: Option<u64>,
    /// Number of days before today that stay.
    pub keep_days: Option<u64>,
}

impl Retention {
    /// Returns the length at which a segment is closed.
    #[must_use]
    pub fn segment_bytes(self, free: u64) -> u64 {
        let of_limit = self.keep_bytes.unwrap_or(u64::MAX) / SEGMENTS_IN_LIMIT;
        of_limit.min(free / SEGMENTS_IN_FREE_SPACE).clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX)
    }

    /// Returns how many of the oldest segments are beyond the limit of bytes. `sizes` has the stored bytes of every segment in
    /// order, and `free` the space that the log could still use.
    pub(crate) fn count_too_many(self, sizes: &[u64], free: u64) -> usize {
        let mut total: u64 = sizes.iter().sum();
        let bytes_max = match self {
            Self { keep_bytes: Some(bytes), .. } => bytes,
            Self { keep_days: Some(_), .. } => u64::MAX,
            Self { .. } => total.saturating_add(free) / 2,
        };

        let mut count = 0;
        for bytes in sizes {
            if total <= bytes_max {
                break;
            }
            total -= bytes;
            count += 1;
        }
        count
    }

    /// Returns the first day that stays; `None` without a limit of days.
    pub(crate) fn first_day(self, now: Timestamp) -> Option<Day> {
        let kept_millis = self.keep_days?.saturating_mul(DAY_MILLIS);
        Some(Day::of(Timestamp::from_millis(now.millis().saturating_sub(kept_millis))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_segments_go_until_the_limit_of_bytes_holds() {
        for (keep_bytes, keep_days, free, old) in [
            (Some(50), None, 0, 0),
            (Some(49), None, 0, 1),
            (None, Some(0), 0, 0),
            (Some(10), Some(1), 0, 4),
            (None, None, 50, 0),
            (None, None, 10, 2),
        ] {
            let retention = Retention { keep_bytes, keep_days };
            assert_eq!(retention.count_too_many(&[10; 5], free), old, "{retention:?} with {free} free");
        }
    }

    #[test]
    fn today_and_the_days_before_it_stay() {
        let day = |number: u64| Day::of(Timestamp::from_millis(number * DAY_MILLIS));
        let first_day =
            |keep_days| Retention { keep_bytes: None, keep_days }.first_day(Timestamp::from_millis(3 * DAY_MILLIS + 5));
        assert_eq!([None, Some(0), Some(2), Some(9)].map(first_day), [None, Some(day(3)), Some(day(1)), Some(day(0))]);
    }

    #[test]
    fn a_segment_is_a_small_part_of_the_free_space_and_of_the_limit() {
        const MIB: u64 = 1024 * 1024;
        let unlimited = Retention::default();
        assert_eq!([0, 96 * MIB, u64::MAX].map(|free| unlimited.segment_bytes(free)), [MIB, 3 * MIB, 64 * MIB]);
        assert_eq!(Retention { keep_bytes: Some(16 * MIB), keep_days: None }.segment_bytes(u64::MAX), 2 * MIB);
    }
}
