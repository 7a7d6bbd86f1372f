//! What a restore checks and records if another cluster has made the backup.

use super::messages::{self, Content};
use crate::grpc::own_entry;
use crate::node::handles::Handles;
use kms_core::control::{ClusterKeys, ClusterRestore, RecoveryBody};
use kms_core::recovery::restore::{KeyReport, Obstacle, OwnKeys};
use kms_core::regional::Removal;
use kms_proto::backup_codec::BackupHeader;
use kms_proto::cluster::v1 as pb;
use kms_types::{KeyId, RegionName};
use std::collections::BTreeMap;
use tonic::Status;

/// The advice when a backup is of no lost predecessor.
const WRONG_CLUSTER: &str = "Check --cluster: a rehearsal's backup does not belong in production. If you are sure that it belongs \
    here, add --second-cluster, and read the plan";

/// The parts of a request that would change keys which this cluster has created.
#[derive(Debug, Default)]
pub(super) struct Withheld {
    /// Each with its place in the request.
    keys: Vec<(usize, KeyId)>,
    /// The aliases that other keys would take from them.
    aliases: BTreeMap<String, Vec<String>>,
    /// Whether the request has a key, user or role of this cluster, or the deletion of one.
    has_own_items: bool,
}

impl Withheld {
    /// Takes those parts out of the content of a request.
    pub(super) fn take(handles: &Handles, request: &pb::RestoreKeysRequest, content: &mut Content) -> Self {
        let mut withheld = Self::default();
        if !request.new_cluster {
            return withheld;
        }

        handles.service.published().read(|regional, control| {
            let own = OwnKeys { regional, control };
            withheld.has_own_items = request.second_cluster && has_principal_or_destruction(content, own);
            content.removals.retain(|(removal, _)| !own.is_hit_by(removal));

            for (place, mut offered) in std::mem::take(&mut content.keys).into_iter().enumerate() {
                let key_id = offered.key.record.key_id;
                if own.has(&key_id) {
                    withheld.keys.push((place, key_id));
                    withheld.has_own_items = true;
                    continue;
                }
                for taken in offered.key.aliases.extract_if(.., |alias| own.has_alias(&alias.account, &alias.name)) {
                    withheld.aliases.entry(key_id.to_string()).or_default().push(taken.name.to_string());
                }
                content.keys.push(offered);
            }
        });
        withheld
    }

    /// Refuses the plan of a backup that has one of this cluster's keys, before its users or other keys are restored. Such a
    /// backup cannot be of a lost predecessor.
    pub(super) fn check_plan(&self, request: &pb::RestoreKeysRequest) -> Result<(), Status> {
        match self.keys.first() {
            Some((_, key_id)) if !request.second_cluster => Err(Status::failed_precondition(format!(
                "this backup of another cluster has the key {key_id}, which this cluster has created. {WRONG_CLUSTER}"
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Adds the withheld parts to the answer.
    pub(super) fn report(mut self, mut response: pb::RestoreKeysResponse) -> pb::RestoreKeysResponse {
        response.has_own_items = self.has_own_items;
        for key in &mut response.keys {
            key.aliases_left_out.extend(self.aliases.remove(&key.key_id).unwrap_or_default());
        }
        for (place, key_id) in self.keys {
            response.keys.insert(place, messages::key(KeyReport::refused(key_id, Obstacle::OwnKey), false));
        }
        response
    }
}

/// Returns whether a request has one of this cluster's users or roles, or the destruction of one of its keys.
fn has_principal_or_destruction(content: &Content, own: OwnKeys<'_>) -> bool {
    let is_own_key = |removal: &Removal| matches!(removal, Removal::Key(key_id) if own.has(key_id));
    content.shared.iter().any(|part| part.shares_principal_with(own.control.identities()))
        || content.removals.iter().any(|(removal, _)| is_own_key(removal))
}

/// Returns whether the backup has another history than this cluster. Refuses such a backup unless the operator has asked for it.
pub(super) fn check_history(
    handles: &Handles,
    header: &BackupHeader,
    request: &pb::RestoreKeysRequest,
) -> Result<bool, Status> {
    if !request.new_cluster {
        return Ok(false);
    }
    let state = handles.control.state();
    let source = cluster_of(header, request)?;

    // A restore of keys alone leaves no record, so its own first keys would look like a history.
    if state.has_only_own_history() && !request.keys_only {
        if header.origin.store_since > state.bootstrapped_at() && !request.second_cluster {
            return Err(Status::failed_precondition(format!(
                "this cluster has keys of its own, and is older than the store that has made this backup. {WRONG_CLUSTER}"
            )));
        }
        // A spare cluster may have been tried out before the loss. It shares nothing with the lost one, unlike a rehearsal.
        return Ok(request.second_cluster && !request.is_unrelated);
    }

    let names_all_keys = !header.cluster_keys.0.is_empty();
    let is_second = state.is_second_cluster(handles.service.region(), &source, names_all_keys);
    if is_second && !request.second_cluster {
        let [first, second] =
            [state.restored_from(), source].map(|keys| keys.name().map(|name| name.to_string()).unwrap_or_default());
        return Err(Status::failed_precondition(format!(
            "this cluster was restored from the cluster {first}, and this backup is of the cluster {second}. If {first} was \
             the wrong one, install the cluster again. To merge both, add --second-cluster, and read the plan"
        )));
    }
    Ok(is_second)
}

/// Records the beginning or the end of this Region's restore of a lost cluster. A second cluster does not count as the source,
/// so that each of its backups needs the operator's word.
pub(super) async fn record_step(
    handles: &Handles,
    header: &BackupHeader,
    request: &pb::RestoreKeysRequest,
    is_second_cluster: bool,
) -> Result<(), Status> {
    let Some(step) = &request.cluster_restore else { return Ok(()) };
    let state = handles.control.state();
    // A rehearsal's backup must not make production wait for the others.
    let is_addition = is_second_cluster && state.has_only_own_history();
    if !request.new_cluster || is_addition {
        return Ok(());
    }

    let regions = step.regions.iter().map(|region| RegionName::parse(region)).collect::<Result<_, _>>();
    let regions = regions.map_err(|error| Status::invalid_argument(format!("cluster_restore: {error}")))?;
    let source = if is_second_cluster { ClusterKeys::default() } else { cluster_of(header, request)? };

    // The Region's folder may have later changes than a single file. Its wait for those must begin before this one ends.
    if let Some(folder) = &handles.backups.folder
        && step.is_done
        && !request.is_folder
    {
        folder.surveyed().await;
    }

    let report = ClusterRestore { source, regions, is_done: step.is_done };
    own_entry::report(handles, RecoveryBody::ReportRestore(report)).await
}

fn cluster_of(header: &BackupHeader, request: &pb::RestoreKeysRequest) -> Result<ClusterKeys, Status> {
    let signer = request.signing_key_id.as_slice().try_into();
    Ok(header.cluster(signer.map_err(|_length| Status::invalid_argument("signing_key_id must have 32 bytes"))?))
}
