//! Corrects this Region's store after a start, and resolves the dates that a copy has left; see `kms_core::recovery::behind`.

use crate::{KmsError, Service};
use kms_core::recovery::behind::{self, Baseline};
use kms_core::regional::{RegionalBody, Resolution, ScheduledDestruction};
use std::collections::BTreeSet;

/// Commands that are submitted together. They share a sync and leave room in the queue for requests.
const COMMANDS_AT_ONCE: usize = 64;
/// Most rounds of one call. A round deletes 1,000 grants of a destroyed key.
const ROUNDS_MAX: usize = 256;

impl Service {
    /// Corrects the store, and returns the number of commands that this took. The Region must have applied everything
    /// that was committed at its start.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the regional log fails or is busy. Call again then.
    pub async fn correct_store(&self, baseline: &Baseline, is_copy: bool) -> Result<usize, KmsError> {
        let mut count = 0_usize;
        for _ in 0..ROUNDS_MAX {
            let commands = self.published().read(|regional, control| baseline.corrections(regional, control, is_copy));
            if commands.is_empty() {
                self.published().withhold_expired(self.clock().earliest());
                return Ok(count);
            }
            count = count.saturating_add(commands.len());
            for some in commands.chunks(COMMANDS_AT_ONCE) {
                futures::future::try_join_all(some.iter().map(|body| self.local(body.clone()))).await?;
            }
        }
        Err(KmsError::Throttled)
    }

    /// Holds every date, because the backup folder has changes that this store lacks.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the regional log fails or is busy. Call again then.
    pub async fn hold_all_dates(&self) -> Result<(), KmsError> {
        for body in self.published().read(|regional, _| behind::hold(regional, regional.dates())) {
            self.local(body).await?;
        }
        Ok(())
    }

    /// Carries out an operator's decision about held dates. Skips dates that are not held.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the regional log fails or is busy.
    pub async fn resolve_suspensions(
        &self,
        dates: BTreeSet<ScheduledDestruction>,
        resolution: Resolution,
    ) -> Result<(), KmsError> {
        self.local(RegionalBody::ResolveSuspensions(dates, resolution)).await.map(drop)
    }
}
