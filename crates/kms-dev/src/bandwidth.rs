//! How many bytes one direction of the link between two Regions carries in a second, over all connections together.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Most bytes read at one time.
const READ_BYTES_MAX: u64 = 16 * 1024;
/// Reads per second on a slow link: a connection never waits for more than one read of each other.
const READS_PER_SECOND: u64 = 50;
/// Fewest bytes read at one time.
const READ_BYTES_MIN: u64 = 512;

/// One direction.
#[derive(Debug, Default)]
pub(crate) struct Lane(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    bytes_per_second: Option<u64>,
    /// When everything read so far has been carried.
    free_at: Option<Instant>,
}

/// Both directions, seen from the Region that dials.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lanes {
    pub(crate) out: Arc<Lane>,
    pub(crate) back: Arc<Lane>,
}

impl Lane {
    /// Sets the rate, also for existing connections; `None` for no limit.
    pub(crate) fn limit(&self, bytes_per_second: Option<u64>) {
        *self.lock() = State { bytes_per_second, free_at: None };
    }

    pub(crate) fn bytes_per_second(&self) -> Option<u64> {
        self.lock().bytes_per_second
    }

    /// Returns how many bytes a connection can read at one time.
    pub(crate) fn read_bytes(&self) -> usize {
        let rate = self.bytes_per_second().unwrap_or(u64::MAX);
        usize::try_from((rate / READS_PER_SECOND).clamp(READ_BYTES_MIN, READ_BYTES_MAX)).unwrap_or(usize::MAX)
    }

    /// Waits until the link has carried `count` more bytes.
    pub(crate) async fn carry(&self, count: usize) {
        let Some(carried) = self.reserve(count) else { return };
        tokio::time::sleep_until(carried).await;
    }

    fn reserve(&self, count: usize) -> Option<Instant> {
        let mut state = self.lock();
        let micros = (count as u64).saturating_mul(1_000_000).checked_div(state.bytes_per_second?)?;
        let now = Instant::now();
        let carried = state.free_at.map_or(now, |free_at| free_at.max(now)) + Duration::from_micros(micros);
        state.free_at = Some(carried);
        Some(carried)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
