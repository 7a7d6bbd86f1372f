//! Sends a backup to an operator while it is written.

use crate::grpc::recording::Recording;
use crate::grpc::status;
use crate::node::backups::backup_file::{BackupError, Snapshot};
use crate::node::backups::history::SentBackup;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_crypto::BackupRecipient;
use kms_proto::backup_codec::BackupHeader;
use kms_proto::cluster::v1 as pb;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc::Sender;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Bytes of the file in one message.
const PART_BYTES: usize = 256 * 1024;
/// Time for the caller to take a part.
const SEND_DEADLINE: Duration = Duration::from_secs(60);

type Parts = Sender<Result<pb::BackupPart, Status>>;

/// Makes a backup and sends it. Records the call before it sends the last part, without which the file is incomplete.
pub(super) async fn run(
    handles: Arc<Handles>,
    recipient: BackupRecipient,
    previous: Option<BackupHeader>,
    mut recording: Recording,
    parts: Parts,
    shutdown: CancellationToken,
) {
    let (node, sender) = (Arc::clone(&handles), parts.clone());
    // Off the async threads: unwrapping and encrypting all keys takes seconds.
    let runtime = Handle::current();
    let making = spawn_blocking(move || {
        runtime.block_on(async {
            let mut file = File { handles: &node, parts: &sender, shutdown, data: Vec::new(), keys: 0, total: 0 };
            file.write(&recipient, previous.as_ref()).await
        })
    });
    let outcome = making.await.unwrap_or_else(|error| Err(Status::internal(format!("the backup ended: {error}"))));
    if let Ok((_, last)) = &outcome {
        recording.answered(Elements::new().number(Member::KEYS, last.keys));
    }
    let answer = match recording.finish(outcome).await.map(tonic::Response::into_inner) {
        Ok((sent, last)) => {
            handles.backups.made.sent(sent);
            Ok(last)
        }
        Err(refused) => Err(refused),
    };
    // Fails when the caller has disconnected.
    parts.send(answer).await.unwrap_or_default();
}

/// A backup in the making.
struct File<'a> {
    handles: &'a Handles,
    parts: &'a Parts,
    shutdown: CancellationToken,
    /// Bytes that were not sent yet.
    data: Vec<u8>,
    keys: u64,
    total: u64,
}

impl File<'_> {
    /// Sends everything but the last part, and returns that.
    async fn write(
        &mut self,
        recipient: &BackupRecipient,
        previous: Option<&BackupHeader>,
    ) -> Result<(SentBackup, pb::BackupPart), Status> {
        let source = &self.handles.backup_source();
        let coverage = self.handles.backups.coverage_of_file(self.handles.service.published());
        // An empty store or a copy cannot know what it lacks until a leader has filled it.
        let is_unchecked = source.has_no_cluster() || source.control.status().doubt.is_some();
        let is_partial = is_unchecked || self.handles.backups.is_incomplete(self.handles.service.published());
        let mut snapshot = Snapshot::take(source, recipient).covering(coverage, None);
        snapshot.header.is_partial = is_partial;

        let taken_at = snapshot.header.origin.taken_at;
        snapshot.header.series_since = Some(source.history.add_file(taken_at, previous).map_err(BackupError::from)?);

        self.total = u64::try_from(snapshot.keys.len()).unwrap_or(u64::MAX);
        let sink = async |bytes: &[u8], keys| {
            if self.shutdown.is_cancelled() {
                return Err(Status::unavailable("the Region shuts down"));
            }
            // The latest bytes are held back, so that the end of the file is in the last part.
            self.send_full_parts().await?;
            self.data.extend_from_slice(bytes);
            self.keys = keys;
            Ok(())
        };
        let digest = snapshot.write(source, recipient, sink).await?;
        let data = std::mem::take(&mut self.data);
        let last = pb::BackupPart { confirmation: digest.to_vec(), taken_at_ms: taken_at.millis(), ..self.part(data) };
        Ok((SentBackup { confirmation: digest, taken_at, follows_file: previous.is_some() }, last))
    }

    async fn send_full_parts(&mut self) -> Result<(), Status> {
        while self.data.len() >= PART_BYTES {
            let rest = self.data.split_off(PART_BYTES);
            let data = std::mem::replace(&mut self.data, rest);
            let part = self.part(data);
            match tokio::time::timeout(SEND_DEADLINE, self.parts.send(Ok(part))).await {
                Ok(Ok(())) => {}
                Ok(Err(_gone)) => return Err(Status::cancelled("the caller has disconnected")),
                Err(_elapsed) => return Err(Status::deadline_exceeded("the caller does not read the backup")),
            }
        }
        Ok(())
    }

    fn part(&self, data: Vec<u8>) -> pb::BackupPart {
        pb::BackupPart { data, keys: self.keys, keys_total: self.total, confirmation: Vec::new(), taken_at_ms: 0 }
    }
}

impl From<BackupError> for Status {
    fn from(error: BackupError) -> Self {
        match &error {
            BackupError::Material(error) => status::from_kms(error),
            BackupError::Encryption(_) | BackupError::Signature(_) | BackupError::Record(_) => {
                Self::internal(error.to_string())
            }
        }
    }
}
