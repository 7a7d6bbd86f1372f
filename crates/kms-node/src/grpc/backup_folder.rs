//! `meridian.cluster.v1.BackupFolder`: the steps of a restore from the backup folder that a backup file does not have.

use super::own_entry;
use super::recording::Call;
use super::status::check_count;
use crate::node::handles::Handles;
use crate::signatures::region_keys;
use kms_audit::{Elements, Member, Signature, SigningKeyId, Verifier as _};
use kms_core::control::{ClusterRestore, MEMBERS_MAX, RecoveryBody, RegionRole};
use kms_proto::backup_codec::signed_bytes;
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::backup_folder_server::BackupFolder;
use kms_proto::coverage_codec;
use kms_store::StoreError;
use kms_types::RegionName;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tonic::{Request, Response, Status};

/// Most signatures or files in one call.
const ITEMS_MAX: usize = 1_000;
/// Longest name of a file on common file systems.
const NAME_BYTES_MAX: usize = 255;

#[derive(Debug)]
pub(crate) struct BackupFolderService {
    handles: Arc<Handles>,
}

impl BackupFolderService {
    /// Serves the folder of a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }

    async fn confirm(&self, request: pb::ConfirmRestoreRequest) -> Result<pb::ConfirmRestoreResponse, Status> {
        check_count("files", request.files.len(), ITEMS_MAX)?;
        if request.allows_founding {
            return self.allow_bootstrap(request.founders).map(|()| pb::ConfirmRestoreResponse {});
        }
        let merged = coverage_codec::decode(request.files.into_iter().map(|file| (file.name, file.bytes)));
        let mut names = merged.files.iter().map(|(name, _)| name).chain(merged.receipts.iter().map(|(name, _)| name));
        if names.any(|name| name.len() > NAME_BYTES_MAX) {
            return Err(Status::invalid_argument("files: not the name of a file"));
        }

        let handles = Arc::clone(&self.handles);
        let recording = off_thread(move || {
            let now = handles.clock.now();
            match &handles.backups.folder {
                _ if merged.is_empty() => {}
                Some(folder) => {
                    let summary = "an operator has run `meridian restore`".to_owned();
                    let is_partial = request.is_partial;
                    let merge = pb::FolderMerge { at_ms: now.millis(), summary, problems: Vec::new(), is_partial };
                    folder.record_merge(&merged, merge, request.keeps_files)?;
                }
                None => handles.backups.reached.note_merged(merged, now)?,
            }
            if request.ends_wait { give_up(&handles) } else { Ok(()) }
        });
        let answer = recording.await?;
        self.handles.backups.staleness.refresh();

        if request.ends_wait {
            self.accept_lost_changes().await?;
            self.end_awaited_restore().await?;
        } else if let Some(folder) = &self.handles.backups.folder {
            folder.surveyed().await;
        }
        self.handles.backups.staleness.note_merge().map_err(|error| Status::internal(error.to_string()))?;
        Ok(answer)
    }

    async fn accept_lost_changes(&self) -> Result<(), Status> {
        let handles = Arc::clone(&self.handles);
        let runtime = Handle::current();
        let accepting = spawn_blocking(move || {
            runtime.block_on(handles.backups.reached.lost.accept(&handles.control, handles.service.region()))
        });
        accepting.await.map_err(|error| Status::internal(error.to_string()))?.map_err(own_entry::unrecorded)
    }

    /// Gives up the Region's part of a lost cluster, if it still waits for that.
    async fn end_awaited_restore(&self) -> Result<(), Status> {
        if !self.handles.control.state().awaits_restore(self.handles.service.region()) {
            return Ok(());
        }
        let given_up = ClusterRestore { is_done: true, ..ClusterRestore::default() };
        own_entry::report(&self.handles, RecoveryBody::ReportRestore(given_up)).await
    }

    fn allow_bootstrap(&self, founders: Vec<pb::Founder>) -> Result<(), Status> {
        check_count("founders", founders.len(), MEMBERS_MAX)?;
        let founders: Vec<_> = founders.into_iter().map(founder).collect::<Result<_, _>>()?;

        let control = &self.handles.control;
        if !founders.is_empty() && control.status().is_unbootstrapped {
            control.order_bootstrap(founders.clone()).map_err(|error| Status::invalid_argument(error.to_string()))?;
            founders.iter().for_each(|member| self.handles.peers.addresses.note_node(&member.region, member.node_id));
        }
        if let Some(folder) = &self.handles.backups.folder {
            folder.allow_bootstrap();
        }
        Ok(())
    }

