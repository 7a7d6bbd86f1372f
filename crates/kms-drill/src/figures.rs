//! Figures of a drill, computed from its samples: calls, failures and times of each Region, and their course.

use crate::samples::{Sample, Samples, Work};
use serde::Serialize;
use std::time::Duration;

/// Most intervals in the course of a drill.
const INTERVALS_MAX: u64 = 200;
/// Possible lengths of an interval in milliseconds. The last one is enough for drills of half a day.
const INTERVALS_MS: [u64; 9] = [250, 500, 1_000, 2_000, 5_000, 10_000, 30_000, 60_000, 300_000];

/// The calls to one Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RegionFigures {
    /// The Region's name.
    pub region: String,
    /// Whether the drill left the Region alone, so that none of its calls may fail.
    pub stayed_up: bool,
    /// Encrypt and Decrypt over gRPC.
    pub cryptography: CallFigures,
    /// Changes that need a majority.
    pub shared_changes: CallFigures,
    /// Operations of the AWS API.
    pub aws_api: CallFigures,
    /// Requests without credentials to the AWS API.
    pub endpoint_checks: CallFigures,
    /// The errors of all kinds of calls.
    pub errors: Vec<CallError>,
}

/// Calls of one kind. The times are those of successful calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CallFigures {
    /// The number of all.
    pub calls: u64,
    /// Those that failed.
    pub failed: u64,
    /// Those that succeeded late.
    pub slow: u64,
    /// The median time.
    pub median_us: u64,
    /// The 99th percentile.
    pub p99_us: u64,
    /// The longest time.
    pub longest_us: u64,
}

/// An error and how often it occurred.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CallError {
    /// Its text.
    pub message: String,
    /// The calls that ended with it.
    pub count: u64,
}

/// The course of a drill, in intervals of equal length. A call belongs to the interval in which it ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Course {
    /// The length of an interval.
    pub interval_ms: u64,
    /// The calls of each Region.
    pub regions: Vec<RegionCourse>,
}

/// Calls to one Region in each interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RegionCourse {
    /// The Region's name.
    pub region: String,
    /// Successful calls.
    pub answered: Vec<u64>,
    /// Failed calls.
    pub failed: Vec<u64>,
    /// Successful calls that were slow.
    pub slow: Vec<u64>,
}

impl RegionFigures {
    /// Computes the figures of a Region.
    pub fn of(region: &str, stayed_up: bool, samples: &Samples) -> Self {
        let errors =
            samples.errors.iter().map(|(message, count)| CallError { message: message.clone(), count: *count });
        Self {
            region: region.to_owned(),
            stayed_up,
            cryptography: CallFigures::of(samples, Work::Cryptography),
            shared_changes: CallFigures::of(samples, Work::Change),
            aws_api: CallFigures::of(samples, Work::Api),
            endpoint_checks: CallFigures::of(samples, Work::Probe),
            errors: errors.collect(),
        }
    }

