//! Both sides of a restore that a holder of the key confirms and proposes.

use super::Inner;
use kms_core::control::{ControlBody, ControlCommand, ControlOutcome, RecoveryBody, Refusal, RestoreMaterial};
use kms_proto::control_codec::{decode_outcome, encode_readable};
use kms_service::{Committed, ControlLogError, PeerError};
use kms_types::RegionName;
use tokio::time::Instant;

impl Inner {
    /// Sends a request to a holder, and returns the outcome of its proposal.
    pub(super) async fn ask_holder(
        &self,
        holder: &RegionName,
        request: &RestoreMaterial,
    ) -> Result<Committed, PeerError> {
        let link = self.links.by_region(holder).ok_or_else(|| PeerError::Unknown(holder.clone()))?;
        let command = ControlCommand {
            proposal_id: (self.ports.draw_proposal_id)(),
            region: self.config.region.clone(),
            at: self.ports.clock.now(),
            body: restore(request.clone()),
        };
        let Ok(command) = encode_readable(&command) else { return Ok(refused(Refusal::Malformed)) };
        // The holder catches up, and then proposes.
        let answer = link.confirm_restore(command, self.config.propose_deadline() * 2).await.ok();
        let committed = answer.and_then(|answer| {
            let outcome = decode_outcome(&answer.outcome).ok()?;
            Some(Committed { outcome, index: Some(answer.index).filter(|index| *index > 0) })
        });
        committed.ok_or_else(|| PeerError::Unreachable(holder.clone()))
    }

    /// Proposes another Region's request if this Region confirms it.
    pub(crate) async fn confirm(&self, from: &RegionName, body: ControlBody) -> Result<Committed, ControlLogError> {
        let ControlBody::Recovery(RecoveryBody::RestoreMaterial(request)) = body else {
            return Ok(refused(Refusal::Malformed));
        };
        // The key may have returned to this Region only a moment ago.
        let until = Instant::now() + self.config.propose_deadline();
        self.applied_at_least(self.committed_index(until).await?, until).await?;
        match self.ports.local.confirmation(from, *request) {
            Some(confirmed) => self.propose(restore(confirmed)).await,
            None => Ok(refused(Refusal::NotConfirmed)),
        }
    }
}

fn restore(body: RestoreMaterial) -> ControlBody {
    ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(body)))
}

const fn refused(refusal: Refusal) -> Committed {
    Committed { outcome: ControlOutcome::Refused(refusal), index: None }
}
