//! The changes that a backup of this cluster has, and that no restore repeats. They are a finding until an operator accepts that.
//!
//! A restore names each change only once. So the store keeps the list, with one line of text for each, and the control log has a
//! copy ([`LossRecord`]). Either of the two can be lost or go back without the other.

use super::reporter::propose;
use kms_control::ControlNode;
use kms_core::control::{ControlState, LossRecord, LostItems, RecoveryBody};
use kms_store::{Keyspace, Store, StoreError};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::sync::Arc;

const ITEMS_KEY: &[u8] = b"backup/lost-changes";

/// The list of one store.
#[derive(Debug)]
pub(crate) struct LostChanges {
    store: Arc<dyn Store>,
    stored: Mutex<LostItems>,
}

impl LostChanges {
    pub(super) fn open(store: &Arc<dyn Store>) -> Result<Self, StoreError> {
        let row = store.get(Keyspace::Node, ITEMS_KEY)?.unwrap_or_default();
        let names = String::from_utf8_lossy(&row).lines().map(str::to_owned).collect();
        Ok(Self { store: Arc::clone(store), stored: Mutex::new(LostItems { names, accepted_at: None }) })
    }

    /// Returns what was changed, such as `user 111122223333/orders`.
    pub(crate) fn items(&self, control: &ControlState, region: &RegionName) -> Vec<String> {
        let mut lost = control.lost_items(region);
        lost.add(self.stored.lock().names.clone());
        lost.names.into_iter().collect()
    }

    /// Adds changes to the store and the control log. Blocks.
    pub(crate) async fn add(
        &self,
        control: &ControlNode,
        region: &RegionName,
        names: Vec<String>,
    ) -> anyhow::Result<()> {
        if names.is_empty() {
            return Ok(());
        }
        self.change(|stored| stored.add(names))?;
        self.report(control, region).await
    }

    /// Gives the control log what it lacks of a backup's record. Blocks.
    pub(crate) async fn restore(
        &self,
        control: &ControlNode,
        region: &RegionName,
        record: &LossRecord,
    ) -> anyhow::Result<()> {
        let state = control.state();
        if !state.lacks_losses(region, record) {
            return Ok(());
        }
        propose(control, RecoveryBody::ReportLosses(Box::new(record.clone()))).await
    }

    /// Gives the control log the stored changes that it lacks.
    pub(super) async fn report(&self, control: &ControlNode, region: &RegionName) -> anyhow::Result<()> {
        // The state is read first, so that a concurrent acceptance makes the report void.
        let state = control.state();
        let names = self.stored.lock().names.clone();
        if names.is_empty() || state.is_below_floor() {
            return Ok(());
        }

        let lost_items = LostItems { names, ..state.lost_items(region) };
        self.restore(control, region, &LossRecord { lost_items, ..LossRecord::default() }).await
    }

    /// Empties both lists at an operator's request. Blocks.
    pub(crate) async fn accept(&self, control: &ControlNode, region: &RegionName) -> anyhow::Result<()> {
        let state = control.state();
        if self.items(&state, region).is_empty() {
            return Ok(());
        }

        self.change(|stored| stored.names.clear())?;
        propose(control, RecoveryBody::AcceptLostItems).await
    }

    fn change(&self, change: impl FnOnce(&mut LostItems)) -> Result<(), StoreError> {
        let mut stored = self.stored.lock();
        change(&mut stored);
        let lines: Vec<&str> = stored.names.iter().map(String::as_str).collect();
        self.store.put_durably(Keyspace::Node, ITEMS_KEY, lines.join("\n").as_bytes())
    }
}
