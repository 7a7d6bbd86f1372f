//! Whether a Region has a backup folder that outlasts the loss of its disk.

use super::mount::{is_in_container, is_in_memory, share_file_system};
use crate::config::NodeConfig;
use kms_core::verdict::BackupGap;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};

/// Where the backup folder is, relative to the data.
#[derive(Debug)]
pub(crate) struct Placement {
    data_dir: PathBuf,
    folder: Option<PathBuf>,
    is_required: bool,
    /// The result of the last comparison.
    gap_of_folder: Mutex<Option<BackupGap>>,
}

impl Placement {
    /// Takes the paths of a node, without reading them.
    pub(crate) fn of(config: &NodeConfig) -> Self {
        Self {
            data_dir: config.data_dir.clone(),
            folder: config.backup_folder.as_ref().map(|folder| folder.directory.clone()),
            // A witness has no keys.
            is_required: config.is_backup_required && !config.is_witness(),
            gap_of_folder: Mutex::new(None),
        }
    }

    /// Compares the file systems of the folder and the data. Blocks while a mount hangs.
    pub(crate) fn compare(&self) {
        // A missing folder may be on a volume that is not mounted, and has a finding of its own.
        let gap = self.folder.as_deref().filter(|folder| folder.exists()).and_then(|folder| self.gap_of(folder));
        *self.gap_of_folder.lock() = gap;
    }

    fn gap_of(&self, folder: &Path) -> Option<BackupGap> {
        let directory = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned()).display().to_string();
        if share_file_system(&self.data_dir, folder) {
            return Some(BackupGap::OnDataFileSystem(directory));
        }
        if is_in_memory(folder) {
            return Some(BackupGap::InMemory(directory));
        }
        is_in_container(folder).then_some(BackupGap::InContainer(directory))
    }

    /// Returns whether the operator wants the Region to be backed up.
    pub(crate) const fn is_required(&self) -> bool {
        self.is_required
    }

    /// Returns why the Region is not backed up, unless the operator has accepted that.
    pub(crate) fn gap(&self) -> Option<BackupGap> {
        if !self.is_required {
            return None;
        }
        if self.folder.is_none() {
            return Some(BackupGap::NoFolder);
        }
        self.gap_of_folder.lock().clone()
    }
}
