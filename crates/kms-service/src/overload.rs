//! Keeps one caller from stalling the others: callers are queued fairly, accounts have rate quotas, and the refusals of a flood
//! are counted instead of recorded one by one.

mod bucket;
mod fair_queue;
mod rates;
mod refusals;

pub use fair_queue::{FairQueue, QueueLimits, Slot};
pub use rates::{RateClass, RequestRates};
pub(crate) use refusals::{Refusal, Verdict};
pub use refusals::{Refusals, ThrottleCause, ThrottledCaller, Unrecorded};

use crate::{Caller, Identity, IdentityKind, KmsError, Service, ServiceConfig};
use kms_types::AccountId;
use rates::RateLimiter;
use std::sync::Arc;
use std::time::Instant;

/// Slots for requests that wait for disks or other Regions. More would only lengthen the queues of the regional writer
/// and the control log, in which operators' changes wait too.
const SLOW_LIMITS: QueueLimits = QueueLimits { shared: 64, reserved: 64, waiting: 1_024 };

/// A caller as the queues see it. All sessions of a role are one caller, so that more sessions give no more slots.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallerName {
    /// The caller's own account, also if it uses a key of another one.
    pub account: AccountId,
    /// ARN of the user, the role or the identity provider.
    pub principal: Arc<str>,
}

impl CallerName {
    /// Returns the name under which a principal takes its slots.
    #[must_use]
    pub fn of(identity: &Identity) -> Self {
        let principal = match &identity.kind {
            IdentityKind::Session { role_arn, .. } => role_arn,
            IdentityKind::Root | IdentityKind::User | IdentityKind::Federated(_) => &identity.arn,
        };
        Self { account: identity.account, principal: Arc::clone(principal) }
    }
}

/// The two kinds of request. Each has its own slots, so that changes that wait for a majority cannot delay cryptography.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Needs only processors and the audit log: cryptography and other reads.
    Immediate,
    /// Waits for disks or other Regions: changes, IAM, and searches in the audit log.
    Slow,
}

/// The slots and the rate quotas of one Region.
#[derive(Debug)]
pub(crate) struct Admission {
    immediate: Arc<FairQueue>,
    slow: Arc<FairQueue>,
    rates: RateLimiter,
}

impl Admission {
    pub(crate) fn new(config: &ServiceConfig) -> Self {
        // Requests in work delay each other in no fair order, so their number sets a quiet caller's latency in a flood. It
        // must still be large enough to keep the processors busy during a sync of the audit log.
        let shared = config.requests_max.div_ceil(8);
        let reserved = config.requests_max.div_ceil(4);
        let limits = QueueLimits { shared, reserved, waiting: config.requests_max - shared };
        Self { immediate: FairQueue::new(limits), slow: FairQueue::new(SLOW_LIMITS), rates: RateLimiter::new() }
    }
}

impl Service {
    /// Waits until the caller has a slot. The request keeps the slot until its audit record is dropped.
    ///
    /// # Errors
    /// [`KmsError::Throttled`] if the queue is full and this caller has most of it, or if the slot came too late.
    pub async fn take_slot(&self, caller: &Caller, lane: Lane) -> Result<(), KmsError> {
        let queue = match lane {
            Lane::Immediate => &self.admission().immediate,
            Lane::Slow => &self.admission().slow,
        };
        let slot = match queue.free_slot() {
            Some(slot) => slot,
            // The box keeps the state of the wait out of requests that do not wait.
            None => Box::pin(self.wait_for_slot(caller, queue)).await?,
        };
        caller.details.hold(slot);
        Ok(())
    }

    async fn wait_for_slot(&self, caller: &Caller, queue: &Arc<FairQueue>) -> Result<Slot, KmsError> {
        let arrived = Instant::now();
        match queue.slot(CallerName::of(&caller.identity)).await {
            // A request that begins later would be cut off in the middle of its work.
            Some(slot) if arrived.elapsed() <= self.config().slot_deadline => Ok(slot),
            Some(_) | None => Err(caller.throttle(ThrottleCause::Overload)),
        }
    }

    /// Counts a request against the rate quota of the caller's account.
    ///
    /// # Errors
    /// [`KmsError::Throttled`] if the quota is used up.
    pub fn check_rate(&self, caller: &Caller, class: RateClass) -> Result<(), KmsError> {
        if self.admission().rates.take(caller.account(), class, || self.clock().running()) {
            return Ok(());
        }
        Err(caller.throttle(ThrottleCause::Quota))
    }

    /// Puts these rate quotas in force. A new service has none.
    pub fn set_request_rates(&self, rates: RequestRates) {
        self.admission().rates.set(rates);
    }
}

impl Caller {
    /// Marks the request as throttled before it has had any effect, and returns its error.
    pub(crate) fn throttle(&self, cause: ThrottleCause) -> KmsError {
        self.details.throttled(cause);
        KmsError::Throttled
    }
}

#[cfg(test)]
fn test_caller(account: u64, user: &str) -> CallerName {
    let account = AccountId::parse(&format!("{account:012}")).unwrap();
    CallerName { account, principal: format!("arn:aws:iam::{account}:user/{user}").into() }
}
