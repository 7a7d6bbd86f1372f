//! An operator's order to disable a multi-Region key in all its Regions.
//!
//! The key set has the latest order. Each key state carries the last order that its Region had applied, in the store and
//! in every copy of it. A key state without the latest order counts as disabled. So no clock decides whether an
//! `EnableKey` came before or after an order, and no report or backup can undo one.

use crate::control::{Holder, KeySet};
use crate::regional::{KeyRecord, RegionalState};
use kms_types::{RegionName, Timestamp};

/// Identifies an order. A later order for the same key is greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DisableOrder(pub u64);

impl DisableOrder {
    /// The value before the first order. Any other needs [`crate::control::FormatLevel::APPLICATIONS`].
    pub const NONE: Self = Self(0);

    /// Returns the next order. It follows the time, because a control log that has gone back would repeat a count.
    pub(crate) fn next(self, now: Timestamp) -> Self {
        Self(now.millis().max(self.0.saturating_add(1)))
    }
}

impl Holder {
    /// Returns the last order that the Region has reported as applied to its store.
    #[must_use]
    pub fn reported_order(&self) -> DisableOrder {
        let stamps = self.kept.as_ref().and_then(|kept| kept.stamps.as_ref());
        stamps.map_or(DisableOrder::NONE, |stamps| stamps.disable_order)
    }
}

impl KeySet {
    /// Returns the order that a Region has yet to apply to its key resource. The key is not usable there meanwhile.
    #[must_use]
    pub fn pending_order(&self, regional: &RegionalState, record: &KeyRecord) -> Option<DisableOrder> {
        let order = self.disable_order;
        (order != DisableOrder::NONE && regional.stamps(record).disable_order < order).then_some(order)
    }

    /// Returns whether the control log shows a holder's key as disabled, by its own report or by an order.
    #[must_use]
    pub fn is_disabled_in(&self, region: &RegionName) -> bool {
        self.holders.get(region).is_some_and(|holder| match &holder.kept {
            Some(kept) => !kept.awaits_deletion && (!kept.enabled || holder.reported_order() < self.disable_order),
            None => holder.added_after < self.disable_order,
        })
    }

    /// Returns the last order after which the primary Region has reported the key as enabled.
    #[must_use]
    pub fn lifted_order(&self) -> DisableOrder {
        match self.holders.get(&self.primary) {
            Some(primary) if !self.is_not_enabled_in_primary() => primary.reported_order(),
            _ => DisableOrder::NONE,
        }
    }
}
