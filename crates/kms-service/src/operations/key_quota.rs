//! The quota of customer managed keys: per account and Region. Keys in every state count, and each related multi-Region
//! key counts in its own Region.

use crate::key_places::OwnPlace;
use crate::{KeyRoom, KmsError, Service};
use kms_types::{AccountId, KeyId, RegionName};

impl Service {
    /// Takes a place for a new key in the account's quota in this Region. Keep it until the key is published. A key
    /// that an earlier attempt has created counts already, and needs none.
    pub(crate) fn reserve_key(&self, key_id: KeyId, account: AccountId) -> Result<Option<OwnPlace<'_>>, KmsError> {
        if self.published().key(&key_id).is_some() {
            return Ok(None);
        }
        let quota = self.config().quotas.keys_per_account;
        self.published().reserve_key(key_id, account, quota, self.now()).map(Some).map_err(exceeded)
    }

    /// Takes a place in the key quota of the Region that gets a replica, and returns whether that Region can be reached.
    /// A Region that does not answer, or does not report its quota, does not prevent the replication.
    pub(crate) async fn reserve_replica(
        &self,
        replica: &RegionName,
        key_id: &KeyId,
        account: AccountId,
    ) -> Result<bool, KmsError> {
        match self.peers().reserve_replica(replica, key_id, account, self.config().peer_deadline).await {
            Ok(Some(room)) if room.is_full() => Err(exceeded(room)),
            Ok(_) => Ok(true),
            Err(_) => Ok(false),
        }
    }
}

fn exceeded(KeyRoom { count, quota }: KeyRoom) -> KmsError {
    KmsError::LimitExceeded(format!(
        "Key quota for this account in this region is {quota} but the current usage is {count}."
    ))
}
