//! The statistics of metrics for periods of time.

use crate::Figures;
use crate::figures::KEPT;
use crate::{Operation, expirations::Span};
use kms_types::{AccountId, KeyId, Timestamp};
use std::collections::BTreeMap;
use std::ops::Range;

const MINUTE: u64 = 60;

/// What is measured of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    /// Successful requests of an operation. Each request is a sample with the value 1.
    Successes(Operation),
    /// Seconds until the imported key material expires, with one sample in each minute.
    SecondsUntilExpiration,
}

/// A measured value of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Metric {
    /// The key's account.
    pub account: AccountId,
    /// The key.
    pub key: KeyId,
    /// What is measured.
    pub measure: Measure,
}

/// A range of time that is divided into periods, in seconds from 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    start: u64,
    end: u64,
    period: u64,
}

/// The samples of one period.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Summary {
    /// Number of samples.
    pub samples: f64,
    /// Sum of their values.
    pub sum: f64,
    /// The lowest value.
    pub minimum: f64,
    /// The highest value.
    pub maximum: f64,
}

/// The periods that have samples, by their first second.
pub type Points = BTreeMap<u64, Summary>;

impl Window {
    /// Divides the time from `start` to `end` into periods. Rounds the start down to a minute, or to the length of the
    /// blocks that are kept of its age, as CloudWatch does.
    #[must_use]
    pub fn new(start: Timestamp, end: Timestamp, period: u32, now: Timestamp) -> Self {
        let (start, end) = (start.millis() / 1000, end.millis() / 1000);
        let age = (now.millis() / 1000).saturating_sub(start) / MINUTE;
        let kept = KEPT.iter().find(|(_, age_max)| age < u64::from(*age_max));
        let length = u64::from(kept.or(KEPT.last()).map_or(1, |(minutes, _)| *minutes)) * MINUTE;
        Self { start: start - start % length, end, period: u64::from(period.max(1)) }
    }

    /// Returns the number of periods.
    #[must_use]
    pub const fn periods(&self) -> u64 {
        self.end.saturating_sub(self.start).div_ceil(self.period)
    }

    fn minutes(&self) -> Range<u32> {
        let minute = |seconds: u64| u32::try_from(seconds).unwrap_or(u32::MAX);
        minute(self.start / MINUTE)..minute(self.end.div_ceil(MINUTE))
    }

    /// Returns the first second of the period to which a block belongs; `None` if its length does not divide the period.
    fn period_of(&self, first_minute: u32, minutes: u32) -> Option<u64> {
        let from_start = (u64::from(first_minute) * MINUTE).checked_sub(self.start)?;
        self.has_whole(minutes).then(|| self.start + from_start - from_start % self.period)
    }

    /// Returns whether a period is made of whole blocks of this length.
    const fn has_whole(&self, minutes: u32) -> bool {
        self.period.is_multiple_of(minutes as u64 * MINUTE)
    }

    /// Returns the first minute after the period that begins at a second. Periods with whole blocks end with a minute.
    fn minute_after(&self, period: u64) -> u32 {
        u32::try_from((period + self.period) / MINUTE).unwrap_or(u32::MAX)
    }
}

impl Summary {
    fn of_ones(samples: f64) -> Self {
        Self { samples, sum: samples, minimum: 1.0, maximum: 1.0 }
    }

    /// Returns the samples of some minutes in a row, in which the seconds that are left decrease from `first` to zero.
    fn of_countdown(first: u64, minutes: u32) -> Self {
        let samples = u64::from(minutes);
        let last = first.saturating_sub(samples.saturating_sub(1) * MINUTE);
        let above_zero = approximate(first.div_ceil(MINUTE).min(samples));
        let sum = above_zero * approximate(first) - above_zero * (above_zero - 1.0) / 2.0 * approximate(MINUTE);
        Self { samples: approximate(samples), sum, minimum: approximate(last), maximum: approximate(first) }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            samples: self.samples + other.samples,
            sum: self.sum + other.sum,
            minimum: self.minimum.min(other.minimum),
            maximum: self.maximum.max(other.maximum),
        }
    }

    /// Returns the average.
    #[must_use]
    pub fn average(&self) -> f64 {
        self.sum / self.samples
    }

    /// Returns a percentile. All samples of a count are 1, and the time until a date decreases evenly, so the extremes
    /// determine it.
    #[must_use]
    pub fn percentile(&self, percent: f64) -> f64 {
        self.minimum + (self.maximum - self.minimum) * percent / 100.0
    }
}

impl Figures {
    /// Computes the periods of metrics that have samples, in the order of the metrics. Reads each block once.
    ///
    /// Older blocks are longer than a minute. They count only for periods that are a multiple of their length.
    #[must_use]
    pub fn statistics(&self, metrics: &[(Metric, Window)]) -> Vec<Points> {
        let mut points = vec![Points::new(); metrics.len()];
        let (mut series, mut places) = (Vec::new(), Vec::new());
        for (at, (metric, window)) in metrics.iter().enumerate() {
            match metric.measure {
                Measure::Successes(operation) => {
                    series.push((metric.account, metric.key, operation));
                    places.push(at);
                }
                Measure::SecondsUntilExpiration => {
                    let spans = self.expirations.of(metric.account, metric.key);
                    if let Some(points) = points.get_mut(at) {
                        spans.iter().for_each(|span| self.add_samples(points, span, window));
                    }
                }
            }
        }
        let ranges = places.iter().filter_map(|at| metrics.get(*at)).map(|(_, window)| window.minutes());
        let all = ranges.reduce(|one, other| one.start.min(other.start)..one.end.max(other.end)).unwrap_or(0..0);
        self.visit(all, &series, |index, (first, minutes), count| {
            let at = places.get(index).copied().unwrap_or_default();
            let (Some((_, window)), Some(points)) = (metrics.get(at), points.get_mut(at)) else { return };
            if window.minutes().contains(&first)
                && let Some(period) = window.period_of(first, minutes)
            {
                add(points, period, Summary::of_ones(approximate(count)));
            }
        });
        points
    }

    /// Adds a sample for each minute of a span, one period at a time.
    fn add_samples(&self, points: &mut Points, span: &Span, window: &Window) {
        let asked = window.minutes();
        let mut minute = span.first.max(asked.start).max(self.first[2]);
        let end = asked.end.min(span.last.saturating_add(1));
        while minute < end {
            let length = self.length_at(minute).unwrap_or(1);
            // The minute from which on blocks are shorter.
            let shorter = self.first.into_iter().filter(|first| *first > minute).min().unwrap_or(u32::MAX);
            let block = minute - minute % length;
            let next = match window.period_of(block, length) {
                Some(period) => {
                    let next = window.minute_after(period).min(shorter).min(end);
                    add(points, period, Summary::of_countdown(span.seconds_left(minute), next - minute));
                    next
                }
                None if window.has_whole(length) => block.saturating_add(length),
                None => shorter,
            };
            minute = next;
        }
    }
}

fn add(points: &mut Points, period: u64, more: Summary) {
    points.entry(period).and_modify(|summary| *summary = summary.plus(more)).or_insert(more);
}

/// Converts a number to CloudWatch's form. It is exact up to 2^53.
#[expect(clippy::cast_precision_loss, reason = "CloudWatch reports double-precision numbers")]
const fn approximate(number: u64) -> f64 {
    number as f64
}
