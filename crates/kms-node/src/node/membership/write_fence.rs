//! Keeps new key material out of a store that is about to be given up.
//!
//! A removal or replacement closes the store before it compares the keys there with the operator's consent. The store
//! stays closed across restarts, because the change may have been committed while this node was away. It opens again
//! when the change was refused, or when a majority confirms later that this node is still a member.

use kms_control::ControlNode;
use kms_core::control::MemberStanding;
use kms_core::regional::{RegionalBody, RegionalOutcome, Removal, Stamp};
use kms_files::files;
use kms_service::{ControlLog as _, PortFuture, RegionalLog, RegionalLogError};
use kms_types::{KeyId, KeyMaterialId};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// File in the data directory of a closed store.
const MARKER: &str = "closed";
/// After this time, the change that closed the store is committed or never will be. An operator's call ends after 30 s.
const DECIDED_AFTER: Duration = Duration::from_secs(60);
/// Longest wait for a majority's confirmation, which takes two round trips.
const CONFIRM_DEADLINE: Duration = Duration::from_secs(5);

/// Whether the store is closed.
#[derive(Debug)]
pub(crate) struct WriteFence {
    marker: PathBuf,
    /// When the store was closed. Commands with new material hold the read lock until they are published.
    since: RwLock<Option<Instant>>,
}

impl WriteFence {
    /// Reads whether the store was closed when the node stopped.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let marker = marker(data_dir);
        Self { since: RwLock::new(marker.exists().then(Instant::now)), marker }
    }

    /// Closes or opens the store. Returns after the commands in progress are published.
    pub(crate) async fn set(&self, closed: bool) {
        let mut since = self.since.write().await;
        *since = closed.then(Instant::now);
        self.store(closed).await;
    }

    /// Opens the store unless it was closed again after `seen`.
    async fn open_after(&self, seen: Instant) {
        let mut since = self.since.write().await;
        if since.take_if(|since| *since == seen).is_some() {
            self.store(false).await;
        }
    }

    /// A failure must not prevent the removal of a Region whose disk is full.
    async fn store(&self, closed: bool) {
        let marker = self.marker.clone();
        let write = move || if closed { files::replace(&marker, b"", 0o600) } else { remove(&marker) };
        if let Ok(Err(error)) = spawn_blocking(write).await {
            tracing::warn!(%error, closed, "the store could not record whether it accepts new key material");
        }
    }
}

fn marker(data_dir: &Path) -> PathBuf {
    data_dir.join(MARKER)
}

fn remove(marker: &Path) -> std::io::Result<()> {
    match std::fs::remove_file(marker) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Removes the marker after the store was destroyed.
///
/// # Errors
/// Those of the file system.
pub(crate) fn forget(data_dir: &Path) -> std::io::Result<()> {
    remove(&marker(data_dir))
}

/// The regional log as requests see it. It refuses new material while the store is closed or the node is leaving, and callers' changes
/// below the floor.
#[derive(Debug)]
pub(crate) struct FencedLog {
    pub(crate) log: Arc<dyn RegionalLog>,
    pub(crate) fence: Arc<WriteFence>,
    pub(crate) control: ControlNode,
    pub(crate) node_id: u64,
}

impl FencedLog {
    fn is_leaving(&self) -> bool {
        self.control.state().member(self.node_id).is_some_and(|entry| entry.standing != MemberStanding::Present)
    }

    /// Returns a guard that keeps the store open, or `None` if it is closed.
    async fn keep_open(&self) -> Option<RwLockReadGuard<'_, Option<Instant>>> {
        let closed_at = *self.fence.since.read().await;
        if let Some(closed_at) = closed_at.filter(|at| at.elapsed() >= DECIDED_AFTER)
            && self.control.read_barrier(CONFIRM_DEADLINE).await.is_ok()
            && !self.is_leaving()
        {
            self.fence.open_after(closed_at).await;
        }
        let since = self.fence.since.read().await;
        (since.is_none() && !self.is_leaving()).then_some(since)
    }

    async fn submit_new_material(&self, body: RegionalBody) -> Result<RegionalOutcome, RegionalLogError> {
        let _open = self.keep_open().await.ok_or(RegionalLogError::Leaving)?;
        self.log.submit(body).await
    }
}

impl RegionalLog for FencedLog {
    fn submit(&self, body: RegionalBody) -> PortFuture<'_, Result<RegionalOutcome, RegionalLogError>> {
        if (body.is_own_change() || body.adds_material())
            && let Err(error) = self.control.check_floor()
        {
            return Box::pin(std::future::ready(Err(RegionalLogError::BelowFloor(error))));
        }

        let is_new = body.adds_material() || matches!(&body, RegionalBody::Merge(merge) if !merge.materials.is_empty());
        if is_new { Box::pin(self.submit_new_material(body)) } else { self.log.submit(body) }
    }

    fn is_closed(&self) -> PortFuture<'_, bool> {
        Box::pin(async { self.keep_open().await.is_none() })
    }

    fn wrapped_material(&self, key_id: &KeyId, material: &KeyMaterialId) -> Result<Option<Vec<u8>>, RegionalLogError> {
        self.log.wrapped_material(key_id, material)
    }

    fn revoked_grant(&self, grant: &Removal) -> Result<Option<Stamp>, RegionalLogError> {
        self.log.revoked_grant(grant)
    }

    fn revoked_grants(&self, after: Option<&Removal>) -> Result<Vec<(Removal, Stamp)>, RegionalLogError> {
        self.log.revoked_grants(after)
    }

    fn await_material<'a>(
        &'a self,
        key_id: &'a KeyId,
        material: &'a KeyMaterialId,
        deadline: Duration,
    ) -> PortFuture<'a, bool> {
        self.log.await_material(key_id, material, deadline)
    }

    fn await_key<'a>(&'a self, key_id: &'a KeyId, deadline: Duration) -> PortFuture<'a, bool> {
        self.log.await_key(key_id, deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_closed_store_stays_closed_across_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let is_closed = async || WriteFence::open(directory.path()).since.read().await.is_some();
        let fence = WriteFence::open(directory.path());
        for closed in [false, true, true, false] {
            fence.set(closed).await;
            assert_eq!(is_closed().await, closed);
        }
        fence.set(true).await;
        let closed_at = fence.since.read().await.unwrap();
        fence.open_after(closed_at - Duration::from_millis(1)).await;
        assert!(is_closed().await, "the confirmation was about an earlier closing");
        fence.open_after(closed_at).await;
        assert!(!is_closed().await);
    }
}
