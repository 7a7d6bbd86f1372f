//! The bytes of a stored snapshot as a stream of short frames.

use super::{CHUNK_BYTES, StoredSnapshot};
use crate::ControlError;
use bytes::Bytes;
use futures::Stream;
use std::sync::Arc;

/// Length of a frame: short, so that even a slow link carries one well within the deadline for each.
const FRAME_BYTES: usize = 64 * 1024;

/// Reads a snapshot from the byte at `offset` to its end.
pub(crate) fn frames(
    snapshot: Arc<StoredSnapshot>,
    offset: u64,
) -> impl Stream<Item = Result<Bytes, ControlError>> + Send + 'static {
    futures::stream::try_unfold((offset, Bytes::new()), move |(offset, mut rest)| {
        let snapshot = Arc::clone(&snapshot);
        async move {
            if offset >= snapshot.manifest.total_bytes {
                return Ok(None);
            }
            if rest.is_empty() {
                rest = read_chunk_from(snapshot, offset).await?;
            }
            let frame = rest.split_to(rest.len().min(FRAME_BYTES));
            let next = offset.saturating_add(frame.len() as u64);
            Ok(Some((frame, (next, rest))))
        }
    })
}

/// Reads the chunk that holds the byte at `offset`, from that byte on.
async fn read_chunk_from(snapshot: Arc<StoredSnapshot>, offset: u64) -> Result<Bytes, ControlError> {
    let missing = || ControlError::DamagedSnapshot("a chunk is missing");
    let index = u32::try_from(offset / CHUNK_BYTES as u64).map_err(|_over| missing())?;
    let skipped = usize::try_from(offset % CHUNK_BYTES as u64).map_err(|_over| missing())?;
    let read = tokio::task::spawn_blocking(move || snapshot.chunk(index)).await;
    let chunk = read.unwrap_or_else(|_panicked| Err(ControlError::Raft("reading a snapshot panicked".into())))?;
    if skipped < chunk.len() { Ok(Bytes::from(chunk).slice(skipped..)) } else { Err(missing()) }
}
