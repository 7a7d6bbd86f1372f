//! The cells of one key resource, and the rows that follow from them.

use super::successor::may_give_access;
use super::{Replica, keep_greater};
use crate::RotationSchedule;
use crate::disable::DisableOrder;
use crate::regional::{
    Expiry, ImportedMaterial, KeyRecord, KeyStamps, Lifecycle, Lineage, LocalMaterial, Mark, Property, Removal, Stamp,
};
use kms_types::{AccountId, KeyId, KeyMaterialId, KeySpec, KeyUsage, NameEpoch, Origin, RotationType, Timestamp};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// A value with its stamp. The later stamp wins. With equal stamps the greater value does, which keeps the merge
/// commutative.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cell<T> {
    pub(crate) stamp: Stamp,
    pub(crate) value: T,
}

/// A key resource in a form that merges without loss. Every field merges on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyCells {
    resource: Resource,
    base: Stamp,
    lineage: Option<Lineage>,
    pub(crate) listed: Stamp,
    pub(crate) state: Cell<Lifecycle>,
    /// Part of the cell `state`.
    pub(crate) disable_order: DisableOrder,
    pub(crate) policy: Cell<(Arc<str>, NameEpoch)>,
    description: Cell<String>,
    rotation: Cell<Option<RotationSchedule>>,
    tags: BTreeMap<String, Cell<Option<String>>>,
    marks: BTreeMap<Mark, Stamp>,
    versions: BTreeMap<KeyMaterialId, Version>,
    /// See [`Property::AnyImport`].
    pub(crate) any_import: Option<Stamp>,
    pub(crate) imports: BTreeMap<KeyMaterialId, Cell<Import>>,
    on_demand_rotations: u32,
}

/// What no request changes. Of two replicas in one Region, the later one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Resource {
    created_at: Timestamp,
    key_id: KeyId,
    account: AccountId,
    kind: (KeySpec, KeyUsage, Origin),
}

/// A material version. It never leaves the set; it only ceases to be pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    is_settled: bool,
    /// Orders the versions. The last settled one is current.
    order: Stamp,
    created_at: Timestamp,
    rotation: Option<(RotationType, Timestamp)>,
}

/// Whether a version is imported.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Import {
    pub(crate) is_present: bool,
    expiry: Option<Expiry>,
    description: String,
}

impl KeyCells {
    pub(crate) fn of(record: &KeyRecord, stamps: &KeyStamps) -> Self {
        fn cell<T>(stamp: Stamp, value: T) -> Cell<T> {
            Cell { stamp, value }
        }
        let KeyRecord { created_at, key_id, account, spec, usage, origin, .. } = *record;
        let state = match record.lifecycle {
            // No caller has chosen this state, and the replica may be about to start disabled.
            Lifecycle::Creating => cell(Stamp::UNKNOWN, Lifecycle::Creating),
            Lifecycle::Enabled if stamps.waits_disabled => cell(stamps.of(&Property::State), Lifecycle::Disabled),
            other => cell(stamps.of(&Property::State), other),
        };
        let scheduled = stamps.own.get(&Property::Rotation).copied().unwrap_or(stamps.of_no_schedule(&key_id));
        let mut cells = Self {
            resource: Resource { created_at, key_id, account, kind: (spec, usage, origin) },
            base: stamps.base,
            lineage: stamps.lineage,
            listed: stamps.listed,
            state,
            disable_order: stamps.disable_order,
            policy: cell(stamps.of(&Property::Policy), (Arc::clone(&record.policy), record.policy_names)),
            description: cell(stamps.of(&Property::Description), record.description.clone()),
            rotation: cell(scheduled, record.rotation),
            tags: BTreeMap::new(),
            marks: BTreeMap::new(),
            versions: BTreeMap::new(),
            any_import: None,
            imports: BTreeMap::new(),
            on_demand_rotations: record.on_demand_rotations,
        };
        for (property, stamp) in &stamps.own {
            match property {
                Property::Tag(name) => drop(cells.tags.insert(name.clone(), cell(*stamp, None))),
                Property::Mark(mark) => drop(cells.marks.insert(*mark, *stamp)),
                Property::AnyImport => cells.any_import = Some(*stamp),
                Property::Import(id) => drop(cells.imports.insert(*id, cell(*stamp, Import::default()))),
                Property::State | Property::Policy | Property::Description | Property::Rotation => {}
            }
        }
        for (name, value) in &record.tags {
            cells.tags.entry(name.clone()).or_insert(cell(stamps.base, None)).value = Some(value.clone());
        }
        let mut order = Stamp::UNKNOWN;
        for version in &record.materials {
            let LocalMaterial { material_id, created_at, rotation, .. } = *version;
            let (is_settled, at) = (!version.is_pending(), Stamp::at(rotation.map_or(created_at, |(_, at)| at)));
            // The list decides, also if the clock has gone back between two rotations.
            order = if is_settled { at.max(order.next_step()) } else { at };
            cells.versions.insert(material_id, Version { is_settled, order, created_at, rotation });
            if let Some(ImportedMaterial { present, expiry, description, .. }) = version.import.as_deref() {
                let known = cells
                    .imports
                    .entry(material_id)
                    .or_insert(cell(stamps.of_import(&key_id, *present), Import::default()));
                known.value = Import { is_present: *present, expiry: *expiry, description: description.clone() };
            }
        }
        cells
    }

