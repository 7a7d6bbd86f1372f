//! Single-Region keys that were destroyed, so that a backup does not bring them back unnoticed.

use super::{ControlBody, ControlState, RecoveryBody};
use crate::regional::{RegionalState, Removal};
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// Most destroyed keys on record. The oldest are dropped first.
pub const DESTROYED_MAX: usize = 100_000;
/// Most keys in one report.
pub const DESTROYED_REPORT_MAX: usize = 1_000;

/// A single-Region key that was destroyed after its waiting period.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DestroyedKey {
    /// The time of its tombstone, or of its report below format level 8. A later key state makes it void.
    pub at: Timestamp,
    /// The key.
    pub key_id: KeyId,
    /// The Region that held it.
    pub region: RegionName,
}

/// Reports single-Region keys that the proposing Region has destroyed, if one has no tombstone: 0.1 and 0.2 wrote none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportDestroyed(pub BTreeSet<KeyId>);

impl ControlState {
    /// Returns the destroyed single-Region keys on record, oldest first.
    pub fn destroyed_keys(&self) -> impl ExactSizeIterator<Item = &DestroyedKey> + DoubleEndedIterator {
        self.destroyed.iter()
    }

    /// Returns the keys that a Region has destroyed, each with the latest time on record.
    #[must_use]
    pub fn destroyed_in(&self, region: &RegionName) -> BTreeMap<KeyId, Timestamp> {
        self.destroyed.iter().filter(|key| key.region == *region).map(|key| (key.key_id, key.at)).collect()
    }

    /// Returns whether this destruction is on record.
    #[must_use]
    pub fn has_destruction(&self, region: &RegionName, key_id: KeyId, at: Timestamp) -> bool {
        self.destroyed.contains(&DestroyedKey { at, key_id, region: region.clone() })
    }

    /// Returns the command that reports destroyed keys of a Region, and those keys. `None` if there is none to report.
    #[must_use]
    pub fn report_of_destroyed(&self, regional: &RegionalState) -> Option<(ControlBody, BTreeSet<KeyId>)> {
        let keys: BTreeSet<KeyId> = regional.unreported().take(DESTROYED_REPORT_MAX).copied().collect();
        let timed = keys.iter().map(|key_id| Some((*key_id, regional.removal(&Removal::Key(*key_id))?.time())));
        let body = match timed.collect::<Option<_>>() {
            Some(timed) => ControlBody::Recovery(RecoveryBody::ReportDestructions(timed)),
            None => ControlBody::ReportDestroyed(ReportDestroyed(keys.clone())),
        };
        (!keys.is_empty()).then_some((body, keys))
    }
}
