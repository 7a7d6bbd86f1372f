//! Making a backup: the rows of one state, and each key's material, encrypted as they are read.

use crate::blocking;
use crate::grpc::recording::Recording;
use crate::grpc::status;
use crate::node::backups::SentBackup;
use crate::node::handles::Handles;
use crate::node::system::SystemEntropy;
use kms_audit::{Elements, Member, Signer as _};
use kms_core::backup::BackupOrigin;
use kms_crypto::{BackupRecipient, BackupSealer, CryptoError, KeyMaterial};
use kms_proto::backup_codec::{BackupEnd, BackupHeader, encode_end, encode_header, encode_key, signed_bytes};
use kms_proto::cluster::v1 as pb;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc::Sender;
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
    mut recording: Recording,
    parts: Parts,
    shutdown: CancellationToken,
) {
    let (node, sender) = (Arc::clone(&handles), parts.clone());
    // Off the async threads: unwrapping and encrypting all keys takes seconds.
    let runtime = Handle::current();
    let making = blocking::spawn(move || {
        runtime.block_on(async {
            let mut file = File { handles: &node, parts: &sender, shutdown, data: Vec::new(), keys: 0, total: 0 };
            file.write(&recipient).await
        })
    });
    let outcome = making.await.unwrap_or_else(|error| Err(Status::internal(format!("the backup ended: {error}"))));
    if let Ok((_, last)) = &outcome {
        recording.answered(Elements::new().number(Member::KEYS, last.keys));
    }
    let answer = match recording.finish(outcome).await.map(tonic::Response::into_inner) {
        Ok((sent, last)) => {
            handles.backups.sent(sent);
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
    async fn write(&mut self, recipient: &BackupRecipient) -> Result<(SentBackup, pb::BackupPart), Status> {
        let (service, entropy) = (&self.handles.service, &SystemEntropy);
        // Before the rows are read: what is destroyed afterwards is later than the backup.
        let header = self.header(recipient);
        let keys = service.keys_for_backup();
        self.total = u64::try_from(keys.len()).unwrap_or(u64::MAX);
        let (mut sealer, start) =
            BackupSealer::begin(recipient, &encode_header(&header), entropy).map_err(|error| failed(&error))?;
        self.data = start;
        for mut key in keys {
            if self.shutdown.is_cancelled() {
                return Err(Status::unavailable("the Region shuts down"));
            }
            let materials = service.material_for_backup(&mut key).await;
            let Some(materials) = materials.map_err(|error| status::from_kms(&error))? else { continue };
            for part in key.into_parts() {
                let materials: &[KeyMaterial] = if part.part == 0 { &materials } else { &[] };
                let record = sealer.seal(&encode_key(&part), materials, entropy).map_err(|error| failed(&error))?;
                self.data.extend_from_slice(&record);
            }
            self.keys = self.keys.saturating_add(1);
            self.send_full_parts().await?;
        }
        let digest = sealer.digest();
        let signature = self.handles.signer.sign(&signed_bytes(&digest));
        let signature = signature.map_err(|error| Status::internal(error.to_string()))?;
        let end = BackupEnd { keys: self.keys, signing_key_id: *signature.key.as_bytes(), signature: signature.bytes };
        let end = sealer.finish(&encode_end(&end), entropy).map_err(|error| failed(&error))?;
        self.data.extend_from_slice(&end);
        let taken_at = header.origin.taken_at;
        let data = std::mem::take(&mut self.data);
        let last = pb::BackupPart { confirmation: digest.to_vec(), taken_at_ms: taken_at.millis(), ..self.part(data) };
        Ok((SentBackup { confirmation: digest, taken_at }, last))
    }

    fn header(&self, recipient: &BackupRecipient) -> BackupHeader {
        let handles = self.handles;
        let head = handles.audit.status().head;
        BackupHeader {
            cluster_id: handles.cluster_id.clone(),
            region: handles.service.region().clone(),
            origin: BackupOrigin {
                taken_at: handles.clock.now(),
                store_since: handles.service.config().uses_tracked_since,
            },
            applied_index: handles.control.status().applied,
            audit_sequence: head.sequence,
            audit_hash: head.hash.to_string(),
            recipient: recipient.fingerprint(),
        }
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

fn failed(error: &CryptoError) -> Status {
    Status::internal(format!("the backup could not be encrypted: {error}"))
}
