//! Orders to disable a key everywhere. A Region that knows an order uses the key only if a client has enabled it since.

use super::World;
use kms_core::control::ControlBody;
use kms_core::disable::DisableOrder;
use kms_core::regional::{KeyRecord, RegionalBody};
use kms_types::KeyId;

impl World {
    /// Gives the order, or disables the key in one Region if the control log cannot take it.
    pub(super) fn disable_everywhere(&mut self, at: usize, key_id: KeyId) -> bool {
        let body = ControlBody::DisableEverywhere(key_id);
        if key_id.is_multi_region() && self.sites[at].view.state.format_level() >= body.level() {
            self.propose(at, body)
        } else {
            self.acknowledge(at, key_id, RegionalBody::DisableKey(key_id))
        }
    }

    /// Carries out `EnableKey` as the service does.
    pub(super) fn enable(&mut self, at: usize, record: &KeyRecord) -> bool {
        if let Some(order) = self.pending_order(at, record) {
            self.submit(at, RegionalBody::ApplyDisableOrder(record.key_id, order));
        }
        self.acknowledge(at, record.key_id, RegionalBody::EnableKey(record.key_id))
    }

    /// Returns the order because of which a Region refuses a key that its store has as enabled.
    pub(super) fn pending_order(&self, at: usize, record: &KeyRecord) -> Option<DisableOrder> {
        let site = &self.sites[at];
        site.view.state.key_set(&record.key_id)?.pending_order(&site.disk.regional, record)
    }

    /// Records that a client has enabled a key after the orders which the Region knows.
    pub(super) fn lift_orders(&mut self, at: usize, key_id: KeyId) {
        let store = &self.sites[at].disk.regional;
        let stored = store.key(&key_id).map(|record| store.stamps(record).disable_order).unwrap_or_default();
        self.lift(at, key_id, stored.max(self.known_order(at, key_id)));
    }

    /// Frees a new replica from the orders after which a client has enabled the key in the Region that replicates it.
    pub(super) fn inherit_lifted_orders(&mut self, at: usize, key_id: KeyId, primary: usize) {
        self.lift(at, key_id, self.lifted(primary, key_id));
    }

    /// Checks a key that a Region uses.
    pub(super) fn check_orders(&self, at: usize, key_id: KeyId) -> Result<(), String> {
        let order = self.known_order(at, key_id);
        if order > self.lifted(at, key_id) {
            return Err(format!("access: the key is usable despite {order:?}"));
        }
        Ok(())
    }

    fn known_order(&self, at: usize, key_id: KeyId) -> DisableOrder {
        self.sites[at].view.state.key_set(&key_id).map(|set| set.disable_order).unwrap_or_default()
    }

    fn lifted(&self, at: usize, key_id: KeyId) -> DisableOrder {
        self.ledger.lifted_orders.get(&(at, key_id)).copied().unwrap_or_default()
    }

    fn lift(&mut self, at: usize, key_id: KeyId, order: DisableOrder) {
        if order > self.lifted(at, key_id) {
            self.ledger().lifted_orders.insert((at, key_id), order);
        }
    }
}
