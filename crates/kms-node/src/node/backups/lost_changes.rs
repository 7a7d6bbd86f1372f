//! The changes that a backup of this cluster has, and that no restore repeats. They are a finding until an operator accepts that.
//!
//! A restore names each change only once, so the list is stored: one line of text for each.

use kms_core::control::ControlState;
use kms_proto::backup_codec::BackupHeader;
use kms_store::{Keyspace, Store, StoreError};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

const ITEMS_KEY: &[u8] = b"backup/lost-changes";
/// Row with the latest [`BackupHeader::secret_withdrawn_at`] that was noted: milliseconds, 8 bytes big endian.
const SECRET_KEY: &[u8] = b"backup/lost-withdrawal";
/// Most changes that are kept by name.
const ITEMS_MAX: usize = 1_000;
const FURTHER: &str = "further changes beyond the first 1,000";
const SECRET: &str = "a secret that was withdrawn from the principals file, or a replaced backup recipient";

/// The list of one store.
#[derive(Debug)]
pub(crate) struct LostChanges {
    store: Arc<dyn Store>,
    items: Mutex<BTreeSet<String>>,
}

impl LostChanges {
    pub(super) fn open(store: &Arc<dyn Store>) -> Result<Self, StoreError> {
        let row = store.get(Keyspace::Node, ITEMS_KEY)?.unwrap_or_default();
        let items = String::from_utf8_lossy(&row).lines().map(str::to_owned).collect();
        Ok(Self { store: Arc::clone(store), items: Mutex::new(items) })
    }

    /// Returns what was changed, such as `user 111122223333/orders`.
    pub(crate) fn items(&self) -> Vec<String> {
        self.items.lock().iter().cloned().collect()
    }

    /// Adds changes; durable afterwards.
    pub(crate) fn add(&self, lost: impl IntoIterator<Item = String>) -> Result<(), StoreError> {
        self.change(|items| {
            for item in lost {
                items.insert(if items.len() < ITEMS_MAX { item } else { FURTHER.to_owned() });
            }
        })
    }

    /// Adds the withdrawal of a secret that a backup knows of and the control log does not; durable afterwards. A snapshot of
    /// the whole machine takes the file back together with the log.
    pub(crate) fn add_withdrawal(&self, header: &BackupHeader, control: &ControlState) -> Result<(), StoreError> {
        if header.secret_withdrawn_at <= control.secret_withdrawn_at(&header.region) {
            return Ok(());
        }
        let at = header.secret_withdrawn_at.unwrap_or_default().millis().to_be_bytes();
        if self.store.get(Keyspace::Node, SECRET_KEY)?.is_some_and(|noted| noted.as_slice() >= at.as_slice()) {
            return Ok(());
        }
        self.add([SECRET.to_owned()])?;
        self.store.put_durably(Keyspace::Node, SECRET_KEY, &at)
    }

    /// Empties the list at an operator's request; durable afterwards.
    pub(crate) fn accept(&self) -> Result<(), StoreError> {
        self.change(BTreeSet::clear)
    }

    fn change(&self, change: impl FnOnce(&mut BTreeSet<String>)) -> Result<(), StoreError> {
        let mut items = self.items.lock();
        let before = items.len();
        change(&mut items);
        if items.len() == before {
            return Ok(());
        }
        let lines: Vec<&str> = items.iter().map(String::as_str).collect();
        self.store.put_durably(Keyspace::Node, ITEMS_KEY, lines.join("\n").as_bytes())
    }
}
