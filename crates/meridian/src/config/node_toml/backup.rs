//! `[backup]`: the recipients for whom backups may be made.

use super::Checker;
use serde::Deserialize;
use std::collections::BTreeSet;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawBackup {
    pub(super) recipients: Option<Vec<String>>,
}

/// Matches every recipient. Development clusters have it.
const ANY: &str = "any";

/// The recipients for whom a Region makes backups. A recipient can read all of its key material.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BackupRecipients {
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
}

impl Checker {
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
