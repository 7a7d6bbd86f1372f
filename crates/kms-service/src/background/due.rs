//! Time-triggered work: the end of waiting periods, automatic rotations, and expiry of imported material.
//!
//! Due work is read from published states, which may be older than an acknowledged change. The regional log therefore
//! decides first, and only what it has begun is proposed to the control log.

use super::Progress;
use crate::{AuditDetails, KmsError, Service};
use kms_core::control::{ControlBody, Refusal};
use kms_core::recovery::behind::Knowledge;
use kms_core::regional::{RegionalBody, RegionalRefusal};
use kms_core::schedule::{self, Due};
use kms_types::{KeyId, RotationType};

/// Most items of one round. After a full round the next one starts at once.
const DUE_MAX: usize = 256;

impl Service {
    /// Does everything that is due now. Returns how many items were due.
    ///
    /// # Errors
    /// Returns the first [`KmsError`]. Failed items stay due.
    pub async fn do_what_is_due(&self) -> Result<usize, KmsError> {
        let (now, published) = (self.clock().earliest(), self.published());
        published.withhold_expired(now);
        let knowledge = if published.is_folder_unread() { Knowledge::MayBeBehind } else { published.knowledge() };
        let items = published
            .read(|regional, control| schedule::due(self.region(), regional, control, knowledge, now, DUE_MAX));
        // Concurrently, so that work within this Region does not wait for work with other Regions.
        let work = items.iter().map(|item| async move {
            self.do_one(item)
                .await
                .inspect_err(|error| tracing::warn!(?item, %error, "due work failed and will be retried"))
        });
        let done = futures::future::join_all(work).await;
        done.into_iter().find_map(Result::err).map_or(Ok(items.len()), Err)
    }

    async fn do_one(&self, item: &Due) -> Result<Progress, KmsError> {
        match item {
            Due::DestroyKey(key_id) => {
                let refused = self.submit(RegionalBody::DestroyKey(*key_id)).await?;
                settled(refused, |r| matches!(r, RegionalRefusal::KeyNotFound | RegionalRefusal::State(_)))
            }
            Due::DestroyReplica(key_id) => self.synchronise(key_id).await,
            Due::RemoveReplica { key_id, added_at } => {
                let body = ControlBody::RemoveReplica { key_id: *key_id, added_at: *added_at };
                self.leave_key_set(key_id, body).await
            }
            Due::DeleteKeySet(key_id) => {
                self.leave_key_set(key_id, ControlBody::DeleteKeySet { key_id: *key_id }).await
            }
            Due::AwaitReplicaDeletion(key_id) => {
                let refused = self.submit(RegionalBody::AwaitReplicaDeletion(*key_id)).await?;
                settled(refused, |_| true)
            }
            Due::ExpireMaterial { key_id, material_id } => {
                let (key_id, material_id) = (*key_id, *material_id);
                let refused = self.submit(RegionalBody::ExpireMaterial { key_id, material_id }).await?;
                settled(refused, |_| true)
            }
            Due::RotateKey(key_id) | Due::RotateKeySet(key_id) => {
                if let Some(entry) = self.published().key(key_id) {
                    self.rotate(None, &entry, RotationType::Automatic).await?;
                }
                Ok(Progress::Quiet)
            }
        }
    }

    /// Begins the deletion of a multi-Region key in this Region, then proposes it to the control log. Proposes nothing
    /// if the deletion has been cancelled. After a crash or without a majority the key is due again.
    async fn leave_key_set(&self, key_id: &KeyId, body: ControlBody) -> Result<Progress, KmsError> {
        if let Err(refusal) = self.submit(RegionalBody::BeginDeletion(*key_id)).await? {
            tracing::debug!(%key_id, %refusal, "a due deletion was refused and does not begin");
            return Ok(Progress::Quiet);
        }
        let refused = self.propose(&AuditDetails::default(), body).await?;
        settled(refused, |refusal| {
            matches!(
                refusal,
                Refusal::NoReplica
                    | Refusal::KeyNotFound
                    | Refusal::AlreadyPrimary
                    | Refusal::ReplicasRemain
                    | Refusal::NotPrimary { .. }
            )
        })
    }
}

/// Counts a refusal as done if it shows that the item is no longer due.
fn settled<R: std::fmt::Debug>(result: Result<(), R>, stale: impl Fn(&R) -> bool) -> Result<Progress, KmsError> {
    match result {
        Ok(()) => Ok(Progress::Quiet),
        Err(refusal) if stale(&refusal) => Ok(Progress::Quiet),
        Err(refusal) => {
            tracing::warn!(?refusal, "due work was refused");
            Err(KmsError::Internal)
        }
    }
}
