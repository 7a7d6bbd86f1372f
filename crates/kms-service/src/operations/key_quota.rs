//! The quota of customer managed keys: per account and Region. Keys in every state count, and each related multi-Region
//! key counts in its own Region.

use crate::{KeyRoom, KmsError, Service};
use kms_types::{AccountId, KeyId, RegionName};

impl Service {
    /// Checks that the account's quota in this Region allows one more key.
    pub(crate) fn check_key_quota(&self, account: &AccountId) -> Result<(), KmsError> {
        let count = self.published().read(|regional, _| regional.key_count_of(account));
        check(count, self.config().quotas.keys_per_account)
    }

    /// Checks the key quota of the Region that gets a replica, and returns whether that Region can be reached. A Region
    /// that does not answer, or does not report its quota, does not prevent the replication.
    pub(crate) async fn check_replica_quota(&self, replica: &RegionName, key_id: &KeyId) -> Result<bool, KmsError> {
        let report = self.peers().replica_report(replica, key_id, self.config().peer_deadline).await;
        let Ok(report) = report else { return Ok(false) };
        if let Some(KeyRoom { count, quota }) = report.room {
            check(count, quota)?;
        }
        Ok(true)
    }
}

fn check<N: PartialOrd + std::fmt::Display>(count: N, limit: N) -> Result<(), KmsError> {
    if count < limit {
        return Ok(());
    }
    Err(KmsError::LimitExceeded(format!(
        "Key quota for this account in this region is {limit} but the current usage is {count}."
    )))
}
