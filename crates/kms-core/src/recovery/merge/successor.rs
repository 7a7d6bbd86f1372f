//! A deleted replica and its successor in the same Region have one ARN. An older copy of the store may still acknowledge
//! requests for the deleted one, under that replica's key policy. Those that could give access do not reach the successor.

use super::{Cells, KeyCells};
use crate::regional::{KeyRecord, KeyStamps, Lifecycle, Property, Removal, Stamp};
use kms_types::{GrantId, KeyId, Timestamp};

/// Identifies a replica by the creation of its resource, and by its [`KeyStamps::base`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replica {
    pub(crate) created_at: Timestamp,
    pub(crate) base: Stamp,
}

impl Replica {
    pub(crate) const fn of(record: &KeyRecord, stamps: &KeyStamps) -> Self {
        Self { created_at: record.created_at, base: stamps.base }
    }

    /// Returns when this replica began, if it has succeeded the `former` one. A replica that has returned from a backup has
    /// a base from before its creation, and succeeds none.
    pub(crate) fn succession(self, former: Self) -> Option<Stamp> {
        let began = Stamp::at(self.created_at);
        (former.created_at < self.created_at && former.base < began && began <= self.base).then_some(began)
    }
}

/// Returns whether the present value of a property can give access. Policies can depend on tags.
pub(crate) fn may_give_access(property: &Property, state: Lifecycle) -> bool {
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
        let pairs = other.keys.values().filter_map(pair).filter(|(_, own, its)| own.created_at != its.created_at);
        for (key_id, own, its) in pairs.collect::<Vec<_>>() {
            self.close_former(key_id, its);
            other.close_former(key_id, own);
        }
        self.merge(other);
    }

    /// Drops what could give access to a `successor`, if these cells are of a former replica.
    pub(crate) fn close_former(&mut self, key_id: KeyId, successor: Replica) {
        let Some(key) = self.keys.get_mut(&key_id).filter(|_| key_id.is_multi_region()) else { return };
        let Some(began) = successor.succession(key.replica()) else { return };
        key.drop_access_after(began);
        let grants = (key_id, GrantId::from_bytes([0; 32]))..=(key_id, GrantId::from_bytes([u8::MAX; 32]));
        self.grants.extract_if(grants, |_, grant| grant.seen > began).for_each(drop);
        let aliases = self.aliases.extract_if(.., |_, it| it.value.row.target == key_id && it.stamp > began);
        for ((account, name), cell) in aliases.collect::<Vec<_>>() {
            // The alias has left its earlier key.
            self.remove(Removal::Alias(account, name), cell.stamp);
        }
    }
}
