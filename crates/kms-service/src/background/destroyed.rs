//! Reports destroyed single-Region keys to the control log, so that no backup brings them back unnoticed. Also
//! completes the tombstones after an upgrade, and drops old ones.

use super::Progress;
use crate::{AuditDetails, KmsError, Service};
use kms_core::regional::{RegionalBody, Removal, Stamp, TOMBSTONES_KEPT_FOR};
use kms_types::Timestamp;

impl Service {
    /// Returns the next tombstones of grants; see [`crate::RegionalLog::revoked_grants`].
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the store fails.
    pub fn revoked_grants(&self, after: Option<&Removal>) -> Result<Vec<(Removal, Stamp)>, KmsError> {
        self.regional().revoked_grants(after).or(Err(KmsError::Internal))
    }

    /// Returns the stamp before which tombstones were dropped. It comes from the store, because the published state learns
    /// of a drop only after [`Self::revoked_grants`] has stopped listing them.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the store fails.
    pub fn tombstones_dropped_before(&self) -> Result<Option<Stamp>, KmsError> {
        self.regional().revoked_grant(&Removal::Tombstones).or(Err(KmsError::Internal))
    }

    /// Drops tombstones that have been kept for long enough. Returns [`Progress::Waiting`] if there may be more.
    /// Each call reads one page of those in the store; `read` is the last one that this search has read.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the regional log fails.
    pub async fn drop_old_tombstones(&self, read: &mut Option<Removal>) -> Result<Progress, KmsError> {
        let age = self.clock().earliest().since(Timestamp::default().plus(TOMBSTONES_KEPT_FOR));
        let before = Timestamp::default().plus(age);
        let page = self.revoked_grants(read.as_ref())?;
        if let Some((last, _)) = page.last() {
            let old: Vec<_> = page.iter().filter(|(_, at)| at.time() < before).map(|(it, _)| it.clone()).collect();
            if !old.is_empty() {
                self.local(RegionalBody::DropTombstones(before, old)).await?;
            }
            *read = Some(last.clone());
            return Ok(Progress::Waiting);
        }
        if self.published().read(|regional, _| regional.tombstones_before(before).next().is_none()) {
            *read = None;
            return Ok(Progress::Quiet);
        }
        self.local(RegionalBody::DropTombstones(before, Vec::new())).await.map(|_| Progress::Waiting)
    }

    /// Reports the destroyed keys that the control log does not have on record yet, at most 1,000. Returns
    /// [`Progress::Waiting`] if there are more, or the control log could not be reached.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when a log fails. The keys are reported again then.
    pub async fn report_destroyed(&self) -> Result<Progress, KmsError> {
        if self.published().may_be_behind() {
            return Ok(Progress::Waiting);
        }
        let (report, all) = self
            .published()
            .read(|regional, control| (control.report_of_destroyed(regional), regional.unreported().len()));
        let Some((report, keys)) = report else { return Ok(Progress::Quiet) };
        let count = keys.len();
        // After a crash before the next step the keys are on record twice, which changes nothing.
        if self.shared(&AuditDetails::default(), report).await? == Progress::Waiting {
            return Ok(Progress::Waiting);
        }
        tracing::info!(keys = count, "the control log has destroyed keys on record");
        self.local(RegionalBody::ForgetDestroyed(keys)).await?;
        Ok(if count < all { Progress::Waiting } else { Progress::Quiet })
    }
}
