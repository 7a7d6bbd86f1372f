//! Reports destroyed single-Region keys to the control log, so that no backup brings them back unnoticed, and
//! drops old tombstones.

use super::Progress;
use crate::{AuditDetails, KmsError, Service};
use kms_core::regional::{RegionalBody, TOMBSTONES_KEPT_FOR};
use kms_types::Timestamp;

impl Service {
    /// Drops tombstones that have been kept for long enough. Returns [`Progress::Waiting`] if there may be more.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the regional log fails.
    pub async fn drop_old_tombstones(&self) -> Result<Progress, KmsError> {
        let age = self.clock().earliest().since(Timestamp::default().plus(TOMBSTONES_KEPT_FOR));
        let before = Timestamp::default().plus(age);
        if self.published().read(|regional, _| regional.tombstones_before(before).next().is_none()) {
            return Ok(Progress::Quiet);
        }
        self.local(RegionalBody::DropTombstones(before)).await.map(|_| Progress::Waiting)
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
