//! The lease on the directory of principals for requests, which read it without a lock; see `kms_core::lease`.

use crate::Clock;
use arc_swap::ArcSwap;
use kms_core::lease::LeaseState;
use kms_core::steady_clock::Reading;
use std::sync::Arc;
use std::time::Duration;

/// The time at which this Region last knew every committed change, and how long that is valid.
#[derive(Debug)]
pub struct Lease {
    length: Duration,
    clock: Arc<dyn Clock>,
    state: ArcSwap<LeaseState>,
}

impl Lease {
    /// Creates a lease that has not been confirmed.
    #[must_use]
    pub fn new(length: Duration, clock: Arc<dyn Clock>) -> Self {
        Self { length, clock, state: ArcSwap::default() }
    }

    /// Returns how long a confirmation is valid.
    #[must_use]
    pub fn length(&self) -> Duration {
        self.length
    }

    /// Returns the present time. Call it before asking the control log, because later commits are not confirmed.
    #[must_use]
    pub fn moment(&self) -> Reading {
        Reading { wall: self.clock.now(), running: self.clock.running() }
    }

    /// Confirms that this Region had applied every change committed at that time.
    pub fn confirm(&self, at: Reading) {
        self.state.store(Arc::new(LeaseState::confirmed(at)));
    }

    /// Ends the lease and its extension, because this Region's copy may be outdated.
    pub fn revoke(&self) {
        self.state.store(Arc::default());
    }

    /// Accepts the directory for this long from now, or until the next confirmation.
    pub fn extend(&self, length: Duration) {
        let now = self.moment();
        self.state.rcu(|state| state.extended(length, now));
    }

    /// Returns the state from which a later start continues.
    #[must_use]
    pub fn to_store(&self) -> LeaseState {
        self.state.load().to_store(self.moment())
    }

    /// Continues a stored state. `same_start` is whether the machine has been running since.
    pub fn resume(&self, stored: LeaseState, same_start: bool) {
        self.state.store(Arc::new(stored.resumed(same_start, self.moment())));
    }

    /// Returns the age of the last confirmation; `None` if there is none that this Region trusts.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.state.load().confirmed.map(|since| since.age(self.moment()))
    }

    /// Returns what is left of an operator's extension.
    #[must_use]
    pub fn extension_left(&self) -> Option<Duration> {
        self.state.load().extension_left(self.moment())
    }

    /// Returns whether principals of the directory are accepted.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.state.load().holds(self.length, self.moment())
    }
}
