//! `meridian node --back-up-to`: a backup from the disk of a node that does not run, such as a replaced or removed one.

use super::audit::store_trouble::store_directory;
use super::backups::backup_file::Snapshot;
use super::handles::Handles;
use super::{Purpose, build};
use crate::config::{NodeConfig, read_recipient};
use crate::error::NodeError;
use anyhow::Context as _;
use kms_audit::{EventSource, Operation, Outcome, Priority};
use kms_crypto::BackupRecipient;
use kms_service::RequestId;
use std::fs::{self, File, OpenOptions};
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use tokio_util::sync::CancellationToken;

/// Writes a backup to the new file `to`, and returns its number of keys. It is for the recipient in the file `recipient`,
/// or else for that of the backup folder.
///
/// # Errors
/// Fails when the node runs, its store cannot be opened, node.toml does not allow the recipient, or `to` exists.
pub async fn export(config: &NodeConfig, recipient: Option<&Path>, to: &Path) -> Result<u64, NodeError> {
    let recipient = allowed_recipient(config, recipient).map_err(NodeError::of)?;
    // The Region's next node may be writing to the folder.
    let config = &NodeConfig { backup_folder: None, ..config.clone() };
    if !store_directory(&config.data_dir).exists() {
        return Err(NodeError::configuration(format!("{} has no store", config.data_dir.display())));
    }
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(to);
    let file = created.map_err(|error| NodeError::configuration(format!("cannot create {}: {error}", to.display())))?;
    let outcome = async {
        let handles =
            build(config, "", Instant::now(), &CancellationToken::new(), Purpose::Export, None).await?.handles;
        let written = write(&handles, &recipient, file).await;
        handles.control.shutdown().await;
        Arc::clone(&handles.audit).close().await;
        written
    };
    // An incomplete file would only be refused later, when the disk may be gone.
    outcome.await.inspect_err(|_| drop(fs::remove_file(to))).map_err(NodeError::of)
}

fn allowed_recipient(config: &NodeConfig, named: Option<&Path>) -> anyhow::Result<BackupRecipient> {
    let Some(named) = named else {
        let missing = || NodeError::configuration("node.toml has no backup.recipient; name one with --recipient");
        return Ok(read_recipient(&config.backup_folder.as_ref().ok_or_else(missing)?.recipient)?);
    };
    let recipient = read_recipient(named)?;
    if !config.backup_recipients.include(&recipient.fingerprint()) {
        let fingerprint = hex::encode(recipient.fingerprint());
        return Err(
            NodeError::configuration(format!("backup.recipients does not have the recipient {fingerprint}")).into()
        );
    }
    Ok(recipient)
}

async fn write(handles: &Handles, recipient: &BackupRecipient, file: File) -> anyhow::Result<u64> {
    let operation = Operation { source: EventSource::Meridian, name: "BackUpStoppedNode".into(), read_only: true };
    let request_id = RequestId::from_random(*uuid::Uuid::new_v4().as_bytes());
    let failure = Outcome::Failure { code: "Failed", message: "The backup was not written." };
    let mut record = handles.requests.call_log.begin(Priority::Operator, request_id, operation, failure);
    let source = &handles.backup_source();
    let coverage = handles.backups.coverage_of_file(handles.service.published());
    let snapshot = Snapshot::take(source, recipient).covering(coverage, None);
    let (mut file, mut count) = (BufWriter::new(file), 0);
    let sink = async |bytes: &[u8], keys| {
        count = keys;
        file.write_all(bytes).context("the backup cannot be written")
    };
    snapshot.write(source, recipient, sink).await?;
    file.into_inner()?.sync_all()?;
    record.finish(Outcome::Success).await?;
    Ok(count)
}
