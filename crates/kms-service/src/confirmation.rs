//! A Region that does not hold a key adds to it from a backup only through a holder, which checks the material.

use crate::{AuditDetails, KmsError, Service};
use kms_core::control::{ControlBody, ControlOutcome, RecoveryBody, Refusal};
use kms_types::RegionName;

impl Service {
    /// Asks the holders in turn to propose a command that needs their confirmation. Returns `None` if it needs none.
    ///
    /// The journal lists the change under the holder, so this Region's audit record must not refer to it.
    pub(crate) async fn propose_through_holder(
        &self,
        body: &ControlBody,
    ) -> Result<Option<Result<(), Refusal>>, KmsError> {
        let ControlBody::Recovery(RecoveryBody::RestoreMaterial(request)) = body else { return Ok(None) };
        let holders: Vec<RegionName> = self.published().read(|_, control| {
            let set = control.key_set(&request.key_id).filter(|set| request.extends(set));
            set.iter().flat_map(|set| control.confirming_holders(set, self.region())).cloned().collect()
        });
        if holders.is_empty() {
            return Ok(None);
        }
        for holder in &holders {
            // A quick call first, so that a silent holder does not cost the deadline of a proposal for each key.
            if self.peers().replica_report(holder, &request.key_id, self.config().peer_deadline).await.is_err() {
                continue;
            }
            match self.peers().confirm_restore(holder, request).await {
                Ok(committed) if committed.outcome != ControlOutcome::Refused(Refusal::NotConfirmed) => {
                    self.control().read_barrier(self.config().catch_up_deadline).await?;
                    return Ok(Some(AuditDetails::default().settled(committed)));
                }
                Ok(_) => tracing::warn!(%holder, key_id = %request.key_id, "a holder did not confirm a restore"),
                Err(error) => tracing::warn!(%error, key_id = %request.key_id, "a restore was not confirmed"),
            }
        }
        Ok(Some(Err(Refusal::NotConfirmed)))
    }
}
