//! Stamps and tombstones: when a request has set a property, or has removed something. [`crate::recovery::merge`] compares them.

use super::KeyRecord;
use crate::disable::DisableOrder;
use kms_types::{AccountId, AliasName, GrantId, KeyId, KeyMaterialId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a Region keeps a tombstone.
pub const TOMBSTONES_KEPT_FOR: Duration = Duration::from_secs(400 * 24 * 3_600);

/// Most tombstones of tags and of pending imports in the stamps of a key. Older ones become a [`Removal`].
const TOMBSTONES_PER_KEY: usize = 200;

/// A hybrid logical clock: the millisecond of a request, then 16 bits that count the steps which follow from it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp(pub u64);

impl Stamp {
    /// The stamp of a value whose age is unknown. Any other stamp wins against it.
    pub const UNKNOWN: Self = Self(0);
    /// A stamp after every request.
    pub(crate) const NEVER: Self = Self(u64::MAX);
    const STEPS: u64 = 1 << 16;

    /// Returns the stamp of a request at this time.
    #[must_use]
    pub const fn at(time: Timestamp) -> Self {
        Self(time.millis().saturating_mul(Self::STEPS))
    }

    /// Returns the stamp after every request at this time, and after all steps that follow from them.
    #[must_use]
    pub const fn end_of(time: Timestamp) -> Self {
        Self(Self::at(time).0 | (Self::STEPS - 1))
    }

    /// Returns the time of the request.
    #[must_use]
    pub const fn time(self) -> Timestamp {
        Timestamp::from_millis(self.0 / Self::STEPS)
    }

    /// Returns whether this is the stamp of a request itself, and not of a step that follows from one.
    #[must_use]
    pub const fn is_of_request(self) -> bool {
        self.0.is_multiple_of(Self::STEPS)
    }

    /// Returns the stamp of a request that replaces this one. It is later even if the clock has gone back.
    #[must_use]
    pub fn replaced_at(self, now: Timestamp) -> Self {
        Self::at(now.max(self.time().plus(Duration::from_millis(1))))
    }

    /// Returns the stamp of a step that follows from this request, such as an expiry. It loses against every later
    /// request, also one that this store has missed.
    #[must_use]
    pub const fn next_step(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// A part of a key resource that one request sets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// The key state with its deletion date.
    State,
    /// The key policy.
    Policy,
    /// The description.
    Description,
    /// The schedule of automatic rotation.
    Rotation,
    /// The tag with this name.
    Tag(String),
    /// A fact about the resource that no request names.
    Mark(Mark),
    /// The deletion of imported material in a store that knew no version of the key. No earlier import returns after it.
    AnyImport,
    /// Whether this version is imported, and when it expires.
    Import(KeyMaterialId),
}

/// A fact about a key resource that has only a stamp. It merges like the tombstone of a tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    /// Tombstones of tags up to the stamp have left the [`KeyStamps`].
    MovedTags,
    /// The resource [waits for its source](KeyStamps::mark_awaited).
    Awaited,
    /// The key is younger than its cluster, but [is not its own](crate::recovery::restore::OwnKeys).
    Adopted,
}

/// The stamps of a key resource. The store has a row for them only if they differ from [`Self::since`] its creation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyStamps {
    /// The stamp of every property that has none of its own.
    pub base: Stamp,
    /// Up to this stamp the store has had every alias, grant and import of the key. An older one that it lacks was
    /// removed. It is the creation of the resource, or the last write of a version that kept no tombstones.
    pub listed: Stamp,
    /// The stamps of single properties. One of a tag or import that the resource lacks is a tombstone.
    pub own: BTreeMap<Property, Stamp>,
    /// Whether the key was disabled when it began to wait for an import. AWS reports no such state, but a merge that
    /// returns the material must leave the key disabled.
    pub waits_disabled: bool,
    /// The last order that was applied to the key state. A merge takes it together with that state.
    pub disable_order: DisableOrder,
    /// The replica that this resource continues, if it has returned from a source and so has a later creation time.
    pub lineage: Option<Lineage>,
}

/// Identifies a replica of a multi-Region key across restores. Another replica in the same Region has the same ARN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// When a caller created the replica.
    pub began: Stamp,
    /// When it first returned from a source.
    pub returned: Stamp,
    /// Whether no record shows the beginning. The replica existed at `began`, and may be older.
    pub is_estimate: bool,
}

impl KeyStamps {
    /// Returns the stamps of a resource that was complete at one moment, and has not changed since.
    #[must_use]
    pub const fn since(stamp: Stamp) -> Self {
        Self {
            base: stamp,
            listed: stamp,
            own: BTreeMap::new(),
            waits_disabled: false,
            disable_order: DisableOrder::NONE,
            lineage: None,
        }
    }

    /// Returns the stamp of a property.
    #[must_use]
    pub fn of(&self, property: &Property) -> Stamp {
        self.own.get(property).copied().unwrap_or(self.base)
    }

    /// Records that a resource has no base because its source is still to return, and not because its age was lost. The first
    /// merge with a base drops the mark.
    pub fn mark_awaited(&mut self) {
        self.own.insert(Property::Mark(Mark::Awaited), Stamp::UNKNOWN.next_step());
    }

    /// Records that the key has come from another cluster's backup.
    pub(crate) fn mark_adopted(&mut self) {
        self.own.insert(Property::Mark(Mark::Adopted), self.base.next_step());
    }

    /// Returns whether the key [has that mark](Self::mark_adopted).
    pub(crate) fn is_adopted(&self) -> bool {
        self.own.contains_key(&Property::Mark(Mark::Adopted))
    }

