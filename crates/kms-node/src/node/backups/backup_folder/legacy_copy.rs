//! Checks against the folder whether a store of 0.1 or 0.2 is an older copy, before that store gets its stamps.
//! **This is frozen.**

use super::BackupFolder;
use super::survey::{Standing, Survey};
use kms_backup::{Generation, RegionFiles, read_header};
use kms_store::StoreError;
use kms_types::{ClusterId, Timestamp};
use std::collections::BTreeSet;
use std::sync::{Arc, mpsc};

/// The evidence that a store is an older copy.
#[derive(Debug)]
pub(crate) struct CopyEvidence {
    /// When the first file was begun that the store lacks.
    pub(crate) missed_at: Timestamp,
    /// The generations that the store has written after that file.
    own: BTreeSet<Generation>,
}

impl BackupFolder {
    /// Returns the evidence about a store that exists `since` a time. A folder that fails or misses the deadline has none.
    pub(crate) fn copy_evidence(self: &Arc<Self>, cluster_id: &ClusterId, since: Timestamp) -> Option<CopyEvidence> {
        let (directory, region) = (self.config.directory.clone(), self.published.region().clone());
        let files = RegionFiles { directory, cluster_id: cluster_id.clone(), region };
        let (folder, (sender, receiver)) = (Arc::clone(self), mpsc::sync_channel(1));
        let read = move || sender.send(folder.read_copy_evidence(&files, since));
        let thread = std::thread::Builder::new().name("backup-survey".into()).spawn(read);
        let evidence = thread.map_err(anyhow::Error::from).and_then(|_| receiver.recv_timeout(self.deadline)?);
        evidence.unwrap_or_else(|error| {
            tracing::warn!(%error, "the backup folder cannot be read, so the upgrade may not notice a rolled-back store");
            None
        })
    }

    fn read_copy_evidence(&self, files: &RegionFiles, since: Timestamp) -> anyhow::Result<Option<CopyEvidence>> {
        let mut entries = Survey::take(files, self.ledger(), None)?.0.into_iter();
        let lacking = entries.by_ref().filter(|it| it.standing == Standing::Lacking);
        let mut headers = lacking.filter_map(|it| read_header(&files.path(it.file), it.file.kind).ok());
        let missed_at = headers.find(|it| it.origin.store_since >= since).map(|it| it.origin.taken_at);
        let own = entries.filter(|it| it.standing == Standing::Written).map(|it| it.file.generation).collect();
        Ok(missed_at.map(|missed_at| CopyEvidence { missed_at, own }))
    }

    /// Records that an earlier version has `started` the copy. If it `has_served` requests, only its own files have their
    /// times. The store then counts as lacking those files, so that no full backup covers them before a restore.
    pub(crate) fn record_started_copy(
        &self,
        copy: &CopyEvidence,
        started: Timestamp,
        has_served: bool,
    ) -> Result<(), StoreError> {
        copy.own.iter().filter(|_| has_served).try_for_each(|generation| self.ledger().set_batches(*generation, 0))?;
        self.mark_suspect(started)
    }
}
