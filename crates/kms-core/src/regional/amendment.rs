//! Differences between two regional states, and the three-way merge of a key resource.
//!
//! A store that is an older copy, or has recovered its multi-Region keys, has rows that are older than those in the
//! backup folder. Callers may have changed these rows again since. A merge keeps the later change of each property.

use super::{AliasRecord, GrantRecord, KeyRecord, LocalMaterial, RegionalState};
use kms_types::{DayLength, KeyId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// One row in two states. `None` means that the state does not have the row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange<T> {
    /// The row before the change.
    pub from: Option<Arc<T>>,
    /// The row after the change.
    pub to: Option<Arc<T>>,
}

/// A row that differs between two states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Amendment {
    /// A key resource.
    Key(RowChange<KeyRecord>),
    /// An alias.
    Alias(RowChange<AliasRecord>),
    /// A grant.
    Grant(RowChange<GrantRecord>),
}

impl Amendment {
    /// Returns the keys that the row belongs to, before and after the change.
    #[must_use]
    pub fn keys(&self) -> BTreeSet<KeyId> {
        match self {
            Self::Key(RowChange { from, to }) => from.iter().chain(to).map(|record| record.key_id).collect(),
            Self::Alias(RowChange { from, to }) => from.iter().chain(to).map(|alias| alias.target).collect(),
            Self::Grant(RowChange { from, to }) => from.iter().chain(to).map(|grant| grant.key_id).collect(),
        }
    }
}

/// See [`super::RegionalBody::Amend`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Amend {
    /// The change of one row.
    pub amendment: Amendment,
    /// When a waiting period that has ended starts again. A restore must not destroy the key that it returns.
    pub now: Timestamp,
    /// Length of a day of that waiting period.
    pub day_length: DayLength,
}

impl RegionalState {
    /// Returns the keys, aliases and grants that differ in another state, in this order.
    #[must_use]
    pub fn amendments_to(&self, other: &Self) -> Vec<Amendment> {
        let keys = differences(self, other, |state| state.keys_after(None), |state, row| state.key(&row.key_id));
        let aliases = differences(self, other, Self::aliases, |state, row| state.alias(&row.account, &row.name));
        let grants = differences(
            self,
            other,
            |state| state.keys_after(None).flat_map(move |key| state.grants_of(&key.key_id, None)),
            |state, row| state.grant(&row.key_id, &row.grant_id),
        );
        let keys = keys.into_iter().map(Amendment::Key);
        keys.chain(aliases.into_iter().map(Amendment::Alias)).chain(grants.into_iter().map(Amendment::Grant)).collect()
    }
}

fn differences<'a, T: PartialEq + 'a, I: Iterator<Item = &'a Arc<T>>>(
    from: &'a RegionalState,
    to: &'a RegionalState,
    rows: impl Fn(&'a RegionalState) -> I,
    find: impl Fn(&'a RegionalState, &T) -> Option<&'a Arc<T>>,
) -> Vec<RowChange<T>> {
    let changed = rows(from).map(|row| (Some(row), find(to, row))).filter(|(from, to)| from != to);
    let added = rows(to).filter(|row| find(from, row).is_none()).map(|row| (None, Some(row)));
    changed.chain(added).map(|(from, to)| RowChange { from: from.cloned(), to: to.cloned() }).collect()
}

impl KeyRecord {
    /// Merges two descendants of `base`. Each property comes from `later` if that has changed it, otherwise from this
    /// record. The result has the material versions of both, except pending imported material that one has deleted.
    #[must_use]
    pub fn merged(&self, base: &Self, later: &Self) -> Self {
        let policy = |record: &Self| (Arc::clone(&record.policy), record.policy_names);
        let (policy, policy_names) = pick(policy(self), policy(base), policy(later));
        let mut merged = Self {
            description: pick(&self.description, &base.description, &later.description).clone(),
            policy,
            policy_names,
            tags: self.merged_tags(base, later),
            lifecycle: pick(self.lifecycle, base.lifecycle, later.lifecycle),
            materials: self.merged_materials(base, later),
            rotation: pick(self.rotation, base.rotation, later.rotation),
            on_demand_rotations: self.on_demand_rotations.max(later.on_demand_rotations),
            ..later.clone()
        };
        merged.settle();
        merged
    }

    fn merged_tags(&self, base: &Self, later: &Self) -> BTreeMap<String, String> {
        let names: BTreeSet<&String> = self.tags.keys().chain(later.tags.keys()).collect();
        let value = |name: &String| pick(self.tags.get(name), base.tags.get(name), later.tags.get(name)).cloned();
        names.into_iter().filter_map(|name| Some((name.clone(), value(name)?))).collect()
    }

    fn merged_materials(&self, base: &Self, later: &Self) -> Vec<LocalMaterial> {
        let only_later = later.materials.iter().filter(|version| self.material(&version.material_id).is_none());
        let merged = self.materials.iter().chain(only_later).filter_map(|version| {
            let id = &version.material_id;
            let Some(common) = base.material(id) else {
                // Both have added the version. An import in `later` is newer than a deletion of the material here.
                let mut merged = version.clone();
                let imported = later.material(id).and_then(|it| it.import.as_ref()).filter(|it| it.present);
                if let (Some(import), Some(later)) = (&mut merged.import, imported) {
                    (import.present, import.expires_at) = (true, later.expires_at);
                }
                return Some(merged);
            };
            let picked = pick(self.material(id), Some(common), later.material(id));
            let mut merged = picked.or(Some(version).filter(|version| !version.is_pending()))?.clone();
            // A store that lacks imported material also follows its rotation. That is no deletion of the material.
            let held = |record: &Self| record.material(id)?.import.as_ref().map(|it| (it.present, it.expires_at));
            if let (Some(import), Some(own), Some(base), Some(later)) =
                (&mut merged.import, held(self), held(base), held(later))
            {
                (import.present, import.expires_at) = pick(own, base, later);
            }
            Some(merged)
        });
        merged.collect()
    }

    /// Restores the invariants of a single-Region key that two lines of changes can break together.
    pub(crate) fn settle(&mut self) {
        if self.is_multi_region() {
            return;
        }
        // Pending material has encrypted nothing, so only the latest is kept.
        let pending = self.materials.iter().rfind(|version| version.is_pending()).cloned();
        self.materials.retain(|version| !version.is_pending());
        self.materials.extend(pending);
        if self.lifecycle == super::Lifecycle::Disabled && self.lacks_import() {
            self.lifecycle = super::Lifecycle::Enabled;
        }
    }
}

fn pick<T: PartialEq>(earlier: T, base: T, later: T) -> T {
    if later == base { earlier } else { later }
}
