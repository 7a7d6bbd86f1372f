//! An operator's order to disable a key in all its Regions.
//!
//! The key set has the latest order. Each key state carries the last order that its Region had applied, in the store and
//! in every copy of it. A key state without the latest order counts as disabled. So no clock decides whether an
//! `EnableKey` came before or after an order, and no report or backup can undo one.
//!
//! An order holds until an operator ends it: no request can enable the key. The end has the order's number, ranks above it,
//! and takes the same ways through logs, stores and backups. A single-Region key has no key set, so its key state alone has
//! the order, and a merge keeps the latest one.

use crate::StateFault;
use crate::control::{FormatLevel, Holder, KeySet};
use crate::regional::{KeyRecord, RegionalState};
use kms_types::{KmsOperation, RegionName, Timestamp};

/// Identifies an order, and says whether it holds. A later order for the same key is greater, and so is an order's end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DisableOrder {
    number: u64,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Holds,
    /// Orders from below [`FormatLevel::SAFE_DEFAULTS`] begin in this phase.
    #[default]
    Ended,
}

impl DisableOrder {
    /// The value before the first order.
    pub const NONE: Self = Self { number: 0, phase: Phase::Ended };
    /// Set in the stored form while the order holds.
    const HOLDS_BIT: u64 = 1 << 63;

    /// Reads the stored form.
    #[must_use]
    pub const fn from_bits(bits: u64) -> Self {
        let phase = if bits & Self::HOLDS_BIT == 0 { Phase::Ended } else { Phase::Holds };
        Self { number: bits & !Self::HOLDS_BIT, phase }
    }

    /// Returns the stored form.
    #[must_use]
    pub const fn to_bits(self) -> u64 {
        if self.holds() { self.number | Self::HOLDS_BIT } else { self.number }
    }

    /// Returns the next order. It follows the time, because a control log that has gone back would repeat a count.
    #[must_use]
    pub fn next(self, now: Timestamp, level: FormatLevel) -> Self {
        let number = now.millis().max(self.number.saturating_add(1)).min(!Self::HOLDS_BIT);
        let phase = if level >= FormatLevel::SAFE_DEFAULTS { Phase::Holds } else { Phase::Ended };
        Self { number, phase }
    }

    /// Returns whether no request may enable the key.
    #[must_use]
    pub const fn holds(self) -> bool {
        matches!(self.phase, Phase::Holds)
    }

    /// Returns the end of this order.
    #[must_use]
    pub const fn ended(self) -> Self {
        Self { phase: Phase::Ended, ..self }
    }

    /// Returns the lowest level at which every member reads the order.
    pub(crate) const fn level(self) -> FormatLevel {
        if self.holds() { FormatLevel::SAFE_DEFAULTS } else { FormatLevel::FLOOR }
    }

    /// Returns the greatest order up to this one that a control log at this level can have. A log that has gone back to before
    /// an upgrade still disables the key, and gets the order itself when its level rises.
    pub(crate) fn at_level(self, level: FormatLevel) -> Self {
        if self.holds() && level < FormatLevel::SAFE_DEFAULTS {
            return Self { number: self.number.saturating_sub(1), phase: Phase::Ended };
        }
        self
    }

    /// Refuses the operations that would make the key usable, here or in another Region, while the order holds.
    ///
    /// # Errors
    /// [`StateFault::Stopped`].
    pub const fn check(self, operation: KmsOperation) -> Result<(), StateFault> {
        use KmsOperation::{EnableKey, ImportKeyMaterial, ReplicateKey};
        if self.holds() && matches!(operation, EnableKey | ImportKeyMaterial | ReplicateKey) {
            return Err(StateFault::Stopped);
        }
        Ok(())
    }
}

/// The orders that concern one key resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Orders {
    /// The last order that the store has applied to the key state.
    pub applied: DisableOrder,
    /// The latest order that the Region knows.
    pub latest: DisableOrder,
}

impl Orders {
    /// Reads the orders of a key resource and its key set. The store is ahead if the control log has gone back.
    #[must_use]
    pub fn of(regional: &RegionalState, record: &KeyRecord, set: Option<&KeySet>) -> Self {
        let applied = regional.stamps(record).disable_order;
        let shared = set.map(|set| set.disable_order).unwrap_or_default();
        Self { applied, latest: applied.max(shared) }
    }

    /// Returns whether the key counts as disabled, whatever its stored state.
    #[must_use]
    pub fn disable_key(self) -> bool {
        self.latest.holds() || self.applied < self.latest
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
