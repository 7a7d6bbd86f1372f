//! The secrets in each Region's files, so that a Region which has missed the change of one is noticed.
//!
//! [Fingerprints](super::Fingerprints) of whole files cannot show that, because a Region may have principals of its own.

use super::{ControlState, FileKind, RegionEntry};
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;
use std::fmt;

/// Most secrets of one principals file that are on record.
pub const SECRETS_MAX: usize = 4_096;

/// The beginning of a secret's hash. Its reader can test guesses, so it never leaves the control log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretId(pub u64);

impl SecretId {
    /// Shortens a hash.
    #[must_use]
    pub const fn of(hash: &[u8; 32]) -> Self {
        let [a, b, c, d, e, f, g, h, ..] = *hash;
        Self(u64::from_be_bytes([a, b, c, d, e, f, g, h]))
    }
}

impl fmt::Debug for SecretId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretId")
    }
}

/// The secrets that give access to one Region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretsInUse {
    /// The access keys of its principals file.
    pub principals: BTreeSet<SecretId>,
    /// The recipient of its backup folder.
    pub recipient: Option<SecretId>,
}

impl SecretsInUse {
    /// Returns the file that has a secret.
    fn file_with(&self, secret: SecretId) -> Option<FileKind> {
        if self.recipient == Some(secret) {
            return Some(FileKind::Recipient);
        }
        self.principals.contains(&secret).then_some(FileKind::Principals)
    }

    /// Returns the secrets that a change withdraws. A folder that is only switched off says nothing about its recipient.
    fn withdrawn_by(&self, next: &Self) -> BTreeSet<SecretId> {
        let mut withdrawn = &self.principals - &next.principals;
        if next.recipient.is_some() && next.recipient != self.recipient {
            withdrawn.extend(self.recipient);
        }
        withdrawn
    }
}

/// What the control log knows about the secrets of one Region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets {
    /// Those that it has reported last.
    pub in_use: SecretsInUse,
    /// Those of them that another Region has withdrawn, until an operator accepts that.
    pub missed: BTreeSet<SecretId>,
    /// When the Region itself has last withdrawn one.
    pub withdrawn_at: Option<Timestamp>,
}

impl ControlState {
    /// Returns the entries that change when a Region reports its secrets.
    pub(super) fn after_secrets(
        &self,
        reporter: &RegionEntry,
        report: &SecretsInUse,
        at: Timestamp,
    ) -> Vec<RegionEntry> {
        let withdrawn = reporter.recovery.secrets.in_use.withdrawn_by(report);
        let mut changed = Vec::new();

        for old in self.regions.values() {
            let mut entry = RegionEntry::clone(old);
            let Secrets { in_use, missed, withdrawn_at } = &mut entry.recovery.secrets;
            if old.region == reporter.region {
                in_use.clone_from(report);
                if !withdrawn.is_empty() {
                    *withdrawn_at = Some(at);
                }
            }
            missed.extend(&withdrawn);
            missed.retain(|secret| in_use.file_with(*secret).is_some());

            if entry != **old {
                changed.push(entry);
            }
        }
        changed
    }

    /// Returns the files of a Region with a secret that another Region has withdrawn. `in_use` may be newer than its report.
    #[must_use]
    pub fn outdated_files(&self, region: &RegionName, in_use: &SecretsInUse) -> BTreeSet<FileKind> {
        let missed = self.region(region).into_iter().flat_map(|entry| &entry.recovery.secrets.missed);
        missed.filter_map(|secret| in_use.file_with(*secret)).collect()
    }

    /// Returns when a Region has last withdrawn a secret from its files.
    #[must_use]
    pub fn secret_withdrawn_at(&self, region: &RegionName) -> Option<Timestamp> {
        self.region(region)?.recovery.secrets.withdrawn_at
    }
}
