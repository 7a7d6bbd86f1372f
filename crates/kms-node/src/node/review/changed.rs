//! Rows of the properties that callers have set while the Region may have been behind. The regional log writes each in
//! the batch of its change. The review removes them, and so does the first start from a copy.
//!
//! ```text
//! key    0x05 ‖ property (1 policy, 2 description, 3 tags, 4 state) ‖ key ID
//! value  empty
//! ```

use kms_core::behind::Property;
use kms_core::regional::{RegionalBody, RegionalOutcome};
use kms_proto::regional_codec::Row;
use kms_service::PublishedState;
use kms_store::{Keyspace, Store, StoreError, scan_prefix};
use kms_types::KeyId;
use std::path::Path;

/// Below every row kind of the regional codec.
const PREFIX: u8 = 0x05;
const PROPERTIES: [(u8, Property); 4] =
    [(1, Property::Policy), (2, Property::Description), (3, Property::Tags), (4, Property::State)];

/// Returns the row for an applied command, if it needs one.
pub(in crate::node) fn row(published: &PublishedState, body: &RegionalBody, outcome: &RegionalOutcome) -> Option<Row> {
    let (key_id, property) =
        Property::set_by(body).filter(|_| published.may_be_behind() && *outcome == RegionalOutcome::Done)?;
    let (code, _) = PROPERTIES.into_iter().find(|(_, known)| *known == property)?;
    Some(Row { key: [[PREFIX, code].as_slice(), key_id.as_bytes()].concat(), value: Some(Vec::new()) })
}

pub(super) fn read(store: &dyn Store) -> Result<Vec<(KeyId, Property)>, StoreError> {
    let mut changed = Vec::new();
    for (code, property) in PROPERTIES {
        for row in scan_prefix(store, Keyspace::Regional, &[PREFIX, code]) {
            let (key, _) = row?;
            let key_id = key.get(2..).and_then(|id| KeyId::parse(str::from_utf8(id).ok()?).ok());
            changed.extend(key_id.map(|key_id| (key_id, property)));
        }
    }
    Ok(changed)
}

/// Removes the rows that a new copy has brought along: the original store may have changed these properties again. Must
/// run before the control node starts, which renews the evidence of the copy and makes the removal durable with it.
pub(in crate::node) fn forget_if_copied(data_dir: &Path, store: &dyn Store) -> anyhow::Result<()> {
    if kms_control::is_new_copy(data_dir, store)? {
        remove(store)?;
    }
    Ok(())
}

/// Removes all rows; durable with the next barrier.
pub(super) fn remove(store: &dyn Store) -> Result<(), StoreError> {
    store.remove_range(Keyspace::Regional, &[PREFIX], Some(&[PREFIX + 1]))
}
