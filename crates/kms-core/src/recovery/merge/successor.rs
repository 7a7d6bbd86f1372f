//! A deleted replica and its successor in the same Region have one ARN. An older copy of the store may still acknowledge
//! requests for the deleted one, under that replica's key policy. Those that could give access do not reach the successor.
//!
//! Data from below format level 9 may not show whether two resources are one replica. They count as two, unless an operator
//! [decides](crate::recovery::restore::Answer) otherwise.

use super::{Cells, KeyCells};
use crate::regional::{KeyRecord, KeyStamps, Lifecycle, Lineage, Property, Removal, Stamp};
use kms_types::{GrantId, KeyId, Timestamp};
use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::iter::zip;
use std::ops::{Range, RangeInclusive};

/// Which replica a key resource or a source has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replica {
    created: Stamp,
    base: Stamp,
    pub(crate) lineage: Lineage,
}

impl Replica {
    pub(crate) fn new(created_at: Timestamp, base: Stamp, recorded: Option<Lineage>) -> Self {
        // The rounding undoes `KeyStamps::outrank_deleted_replica`.
        let (created, base) = (Stamp::at(created_at), Stamp::at(base.next_step().time()));
        let apparent = match base {
            // The resource still awaits its source, and will continue the replica that the source has.
            Stamp::UNKNOWN => Lineage { began: created, returned: Stamp::NEVER, is_estimate: true },
            // It has returned from a source. The base is the beginning, or the time of a source without stamps.
            _ if base < created => Lineage { began: base, returned: created, is_estimate: true },
            _ => Lineage { began: created, returned: Stamp::NEVER, is_estimate: false },
        };
        Self { created, base, lineage: later_replica(recorded, Some(apparent)).unwrap_or(apparent) }
    }

    pub(crate) fn of(record: &KeyRecord, stamps: &KeyStamps) -> Self {
        Self::new(record.created_at, stamps.base, stamps.lineage)
    }

    /// Returns the [`KeyStamps::lineage`] of a resource that is created at this time and continues this replica.
    /// Returns `None` if the resource's creation time and base show it already.
    pub(crate) fn continued_at(self, created_at: Timestamp) -> Option<Lineage> {
        let created = Stamp::at(created_at);
        let lineage = Lineage { returned: self.lineage.returned.min(created), ..self.lineage };
        let is_apparent = lineage == Self::new(created_at, self.base, None).lineage;
        (self.existed_at() < created && !is_apparent).then_some(lineage)
    }

    /// Returns the period in which this replica has succeeded a deleted `former` one, or may have. It ends if a restore has
    /// returned the former one, because callers then had no other replica to ask.
    pub(crate) fn succession(self, former: Self) -> Option<Range<Stamp>> {
        let began = self.lineage.began;
        let end = former.creations().into_iter().filter(|created| *created > began).min().unwrap_or(Stamp::NEVER);
        (self.succeeds(former) || self.may_succeed(former)).then(|| began.next_step()..end)
    }

    /// Returns whether the stamps prove that this is a later replica than the `former` one.
    pub(crate) fn succeeds(self, former: Self) -> bool {
        let began = self.lineage.began;
        self.is_beginning_recorded() && former.existed_at() < began && !former.creations().contains(&began)
    }

    fn is_beginning_recorded(self) -> bool {
        // A later base is from a source without stamps, whose resource may have been created by a restore.
        !self.lineage.is_estimate && self.base <= self.lineage.began
    }

    /// Returns the earliest known time at which this replica existed.
    pub(crate) const fn seen_at(self) -> Timestamp {
        self.lineage.began.time()
    }

    /// Returns whether a destruction holds against this replica with the key state of this stamp. A key state that no request
    /// has set is as old as the replica.
    pub(crate) fn is_destroyed(self, state: Stamp, destroyed: Option<Stamp>) -> bool {
        let set_at = if state == Stamp::UNKNOWN { self.lineage.began } else { state };
        destroyed.is_some_and(|destroyed| destroyed >= set_at)
    }

    /// Returns whether the stamps allow that a caller has created this replica after the other one.
    pub(crate) fn may_be_later_than(self, other: Self) -> bool {
        !other.is_beginning_recorded() || other.lineage.began < self.lineage.began
    }

