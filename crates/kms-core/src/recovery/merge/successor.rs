//! A deleted replica and its successor in the same Region have one ARN. An older copy of the store may still acknowledge
//! requests for the deleted one, under that replica's key policy. Those that could give access do not reach the successor.

use super::{Cells, KeyCells};
use crate::regional::{KeyRecord, KeyStamps, Lifecycle, Lineage, Property, Removal, Stamp};
use kms_types::{GrantId, KeyId, Timestamp};
use std::cmp::Reverse;
use std::ops::Range;

/// Which replica a key resource or a source has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replica {
    created: Stamp,
    base: Stamp,
    /// `None` for a resource that still awaits its source, or that an earlier version has restored.
    pub(super) lineage: Option<Lineage>,
}

impl Replica {
    pub(crate) fn new(created_at: Timestamp, base: Stamp, recorded: Option<Lineage>) -> Self {
        let created = Stamp::at(created_at);
        // A resource that has returned from a source has a base from before its creation.
        let own = (base >= created).then_some(Lineage { began: created, returned: Stamp::NEVER });
        Self { created, base, lineage: later_replica(recorded, own) }
    }

    pub(crate) fn of(record: &KeyRecord, stamps: &KeyStamps) -> Self {
        Self::new(record.created_at, stamps.base, stamps.lineage)
    }

    /// Returns the [`KeyStamps::lineage`] of a resource that is created at this time and continues this replica.
    pub(crate) fn continued_at(self, created_at: Timestamp) -> Option<Lineage> {
        let created = Stamp::at(created_at);
        let lineage = self.lineage.filter(|lineage| lineage.began.max(self.base) < created)?;
        Some(Lineage { returned: lineage.returned.min(created), ..lineage })
    }

    /// Returns the period in which the `former` replica was deleted and this one had succeeded it. It ends if a restore has
    /// returned the former one, because callers then had no other replica to ask.
    pub(crate) fn succession(self, former: Self) -> Option<Range<Stamp>> {
        let began = self.lineage?.began;
        let first = former.lineage.map_or(former.created, |lineage| lineage.began);
        let returns = former.lineage.map(|lineage| lineage.returned).into_iter().chain([former.created]);
        let end = returns.filter(|returned| *returned > began).min().unwrap_or(Stamp::NEVER);
        (first.max(former.base) < began).then(|| began.next_step()..end)
    }

    /// Returns the stamps of a `former` replica without the later ones that may give access, if it has any. Those properties
    /// then lose against this replica's.
    pub(crate) fn closed_stamps(self, former: &KeyRecord, stamps: &KeyStamps) -> Option<KeyStamps> {
        let (period, mut closed) = (self.succession(Self::of(former, stamps))?, stamps.clone());
        let state = if stamps.waits_disabled { Lifecycle::Disabled } else { former.lifecycle };
        closed.own.retain(|property, stamp| !period.contains(stamp) || !may_give_access(property, state));
        (closed.own.len() < stamps.own.len()).then_some(closed)
    }
}

/// Returns the later replica. Of two returns of the same one, the first counts.
pub(crate) fn later_replica(one: Option<Lineage>, other: Option<Lineage>) -> Option<Lineage> {
    one.into_iter().chain(other).max_by_key(|lineage| (lineage.began, Reverse(lineage.returned)))
}

/// Returns whether the present value of a property can give access. Policies can depend on tags.
pub(super) fn may_give_access(property: &Property, state: Lifecycle) -> bool {
    match property {
        Property::Policy | Property::Tag(_) => true,
        Property::State => state == Lifecycle::Enabled,
        Property::Description | Property::Rotation | Property::Import(_) => false,
    }
}

impl Cells {
    /// Adds what another source knows. If the two have different replicas of a key, the former one gives no access.
    pub(crate) fn merge_replicas(&mut self, mut other: Self) {
        let pair = |key: &KeyCells| Some((key.key_id(), self.keys.get(&key.key_id())?.replica(), key.replica()));
        let pairs = other.keys.values().filter_map(pair).filter(|(_, own, its)| own.lineage != its.lineage);
        for (key_id, own, its) in pairs.collect::<Vec<_>>() {
            self.close_former(key_id, its);
            other.close_former(key_id, own);
        }
        self.merge(other);
    }

    /// Drops what could give access to a `successor`, if these cells are of a former replica.
    pub(crate) fn close_former(&mut self, key_id: KeyId, successor: Replica) {
        let Some(key) = self.keys.get_mut(&key_id).filter(|_| key_id.is_multi_region()) else { return };
        let Some(period) = successor.succession(key.replica()) else { return };
        key.drop_access_in(&period);
        let grants = (key_id, GrantId::from_bytes([0; 32]))..=(key_id, GrantId::from_bytes([u8::MAX; 32]));
        self.grants.extract_if(grants, |_, grant| period.contains(&grant.seen)).for_each(drop);
        let aliases = self.aliases.extract_if(.., |_, it| it.value.row.target == key_id && period.contains(&it.stamp));
        for ((account, name), cell) in aliases.collect::<Vec<_>>() {
            // The alias has left its earlier key.
            self.remove(Removal::Alias(account, name), cell.stamp);
        }
    }
}
