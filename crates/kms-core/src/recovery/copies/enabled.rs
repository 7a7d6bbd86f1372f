//! Which usable copies serve requests. A disabled replica keeps the material safe, but no application can fail over to it.

use super::{Availability, Copies, Report, activated};
use crate::control::KeySet;
use kms_types::{KeyId, RegionName};
use std::collections::BTreeMap;

/// The enabled copies of the keys that [`super::Redundancy`] counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnabledCopies {
    /// The lowest number of usable and enabled copies of any version of any key. `None` if no key counts.
    pub least: Option<usize>,
    /// Keys that are disabled in some of their Regions.
    pub partly_disabled: Vec<KeyId>,
    /// For each Region, how many of these are enabled only there.
    pub only_in: BTreeMap<RegionName, u64>,
    /// The number of keys that are disabled in all their Regions. They do not count for `least`.
    pub disabled: u64,
}

impl Copies<'_> {
    /// Returns whether a key is disabled in a Region. The control log answers for a silent Region.
    #[must_use]
    pub fn is_disabled(&self, set: &KeySet, region: &RegionName) -> bool {
        let stored = self.inventories.get(region).and_then(|inventory| inventory.get(&set.key_id));
        stored.map_or_else(|| set.is_disabled_in(region), |stored| stored.is_disabled)
    }

    /// Counts the enabled copies of all multi-Region keys.
    #[must_use]
    pub fn enabled(&self) -> EnabledCopies {
        let mut found = EnabledCopies::default();
        for set in self.counted_keys() {
            let staying = set.holders.keys().filter(|region| self.report(set, None, region) != Report::AwaitsDeletion);
            let (disabled, enabled): (Vec<_>, Vec<_>) = staying.partition(|region| self.is_disabled(set, region));
            if enabled.is_empty() {
                found.disabled = found.disabled.saturating_add(1);
                continue;
            }

            if !disabled.is_empty() {
                found.partly_disabled.push(set.key_id);
                if let [only] = enabled[..] {
                    let keys = found.only_in.entry(only.clone()).or_default();
                    *keys = keys.saturating_add(1);
                }
            }

            let count = |material_id| {
                enabled.iter().filter(|region| self.of(set, material_id, region) == Availability::Usable).count()
            };
            found.least = activated(set).map(count).chain(found.least).min();
        }
        found
    }
}
