//! `ExtendLease`: an operator lets a Region without a majority accept the directory of principals for longer.

use crate::grpc::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_core::lease::EXTENSION_MAX;
use kms_proto::cluster::v1 as pb;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// Extends the lease after the call is recorded, so that no extension is without its record.
pub(super) async fn extend(
    handles: &Arc<Handles>,
    request: Request<pb::ExtendLeaseRequest>,
) -> Result<Response<pb::ExtendLeaseResponse>, Status> {
    let duration_ms = request.get_ref().duration_ms;
    let length = Duration::from_millis(duration_ms);
    let shown = Elements::new().number(Member::DURATION_SECONDS, duration_ms.div_ceil(1_000));
    Call::change("ExtendLease", shown).make(handles, request, |_| check(handles, length)).await?;
    handles.identity.lease.extend(length).await.map_err(|error| Status::internal(format!("{error:#}")))?;
    Ok(Response::new(pb::ExtendLeaseResponse { ends_at_ms: handles.clock.now().plus(length).millis() }))
}

async fn check(handles: &Handles, length: Duration) -> Result<(), Status> {
    if length > EXTENSION_MAX {
        return Err(Status::invalid_argument("an extension lasts 7 days at most"));
    }
    if handles.is_witness() {
        return Err(Status::failed_precondition("a witness serves no users and has no lease"));
    }
    // Ends after one deadline for calls to other members.
    handles.control.asked().await;
    match handles.control.doubt() {
        None => Ok(()),
        Some(doubt) => Err(Status::failed_precondition(format!(
            "the Region may lack revocations that it had acknowledged, so its lease cannot be extended: {doubt}"
        ))),
    }
}
