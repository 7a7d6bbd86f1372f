//! Tells slow work from work that hangs.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The time at which some work has last made progress. A share that hangs blocks its thread in a system call, so only
/// another thread can notice it.
#[derive(Debug)]
pub struct Pulse(Mutex<Instant>);

impl Pulse {
    /// Silence after which the removal of old segments is reported as failing.
    pub const STALLED: Duration = Duration::from_secs(30);

    /// Notes progress.
    pub fn beat(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    /// Returns the time since the last progress.
    #[must_use]
    pub fn silence(&self) -> Duration {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).elapsed()
    }
}

impl Default for Pulse {
    fn default() -> Self {
        Self(Mutex::new(Instant::now()))
    }
}
