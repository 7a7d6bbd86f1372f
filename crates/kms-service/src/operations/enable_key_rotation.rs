//! `EnableKeyRotation`: switches automatic rotation on, or changes its period; for a multi-Region key on the primary.

use super::rotate_key_on_demand::{check_is_primary, check_own_material, check_schedule_state, check_symmetric};
use crate::error::Validation;
use crate::resolve::Accept;
use crate::{AuditDetails, Authenticated, KeyEntry, KmsError, Service};
use kms_core::RotationSchedule;
use kms_core::control::{ControlBody, SetRotation};
use kms_core::regional::RegionalBody;
use kms_policy::Action;
use kms_types::{KmsOperation, limits};

/// The request.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct EnableKeyRotationRequest {
    pub key_id: String,
    pub rotation_period_in_days: Option<u32>,
}

impl Service {
    /// `EnableKeyRotation`. The first rotation comes one period from now. A repeated request with the same period does
    /// not change the date. Otherwise a tool that repeats it regularly would postpone the rotation forever.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn enable_key_rotation(&self, request: Authenticated<EnableKeyRotationRequest>) -> Result<(), KmsError> {
        let Authenticated { caller, request } = request;
        let period_days = request.rotation_period_in_days.unwrap_or(limits::ROTATION_PERIOD_DAYS_DEFAULT);
        let access = self.access(&caller, Action::EnableKeyRotation).with(|r| r.rotation_period_in_days(period_days));
        let entry = self.resolve(&access, &request.key_id, Accept::KeyOnly).await?;
        Validation::check_range(period_days, "rotationPeriodInDays", limits::ROTATION_PERIOD_DAYS)?;
        check_schedule_state(&entry, KmsOperation::EnableKeyRotation)?;
        check_symmetric(&entry)?;
        check_own_material(&entry)?;
        check_is_primary(&entry, "EnableKeyRotation")?;

        // Only the control log knows whether this Region's copy of a shared schedule is current.
        let unchanged = entry.rotation().filter(|schedule| schedule.period_days == period_days);
        if unchanged.is_some() && entry.set.is_none() {
            return Ok(());
        }

        let after_period = self.now().plus(self.config().day_length.days(period_days));
        let next_at = unchanged.map_or(after_period, |schedule| schedule.next_at);
        self.set_rotation(&caller.details, &entry, Some(RotationSchedule { period_days, next_at })).await
    }

    /// Changes the schedule: in the key set of a multi-Region key, in the regional record of any other key.
    pub(crate) async fn set_rotation(
        &self,
        details: &AuditDetails,
        entry: &KeyEntry,
        schedule: Option<RotationSchedule>,
    ) -> Result<(), KmsError> {
        let key_id = entry.record.key_id;
        match &entry.set {
            Some(set) => {
                let body = SetRotation { key_id, expected_epoch: set.epoch, schedule };
                self.change_key_set(details, entry, ControlBody::SetRotation(body)).await
            }
            None => self.change_key(details, entry, RegionalBody::SetRotation(key_id, schedule)).await,
        }
    }
}
