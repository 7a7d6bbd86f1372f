//! The space on a volume that holds audit logs, and the forecast of when it is full.
//!
//! Free space does not fall evenly. A log grows in plain segments, each of which shrinks when it is compressed, and
//! retention removes old segments. Other programs add a file now and then. So a period counts as a trend only if each of
//! its halves has lost more space than the open segments can explain, and the loss has not stopped since.

use crate::Retention;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Shortest period that counts as a trend.
const PERIOD_MIN: Duration = Duration::from_secs(600);
/// Age at which a sample is dropped.
const PERIOD_MAX: Duration = Duration::from_secs(14 * 86_400);
/// The distance between neighbouring samples is at most one in this many parts of their age. Two weeks of samples at
/// intervals of a second then shrink to a few hundred.
const RESOLUTION: u32 = 16;
/// A trend has ended once the loss has fallen to less than one in this many parts of its faster half's rate.
const SLOWDOWN_MAX: f64 = 4.0;

/// The space on a volume at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Used and free bytes together. Blocks that are reserved for root do not count, as in the percentage of `df`.
    pub size: u64,
    /// Bytes that this process can still write.
    pub free: u64,
}

/// The space on a volume, and where it is heading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpaceForecast {
    /// The latest sample.
    pub space: Space,
    /// Time until the volume is full; `None` if its free space does not shrink steadily.
    pub full_in: Option<Duration>,
}

/// Samples of one volume's free space: many recent ones, and fewer old ones.
#[derive(Clone, Debug, Default)]
pub struct SpaceHistory {
    /// Oldest first.
    samples: Vec<Sample>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Duration,
    space: Space,
}

impl Space {
    /// Measures the volume of a directory.
    ///
    /// # Errors
    /// Fails when the directory is missing or its file system does not answer.
    pub fn of(directory: &Path) -> io::Result<Self> {
        let system = rustix::fs::statvfs(directory)?;
        let used = system.f_blocks.saturating_sub(system.f_bfree).saturating_mul(system.f_frsize);
        let free = system.f_bavail.saturating_mul(system.f_frsize);
        Ok(Self { size: used.saturating_add(free), free })
    }
}

impl SpaceHistory {
    /// Adds a sample. `at` is the time of a steady clock, since any fixed point.
    pub fn add(&mut self, at: Duration, space: Space) {
        self.samples.retain(|sample| sample.at < at && at - sample.at <= PERIOD_MAX);
        self.samples.push(Sample { at, space });

        let mut index = 1;
        while let Some([older, _, newer]) = self.samples.get(index - 1..index + 2) {
            if newer.at - older.at <= (at - newer.at) / RESOLUTION {
                self.samples.remove(index);
            } else {
                index += 1;
            }
        }
    }

    /// Returns the forecast for a volume on which this many logs grow; `None` before the first sample.
    #[must_use]
    pub fn forecast(&self, logs: usize) -> Option<SpaceForecast> {
        let latest = self.samples.last()?;
        let segment = Retention::default().segment_bytes(latest.space.size);
        // A log has its open segment, and for a moment the one before it.
        let swing = 2.0 * segment as f64 * logs as f64;

        // The period with the highest proven rate decides. That is a long one, unless the load has risen.
        let trends = (0..self.samples.len()).filter_map(|start| Trend::of(self.samples.get(start..)?, swing));
        let trend = trends.max_by(|one, other| one.proven_rate.total_cmp(&other.proven_rate));
        let full_in = trend.and_then(|trend| Duration::try_from_secs_f64(latest.space.free as f64 / trend.rate).ok());
        Some(SpaceForecast { space: latest.space, full_in })
    }
}

/// A steady loss of free space, in bytes a second.
struct Trend {
    /// The rate of the slower half of the period.
    rate: f64,
    /// What is left of that rate without the share that open segments may have in it.
    proven_rate: f64,
}

impl Trend {
    /// Returns the trend from the first sample to the last. `swing` is the most by which open segments move free space.
    fn of(samples: &[Sample], swing: f64) -> Option<Self> {
        let first = samples.first()?;
        let last = samples.last()?;
        if last.at - first.at < PERIOD_MIN {
            return None;
        }

        let halfway = first.at + (last.at - first.at) / 2;
        let middle = samples.get(samples.partition_point(|sample| sample.at < halfway))?;
        let older = Self::between(first, middle, swing)?;
        let newer = Self::between(middle, last, swing)?;

        let has_ended = samples.iter().any(|since| {
            let expected = older.rate.max(newer.rate) * (last.at - since.at).as_secs_f64();
            loss(since, last) + swing < expected / SLOWDOWN_MAX
        });
        if has_ended {
            return None;
        }
        Some(Self { rate: older.rate.min(newer.rate), proven_rate: older.proven_rate.min(newer.proven_rate) })
    }

    /// Returns the loss in one half of a period. The two halves share one swing, so each may have half of it.
    fn between(from: &Sample, to: &Sample, swing: f64) -> Option<Self> {
        let lost = loss(from, to);
        let proven = lost - swing / 2.0;
        if proven <= 0.0 {
            return None;
        }
        let seconds = (to.at - from.at).as_secs_f64();
        Some(Self { rate: lost / seconds, proven_rate: proven / seconds })
    }
}

/// Returns the bytes of free space lost between two samples; negative if space was gained.
fn loss(from: &Sample, to: &Sample) -> f64 {
    from.space.free as f64 - to.space.free as f64
}

#[cfg(test)]
mod tests;
