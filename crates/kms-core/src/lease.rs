//! The lease on the directory of principals: how long a Region uses its copy without confirming it with a majority.
//!
//! Elapsed time is the longer of two measurements, by the wall clock and by the time since the machine's start, so that
//! a wrong wall clock cannot lengthen a lease. This module is pure: the caller passes the readings of both clocks.

use crate::steady_clock::Reading;
use kms_types::Timestamp;
use std::time::Duration;

/// Longest extension. An operator who needs more has to decide again.
pub const EXTENSION_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Measures the time since an event, across restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stopwatch {
    /// The wall clock at the event.
    pub began: Timestamp,
    /// The time from the event to `read`, whatever the wall clock shows later.
    pub elapsed: Duration,
    /// The clocks when `elapsed` was measured.
    pub read: Reading,
}

impl Stopwatch {
    /// Starts measuring.
    #[must_use]
    pub const fn start(now: Reading) -> Self {
        Self { began: now.wall, elapsed: Duration::ZERO, read: now }
    }

    /// Returns the time since the event.
    #[must_use]
    pub fn age(&self, now: Reading) -> Duration {
        self.at(now).elapsed.max(now.wall.since(self.began))
    }

    fn at(self, now: Reading) -> Self {
        Self { elapsed: self.elapsed.saturating_add(now.running.saturating_sub(self.read.running)), read: now, ..self }
    }

    /// Only the wall clock can measure the time for which a machine was off. `None` if the clock that measures the gap
    /// has gone back.
    fn resumed(self, same_start: bool, now: Reading) -> Option<Self> {
        if same_start {
            return (now.running >= self.read.running).then(|| self.at(now));
        }
        let elapsed = self.elapsed.saturating_add(now.wall.since(self.read.wall));
        (now.wall >= self.read.wall).then_some(Self { elapsed, read: now, ..self })
    }
}

/// The reasons for which a Region accepts the directory. The default has none, as for a store that may be an older
/// copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseState {
    /// Measures from the last time at which the Region knew every committed change.
    pub confirmed: Option<Stopwatch>,
    /// Measures from an operator's extension, with its length.
    pub extension: Option<(Stopwatch, Duration)>,
}

impl LeaseState {
    /// Returns the state after a confirmation that was asked for at this time. It ends an extension, which was meant for
    /// one outage.
    #[must_use]
    pub const fn confirmed(asked: Reading) -> Self {
        Self { confirmed: Some(Stopwatch::start(asked)), extension: None }
    }

    /// Returns the state in which the directory is accepted for `length` from now. Replaces an earlier extension, so that
    /// a repeated command adds nothing.
    #[must_use]
    pub fn extended(self, length: Duration, now: Reading) -> Self {
        Self { extension: Some((Stopwatch::start(now), length.min(EXTENSION_MAX))), ..self }
    }

    /// Returns what is left of an extension, or `None` if there is none or it is over.
    #[must_use]
    pub fn extension_left(&self, now: Reading) -> Option<Duration> {
        let (since, length) = self.extension?;
        length.checked_sub(since.age(now)).filter(|left| !left.is_zero())
    }

    /// Returns whether principals of the directory are accepted, with a lease of this length.
    #[must_use]
    pub fn holds(&self, length: Duration, now: Reading) -> bool {
        self.confirmed.is_some_and(|since| since.age(now) <= length) || self.extension_left(now).is_some()
    }

    /// Returns the state to store. It includes the time that has passed until now, which no later clock takes back.
    #[must_use]
    pub fn to_store(self, now: Reading) -> Self {
        Self {
            confirmed: self.confirmed.map(|since| since.at(now)),
            extension: self.extension.map(|(since, length)| (since.at(now), length)),
        }
    }

    /// Continues a stored state after a restart. `same_start` is whether the machine has been running since.
    #[must_use]
    pub fn resumed(self, same_start: bool, now: Reading) -> Self {
        Self {
            confirmed: self.confirmed.and_then(|since| since.resumed(same_start, now)),
            extension: self.extension.and_then(|(since, length)| Some((since.resumed(same_start, now)?, length))),
        }
    }
}
