//! Writing the bytes of a snapshot to the store as chunks.

use super::{
    CHUNK_BYTES, StoredSnapshot, check_version, chunk_key, manifest_key, manifest_without_bytes, receiving_key, remove,
};
use crate::ControlError;
use crate::types::SnapshotMeta;
use crate::wire;
use kms_proto::peer::v1 as pb;
use kms_store::{Keyspace, Store, WriteBatch};
use prost::Message;
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// Writes a snapshot's bytes into the store.
#[derive(Debug)]
pub(crate) struct SnapshotWriter {
    store: Arc<dyn Store>,
    number: u64,
    buffer: Vec<u8>,
    chunks: u32,
    total_bytes: u64,
    sha256: Sha256,
    /// Whether the chunks stay when this is dropped.
    keep: bool,
}

impl SnapshotWriter {
    /// Begins a snapshot that is built here. Its chunks are removed if it is dropped unfinished.
    pub(super) fn new(store: Arc<dyn Store>, number: u64) -> Self {
        Self { store, number, buffer: Vec::new(), chunks: 0, total_bytes: 0, sha256: Sha256::new(), keep: false }
    }

    /// Continues a snapshot that is being received after its stored chunks. They stay if it is dropped.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub(super) fn receiving(store: Arc<dyn Store>, number: u64) -> Result<Self, ControlError> {
        let mut writer = Self::new(store, number);
        writer.keep = true;
        while let Some(chunk) = writer.store.get(Keyspace::Snapshot, &chunk_key(number, writer.chunks))?
            && chunk.len() == CHUNK_BYTES
        {
            writer.sha256.update(&chunk);
            writer.total_bytes = writer.total_bytes.saturating_add(chunk.len() as u64);
            writer.count_chunk()?;
        }
        Ok(writer)
    }

    pub(super) const fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// Adds the next bytes.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails or the snapshot is too long for its format.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), ControlError> {
        self.sha256.update(bytes);
        self.total_bytes = self.total_bytes.saturating_add(bytes.len() as u64);
        self.buffer.extend_from_slice(bytes);
        while self.buffer.len() >= CHUNK_BYTES {
            let rest = self.buffer.split_off(CHUNK_BYTES);
            let chunk = std::mem::replace(&mut self.buffer, rest);
            self.write_chunk(chunk)?;
        }
        Ok(())
    }

    /// Completes a snapshot that was built here: writes its manifest and waits until all of it is durable.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub(crate) fn finish(mut self, meta: SnapshotMeta, row_count: u64) -> Result<Arc<StoredSnapshot>, ControlError> {
        self.flush()?;
        let manifest = pb::SnapshotManifest {
            total_bytes: self.total_bytes,
            row_count,
            chunk_count: self.chunks,
            sha256: self.sha256.clone().finalize().to_vec().into(),
            ..manifest_without_bytes(&meta)
        };
        self.seal(manifest, meta)
    }

    /// Completes a snapshot that was received, whose bytes must be those that `manifest` describes.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails or the bytes differ. Then all chunks are removed.
    pub(super) fn finish_received(
        mut self,
        manifest: pb::SnapshotManifest,
    ) -> Result<Arc<StoredSnapshot>, ControlError> {
        self.keep = false;
        self.flush()?;
        check_version(&manifest)?;
        let meta = wire::snapshot_meta(&manifest).map_err(ControlError::row("manifest"))?;
        if self.total_bytes != manifest.total_bytes || self.chunks != manifest.chunk_count {
            return Err(ControlError::DamagedSnapshot("it was not received whole"));
        }
        if self.sha256.clone().finalize()[..] != manifest.sha256[..] {
            return Err(ControlError::DamagedSnapshot("its checksum is wrong"));
        }
        self.seal(manifest, meta)
    }

    /// Removes what has been written.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub(super) fn discard(mut self) -> Result<(), ControlError> {
        self.keep = true;
        remove(&*self.store, self.number)
    }

    fn flush(&mut self) -> Result<(), ControlError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let chunk = std::mem::take(&mut self.buffer);
        self.write_chunk(chunk)
    }

    fn write_chunk(&mut self, chunk: Vec<u8>) -> Result<(), ControlError> {
        let mut batch = WriteBatch::new();
        batch.put(chunk_key(self.number, self.chunks), chunk);
        self.store.write(Keyspace::Snapshot, batch)?;
        self.count_chunk()
    }

    fn count_chunk(&mut self) -> Result<(), ControlError> {
        self.chunks = self.chunks.checked_add(1).ok_or(ControlError::DamagedSnapshot("it is too long"))?;
        Ok(())
    }

    fn seal(mut self, manifest: pb::SnapshotManifest, meta: SnapshotMeta) -> Result<Arc<StoredSnapshot>, ControlError> {
        let mut batch = WriteBatch::new();
        batch.put(manifest_key(self.number), manifest.encode_to_vec());
        batch.remove(receiving_key(self.number));
        self.store.write_durably(Keyspace::Snapshot, batch)?;
        self.keep = true;
        Ok(Arc::new(StoredSnapshot { number: self.number, store: Arc::clone(&self.store), manifest, meta }))
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.keep
            && let Err(error) = remove(&*self.store, self.number)
        {
            tracing::warn!(%error, "an unfinished snapshot stays until the next start");
        }
    }
}