    pub(crate) const fn key_id(&self) -> KeyId {
        self.resource.key_id
    }

    pub(crate) fn replica(&self) -> Replica {
        Replica::new(self.resource.created_at, self.base, self.lineage)
    }

    /// Makes every later merge keep the lineage.
    pub(super) fn record_lineage(&mut self) {
        self.lineage = Some(self.replica().lineage);
    }

    /// Takes the stamps from the properties that [may give access](may_give_access) and were set in a period.
    pub(crate) fn drop_access_in(&mut self, period: &Range<Stamp>) {
        let (state, replica, base) = (self.state.value, self.replica(), self.base);
        [self.base, self.listed] = [base, self.listed].map(|it| replica.backdated(it, period));
        for (property, stamp) in [
            (Property::State, &mut self.state.stamp),
            (Property::Policy, &mut self.policy.stamp),
            (Property::Description, &mut self.description.stamp),
        ] {
            if *stamp == base || period.contains(stamp) && may_give_access(&property, state) {
                *stamp = self.base;
            }
        }
        self.tags.retain(|_, cell| !period.contains(&cell.stamp));
        self.marks.retain(|_, stamp| !period.contains(stamp));
    }

    pub(crate) fn merge(&mut self, mut other: Self) {
        fn keep<T: Ord>(own: &mut T, other: T) {
            if other > *own {
                *own = other;
            }
        }
        if self.lineage.or(other.lineage).is_some() {
            self.lineage = self.replica().merged_lineage(other.replica());
        }
        keep(&mut self.resource, other.resource);
        keep(&mut self.base, other.base);
        keep(&mut self.listed, other.listed);
        // No key set would bring back an order that the later key state lacks.
        if !self.key_id().is_multi_region() {
            let latest = self.disable_order.max(other.disable_order);
            self.apply_disable_order(latest);
            other.apply_disable_order(latest);
        }
        if (&other.state, other.disable_order) > (&self.state, self.disable_order) {
            self.state = other.state;
            self.disable_order = other.disable_order;
        }
        keep(&mut self.policy, other.policy);
        keep(&mut self.description, other.description);
        keep(&mut self.rotation, other.rotation);
        keep(&mut self.on_demand_rotations, other.on_demand_rotations);
        keep(&mut self.any_import, other.any_import);
        other.marks.into_iter().for_each(|(mark, stamp)| keep_greater(&mut self.marks, mark, stamp));
        other.tags.into_iter().for_each(|(name, cell)| keep_greater(&mut self.tags, name, cell));
        other.versions.into_iter().for_each(|(id, version)| keep_greater(&mut self.versions, id, version));
        other.imports.into_iter().for_each(|(id, cell)| keep_greater(&mut self.imports, id, cell));
    }

    fn apply_disable_order(&mut self, order: DisableOrder) {
        if self.disable_order < order && self.state.value == Lifecycle::Enabled {
            self.state.value = Lifecycle::Disabled;
        }
        self.disable_order = order;
    }

