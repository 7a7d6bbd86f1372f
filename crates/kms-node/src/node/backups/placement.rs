//! Whether a Region has a backup folder that outlasts the loss of its disk.

use super::mount::share_file_system;
use crate::config::NodeConfig;
use kms_core::verdict::BackupGap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

/// Where the backup folder is, relative to the data.
#[derive(Debug)]
pub(crate) struct Placement {
    data_dir: PathBuf,
    folder: Option<PathBuf>,
    is_required: bool,
    /// The result of the last comparison.
    is_on_data_file_system: AtomicBool,
}

impl Placement {
    /// Takes the paths of a node, without reading them.
    pub(crate) fn of(config: &NodeConfig) -> Self {
        Self {
            data_dir: config.data_dir.clone(),
            folder: config.backup_folder.as_ref().map(|folder| folder.directory.clone()),
            // A witness has no keys.
            is_required: config.is_backup_required && !config.is_witness(),
            is_on_data_file_system: AtomicBool::new(false),
        }
    }

    /// Compares the file systems of the folder and the data. Blocks while a mount hangs.
    pub(crate) fn compare(&self) {
        let Some(folder) = &self.folder else { return };
        // A missing folder may be on a volume that is not mounted, and has a finding of its own.
        let is_shared = folder.exists() && share_file_system(&self.data_dir, folder);
        self.is_on_data_file_system.store(is_shared, Ordering::Relaxed);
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
        let Some(folder) = &self.folder else { return Some(BackupGap::NoFolder) };
        if !self.is_on_data_file_system.load(Ordering::Relaxed) {
            return None;
        }

        let directory = std::path::absolute(folder).unwrap_or_else(|_| folder.clone());
        Some(BackupGap::OnDataFileSystem(directory.display().to_string()))
    }
}
