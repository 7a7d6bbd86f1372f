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
    pub(super) lineage: Lineage,
}

impl Replica {
    pub(crate) fn new(created_at: Timestamp, base: Stamp, recorded: Option<Lineage>) -> Self {
        let created = Stamp::at(created_at);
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

    /// Returns the period in which the `former` replica was deleted and this one had succeeded it. It ends if a restore has
    /// returned the former one, because callers then had no other replica to ask.
    pub(crate) fn succession(self, former: Self) -> Option<Range<Stamp>> {
        let Lineage { began, is_estimate, .. } = self.lineage;
        let returns = [former.lineage.returned, former.created].into_iter();
        let end = returns.filter(|returned| *returned > began).min().unwrap_or(Stamp::NEVER);
        // A replica must not succeed its own sources. A later base is from a source without stamps, whose resource may
        // have been created by a restore.
        let is_doubtful = is_estimate || former.lineage.is_estimate && self.base > began;
        (!is_doubtful && former.existed_at() < began).then(|| began.next_step()..end)
    }

    /// Returns the latest stamp that a successor's beginning must follow.
    fn existed_at(self) -> Stamp {
        self.lineage.began.max(self.base)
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

/// Returns the later replica. Of two returns of the same one, the first counts. A recorded beginning wins against
/// an estimate. Of two estimates the earlier one wins, because more replicas can have succeeded it.
pub(crate) fn later_replica(one: Option<Lineage>, other: Option<Lineage>) -> Option<Lineage> {
    let rank = |it: &Lineage| ((!it.is_estimate).then_some(it.began), Reverse((it.began, it.returned)));
    one.into_iter().chain(other).max_by_key(rank)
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
            if own.succession(its).or(its.succession(own)).is_some() {
                // The merge keeps the later creation time. If that is the former replica's return, it hides the successor.
                self.keys.entry(key_id).and_modify(KeyCells::record_lineage);
            }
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
