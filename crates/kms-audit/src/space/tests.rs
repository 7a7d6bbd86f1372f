//! Forecasts for simulated logs.

use super::*;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;

/// A log whose segments shrink to 7 %, each a fifth of a segment after it was closed.
#[derive(Clone, Copy)]
struct Log {
    size: u64,
    plain_bytes_a_second: u64,
    keep_bytes: u64,
}

impl Log {
    const fn new(size: u64, requests_a_second: u64) -> Self {
        Self { size, plain_bytes_a_second: requests_a_second * 2_000, keep_bytes: u64::MAX }
    }

    fn used(&self, second: u64) -> u64 {
        let segment = (64 * MIB).min(self.size / 32);
        let written = self.plain_bytes_a_second * second;
        let compressed = written.saturating_sub(segment / 5) / segment;
        let stored_segment = segment * 7 / 100;
        compressed.min(self.keep_bytes / stored_segment) * stored_segment + written - compressed * segment
    }

    /// Returns the seconds that the compressed segments take to fill some bytes.
    const fn seconds_for(&self, bytes: u64) -> u64 {
        bytes / (self.plain_bytes_a_second * 7 / 100)
    }
}

/// Samples a volume 600 times until `end`, and returns each second with its forecast in seconds.
fn forecasts(size: u64, logs: usize, end: u64, used: impl Fn(u64) -> u64) -> Vec<(u64, Option<u64>)> {
    let mut history = SpaceHistory::default();
    let forecast_at = |step: u64| {
        let second = end * step / 600;
        history.add(Duration::from_secs(second), Space { size, free: size.saturating_sub(used(second)) });
        (second, history.forecast(logs).unwrap().full_in.map(|left| left.as_secs()))
    };
    (0..=600).map(forecast_at).collect()
}

#[test]
fn a_growing_log_is_forecast_from_a_quarter_of_its_volume_on() {
    for log in [Log::new(10 * GIB, 1_000), Log::new(10 * GIB, 10_000), Log::new(10 * GIB, 10), Log::new(GIB, 100)] {
        let life = log.seconds_for(log.size);
        for (second, forecast) in forecasts(log.size, 1, life * 3 / 4, |second| log.used(second)) {
            if second >= life / 4 {
                let share = forecast.unwrap() as f64 / (life - second) as f64;
                assert!((0.6..1.4).contains(&share), "{forecast:?} at {second} of {life} s");
            }
        }
    }
}

#[test]
fn the_open_segment_of_a_quiet_log_is_no_trend() {
    let log = Log::new(10 * GIB, 10);
    let forecasts = forecasts(log.size, 1, 6 * HOUR, |second| log.used(second));
    assert!(forecasts.iter().all(|(_, forecast)| forecast.is_none()), "{forecasts:?}");
}

#[test]
fn logs_at_the_limit_of_their_retention_never_fill_the_volume() {
    for (size, rate, end) in [(GIB, 3_000, HOUR), (10 * GIB, 10, 10 * DAY), (128 * MIB, 100, HOUR)] {
        let log = Log { keep_bytes: size / 8, ..Log::new(size, rate) };
        let start = log.seconds_for(size);
        for logs in [1, 3] {
            let forecasts = forecasts(size, logs, end, |second| logs as u64 * log.used(start + second));
            assert!(forecasts.iter().all(|(_, forecast)| forecast.is_none()), "{logs} logs: {forecasts:?}");
        }
    }
}

#[test]
fn the_forecast_ends_soon_after_retention_sets_in() {
    let log = Log { keep_bytes: 5 * GIB, ..Log::new(10 * GIB, 1_000) };
    let levelled = log.seconds_for(log.keep_bytes);
    for (second, forecast) in forecasts(log.size, 1, 2 * DAY, |second| log.used(second)) {
        if (levelled / 2..levelled).contains(&second) {
            assert!(forecast.is_some(), "at {second} s");
        }
        if second > levelled + 2 * HOUR {
            assert_eq!(forecast, None, "at {second} s");
        }
    }
}

#[test]
fn one_large_file_is_no_trend() {
    let forecasts = forecasts(10 * GIB, 1, DAY, |second| if second < 5 * HOUR { GIB } else { 6 * GIB });
    assert!(forecasts.iter().all(|(_, forecast)| forecast.is_none()), "{forecasts:?}");
}

#[test]
fn a_rise_of_the_load_shows_within_half_an_hour() {
    let quiet = Log::new(10 * GIB, 100);
    let busy = Log::new(10 * GIB, 5_000);
    let used = |second: u64| quiet.used(second.min(DAY)) + busy.used(second.saturating_sub(DAY));
    let end = DAY + HOUR / 2;

    let (_, forecast) = forecasts(10 * GIB, 1, end, used).pop().unwrap();
    let share = forecast.unwrap() as f64 / busy.seconds_for(10 * GIB - used(end)) as f64;
    assert!((0.7..1.3).contains(&share), "{share}");
}

#[test]
fn the_history_is_bounded_and_reaches_back_far() {
    let mut history = SpaceHistory::default();
    for second in (0..20 * DAY).step_by(120) {
        history.add(Duration::from_secs(second), Space { size: GIB, free: GIB });
    }
    assert!(history.samples.len() < 300, "{}", history.samples.len());
    assert!(history.samples[0].at < Duration::from_secs(8 * DAY));
}

#[test]
fn a_directory_is_measured_and_a_missing_one_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let space = Space::of(directory.path()).unwrap();
    assert!(0 < space.free && space.free <= space.size, "{space:?}");
    Space::of(&directory.path().join("missing")).unwrap_err();
}
