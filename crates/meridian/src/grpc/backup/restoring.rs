//! Keys that return from a backup.

use crate::blocking;
use crate::grpc::status;
use crate::node::handles::Handles;
use crate::signatures::RegionKeys;
use kms_audit::{Elements, Member, Signature, SigningKeyId, Verifier as _};
use kms_core::backup::Fate;
use kms_proto::backup_codec::{decode_header, decode_key, signed_bytes};
use kms_proto::cluster::v1 as pb;
use kms_service::{AuditDetails, RestoreTerms, RestoredKey, SealedKey};
use kms_types::{KeyId, KeyMaterialId};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::runtime::Handle;
use tonic::Status;

/// Most keys in one call.
const KEYS_MAX: usize = 1_000;

/// Returns what a restore would do with the keys.
pub(super) fn plan(handles: &Handles, request: &pb::RestoreKeysRequest) -> Result<pb::RestoreKeysResponse, Status> {
    let restore = handles.service.restore_from(terms(handles, request)?);
    let keys = keys(request)?;
    Ok(pb::RestoreKeysResponse { keys: keys.iter().map(|sealed| answer(restore.plan(&sealed.key))).collect() })
}

/// Brings the keys back. They are written together, so one that fails does not keep the others away.
pub(super) async fn restore(
    handles: Arc<Handles>,
    request: pb::RestoreKeysRequest,
    details: Arc<AuditDetails>,
) -> Result<pb::RestoreKeysResponse, Status> {
    // Off the async threads: opening the material of all keys takes a while.
    let runtime = Handle::current();
    let restoring = blocking::spawn(move || {
        runtime.block_on(async {
            let restore = handles.service.restore_from(terms(&handles, &request)?);
            let keys = keys(&request)?;
            let restored = futures::future::join_all(keys.iter().map(|sealed| restore.restore(&details, sealed))).await;
            Ok::<_, Status>(restored)
        })
    });
    let restored =
        restoring.await.unwrap_or_else(|error| Err(Status::internal(format!("the restore ended: {error}"))))?;
    let restored = restored.into_iter().map(|restored| restored.map(answer));
    let keys = restored.collect::<Result<_, _>>().map_err(|error| status::from_kms(&error))?;
    Ok(pb::RestoreKeysResponse { keys })
}

/// Returns the parameters of a restore for its record.
pub(super) fn shown(request: &pb::RestoreKeysRequest) -> Elements<'static> {
    let shown = Elements::new().number(Member::KEYS, u64::try_from(request.keys.len()).unwrap_or(u64::MAX));
    match request.destroyed_key_ids.as_slice() {
        [] => shown,
        keys => shown.texts(Member::DESTROYED_KEY_IDS, keys.iter().take(KEYS_MAX).cloned()),
    }
}

/// Returns the keys that have returned, for the record of the call.
pub(super) fn answered(response: &pb::RestoreKeysResponse) -> Elements<'static> {
    let has_returned = |key: &&pb::RestoredKey| {
        let is_allowed = key.residency_rule.is_empty();
        is_allowed && (key.fate() == pb::KeyFate::Returns || key.fate() == pb::KeyFate::Completes)
    };
    let returned = response.keys.iter().filter(has_returned).map(|key| key.key_id.clone());
    Elements::new().texts(Member::KEY_IDS, returned.collect::<Vec<_>>())
}

/// Checks that the backup is this Region's own.
fn terms(handles: &Handles, request: &pb::RestoreKeysRequest) -> Result<RestoreTerms, Status> {
    let header = decode_header(&request.header).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let region = handles.service.region();
    if header.cluster_id != handles.cluster_id || header.region != *region {
        let text = format!("this is a backup of {} in the cluster {}", header.region, header.cluster_id);
        return Err(Status::failed_precondition(text));
    }
    let bytes = |value: &[u8], name: &str| {
        <[u8; 32]>::try_from(value).map_err(|_length| Status::invalid_argument(format!("{name} must have 32 bytes")))
    };
    let key = SigningKeyId::from_bytes(bytes(&request.signing_key_id, "signing_key_id")?);
    let signed = signed_bytes(&bytes(&request.digest, "digest")?);
    let signature = Signature { key, bytes: request.signature.clone() };
    let is_known = RegionKeys::of(&handles.control.state()).verify(region, &signed, &signature);
    match (is_known, request.new_cluster) {
        (false, false) => {
            return Err(Status::failed_precondition(
                "the control log does not have the key that signed this backup: either the whole cluster was lost and \
                 created again (--new-cluster), or the file is not from this Region",
            ));
        }
        (true, true) => {
            return Err(Status::failed_precondition(
                "this cluster made the backup itself: restore without --new-cluster",
            ));
        }
        (true, false) | (false, true) => {}
    }
    let brought_back = request.destroyed_key_ids.iter().map(|id| KeyId::parse(id));
    let brought_back = brought_back.collect::<Result<_, _>>();
    Ok(RestoreTerms {
        origin: header.origin,
        new_cluster: request.new_cluster,
        keys_only: request.keys_only,
        brought_back: brought_back.map_err(|_invalid| Status::invalid_argument("destroyed_key_ids: not a key ID"))?,
    })
}

fn keys(request: &pb::RestoreKeysRequest) -> Result<Vec<SealedKey>, Status> {
    if request.keys.len() > KEYS_MAX {
        return Err(Status::invalid_argument(format!("more than {KEYS_MAX} keys")));
    }
    let mut seen = BTreeSet::new();
    let one = |sealed: &pb::SealedKey| {
        let key = decode_key(&sealed.key).map_err(|error| Status::invalid_argument(error.to_string()))?;
        if !seen.insert(key.record.key_id) {
            return Err(Status::invalid_argument("two parts of one key"));
        }
        let boxes = sealed.materials.iter().map(|material| {
            let id = <[u8; 32]>::try_from(material.material_id.as_slice());
            let id = id.map_err(|_length| Status::invalid_argument("material_id must have 32 bytes"))?;
            Ok((KeyMaterialId::from_bytes(id), material.sealed.clone()))
        });
        Ok(SealedKey { boxes: boxes.collect::<Result<_, Status>>()?, key })
    };
    request.keys.iter().map(one).collect()
}

fn answer(restored: RestoredKey) -> pb::RestoredKey {
    let fate = match restored.fate {
        Fate::Returns => pb::KeyFate::Returns,
        Fate::Completes => pb::KeyFate::Completes,
        Fate::Exists => pb::KeyFate::Exists,
        Fate::Destroyed => pb::KeyFate::Destroyed,
        Fate::Left => pb::KeyFate::Left,
    };
    pb::RestoredKey {
        key_id: restored.key_id.to_string(),
        fate: fate.into(),
        aliases: count(restored.aliases),
        grants: count(restored.grants),
        grants_left_out: count(restored.grants_left_out),
        was_pending_deletion: restored.was_pending_deletion,
        residency_rule: restored.rule.unwrap_or_default(),
        imports: count(restored.imports),
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
