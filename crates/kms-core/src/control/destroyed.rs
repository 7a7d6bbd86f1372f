//! Single-Region keys that were destroyed, so that a backup does not bring them back unnoticed.

use super::{ControlBody, ControlState, FormatLevel, RecoveryBody};
use crate::regional::RegionalState;
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::BTreeSet;

/// Most destroyed keys on record. The oldest are dropped first.
pub const DESTROYED_MAX: usize = 100_000;
/// Most keys in one report.
pub const DESTROYED_REPORT_MAX: usize = 1_000;

/// A single-Region key that was destroyed after its waiting period.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DestroyedKey {
    /// When its Region reported it.
    pub at: Timestamp,
    /// The key.
    pub key_id: KeyId,
    /// The Region that held it.
    pub region: RegionName,
}

/// Reports single-Region keys that the proposing Region has destroyed. Needs [`super::FormatLevel::MEMBERS`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportDestroyed(pub BTreeSet<KeyId>);

impl ControlState {
    /// Returns the destroyed single-Region keys on record, oldest first.
    pub fn destroyed_keys(&self) -> impl ExactSizeIterator<Item = &DestroyedKey> + DoubleEndedIterator {
        self.destroyed.iter()
    }

    /// Returns the keys that must not return from a backup of this time, unless an operator names them.
    ///
    /// A later backup has such a key if it is from an older copy, or if the key was brought back. Earlier versions do not
    /// withdraw the destruction then, so until the upgrade is finished only the time can decide.
    pub fn destroyed_for(&self, taken_at: Timestamp) -> impl Iterator<Item = KeyId> {
        let is_exact = self.format_level() >= FormatLevel::COPIES;
        self.destroyed.iter().filter(move |key| is_exact || key.at >= taken_at).map(|key| key.key_id)
    }

    /// Returns the commands that withdraw the destructions of keys which a restore has brought back to a Region. The
    /// Region must have compared its store with the control log.
    #[must_use]
    pub fn withdrawn_destructions(&self, region: &RegionName, regional: &RegionalState) -> Vec<ControlBody> {
        let is_back = |key_id| regional.restoration(key_id).is_some() && regional.key(key_id).is_some();
        let records = self.destroyed.iter().filter(|_| self.format_level() >= FormatLevel::COPIES);
        let outdated = records.filter(|key| key.region == *region && is_back(&key.key_id));
        let command =
            |key: &DestroyedKey| RecoveryBody::WithdrawDestruction { key_id: key.key_id, reported_at: key.at };
        outdated.map(command).map(ControlBody::Recovery).collect()
    }
}
