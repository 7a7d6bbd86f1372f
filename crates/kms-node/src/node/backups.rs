//! Backups of this Region: single files, the backup folder, and the record of the backups that were made.

pub(crate) mod backup_file;
pub(crate) mod backup_folder;
pub(crate) mod history;
pub(crate) mod installation;
mod ledger;
pub(crate) mod positions;

use backup_folder::BackupFolder;
use history::BackupHistory;
use kms_service::PublishedState;
use positions::Reached;
use std::sync::Arc;

/// What this Region has backed up, and where.
#[derive(Debug)]
pub(crate) struct Backups {
    /// The backups that were made from this store.
    pub(crate) made: Arc<BackupHistory>,
    /// How far this store has come. A Region can lack changes although it has no folder any more.
    pub(crate) reached: Arc<Reached>,
    /// Absent unless configured.
    pub(crate) folder: Option<Arc<BackupFolder>>,
}

impl Backups {
    /// Counts the keys with material that is on this Region's disk only, and in no backup.
    pub(crate) fn keys_without_backup(&self, published: &PublishedState) -> usize {
        match &self.folder {
            Some(folder) if folder.is_current() => 0,
            Some(_) | None => self.made.keys_without_backup(published),
        }
    }
}
