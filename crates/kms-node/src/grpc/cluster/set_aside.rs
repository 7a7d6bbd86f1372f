//! `ListSetAside` and `ResolveSetAside`: keys that the Region has lost its right to, although no caller has deleted them.

use crate::grpc::recording::Call;
use crate::grpc::status;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_proto::cluster::v1 as pb;
use kms_service::{AuditDetails, QuarantineError};
use kms_types::KeyId;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Most keys in one answer.
const KEYS_MAX: usize = 100;

pub(super) fn list(handles: &Handles, request: &pb::ListSetAsideRequest) -> Result<pb::ListSetAsideResponse, Status> {
    let after = Some(&request.after_key_id).filter(|id| !id.is_empty()).map(|id| parse(id)).transpose()?;
    let found = handles.keys.set_aside.list(after, KEYS_MAX + 1);
    let keys =
        found.iter().map(|(key_id, until)| pb::SetAsideKey { key_id: key_id.to_string(), until_ms: until.millis() });
    Ok(pb::ListSetAsideResponse { keys: keys.take(KEYS_MAX).collect(), truncated: found.len() > KEYS_MAX })
}

pub(super) async fn resolve(
    handles: &Arc<Handles>,
    request: Request<pb::ResolveSetAsideRequest>,
) -> Result<Response<pb::ResolveSetAsideResponse>, Status> {
    let (key_id, destroy) = (parse(&request.get_ref().key_id)?, request.get_ref().destroy);
    let name = if destroy { "DestroySetAsideKey" } else { "ReturnSetAsideKey" };
    let resolve = async |_, details: Arc<AuditDetails>| {
        let service = &handles.service;
        let done = if destroy {
            service.destroy_set_aside(&key_id).await
        } else {
            service.return_set_aside(&details, &key_id).await
        };
        done.map_err(|error| match error {
            QuarantineError::Kms(error) => status::from_kms(&error),
            QuarantineError::NotQuarantined | QuarantineError::Refused(_) => {
                Status::failed_precondition(format!("{key_id}: {error}"))
            }
        })?;
        handles.keys.set_aside.forget(vec![key_id]).await.map_err(|error| Status::internal(error.to_string()))?;
        Ok(pb::ResolveSetAsideResponse {})
    };
    let shown = Elements::new().text(Member::KEY_ID, key_id.to_string());
    Call::change(name, shown).make_and_show(handles, request, resolve, |_| Elements::new()).await
}

fn parse(key_id: &str) -> Result<KeyId, Status> {
    KeyId::parse(key_id).map_err(|_invalid| Status::invalid_argument("this is not a key ID"))
}
