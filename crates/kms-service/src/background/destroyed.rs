//! Reports destroyed single-Region keys to the control log, so that no backup brings them back unnoticed.

use super::Progress;
use crate::{AuditDetails, KmsError, Service};
use kms_core::control::{ControlBody, DESTROYED_REPORT_MAX, FormatLevel, ReportDestroyed};
use kms_core::regional::RegionalBody;
use kms_types::KeyId;
use std::collections::BTreeSet;

impl Service {
    /// Reports the destroyed keys that the control log does not have on record yet, at most 1,000. Returns
    /// [`Progress::Waiting`] if there are more, or the control log could not be reached.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when a log fails. The keys are reported again then.
    pub async fn report_destroyed(&self) -> Result<Progress, KmsError> {
        if self.published().may_be_behind() {
            return Ok(Progress::Waiting);
        }
        let (keys, all): (BTreeSet<KeyId>, usize) = self.published().read(|regional, control| {
            let is_understood = control.format_level() >= FormatLevel::MEMBERS;
            let keys = regional.unreported().filter(|_| is_understood);
            (keys.take(DESTROYED_REPORT_MAX).copied().collect(), regional.unreported().len())
        });
        if keys.is_empty() {
            return Ok(Progress::Quiet);
        }
        let count = keys.len();
        // After a crash before the next step the keys are on record twice, which changes nothing.
        let report = ControlBody::ReportDestroyed(ReportDestroyed(keys.clone()));
        if self.shared(&AuditDetails::default(), report).await? == Progress::Waiting {
            return Ok(Progress::Waiting);
        }
        tracing::info!(keys = count, "the control log has destroyed keys on record");
        self.local(RegionalBody::ForgetDestroyed(keys)).await?;
        Ok(if count < all { Progress::Waiting } else { Progress::Quiet })
    }
}
