//! Limits the bytes that callers without credentials can cause on the link to another Region.
//!
//! A request that this Region cannot verify is still forwarded, because the other Region may have the signer in its own
//! principals file. The request's cost is returned if that Region authenticates it.

use std::time::{Duration, Instant};

/// Most bytes at once.
const BURST_BYTES: usize = 16 << 10;
/// Time for one more byte: about 1 kB/s, a tenth of the slowest link on which the control log works.
const PER_BYTE: Duration = Duration::from_millis(1);
/// Bytes of an error answer, and of the framing in both directions.
const OVERHEAD_BYTES: usize = 1 << 10;

/// A token bucket of bytes.
#[derive(Debug)]
pub(super) struct Budget {
    bytes: usize,
    refilled: Instant,
}

impl Budget {
    pub(super) const fn full(now: Instant) -> Self {
        Self { bytes: BURST_BYTES, refilled: now }
    }

    /// Returns the cost of a request of this length; `None` if it would never fit.
    pub(super) fn cost(length: usize) -> Option<usize> {
        Some(length.saturating_add(OVERHEAD_BYTES)).filter(|cost| *cost <= BURST_BYTES)
    }

    /// Takes `cost` bytes if they are left.
    pub(super) fn take(&mut self, cost: usize, now: Instant) -> bool {
        let earned = now.saturating_duration_since(self.refilled).as_nanos() / PER_BYTE.as_nanos();
        let earned = u32::try_from(earned).unwrap_or(u32::MAX);
        self.refilled += PER_BYTE * earned;
        self.give_back(usize::try_from(earned).unwrap_or(usize::MAX));
        let left = self.bytes.checked_sub(cost);
        self.bytes = left.unwrap_or(self.bytes);
        left.is_some()
    }

    pub(super) fn give_back(&mut self, cost: usize) {
        self.bytes = self.bytes.saturating_add(cost).min(BURST_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_gets_a_burst_and_a_kilobyte_a_second_and_authenticated_requests_cost_nothing() {
        let start = Instant::now();
        let (mut budget, cost) = (Budget::full(start), Budget::cost(1_024).unwrap());
        for _ in 0..1_000 {
            assert!(budget.take(cost, start));
            budget.give_back(cost);
        }
        let minute = (0..=600_000).map(|step| start + Duration::from_micros(step * 100));
        let taken = minute.filter(|now| budget.take(cost, *now)).count();
        assert_eq!(taken, (BURST_BYTES + 60_000) / cost);
        assert!(budget.take(0, start), "verified requests pass");
        assert_eq!(Budget::cost(BURST_BYTES), None);
    }
}
