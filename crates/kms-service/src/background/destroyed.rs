//! Reports destroyed single-Region keys to the control log, so that no backup brings them back unnoticed.

use super::Progress;
use crate::{AuditDetails, KmsError, Service};
use kms_core::control::{ControlBody, DESTROYED_REPORT_MAX, FormatLevel, ReportDestroyed};
use kms_core::regional::RegionalBody;
use kms_types::{KeyId, Timestamp};
use std::collections::BTreeSet;

/// What [`Service::withdraw_destructions`] has compared last. It spares the walk through a record that has not changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ComparedDestructions(Option<(FormatLevel, usize, Option<Timestamp>, usize)>);

impl Service {
    /// Removes the keys that a restore has brought back from the record of destroyed keys.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the control log fails. It is always correct to call again later.
    pub async fn withdraw_destructions(&self, compared: &mut ComparedDestructions) -> Result<Progress, KmsError> {
        if self.published().may_be_behind() {
            return Ok(Progress::Waiting);
        }
        let (now, commands) = self.published().read(|regional, control| {
            let (on_record, restored) = (control.destroyed_keys().len(), regional.restored_keys().len());
            let newest = control.destroyed_keys().next_back().map(|key| key.at);
            let now = ComparedDestructions(Some((control.format_level(), on_record, newest, restored)));
            let may_differ = restored > 0 && now != *compared;
            (now, if may_differ { control.withdrawn_destructions(self.region(), regional) } else { Vec::new() })
        });
        for command in commands {
            if self.shared(&AuditDetails::default(), command).await? == Progress::Waiting {
                return Ok(Progress::Waiting);
            }
            tracing::info!("a key that a restore has brought back no longer counts as destroyed");
        }
        *compared = now;
        Ok(Progress::Quiet)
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