    /// Returns whether the stamps leave open if this is the `former` replica or a later one.
    pub(crate) fn may_succeed(self, former: Self) -> bool {
        let is_same = self.base == former.base || former.creations().contains(&self.lineage.began);
        self.seems_later_than(former) && !is_same && !self.succeeds(former)
    }

    /// Returns whether a merge takes this replica for the later one.
    pub(crate) fn seems_later_than(self, other: Self) -> bool {
        // A resource without a base can be of any age.
        self.base != Stamp::UNKNOWN && (other.lineage.began < self.lineage.began || other.base == Stamp::UNKNOWN)
    }

    /// Returns whether either replica [may succeed](Self::may_succeed) the other.
    pub(crate) fn is_in_doubt(self, other: Self) -> bool {
        self.may_succeed(other) || other.may_succeed(self)
    }

    /// Returns the lineage of a resource that has merged both. Even an estimated beginning never goes back. Otherwise a harmless
    /// source of a deleted replica would admit its other ones, and the resource's own earlier copies would seem to succeed it.
    pub(super) fn merged_lineage(self, other: Self) -> Option<Lineage> {
        let later = [(self, other), (other, self)].into_iter().find(|(one, other)| one.seems_later_than(*other));
        later.map(|(one, _)| one.lineage).or(later_replica(Some(self.lineage), Some(other.lineage)))
    }

    /// Returns the known times at which a caller or a restore has created a resource of this replica.
    fn creations(self) -> [Stamp; 3] {
        [self.lineage.began, self.lineage.returned, self.created]
    }

    /// Returns what a stamp of this former replica counts as against a successor. Even its base can be in the `period`,
    /// because a source without stamps gets the time of its last write.
    pub(super) fn backdated(self, stamp: Stamp, period: &Range<Stamp>) -> Stamp {
        if period.contains(&stamp) { self.lineage.began.min(self.base) } else { stamp }
    }

    /// Returns the latest stamp that a successor's beginning must follow.
    fn existed_at(self) -> Stamp {
        self.lineage.began.max(self.base)
    }

    /// Returns the stamps of a `former` replica without the later ones that may give access, if it has any. Those properties
    /// then lose against this replica's.
    pub(crate) fn closed_stamps(self, former: &KeyRecord, stamps: &KeyStamps) -> Option<KeyStamps> {
        let replica = Self::of(former, stamps);
        let (period, mut closed) = (self.succession(replica)?, stamps.clone());
        [closed.base, closed.listed] = [stamps.base, stamps.listed].map(|it| replica.backdated(it, &period));
        let state = if stamps.waits_disabled { Lifecycle::Disabled } else { former.lifecycle };
        closed.own.retain(|property, stamp| !period.contains(stamp) || !may_give_access(property, state));
        if self.lineage.is_estimate && closed.base < stamps.base && state != Lifecycle::Enabled {
            // It may be the same replica, which a caller has disabled after its source was written.
            closed.own.entry(Property::State).or_insert(stamps.base);
        }
        (closed != *stamps).then_some(closed)
    }
}

impl KeyStamps {
    /// Returns whether a destruction with the stamp `destroyed` holds against the key resource that has these stamps.
    #[must_use]
    pub fn is_destroyed(&self, record: &KeyRecord, destroyed: Option<Stamp>) -> bool {
        Replica::of(record, self).is_destroyed(self.of(&Property::State), destroyed)
    }

    /// Returns the stamps of a source. If it has recovered a replica without stamps, only `listed` shows when that one began.
    pub(crate) fn dated(&self, record: &KeyRecord) -> Cow<'_, Self> {
        let mut stamps = Cow::Borrowed(self);
        if self.base == Stamp::UNKNOWN && self.listed != Stamp::UNKNOWN && self.listed <= Stamp::at(record.created_at) {
            stamps.to_mut().outrank_deleted_replica(self.listed.time());
        }
        stamps
    }

    /// Gives a successor's properties of unknown age the last stamp before its creation. They then win against the sources of
    /// the deleted replica, and still lose against the successor's own.
    pub(crate) fn outrank_deleted_replica(&mut self, created_at: Timestamp) {
        self.base = Stamp(Stamp::at(created_at).0.saturating_sub(1));
        self.own.retain(|property, stamp| *stamp > self.base || matches!(property, Property::Rotation));
    }
}