    /// Returns the figures of each kind of call, with its name for people.
    pub const fn kinds(&self) -> [(&'static str, &CallFigures); 4] {
        [
            ("AWS API", &self.aws_api),
            ("AWS endpoint, without credentials", &self.endpoint_checks),
            ("cryptography over gRPC", &self.cryptography),
            ("shared changes", &self.shared_changes),
        ]
    }

    /// Returns the number of calls of all kinds.
    pub fn calls(&self) -> u64 {
        self.kinds().iter().map(|(_, figures)| figures.calls).sum()
    }

    /// Returns the number of failed calls of all kinds.
    pub fn failed(&self) -> u64 {
        self.kinds().iter().map(|(_, figures)| figures.failed).sum()
    }
}

impl CallFigures {
    fn of(samples: &Samples, work: Work) -> Self {
        let calls = || samples.calls.iter().filter(move |call| call.work == work);
        let mut times: Vec<Duration> = calls().filter(|call| call.is_answered).map(|call| call.took).collect();
        times.sort_unstable();
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        Self {
            calls: count(calls()),
            failed: count(calls().filter(|call| !call.is_answered)),
            slow: count(calls().filter(|call| call.is_slow())),
            median_us: micros(percentile(&times, 50)),
            p99_us: micros(percentile(&times, 99)),
            longest_us: micros(percentile(&times, 100)),
        }
    }
}

impl Course {
    /// Computes the course of a drill that took this long.
    pub fn of(length: Duration, regions: &[(String, Samples)]) -> Self {
        let length_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
        let fits = |interval: &&u64| length_ms.div_ceil(**interval) <= INTERVALS_MAX;
        let interval_ms = INTERVALS_MS.iter().find(fits).or(INTERVALS_MS.last()).copied().unwrap_or(1);
        let intervals = length_ms.div_ceil(interval_ms).clamp(1, INTERVALS_MAX);
        let intervals = usize::try_from(intervals).unwrap_or(1);
        let one = |(region, samples): &(String, Samples)| {
            let of = |matches: fn(&Sample) -> bool| {
                let mut counts = vec![0_u64; intervals];
                for call in samples.calls.iter().filter(|call| matches(call)) {
                    let interval = call.ended().as_millis() / u128::from(interval_ms);
                    // A call can end after the drill; it belongs to the last interval then.
                    let interval = usize::try_from(interval).unwrap_or(usize::MAX).min(intervals.saturating_sub(1));
                    if let Some(count) = counts.get_mut(interval) {
                        *count = count.saturating_add(1);
                    }
                }
                counts
            };
            RegionCourse {
                region: region.clone(),
                answered: of(|call| call.is_answered),
                failed: of(|call| !call.is_answered),
                slow: of(Sample::is_slow),
            }
        };
        Self { interval_ms, regions: regions.iter().map(one).collect() }
    }
}

fn count<T>(items: impl Iterator<Item = T>) -> u64 {
    u64::try_from(items.count()).unwrap_or(u64::MAX)
}

/// Returns the smallest time that at least this percentage of the ascending times does not exceed.
fn percentile(ascending: &[Duration], percent: usize) -> Duration {
    let rank = ascending.len().saturating_mul(percent).div_ceil(100);
    ascending.get(rank.saturating_sub(1)).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(calls: &[(Work, u64, u64, bool)]) -> Samples {
        let mut samples = Samples::default();
        for (work, began, took, is_answered) in calls.iter().copied() {
            let (began, took) = (Duration::from_millis(began), Duration::from_millis(took));
            let error = (!is_answered).then(|| "refused".to_owned());
            samples.add(Sample { work, began, took, is_answered }, error);
        }
        samples
    }

    #[test]
    fn percentiles_are_times_that_were_measured() {
        let times: Vec<Duration> = (1..=200).map(Duration::from_millis).collect();
        let of = |percent| percentile(&times, percent).as_millis();
        assert_eq!((of(50), of(99), of(100)), (100, 198, 200));
        assert_eq!(percentile(&times[..1], 99), times[0]);
        assert_eq!(percentile(&[], 50), Duration::ZERO);
    }

    #[test]
    fn failed_and_slow_calls_are_counted_by_kind() {
        use Work::{Change, Cryptography};
        let samples = samples(&[
            (Cryptography, 0, 2, true),
            (Cryptography, 5, 251, true),
            // A failed call is not slow as well.
            (Cryptography, 5, 5_000, false),
            (Change, 0, 999, true),
            (Change, 0, 1_001, true),
        ]);
        let figures = RegionFigures::of("eu-west-1", true, &samples);
        let CallFigures { calls, failed, slow, longest_us, .. } = figures.cryptography;
        assert_eq!((calls, failed, slow, longest_us), (3, 1, 1, 251_000));
        assert_eq!((figures.shared_changes.calls, figures.shared_changes.slow), (2, 1));
        assert_eq!((figures.calls(), figures.failed()), (5, 1));
        assert_eq!(figures.errors, [CallError { message: "refused".to_owned(), count: 1 }]);
    }

    #[test]
    fn the_course_has_every_call_once() {
        use Work::Cryptography;
        let samples = samples(&[
            (Cryptography, 0, 249, true),
            (Cryptography, 0, 250, true),
            (Cryptography, 900, 50, false),
            // Ended after the drill.
            (Cryptography, 900, 5_000, true),
        ]);
        let course = Course::of(Duration::from_millis(1_000), &[("eu-west-1".to_owned(), samples)]);
        assert_eq!(course.interval_ms, 250);
        let region = &course.regions[0];
        assert_eq!((region.answered.as_slice(), region.failed.as_slice()), (&[1, 1, 0, 1][..], &[0, 0, 0, 1][..]));
        assert_eq!(region.slow, [0, 0, 0, 1]);
    }

    #[test]
    fn a_long_drill_has_longer_intervals() {
        let interval = |seconds| {
            let course = Course::of(Duration::from_secs(seconds), &[(String::new(), Samples::default())]);
            assert!(course.regions[0].answered.len() <= 200);
            course.interval_ms
        };
        assert_eq!([0, 50, 51, 3_600, 1_000_000].map(interval), [250, 250, 500, 30_000, 300_000]);
    }
}
