//! What a Region needs to notice that withdrawn access may work again.
//!
//! The control log keeps it through a lost disk. The Region's backups have a copy, because the log can go back or be lost too.

use super::fingerprints::{FINGERPRINT_BYTES_MAX, HISTORY_MAX};
use super::{ControlState, Fingerprints, RegionEntry, RegionRole, SecretId};
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// Most lost items that are kept by name.
const NAMES_MAX: usize = 1_000;
const FURTHER: &str = "further changes beyond the first 1,000";
/// Longest name of an item, in bytes. That of a managed policy has up to 156.
const NAME_BYTES_MAX: usize = 256;

/// The shared items whose later changes the control log has lost. No restore repeats those changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostItems {
    /// Such as `user 111122223333/orders`.
    pub names: BTreeSet<String>,
    /// When an operator has last emptied the list.
    pub accepted_at: Option<Timestamp>,
}

impl LostItems {
    /// Adds items. One entry represents all that exceed the limit.
    pub fn add(&mut self, names: impl IntoIterator<Item = String>) {
        for name in names {
            let named = self.names.len().saturating_sub(self.names.contains(FURTHER).into());
            let fits = named < NAMES_MAX || self.names.contains(&name);
            self.names.insert(if fits { name } else { FURTHER.to_owned() });
        }
    }
}

/// The facts behind a Region's findings `lost-changes`, `former-file` and `outdated-file`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LossRecord {
    /// The lost items that no operator has accepted.
    pub lost_items: LostItems,
    /// The histories of the principals file and the recipient, if the Region has replaced them.
    pub files: Fingerprints,
    /// See [`super::Secrets::withdrawn`].
    pub withdrawn_secrets: BTreeSet<SecretId>,
    /// See [`super::Secrets::accepted_at`].
    pub files_accepted_at: Option<Timestamp>,
}

impl LossRecord {
    /// Returns whether the record says nothing about files and secrets.
    pub(super) fn has_only_items(&self) -> bool {
        *self == Self { lost_items: self.lost_items.clone(), ..Self::default() }
    }

    /// Returns whether a Region can have written the record. Nothing authenticates that of another cluster, and `status` prints it.
    pub(super) fn is_valid(&self) -> bool {
        let is_text = |text: &str, bytes_max: usize| text.len() <= bytes_max && !text.contains(char::is_control);
        let is_history = |history: &Vec<String>| {
            history.len() <= HISTORY_MAX && history.iter().all(|file| is_text(file, FINGERPRINT_BYTES_MAX))
        };

        self.lost_items.names.iter().all(|name| is_text(name, NAME_BYTES_MAX))
            && self.files.0.values().all(is_history)
            && self.files.0.keys().all(|kind| kind.grants_access())
    }
}

/// Returns the time of an acceptance. It is later than the one before, even if the clock has gone back.
pub(super) fn next_acceptance(last: Option<Timestamp>, now: Timestamp) -> Timestamp {
    last.map_or(now, |last| now.max(last.plus(Duration::from_millis(1))))
}

impl ControlState {
    /// Returns the lost items that a Region reports.
    #[must_use]
    pub fn lost_items(&self, region: &RegionName) -> LostItems {
        let accepted_at = self.region(region).and_then(|entry| entry.recovery.lost_items.accepted_at);
        let mut lost = LostItems { names: BTreeSet::new(), accepted_at };
        lost.add(self.reported_by(region).flat_map(|entry| entry.recovery.lost_items.names.iter().cloned()));
        lost
    }

    /// Returns the record for a Region's backups; `None` if it is empty.
    #[must_use]
    pub fn loss_record(&self, region: &RegionName) -> Option<LossRecord> {
        let recovery = &self.region(region)?.recovery;
        let mut files = recovery.fingerprints.clone();
        files.0.retain(|kind, history| kind.grants_access() && history.len() > 1);

        let record = LossRecord {
            lost_items: self.lost_items(region),
            files,
            withdrawn_secrets: recovery.secrets.withdrawn.clone(),
            files_accepted_at: recovery.secrets.accepted_at,
        };
        (record != LossRecord::default()).then_some(record)
    }

    /// Returns whether a Region's report of a record would change anything.
    #[must_use]
    pub fn lacks_losses(&self, region: &RegionName, record: &LossRecord) -> bool {
        self.region(region).is_some_and(|entry| !self.after_losses(entry, record).is_empty())
    }

    /// Returns the entries that change when a Region reports a record. A part of it counts only if it knows of the last
    /// acceptance, so an old backup does not overrule an operator.
    pub(super) fn after_losses(&self, reporter: &RegionEntry, record: &LossRecord) -> Vec<RegionEntry> {
        let mut own = reporter.clone();
        let recovery = &mut own.recovery;
        if record.lost_items.accepted_at >= recovery.lost_items.accepted_at {
            recovery.lost_items.accepted_at = record.lost_items.accepted_at;
            recovery.lost_items.add(record.lost_items.names.iter().cloned());
        }

        let mut unknown_secrets = BTreeSet::new();
        if record.files_accepted_at >= recovery.secrets.accepted_at {
            recovery.secrets.accepted_at = record.files_accepted_at;
            recovery.fingerprints.catch_up(&record.files);
            unknown_secrets = record.withdrawn_secrets.difference(&recovery.secrets.withdrawn).copied().collect();
        }

        let others = self.regions().filter(|entry| entry.region != reporter.region && entry.left_at.is_none());
        let mut entries: Vec<RegionEntry> = others.map(|entry| RegionEntry::clone(entry)).chain([own]).collect();
        for entry in &mut entries {
            entry.recovery.secrets.withdraw(&unknown_secrets);
        }
        entries.retain(|entry| self.regions.get(&entry.region).is_some_and(|old| **old != *entry));
        entries
    }

    /// Returns the entries that change when an operator accepts what a Region reports as lost.
    pub(super) fn after_acceptance(&self, region: &RegionName, at: Timestamp) -> Vec<RegionEntry> {
        let mut entries: Vec<RegionEntry> = self.reported_by(region).cloned().collect();
        for entry in &mut entries {
            let lost = &mut entry.recovery.lost_items;
            lost.names.clear();
            lost.accepted_at = Some(next_acceptance(lost.accepted_at, at));
        }
        entries
    }

    /// Returns the entries whose lost items a Region reports. A witness or a removed Region has no backups and cannot accept a
    /// loss, so every Region with keys reports its items.
    fn reported_by(&self, region: &RegionName) -> impl Iterator<Item = &RegionEntry> {
        let holds_keys = |entry: &RegionEntry| entry.role == RegionRole::Full && entry.left_at.is_none();
        let is_reporter = self.region(region).is_some_and(|entry| entry.role == RegionRole::Full);
        let entries = self.regions.values().map(AsRef::as_ref);
        entries.filter(move |entry| is_reporter && (entry.region == *region || !holds_keys(entry)))
    }
}
