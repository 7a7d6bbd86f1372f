//! Writes a backup file: the rows of one state, and each key's material, encrypted as they are read.

use super::handles::Handles;
use super::system::SystemEntropy;
use kms_audit::Signer as _;
use kms_core::backup::{BackupOrigin, KeyBackup, SharedBackup};
use kms_crypto::{BackupRecipient, BackupSealer, CryptoError, KeyMaterial};
use kms_proto::backup_codec::{
    BackupEnd, BackupHeader, encode_end, encode_header, encode_key, encode_shared, signed_bytes,
};
use kms_service::KmsError;

/// Why a backup could not be written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error("the key material could not be read: {0}")]
    Material(#[from] KmsError),
    #[error("the backup could not be encrypted: {0}")]
    Encryption(#[from] CryptoError),
    #[error("the backup could not be signed: {0}")]
    Signature(String),
    #[error("the backup could not be recorded: {0}")]
    Record(#[from] kms_store::StoreError),
}

/// The state of a Region at one moment, without key material.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) header: BackupHeader,
    pub(crate) shared: SharedBackup,
    pub(crate) keys: Vec<KeyBackup>,
}

impl Snapshot {
    /// Reads the published state.
    pub(crate) fn take(handles: &Handles, recipient: &BackupRecipient) -> Self {
        // The time is read before the rows, so that a key that is destroyed meanwhile counts as destroyed afterwards.
        let header = header(handles, recipient);
        Self { header, shared: handles.service.shared_for_backup(), keys: handles.service.keys_for_backup() }
    }

    /// Passes the bytes of the file to `sink` in order, each time with the number of keys so far. Returns the digest
    /// that the Region has signed. Takes seconds for a large Region, so call it on a blocking thread.
    ///
    /// # Errors
    /// A [`BackupError`], or the first error of `sink`.
    pub(crate) async fn write<E: From<BackupError>>(
        self,
        handles: &Handles,
        recipient: &BackupRecipient,
        mut sink: impl AsyncFnMut(&[u8], u64) -> Result<(), E>,
    ) -> Result<[u8; 32], E> {
        let entropy = &SystemEntropy;
        let begun = BackupSealer::begin(recipient, &encode_header(&self.header), entropy);
        let (mut sealer, start) = begun.map_err(BackupError::from)?;
        let mut keys = 0_u64;
        sink(&start, keys).await?;
        for row in self.shared.rows() {
            let row = handles.service.shared_row_for_backup(row, recipient).map_err(BackupError::from)?;
            let record = sealer.seal(&encode_shared(&SharedBackup::from_iter([row])), [], entropy);
            sink(&record.map_err(BackupError::from)?, keys).await?;
        }
        for mut key in self.keys {
            let materials = handles.service.material_for_backup(&mut key).await;
            let Some(materials) = materials.map_err(BackupError::from)? else { continue };
            keys = keys.saturating_add(1);
            for part in key.into_parts() {
                let materials: &[KeyMaterial] = if part.part == 0 { &materials } else { &[] };
                sink(&sealer.seal(&encode_key(&part), materials, entropy).map_err(BackupError::from)?, keys).await?;
            }
        }
        handles.backups.made(self.header.origin.taken_at).map_err(BackupError::from)?;
        let digest = sealer.digest();
        let signature = handles.signer.sign(&signed_bytes(&digest));
        let signature = signature.map_err(|error| BackupError::Signature(error.to_string()))?;
        let end = BackupEnd { keys, signing_key_id: *signature.key.as_bytes(), signature: signature.bytes };
        sink(&sealer.finish(&encode_end(&end), entropy).map_err(BackupError::from)?, keys).await?;
        Ok(digest)
    }
}

/// Returns the header of a backup that is made now.
pub(super) fn header(handles: &Handles, recipient: &BackupRecipient) -> BackupHeader {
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