    /// Returns the names of the tombstones that may cover a tag or an import of these cells.
    pub(crate) fn removals(&self) -> impl Iterator<Item = Removal> {
        let tags = self.tags.keys().map(|name| Removal::Tag(self.key_id(), name.clone()));
        tags.chain(self.imports.keys().map(|id| Removal::Import(self.key_id(), *id)))
    }

    /// Returns these cells merged with the tombstones of their tags and imports.
    pub(crate) fn with_tombstones(&self, tombstone: impl Fn(&Removal) -> Option<Stamp>) -> Self {
        let mut cells = self.clone();
        for (stamp, removal) in self.removals().filter_map(|removal| Some((tombstone(&removal)?, removal))) {
            match removal {
                Removal::Tag(_, name) => keep_greater(&mut cells.tags, name, Cell { stamp, value: None }),
                Removal::Import(_, id) => {
                    keep_greater(&mut cells.imports, id, Cell { stamp, value: Import::default() })
                }
                Removal::Tombstones
                | Removal::Grant(..)
                | Removal::Alias(..)
                | Removal::Key(_)
                | Removal::Departure(_) => {}
            }
        }
        cells
    }

    /// Drops the tags and pending versions of which other cells know nothing, because those may have lost the tombstones.
    pub(crate) fn keep_removable_of(&mut self, other: &Self) {
        self.tags.retain(|name, _| other.tags.contains_key(name));
        self.marks.retain(|mark, _| other.marks.contains_key(mark));
        self.versions.retain(|id, version| version.is_settled || other.versions.contains_key(id));
    }

    /// Takes the key state, policy, description, schedule and tags of other cells, so that a merge with those keeps them.
    /// An operator's order to disable the key still applies.
    pub(crate) fn take_properties(&mut self, other: &Self) {
        let latest_order = self.disable_order.max(other.disable_order);
        let Self { resource, listed, versions, any_import, imports, on_demand_rotations, .. } = self.clone();
        *self = Self { resource, listed, versions, any_import, imports, on_demand_rotations, ..other.clone() };

        if !self.key_id().is_multi_region() {
            self.apply_disable_order(latest_order);
        }
    }

    /// Takes one value of other cells, with the step after its present stamp. The replaced value then loses every merge.
    pub(crate) fn yield_to(&mut self, other: &Self, property: &Property) {
        fn take<T>(cell: &mut Cell<T>, value: T) {
            *cell = Cell { stamp: cell.stamp.next_step(), value };
        }
        match property {
            Property::State => {
                take(&mut self.state, other.state.value);
                self.disable_order = other.disable_order;
            }
            Property::Policy => take(&mut self.policy, other.policy.value.clone()),
            Property::Description => take(&mut self.description, other.description.value.clone()),
            Property::Tag(name) => {
                let cell = self.tags.entry(name.clone()).or_insert(Cell { stamp: self.base, value: None });
                take(cell, other.tags.get(name).and_then(|it| it.value.clone()));
            }
            Property::Import(id) => {
                if let Some((cell, other)) = self.imports.get_mut(id).zip(other.imports.get(id)) {
                    take(cell, other.value.clone());
                }
            }
            Property::Rotation => take(&mut self.rotation, other.rotation.value),
            // These have no value.
            Property::Mark(_) | Property::AnyImport => {}
        }
    }

