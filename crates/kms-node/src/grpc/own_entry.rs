//! Changes of this Region's own entry in the control log that an operator asks for.

use crate::node::handles::Handles;
use kms_core::control::{ControlBody, ControlOutcome, RecoveryBody};
use kms_service::ControlLog as _;
use tonic::Status;

/// Proposes a report, and waits until this Region has applied it.
pub(super) async fn report(handles: &Handles, report: RecoveryBody) -> Result<(), Status> {
    match handles.control.propose(ControlBody::Recovery(report)).await.map(|committed| committed.outcome) {
        Ok(ControlOutcome::Done) => Ok(()),
        Ok(ControlOutcome::Refused(refusal)) => Err(Status::failed_precondition(refusal.to_string())),
        Err(error) => Err(unrecorded(error)),
    }
}

/// Returns the answer for a report that has failed.
pub(super) fn unrecorded(cause: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("the control log has not recorded the change: {cause}"))
}
