//! The restore of a lost cluster into a new one: which cluster it was, and which of its Regions are still to be restored.
//!
//! A name does not identify a cluster, because a restore test and a second installation have the same one. Its Regions'
//! signing keys do. Each backup names them, so two backups are of one cluster if they share a key.

use super::{ControlState, MEMBERS_MAX};
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// Most signing keys that a backup names.
pub const CLUSTER_KEYS_MAX: usize = 48;
/// Most keys and Regions that one Region has on record of its sources.
const RECORDED_MAX: usize = CLUSTER_KEYS_MAX * MEMBERS_MAX;

/// The beginning of the ID of a signing key. Operators name a cluster by any of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShortKeyId(pub u64);

impl ShortKeyId {
    /// Shortens the ID of a signing key.
    #[must_use]
    pub const fn of(id: &[u8; 32]) -> Self {
        let [a, b, c, d, e, f, g, h, ..] = *id;
        Self(u64::from_be_bytes([a, b, c, d, e, f, g, h]))
    }
}

impl fmt::Display for ShortKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for ShortKeyId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let number = u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16);
        number.map(Self).ok_or("must be 16 hexadecimal digits, as the restore lists them")
    }
}

/// Signing keys of one cluster's Regions, present and former ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterKeys(pub BTreeSet<ShortKeyId>);

impl ClusterKeys {
    /// Returns whether both have a key in common, and so belong to one cluster.
    #[must_use]
    pub fn is_same_cluster(&self, other: &Self) -> bool {
        !self.0.is_disjoint(&other.0)
    }

    /// Adds further keys of the cluster.
    pub fn add(&mut self, other: &Self) {
        self.0.extend(&other.0);
    }

    /// Returns the key by which messages name the cluster; `None` if no key is known.
    #[must_use]
    pub fn name(&self) -> Option<ShortKeyId> {
        self.0.first().copied()
    }
}

/// What one Region has restored of a lost cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterRestore {
    /// The lost cluster.
    pub source: ClusterKeys,
    /// The Regions that had keys there.
    pub regions: BTreeSet<RegionName>,
    /// Whether the Region's own restore is complete, or an operator has given it up.
    pub is_done: bool,
}

impl ClusterRestore {
    /// Returns the record after a report, or `None` if it would be too large. No report takes anything back.
    pub(super) fn after(&self, report: &Self) -> Option<Self> {
        let mut after = self.clone();
        after.source.add(&report.source);
        after.regions.extend(report.regions.iter().cloned());
        after.is_done |= report.is_done;
        (after.source.0.len().max(after.regions.len()) <= RECORDED_MAX).then_some(after)
    }
}

impl ControlState {
    /// Returns the keys of the lost cluster that any Region has begun to restore; none if this cluster was not restored.
    #[must_use]
    pub fn restored_from(&self) -> ClusterKeys {
        let sources = self.regions().map(|entry| &entry.recovery.cluster_restore.source);
        ClusterKeys(sources.flat_map(|source| source.0.iter().copied()).collect())
    }

    /// Returns when the first Region has registered its present keys.
    #[must_use]
    pub fn bootstrapped_at(&self) -> Timestamp {
        self.regions().map(|entry| entry.registered_at).min().unwrap_or_default()
    }

    /// Returns whether callers have created keys in this cluster, and it was not restored from another one.
    #[must_use]
    pub fn has_only_own_history(&self) -> bool {
        let has_changes = self.regions().any(|entry| !entry.recovery.positions.0.is_empty());
        let is_in_use = has_changes || self.key_sets().next().is_some();
        is_in_use && self.restored_from().0.is_empty()
    }

    /// Returns whether a restored backup names a Region that has not been restored itself.
    #[must_use]
    pub fn awaits_restore(&self, region: &RegionName) -> bool {
        let is_named = self.regions().any(|entry| entry.recovery.cluster_restore.regions.contains(region));
        is_named && !self.is_restored(region)
    }

    /// Returns whether a Region's restore of a lost cluster is complete, or was given up.
    #[must_use]
    pub fn is_restored(&self, region: &RegionName) -> bool {
        self.region(region).is_some_and(|entry| entry.recovery.cluster_restore.is_done)
    }

    /// Returns whether a Region's source is of another cluster than the one that this cluster was restored from.
    /// A source from below format level 10 has only its own key, so it is compared only if this Region has
    /// had a source before.
    #[must_use]
    pub fn is_second_cluster(&self, region: &RegionName, source: &ClusterKeys, names_all_keys: bool) -> bool {
        let first = self.restored_from();
        let has_own_source =
            self.region(region).is_some_and(|entry| !entry.recovery.cluster_restore.source.0.is_empty());
        let is_comparable = has_own_source || names_all_keys && !first.0.is_empty();
        is_comparable && !first.is_same_cluster(source)
    }
}