    /// Describes what an operator gives up, for the record of the call.
    fn lost(&self) -> Elements<'static> {
        let period = self.handles.missing_changes().map(|it| format!("changes between {} and {}", it.from, it.until));
        let status = self.handles.backups.folder.as_ref().map(|folder| folder.status()).unwrap_or_default();
        let files = status.unrestored_generations.iter().chain(&status.foreign_generations).take(ITEMS_MAX);
        let is_awaited = self.handles.control.state().awaits_restore(self.handles.service.region());
        let part = is_awaited.then(|| "the Region's part of the lost cluster".to_owned());
        let mut all: Vec<String> =
            part.into_iter().chain(period).chain(files.map(|it| format!("generation {it}"))).collect();
        let control = self.handles.control.state();
        all.extend(self.handles.backups.reached.lost.items(&control, self.handles.service.region()));
        let unknown = || vec!["changes of which the cluster has no record".to_owned()];
        Elements::new().texts(Member::ACCEPTED_LOSSES, if all.is_empty() { unknown() } else { all })
    }
}

fn founder(founder: pb::Founder) -> Result<kms_control::Member, Status> {
    let region = RegionName::parse(&founder.region).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let role = if founder.witness { RegionRole::Witness } else { RegionRole::Full };
    Ok(kms_control::Member { node_id: founder.node_id, region, address: founder.address, role })
}

/// Lets the Region count as complete without the changes that it lacks.
fn give_up(handles: &Handles) -> Result<(), StoreError> {
    let recorded = handles.control.state().positions(handles.service.region());
    handles.backups.reached.give_up(&recorded, handles.clock.now())?;
    handles.backups.folder.as_ref().map_or(Ok(()), |folder| folder.clear_suspicion())
}

async fn off_thread(
    work: impl FnOnce() -> Result<(), StoreError> + Send + 'static,
) -> Result<pb::ConfirmRestoreResponse, Status> {
    let internal = |error: &dyn std::error::Error| Status::internal(error.to_string());
    spawn_blocking(work).await.map_err(|error| internal(&error))?.map_err(|error| internal(&error))?;
    Ok(pb::ConfirmRestoreResponse {})
}

impl BackupFolder for BackupFolderService {
    async fn describe_backup_folder(
        &self,
        request: Request<pb::DescribeBackupFolderRequest>,
    ) -> Result<Response<pb::DescribeBackupFolderResponse>, Status> {
        let signatures = request.into_inner().signatures;
        check_count("items", signatures.len(), ITEMS_MAX)?;
        let (keys, region) = (region_keys(&self.handles.control.state()), self.handles.service.region());
        let is_own = |signed: pb::FileSignature| {
            let key = SigningKeyId::from_bytes(signed.signing_key_id.try_into().ok()?);
            let bytes = signed_bytes(&signed.digest.try_into().ok()?);
            Some(keys.verify(region, &bytes, &Signature { key, bytes: signed.signature }))
        };
        let restored_from = self.handles.control.state().restored_from().0.into_iter().map(|key| key.0).collect();
        Ok(Response::new(pb::DescribeBackupFolderResponse {
            restored_from: Some(pb::ClusterKeys { short_ids: restored_from }),
            status: self.handles.backups.folder.as_ref().map(|folder| folder.status()),
            is_own: signatures.into_iter().map(|signed| is_own(signed).unwrap_or(false)).collect(),
        }))
    }

    async fn confirm_restore(
        &self,
        request: Request<pb::ConfirmRestoreRequest>,
    ) -> Result<Response<pb::ConfirmRestoreResponse>, Status> {
        let call = match request.get_ref() {
            pb::ConfirmRestoreRequest { allows_founding: true, .. } => Call::change("AllowFounding", Elements::new()),
            pb::ConfirmRestoreRequest { ends_wait: true, .. } => Call::change("StopWaiting", self.lost()),
            _ => Call::change("ConfirmRestore", Elements::new()),
        };
        call.make(&self.handles, request, |request| self.confirm(request)).await
    }
}
