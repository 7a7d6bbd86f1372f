//! Reads the tombstones of grants. They stay in the store, because a Region can have millions of them.

use kms_core::regional::{RegionalChange, Removal, Stamp};
use kms_proto::regional_codec::{REVOKED_GRANTS, removal_key, row_to_change};
use kms_service::RegionalLogError;
use kms_store::{Keyspace, Store};
use std::ops::Range;

const PAGE_ROWS: usize = 1_000;

/// Returns the range of their rows.
pub(super) fn rows() -> Range<Vec<u8>> {
    let [prefix, kind] = REVOKED_GRANTS;
    vec![prefix, kind]..vec![prefix, kind + 1]
}

/// Returns the stamp of a tombstone.
pub(super) fn stamp(store: &dyn Store, grant: &Removal) -> Result<Option<Stamp>, RegionalLogError> {
    let key = removal_key(grant);
    let value = store.get(Keyspace::Regional, &key).or(Err(RegionalLogError::Storage))?;
    value.map(|value| Ok(decode(&key, &value)?.1)).transpose()
}

/// Returns the next tombstones after one.
pub(super) fn page(store: &dyn Store, after: Option<&Removal>) -> Result<Vec<(Removal, Stamp)>, RegionalLogError> {
    let Range { start, end } = rows();
    let start = after.map_or(start, |after| [removal_key(after), vec![0]].concat());
    let rows = store.range(Keyspace::Regional, &start, Some(&end), PAGE_ROWS).or(Err(RegionalLogError::Storage))?;
    rows.iter().map(|(key, value)| decode(key, value)).collect()
}

fn decode(key: &[u8], value: &[u8]) -> Result<(Removal, Stamp), RegionalLogError> {
    match row_to_change(key, value) {
        Ok(RegionalChange::PutRemoval(removal, stamp)) => Ok((removal, stamp)),
        Ok(_) | Err(_) => Err(RegionalLogError::Storage),
    }
}