    /// Returns whether the resource continues whichever replica its first source has.
    pub(crate) fn is_awaited(&self) -> bool {
        self.base == Stamp::UNKNOWN && self.own.contains_key(&Property::Mark(Mark::Awaited))
    }

    /// Returns the stamp of a rotation schedule that has none of its own. The creation of a replica sets no schedule: the
    /// key has one for all Regions, which may be older.
    pub(crate) fn of_no_schedule(&self, key_id: &KeyId) -> Stamp {
        if key_id.is_multi_region() { Stamp::UNKNOWN } else { self.base }
    }

    /// Returns the stamp of an import that has none of its own. Material that a lost disk took along has no stamp, so it
    /// is no tombstone. Nor is the creation of a replica: a restore decides about the imports of an earlier one.
    pub(crate) fn of_import(&self, key_id: &kms_types::KeyId, is_present: bool) -> Stamp {
        match is_present {
            true => self.base,
            false if key_id.is_multi_region() && self.listed <= self.base => Stamp::UNKNOWN,
            false => self.listed,
        }
    }

    /// Removes and returns the tombstones that need rows of their own. Each request writes a key's stamps whole, and the
    /// control log copies them, so they must not grow with the names that callers invent.
    pub(crate) fn take_oldest_tombstones(&mut self, record: &KeyRecord) -> Vec<(Removal, Stamp)> {
        let is_tombstone = |property: &Property| match property {
            Property::Tag(name) => !record.tags.contains_key(name),
            Property::Import(id) => record.material(id).is_none(),
            Property::Mark(_) | Property::AnyImport => false,
            Property::State | Property::Policy | Property::Description | Property::Rotation => false,
        };
        let mut all: Vec<_> = self.own.iter().filter(|(it, _)| is_tombstone(it)).map(|(it, at)| (*at, it)).collect();
        all.sort();
        all.truncate(all.len().saturating_sub(TOMBSTONES_PER_KEY));
        let latest_tag = all.iter().rfind(|(_, it)| matches!(it, Property::Tag(_))).map(|(stamp, _)| *stamp);
        let oldest: Vec<Property> = all.into_iter().map(|(_, property)| property.clone()).collect();
        self.own.extend(latest_tag.max(self.moved_tags()).map(|stamp| (Property::Mark(Mark::MovedTags), stamp)));
        oldest.iter().filter_map(|it| Removal::of(record.key_id, it).zip(self.own.remove(it))).collect()
    }

    /// Returns the tombstones that a store has missed, and that have left the control log's copy of its key. That copy lacks
    /// these tags although it is later than they are. Each gets the step after its own stamp, so any later request wins.
    pub(crate) fn missed_tombstones<'a>(
        &'a self,
        record: &'a KeyRecord,
        (kept_tags, kept): (&'a BTreeMap<String, String>, &'a Self),
    ) -> impl Iterator<Item = (Property, Stamp)> {
        let missed_until = kept.moved_tags().filter(|moved| Some(*moved) > self.moved_tags());
        let lacking = record.tags.keys().filter(move |name| missed_until.is_some() && !kept_tags.contains_key(*name));
        lacking.map(|name| Property::Tag(name.clone())).filter_map(move |tag| {
            let stamp = self.of(&tag);
            (Some(stamp) < missed_until && !kept.own.contains_key(&tag)).then(|| (tag, stamp.next_step()))
        })
    }

    fn moved_tags(&self) -> Option<Stamp> {
        self.own.get(&Property::Mark(Mark::MovedTags)).copied()
    }
}

/// What a tombstone records the removal of.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Removal {
    /// Tombstones themselves: those up to the stamp were dropped after [`TOMBSTONES_KEPT_FOR`].
    Tombstones,
    /// A grant. Its ID is never used again, so the tombstone wins whatever its stamp.
    Grant(KeyId, GrantId),
    /// An alias. One that was set with the same stamp wins: only its former target has lost it, or its key was gone.
    Alias(AccountId, AliasName),
    /// A key resource. The stamp follows that of the `ScheduleKeyDeletion`, so a later key state makes it void.
    Key(KeyId),
    /// A tag whose tombstone has left the [`KeyStamps`]. It counts as it did there.
    Tag(KeyId, String),
    /// A withdrawn import whose tombstone has left the [`KeyStamps`]. It counts as it did there.
    Import(KeyId, KeyMaterialId),
    /// A replica that has left with its Region. No caller has deleted it, so it may still return as a last copy. Only a
    /// restore into a new cluster reads this tombstone. Needs format level 11.
    Departure(KeyId),
}

impl Removal {
    /// Returns the key that it concerns, if it names one.
    #[must_use]
    pub const fn key_id(&self) -> Option<&KeyId> {
        match self {
            Self::Grant(id, _) | Self::Key(id) | Self::Tag(id, _) | Self::Import(id, _) | Self::Departure(id) => {
                Some(id)
            }
            Self::Tombstones | Self::Alias(..) => None,
        }
    }

    /// Returns whether a restore of single-Region keys without their aliases and grants needs this tombstone.
    #[must_use]
    pub fn is_part_of_single_region_key(&self) -> bool {
        matches!(self, Self::Tag(key_id, _) | Self::Import(key_id, _) if !key_id.is_multi_region())
    }

    /// Returns the removal of a property, if that is a tag or an import.
    pub(crate) fn of(key_id: KeyId, property: &Property) -> Option<Self> {
        match property {
            Property::Tag(name) => Some(Self::Tag(key_id, name.clone())),
            Property::Import(id) => Some(Self::Import(key_id, *id)),
            Property::Mark(_) | Property::AnyImport => None,
            Property::State | Property::Policy | Property::Description | Property::Rotation => None,
        }
    }
}
