//! `[backup]`: the backup folder, and the recipients for whom operators may make backups.

use super::{Checker, parse_duration};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawBackup {
    pub(super) recipients: Option<Vec<String>>,
    pub(super) directory: Option<String>,
    pub(super) recipient: Option<String>,
    pub(super) full_interval: Option<String>,
    pub(super) self_restore: Option<bool>,
    pub(super) required: Option<bool>,
}

/// The folder in which a Region keeps a backup of every change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupFolderConfig {
    /// The node does not create it, because a missing folder may be a volume that is not mounted.
    pub directory: PathBuf,
    /// File with the public key to which everything in the folder is sealed.
    pub recipient: PathBuf,
    /// Longest time between two full backups.
    pub(crate) full_interval: Duration,
    /// Whether the Region can open the folder with its own key, and merges what its store lacks.
    pub(crate) self_restore: bool,
}

/// Matches every recipient. Development clusters have it.
const ANY: &str = "any";

/// The recipients for whom a Region makes backups. A recipient can read all of its key material.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupRecipients {
    /// Every recipient that an operator names.
    Any,
    /// Those with these fingerprints.
    These(BTreeSet<[u8; 32]>),
}

impl BackupRecipients {
    /// Returns whether backups may be made for the recipient with this fingerprint.
    pub(crate) fn include(&self, fingerprint: &[u8; 32]) -> bool {
        match self {
            Self::Any => true,
            Self::These(known) => known.contains(fingerprint),
        }
    }

    /// Returns whether the list names recipients, and not this one. An empty list only switches backup files off.
    pub(crate) fn omit(&self, fingerprint: &[u8; 32]) -> bool {
        !self.include(fingerprint) && *self != Self::These(BTreeSet::new())
    }
}

impl Checker {
    pub(super) fn backup_folder(&mut self, raw: &RawBackup, data_dir: Option<&Path>) -> Option<BackupFolderConfig> {
        let full_interval = parse_duration(raw.full_interval.as_deref().unwrap_or("24h"));
        let full_interval = full_interval.filter(|interval| *interval >= Duration::from_secs(1));
        if full_interval.is_none() {
            self.problem("backup.full_interval", "must be a length of time of 1s or more, such as 24h");
        }
        let self_restore = raw.self_restore.unwrap_or_default();
        if raw.directory.is_none() && raw.recipient.is_none() {
            if self_restore {
                self.problem("backup.self_restore", "needs a backup folder: set backup.directory and backup.recipient");
            }
            return None;
        }
        let directory = self.path("backup.directory", raw.directory.clone());
        if directory.as_ref().zip(data_dir).is_some_and(|(directory, data_dir)| is_inside(directory, data_dir)) {
            self.problem("backup.directory", "is inside data_dir and would be lost with it; use another volume");
        }
        let recipient = self.path("backup.recipient", raw.recipient.clone());
        Some(BackupFolderConfig {
            directory: directory?,
            recipient: recipient?,
            full_interval: full_interval?,
            self_restore,
        })
    }

    pub(super) fn backup_recipients(&mut self, raw: RawBackup) -> BackupRecipients {
        let recipients = raw.recipients.unwrap_or_default();
        if recipients == [ANY] {
            return BackupRecipients::Any;
        }
        let mut allowed = BTreeSet::new();
        for (number, text) in (1..).zip(recipients) {
            let number: usize = number;
            let mut fingerprint = [0; 32];
            match hex::decode_to_slice(&text, &mut fingerprint) {
                Ok(()) => drop(allowed.insert(fingerprint)),
                Err(_) => self.problem(
                    format!("backup.recipients[{number}]"),
                    "is not a fingerprint of 64 hexadecimal digits, as `meridian backup keygen` prints it",
                ),
            }
        }
        BackupRecipients::These(allowed)
    }
}

/// Compares the paths as written, because reading a volume that hangs would block the start.
fn is_inside(path: &Path, directory: &Path) -> bool {
    path.strip_prefix(directory)
        .is_ok_and(|rest| !rest.components().any(|part| part == std::path::Component::ParentDir))
}
