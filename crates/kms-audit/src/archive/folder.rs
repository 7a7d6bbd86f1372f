//! The folder within an archive for a log whose names are taken.
//!
//! After a lost disk, a Region's new log has files with the names of its former log's. The archive keeps those, and the new
//! log continues in a folder of its own within it.

use crate::{LogName, SignedArchiveNote};
use kms_types::Timestamp;
use std::path::{Path, PathBuf};

/// Separates the Region and the time in the name of such a folder.
const MARK: &str = "-log-since-";

/// Returns a new folder for a log within an archive.
#[must_use]
pub fn separate_folder(archive: &Path, log: &LogName, now: Timestamp) -> PathBuf {
    archive.join(format!("{}{MARK}{}", log.region(), now.millis() / 1000))
}

impl SignedArchiveNote {
    /// Returns the folder that has this note's pieces in an archive, or in a copy of it at another path.
    #[must_use]
    pub fn folder_in(&self, archive: &Path) -> PathBuf {
        let name = Path::new(&self.note.place).file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_separate = name.strip_prefix(self.note.log.region().as_str()).is_some_and(|rest| rest.starts_with(MARK));
        if is_separate && !archive.ends_with(name) { archive.join(name) } else { archive.to_owned() }
    }
}