    /// Returns whether other cells can be of the same key.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        (self.resource.account, self.resource.kind) == (other.resource.account, other.resource.kind)
    }

    /// Drops the versions that other cells lack, so that a merge with those adds none.
    pub(crate) fn keep_versions_of(&mut self, other: &Self) {
        self.imports.retain(|id, _| other.versions.contains_key(id) || !self.versions.contains_key(id));
        self.versions.retain(|id, _| other.versions.contains_key(id));
    }

    /// Returns the key resource as callers see it, and its stamps. `stored` is the resource that the result replaces.
    pub(crate) fn rows(&self, stored: Option<&KeyRecord>) -> (KeyRecord, KeyStamps) {
        let Resource { created_at, key_id, account, kind: (spec, usage, origin) } = self.resource;
        let tags = self.tags.iter().filter(|(_, cell)| cell.stamp >= self.base);
        let mut record = KeyRecord {
            key_id,
            account,
            spec,
            usage,
            origin,
            created_at: stored.map_or(created_at, |stored| stored.created_at),
            description: self.description.value.clone(),
            policy: Arc::clone(&self.policy.value.0),
            policy_names: self.policy.value.1,
            tags: tags.clone().filter_map(|(name, cell)| Some((name.clone(), cell.value.clone()?))).collect(),
            lifecycle: self.state.value,
            materials: match stored.filter(|stored| stored.is_multi_region()) {
                // The key set determines these versions.
                Some(stored) => stored.materials.iter().map(|version| self.with_import(version.clone())).collect(),
                None => self.materials(),
            },
            rotation: self.rotation.value,
            on_demand_rotations: self.on_demand_rotations,
        };
        let lineage = self.lineage.and_then(|_| self.replica().continued_at(record.created_at));
        let mut stamps = KeyStamps {
            listed: self.listed,
            lineage,
            disable_order: self.disable_order,
            ..KeyStamps::since(self.base)
        };
        // Only the recovery from a lost disk shows a key as disabled underneath while it waits for an import.
        let may_wait = stored.is_some_and(|it| it.lifecycle == Lifecycle::Disabled && it.lacks_import());
        if record.lifecycle == Lifecycle::Disabled && record.lacks_import() && !may_wait {
            (record.lifecycle, stamps.waits_disabled) = (Lifecycle::Enabled, true);
        }
        let single = [
            (Property::State, self.state.stamp),
            (Property::Policy, self.policy.stamp),
            (Property::Description, self.description.stamp),
        ];
        let tags = tags.map(|(name, cell)| (Property::Tag(name.clone()), cell.stamp));
        stamps.own.extend(single.into_iter().chain(tags).filter(|(_, stamp)| *stamp != self.base));
        let marks = self.marks.iter().filter(|(_, stamp)| **stamp > self.base);
        stamps.own.extend(marks.map(|(mark, stamp)| (Property::Mark(*mark), *stamp)));
        if let Some(stamp) = self.any_import
            && stamp != stamps.of_import(&key_id, false)
        {
            stamps.own.insert(Property::AnyImport, stamp);
        }
        if self.rotation.stamp != stamps.of_no_schedule(&key_id) {
            stamps.own.insert(Property::Rotation, self.rotation.stamp);
        }
        for (id, cell) in &self.imports {
            // An import without a version in the resource was not taken over, so its stamp would be a false tombstone.
            let is_taken = record.has_material(id) == cell.value.is_present;
            if is_taken && cell.stamp != stamps.of_import(&key_id, cell.value.is_present) {
                stamps.own.insert(Property::Import(*id), cell.stamp);
            }
        }
        (record, stamps)
    }

    fn materials(&self) -> Vec<LocalMaterial> {
        let mut versions: Vec<_> = self.versions.iter().collect();
        versions.sort_by_key(|(id, version)| (!version.is_settled, version.order, **id));
        let one = |(id, version): (&KeyMaterialId, &Version)| {
            let import = ImportedMaterial { pending: !version.is_settled, ..ImportedMaterial::default() };
            let import = (self.resource.kind.2 == Origin::External).then(|| Box::new(import));
            let Version { created_at, rotation, .. } = *version;
            self.with_import(LocalMaterial { material_id: *id, created_at, rotation, import })
        };
        let mut materials: Vec<_> = versions.into_iter().map(one).collect();
        if !self.key_id().is_multi_region() {
            // The withdrawal of a pending import removes its version.
            materials.retain(|version| !version.is_pending() || version.is_present());
        }
        materials
    }

    fn with_import(&self, mut version: LocalMaterial) -> LocalMaterial {
        if let Some((import, cell)) = version.import.as_mut().zip(self.imports.get(&version.material_id)) {
            import.present = cell.value.is_present;
            import.expiry = cell.value.expiry;
            // A bare tombstone has no description.
            if import.present || !cell.value.description.is_empty() {
                import.description.clone_from(&cell.value.description);
            }
        }
        version
    }
}
