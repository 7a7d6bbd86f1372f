//! Looks up recorded events for CloudTrail's `LookupEvents`, off the async threads.

use super::RegionAudit;
use kms_audit::{HistoryPage, HistoryQuery, look_up};
use kms_aws::{EventHistory, HistoryFault};
use kms_service::PortFuture;
use kms_types::AccountId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;

/// Look-ups at one time. Requests wait for the disk that they read.
const LOOKUPS_MAX: usize = 4;
/// Look-ups of one account at one time. Its other ones do not wait in front of those of other accounts.
const LOOKUPS_OF_ACCOUNT_MAX: usize = 2;

/// The permits for look-ups.
#[derive(Debug)]
struct Permits {
    all: Arc<Semaphore>,
    /// Accounts with look-ups.
    accounts: Mutex<BTreeMap<AccountId, Arc<Semaphore>>>,
}

impl Permits {
    fn new() -> Self {
        Self { all: Arc::new(Semaphore::new(LOOKUPS_MAX)), accounts: Mutex::default() }
    }

    /// Waits for a permit. It is free again when the result is dropped.
    async fn take(&self, account: AccountId) -> Option<[OwnedSemaphorePermit; 2]> {
        let own = {
            let mut accounts = self.accounts.lock();
            // A permit that is taken or waited for holds its semaphore.
            accounts.retain(|_, permits| Arc::strong_count(permits) > 1);
            let permits = accounts.entry(account).or_insert_with(|| Arc::new(Semaphore::new(LOOKUPS_OF_ACCOUNT_MAX)));
            Arc::clone(permits)
        };
        let own = own.acquire_owned().await.ok()?;
        Some([own, Arc::clone(&self.all).acquire_owned().await.ok()?])
    }
}

/// The events in a Region's audit log.
#[derive(Debug)]
pub(crate) struct RecordedEvents {
    log: Arc<RegionAudit>,
    permits: Permits,
    /// Longest wait for a permit, and time after which a page ends with what was found.
    timeout: Duration,
}

impl RecordedEvents {
    /// Answers within the time that a request to the API has.
    pub(crate) fn new(log: Arc<RegionAudit>, request_timeout: Duration) -> Self {
        Self { log, permits: Permits::new(), timeout: request_timeout / 4 }
    }
}

impl EventHistory for RecordedEvents {
    fn look_up(&self, query: HistoryQuery) -> PortFuture<'_, Result<HistoryPage, HistoryFault>> {
        Box::pin(async move {
            let permit = tokio::time::timeout(self.timeout, self.permits.take(query.account)).await;
            let Ok(Some(permit)) = permit else { return Err(HistoryFault::Busy) };
            let (log, deadline) = (Arc::clone(&self.log), Instant::now() + self.timeout);
            let found = spawn_blocking(move || {
                let page = look_up(&log.files()?, &query, &|| Instant::now() < deadline);
                drop(permit);
                page
            });
            found.await.map_err(std::io::Error::other).flatten().map_err(|error| {
                tracing::warn!(%error, "the audit log could not be read for a look-up of events");
                HistoryFault::Unreadable
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[test]
    fn a_busy_account_leaves_permits_for_others() {
        let permits = Permits::new();
        let account = |digit: &str| AccountId::parse(&digit.repeat(12)).unwrap();
        let take = |digit: &str| permits.take(account(digit)).now_or_never().flatten();
        let busy = [take("1"), take("1")];
        assert!(busy.iter().all(Option::is_some));
        assert!(take("1").is_none(), "a third look-up of the account waits");
        let others = [take("2"), take("3")];
        assert!(others.iter().all(Option::is_some));
        assert!(take("4").is_none(), "all permits are taken");
        drop(busy);
        assert!(take("4").is_some() && take("1").is_some());
        drop(others);
        assert!(take("5").is_some());
        assert_eq!(permits.accounts.lock().len(), 1, "accounts without look-ups are forgotten");
    }
}
