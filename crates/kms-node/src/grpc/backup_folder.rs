//! `meridian.cluster.v1.BackupFolder`: the steps of a restore from the backup folder that a backup file does not have.

use super::recording::Call;
use super::status::check_count;
use crate::node::handles::Handles;
use crate::signatures::RegionKeys;
use kms_audit::{Elements, Member, Signature, SigningKeyId, Verifier as _};
use kms_core::regional::Amendment;
use kms_proto::backup_codec::signed_bytes;
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::backup_folder_server::BackupFolder;
use kms_proto::folder_codec::decode_amendment;
use kms_types::KeyId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tonic::{Request, Response, Status};

/// Most amendments or signatures in one call.
const ITEMS_MAX: usize = 1_000;
/// Longest wait for the folder's volume.
const CONFIRM_DEADLINE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct BackupFolderService {
    handles: Arc<Handles>,
    /// Held until the volume responds, so that repeated calls block one thread only.
    confirming: Arc<Semaphore>,
}

impl BackupFolderService {
    /// Serves the folder of a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles, confirming: Arc::new(Semaphore::new(1)) }
    }

    async fn confirm(&self, generations: Vec<String>) -> Result<pb::ConfirmRestoreResponse, Status> {
        let folder = self.handles.backup_folder.clone();
        let folder = folder.ok_or_else(|| Status::failed_precondition("this Region has no backup folder"))?;
        let silent = || Status::unavailable("the backup folder does not respond");
        let place = Arc::clone(&self.confirming).try_acquire_owned().map_err(|_taken| silent())?;
        let handles = Arc::clone(&self.handles);
        let confirming = spawn_blocking(move || (folder.confirm_restore(&handles, &generations), drop(place)));
        match tokio::time::timeout(CONFIRM_DEADLINE, confirming).await {
            Ok(Ok((Ok(()), ()))) => Ok(pb::ConfirmRestoreResponse {}),
            Ok(Ok((Err(error), ()))) => Err(Status::failed_precondition(format!("{error:#}"))),
            Ok(Err(error)) => Err(Status::internal(error.to_string())),
            Err(_elapsed) => Err(silent()),
        }
    }
}

impl BackupFolder for BackupFolderService {
    async fn describe_backup_folder(
        &self,
        request: Request<pb::DescribeBackupFolderRequest>,
    ) -> Result<Response<pb::DescribeBackupFolderResponse>, Status> {
        let signatures = request.into_inner().signatures;
        check_count("items", signatures.len(), ITEMS_MAX)?;
        let (keys, region) = (RegionKeys::of(&self.handles.control.state()), self.handles.service.region());
        let is_own = |signed: pb::FileSignature| {
            let key = SigningKeyId::from_bytes(signed.signing_key_id.try_into().ok()?);
            let bytes = signed_bytes(&signed.digest.try_into().ok()?);
            Some(keys.verify(region, &bytes, &Signature { key, bytes: signed.signature }))
        };
        Ok(Response::new(pb::DescribeBackupFolderResponse {
            status: self.handles.backup_folder.as_ref().map(|folder| folder.status()),
            is_own: signatures.into_iter().map(|signed| is_own(signed).unwrap_or(false)).collect(),
        }))
    }

    async fn amend_keys(
        &self,
        request: Request<pb::AmendKeysRequest>,
    ) -> Result<Response<pb::AmendKeysResponse>, Status> {
        let amendments = decode(request.get_ref());
        let keys: BTreeSet<KeyId> = amendments.iter().flatten().flat_map(Amendment::keys).collect();
        let shown = Elements::new().texts(Member::KEY_IDS, keys.iter().map(ToString::to_string).collect::<Vec<_>>());
        let amend = async |_request| {
            let amending = amendments?.into_iter().map(|amendment| self.handles.service.amend(amendment));
            let amended = futures::future::join_all(amending).await.into_iter().collect::<Result<(), _>>();
            amended.map(|()| pb::AmendKeysResponse {}).map_err(|error| super::status::from_kms(&error))
        };
        Call::change("AmendKeys", shown).make(&self.handles, request, amend).await
    }

    async fn confirm_restore(
        &self,
        request: Request<pb::ConfirmRestoreRequest>,
    ) -> Result<Response<pb::ConfirmRestoreResponse>, Status> {
        let confirm = |request: pb::ConfirmRestoreRequest| self.confirm(request.generations);
        Call::change("ConfirmRestore", Elements::new()).make(&self.handles, request, confirm).await
    }
}

fn decode(request: &pb::AmendKeysRequest) -> Result<Vec<Amendment>, Status> {
    check_count("items", request.amendments.len(), ITEMS_MAX)?;
    let decoded = request.amendments.iter().map(|bytes| decode_amendment(bytes));
    decoded.collect::<Result<_, _>>().map_err(|error| Status::invalid_argument(error.to_string()))
}
