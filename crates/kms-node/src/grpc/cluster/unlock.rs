//! `UnlockKey`: an operator gives a key its account's default policy.

use crate::grpc::recording::Call;
use crate::grpc::status::from_kms;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_proto::cluster::v1 as pb;
use kms_service::AuditDetails;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Unlocks a key, and records the policy that it had.
pub(super) async fn unlock(
    handles: &Arc<Handles>,
    request: Request<pb::UnlockKeyRequest>,
) -> Result<Response<pb::UnlockKeyResponse>, Status> {
    let shown = Elements::new().text(Member::KEY_ID, request.get_ref().key_id.clone());
    let work = async |asked: pb::UnlockKeyRequest, details: Arc<AuditDetails>| {
        let service = &handles.service;
        let found = service.find_for_operator(&asked.key_id).await.map_err(|error| from_kms(&error))?;

        // This comes first, so that a caller who hangs up before the answer raises the alert too.
        *handles.keys.last_unlock.lock() = Some(handles.clock.now());
        let former_policy = service.unlock_key(&details, &found).await.map_err(|error| from_kms(&error))?;
        Ok(pb::UnlockKeyResponse { former_policy })
    };
    let answered =
        |answer: &pb::UnlockKeyResponse| Elements::new().text(Member::FORMER_POLICY, answer.former_policy.clone());
    Call::change("UnlockKey", shown).make_and_show(handles, request, work, answered).await
}