/// Returns the later replica. Of two returns of the same one, the first counts. A recorded beginning wins against
/// an estimate. Of two estimates the earlier one wins, because more replicas can have succeeded it.
pub(crate) fn later_replica(one: Option<Lineage>, other: Option<Lineage>) -> Option<Lineage> {
    let rank = |it: &Lineage| ((!it.is_estimate).then_some(it.began), Reverse((it.began, it.returned)));
    one.into_iter().chain(other).max_by_key(rank)
}

/// Returns whether the present value of a property can give access. Policies can depend on tags.
pub(super) fn may_give_access(property: &Property, state: Lifecycle) -> bool {
    match property {
        Property::Policy | Property::Tag(_) | Property::Mark(_) => true,
        Property::State => state == Lifecycle::Enabled,
        Property::Description | Property::Rotation | Property::AnyImport | Property::Import(_) => false,
    }
}

impl Cells {
    /// Adds what another source knows. If the two have different replicas of a key, the former one gives no access. Returns
    /// the keys that stay apart, because an operator must decide about them.
    pub(crate) fn merge_replicas(&mut self, mut other: Self) -> Self {
        let pair = |key: &KeyCells| Some((key.key_id(), (self.keys.get(&key.key_id())?.replica(), key.replica())));
        let pairs = other.keys.values().filter(|key| key.key_id().is_multi_region()).filter_map(pair);
        let pairs = pairs.filter(|(_, (own, its))| own.succession(*its).or(its.succession(*own)).is_some());
        let (key_ids, pairs): (Vec<_>, Vec<_>) = pairs.unzip();
        let (cells, mut apart) = (zip(self.take_keys(&key_ids), other.take_keys(&key_ids)), Self::default());
        for (((key_id, known), (_, added)), (own, its)) in cells.zip(pairs) {
            let (mut merged, mut closed) = (known.clone(), added.clone());
            merged.close_former(key_id, its);
            closed.close_former(key_id, own);
            if own.is_in_doubt(its) && (merged != known || closed != added) {
                self.merge(known);
                apart.merge(added);
                continue;
            }
            // The merge keeps the later creation time. If that is the former replica's return, it hides the successor.
            merged.keys.values_mut().for_each(KeyCells::record_lineage);
            merged.merge(closed);
            self.merge(merged);
        }
        self.merge(other);
        apart
    }

    /// Drops what could give access to a `successor`, if these cells are of a former replica.
    pub(crate) fn close_former(&mut self, key_id: KeyId, successor: Replica) {
        let Some(key) = self.keys.get_mut(&key_id).filter(|_| key_id.is_multi_region()) else { return };
        let Some(period) = successor.succession(key.replica()).filter(|_| !self.is_stored_replica) else { return };
        key.drop_access_in(&period);
        // The earlier ones go too, because a successor lists nothing after the loss of its disk.
        self.grants.extract_if(grants_of(key_id), |_, grant| grant.seen < period.end).for_each(drop);
        let aliases = self.aliases.extract_if(.., |_, it| it.value.row.target == key_id && it.value.seen < period.end);
        for ((account, name), cell) in aliases.collect::<Vec<_>>() {
            // The alias has left its earlier key.
            self.remove(Removal::Alias(account, name), cell.stamp);
        }
    }

    /// Removes some keys, and returns each with its aliases and grants.
    fn take_keys(&mut self, key_ids: &[KeyId]) -> BTreeMap<KeyId, Self> {
        let mut take = |key_id: &KeyId| Self {
            keys: self.keys.remove_entry(key_id).into_iter().collect(),
            grants: self.grants.extract_if(grants_of(*key_id), |_, _| true).collect(),
            ..Self::default()
        };
        let mut taken: BTreeMap<_, _> = key_ids.iter().map(|key_id| (*key_id, take(key_id))).collect();
        let aliases = self.aliases.extract_if(.., |_, it| taken.contains_key(&it.value.row.target));
        for (name, cell) in aliases.collect::<Vec<_>>() {
            taken.entry(cell.value.row.target).or_default().aliases.insert(name, cell);
        }
        taken
    }
}

fn grants_of(key_id: KeyId) -> RangeInclusive<(KeyId, GrantId)> {
    (key_id, GrantId::from_bytes([0; 32]))..=(key_id, GrantId::from_bytes([u8::MAX; 32]))
}
