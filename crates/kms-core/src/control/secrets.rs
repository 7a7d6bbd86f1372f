//! The secrets in each Region's files, so that a Region which has missed the change of one is noticed.
//!
//! [Fingerprints](super::Fingerprints) of whole files cannot show that, because a Region may have principals of its own.

use super::losses::next_acceptance;
use super::{ControlState, FileKind, RegionEntry};
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;
use std::fmt;

/// Most secrets of one principals file that are on record.
pub const SECRETS_MAX: usize = 4_096;
/// Most withdrawn secrets that stay on record for a Region that no longer uses them.
const UNUSED_MAX: usize = 256;

/// The beginning of a secret's hash. Its reader can test guesses, so only the control log and encrypted backups have it.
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
        let mut withdrawn: BTreeSet<_> = self.principals.difference(&next.principals).copied().collect();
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
    /// Those that any Region has withdrawn, unless an operator has let this one keep them.
    pub withdrawn: BTreeSet<SecretId>,
    /// When an operator has last let the Region use a withdrawn secret or a former file.
    pub accepted_at: Option<Timestamp>,
}

impl Secrets {
    /// Lets the Region keep the secrets that it uses.
    pub(super) fn accept(&mut self, at: Timestamp) {
        self.withdrawn.retain(|secret| self.in_use.file_with(*secret).is_none());
        self.note_acceptance(at);
    }

    /// Keeps earlier backups from bringing a finding about the Region's files back.
    pub(super) fn note_acceptance(&mut self, at: Timestamp) {
        self.accepted_at = Some(next_acceptance(self.accepted_at, at));
    }

    /// Returns whether a report brings a withdrawn secret back.
    fn is_undone_by(&self, report: &SecretsInUse) -> bool {
        self.unused().any(|secret| report.file_with(secret).is_some())
    }

    /// Adds withdrawn secrets. Beyond the limit, earlier ones make room for them.
    pub(super) fn withdraw(&mut self, secrets: &BTreeSet<SecretId>) {
        self.withdrawn.extend(secrets);

        let mut unused: Vec<SecretId> = self.unused().collect();
        unused.sort_by_key(|secret| !secrets.contains(secret));
        for secret in unused.iter().skip(UNUSED_MAX) {
            self.withdrawn.remove(secret);
        }
    }

    fn unused(&self) -> impl Iterator<Item = SecretId> {
        self.withdrawn.iter().copied().filter(|secret| self.in_use.file_with(*secret).is_none())
    }
}

/// Finds what `other` had withdrawn before secrets were on record: it has replaced a file that `entry` still uses.
fn compare_files(entry: &mut RegionEntry, other: &RegionEntry) {
    let (own, later) = (&entry.recovery.secrets.in_use, &other.recovery.secrets.in_use);
    if *later == SecretsInUse::default() {
        return;
    }

    let is_replaced = |kind| {
        let present = entry.recovery.fingerprints.present(kind);
        present.is_some_and(|file| other.recovery.fingerprints.has_gone_back_to(kind, file))
    };
    let mut withdrawn = own.withdrawn_by(later);
    withdrawn.retain(|secret| own.file_with(*secret).is_some_and(is_replaced));
    entry.recovery.secrets.withdraw(&withdrawn);
}

impl ControlState {
    /// Returns the entries that change when a Region reports its secrets.
    pub(super) fn after_secrets(&self, reporter: &RegionEntry, report: &SecretsInUse) -> Vec<RegionEntry> {
        let before = &reporter.recovery.secrets;
        // An old file lacks the later secrets, and that is no reason for other Regions to give them up.
        let withdrawn = if before.is_undone_by(report) { BTreeSet::new() } else { before.in_use.withdrawn_by(report) };
        let is_first_report = before.in_use == SecretsInUse::default();

        let mut own = reporter.clone();
        own.recovery.secrets.in_use.clone_from(report);
        own.recovery.secrets.withdraw(&withdrawn);

        let mut changed = Vec::new();
        for old in self.regions.values().filter(|old| old.region != reporter.region && old.left_at.is_none()) {
            let mut other = RegionEntry::clone(old);
            other.recovery.secrets.withdraw(&withdrawn);
            if is_first_report {
                compare_files(&mut own, &other);
                compare_files(&mut other, &own);
            }
            if other != **old {
                changed.push(other);
            }
        }
        if own != *reporter {
            changed.push(own);
        }
        changed
    }

    /// Returns the files of a Region with a secret that was withdrawn. `in_use` may be newer than its report.
    #[must_use]
    pub fn outdated_files(&self, region: &RegionName, in_use: &SecretsInUse) -> BTreeSet<FileKind> {
        let withdrawn = self.region(region).into_iter().flat_map(|entry| &entry.recovery.secrets.withdrawn);
        withdrawn.filter_map(|secret| in_use.file_with(*secret)).collect()
    }
}
