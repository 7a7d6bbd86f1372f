//! `meridian.cluster.v1.Backup`: backups of this Region, and keys that return from them, for operators.

mod making;
mod messages;
mod other_cluster;
mod restoring;

use super::recording::Call;
use crate::config::BackupRecipients;
use crate::node::handles::Handles;
use futures::FutureExt as _;
use kms_audit::{Elements, Member};
use kms_crypto::BackupRecipient;
use kms_proto::backup_codec::decode_header;
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::backup_server::Backup;
use kms_proto::rpc::Messages;
use kms_service::AuditDetails;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::task::spawn_blocking;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

/// Parts that wait for the caller.
const PARTS_WAITING: usize = 4;

#[derive(Debug)]
pub(crate) struct BackupService {
    handles: Arc<Handles>,
    recipients: BackupRecipients,
    /// One backup is made at a time.
    permit: Arc<Semaphore>,
    running: Mutex<JoinSet<()>>,
    shutdown: CancellationToken,
}

impl BackupService {
    /// Makes backups of a node until shutdown.
    pub(crate) fn new(handles: Arc<Handles>, recipients: BackupRecipients, shutdown: CancellationToken) -> Self {
        Self { handles, recipients, permit: Arc::new(Semaphore::new(1)), running: Mutex::default(), shutdown }
    }
}

impl Backup for BackupService {
    async fn back_up_region(
        &self,
        request: Request<pb::BackUpRegionRequest>,
    ) -> Result<Response<Messages<pb::BackupPart>>, Status> {
        let recipient = BackupRecipient::from_bytes(&request.get_ref().recipient);
        let shown = recipient.as_ref().map(|recipient| hex::encode(recipient.fingerprint())).unwrap_or_default();
        let call = Call::change("BackUpRegion", Elements::new().text(Member::RECIPIENT, shown));
        let recording = call.begin(&self.handles, &request)?;
        let recipient = recipient.map_err(|error| Status::invalid_argument(format!("recipient: {error}")));
        let begun = recipient.and_then(|recipient| {
            let fingerprint = recipient.fingerprint();
            if !self.recipients.include(&fingerprint) {
                return Err(Status::permission_denied(format!(
                    "this Region makes no backups for this recipient: add {} to backup.recipients in its node.toml and \
                     restart the node",
                    hex::encode(fingerprint)
                )));
            }
            let previous = request.get_ref().previous_header.as_deref().map(decode_header).transpose();
            let previous = previous.map_err(|error| Status::invalid_argument(error.to_string()))?;
            let permit = Arc::clone(&self.permit).try_acquire_owned();
            let permit = permit.map_err(|_taken| Status::resource_exhausted("another backup is being made"))?;
            Ok((recipient, previous, permit))
        });
        let (recipient, previous, permit) = match begun {
            Ok(begun) => begun,
            Err(refused) => return recording.finish(Err(refused)).await,
        };
        let (sender, parts) = mpsc::channel(PARTS_WAITING);
        let (handles, shutdown) = (Arc::clone(&self.handles), self.shutdown.clone());
        let mut running = self.running.lock();
        while running.try_join_next().is_some() {}
        running.spawn(
            async move {
                making::run(handles, recipient, previous, recording, sender, shutdown).await;
                drop(permit);
            }
            .boxed(),
        );
        Ok(Response::new(Box::pin(ReceiverStream::new(parts))))
    }

    async fn confirm_backup(
        &self,
        request: Request<pb::ConfirmBackupRequest>,
    ) -> Result<Response<pb::ConfirmBackupResponse>, Status> {
        let handles = Arc::clone(&self.handles);
        let confirm = async |request: pb::ConfirmBackupRequest| {
            let confirmed = spawn_blocking(move || handles.backups.made.confirm(&request.confirmation)).await;
            match confirmed {
                Ok(Ok(true)) => Ok(pb::ConfirmBackupResponse {}),
                Ok(Ok(false)) => Err(Status::failed_precondition("this is not the last backup that was sent")),
                Ok(Err(error)) => Err(Status::internal(format!("{error:#}"))),
                Err(error) => Err(Status::internal(error.to_string())),
            }
        };
        Call::change("ConfirmBackup", Elements::new()).make(&self.handles, request, confirm).await
    }

    async fn plan_restore(
        &self,
        request: Request<pb::RestoreKeysRequest>,
    ) -> Result<Response<pb::RestoreKeysResponse>, Status> {
        restoring::plan(&self.handles, request.get_ref(), request.extensions().get()).await.map(Response::new)
    }

    async fn restore_keys(
        &self,
        request: Request<pb::RestoreKeysRequest>,
    ) -> Result<Response<pb::RestoreKeysResponse>, Status> {
        let shown = restoring::shown(request.get_ref());
        let restore = async |request: pb::RestoreKeysRequest, details: Arc<AuditDetails>| {
            restoring::restore(Arc::clone(&self.handles), request, details).await
        };
        Call::change("RestoreKeys", shown).make_and_show(&self.handles, request, restore, restoring::answered).await
    }
}
