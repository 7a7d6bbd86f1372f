//! Rows of deleted keys that the audit log has no record of yet. The regional log writes a key's row in the batch that
//! deletes the key, so that a key created and deleted between two polls is recorded too.
//!
//! ```text
//! key    0x03 ‖ key ID ‖ time of the deletion in milliseconds, 8 bytes big endian
//! value  0 version, 1    1..13 account
//! ```

use kms_store::{Keyspace, Store, scan_prefix};
use kms_types::{AccountId, KeyId, Timestamp};

/// Prefix of the rows: after the sequence number (0x01) and the start of last uses (0x02), below every row kind of the
/// regional codec.
const PREFIX: u8 = 0x03;
const VERSION: u8 = 1;
const TIME_BYTES: usize = 8;

/// A key that this Region has deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeletedKey {
    pub(crate) key_id: KeyId,
    pub(crate) account: AccountId,
    pub(crate) at: Timestamp,
}

impl DeletedKey {
    /// Returns key and value of the row.
    pub(crate) fn row(&self) -> (Vec<u8>, Vec<u8>) {
        let key = [[PREFIX].as_slice(), self.key_id.as_bytes(), &self.at.millis().to_be_bytes()].concat();
        (key, [[VERSION].as_slice(), self.account.as_str().as_bytes()].concat())
    }

    fn parse(key: &[u8], value: &[u8]) -> Option<Self> {
        let (id, at) = key.strip_prefix(&[PREFIX])?.split_last_chunk::<TIME_BYTES>()?;
        let deleted = Self {
            key_id: KeyId::parse(str::from_utf8(id).ok()?).ok()?,
            account: AccountId::parse(str::from_utf8(value.strip_prefix(&[VERSION])?).ok()?).ok()?,
            at: Timestamp::from_millis(u64::from_be_bytes(*at)),
        };
        Some(deleted).filter(|deleted| deleted.row() == (key.to_vec(), value.to_vec()))
    }
}

/// Reads the deletions without a record, of one key or of all. Those of one key are in the order of their time.
///
/// # Errors
/// Fails when the store does, and for rows that [`DeletedKey::row`] does not write.
pub(crate) fn deleted_keys(store: &dyn Store, of: Option<&KeyId>) -> anyhow::Result<Vec<DeletedKey>> {
    let prefix = [[PREFIX].as_slice(), of.map_or(&[], |key_id| key_id.as_bytes())].concat();
    let rows = scan_prefix(store, Keyspace::Regional, &prefix);
    rows.map(|row| {
        let (key, value) = row?;
        DeletedKey::parse(&key, &value).ok_or_else(|| anyhow::anyhow!("the row of a deleted key is damaged"))
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_store::{MemoryStore, WriteBatch};

    fn deleted(byte: u8, at: u64) -> DeletedKey {
        DeletedKey {
            key_id: KeyId::single_region([byte; 16]),
            account: AccountId::parse("111122223333").unwrap(),
            at: Timestamp::from_millis(at),
        }
    }

    /// Frozen: these bytes are in databases in the field.
    #[test]
    fn the_row_never_changes() {
        let (key, value) = deleted(7, 258).row();
        let id = hex::encode(deleted(7, 258).key_id.to_string());
        assert_eq!(
            (hex::encode(&key), hex::encode(&value)),
            (format!("03{id}0000000000000102"), format!("01{}", hex::encode("111122223333")))
        );
        assert_eq!(DeletedKey::parse(&key, &value), Some(deleted(7, 258)));
        for (key, value) in [(&key[1..], &value[..]), (&key[..9], &value[..]), (&key[..], &value[1..]), (&key[..], &[])]
        {
            assert_eq!(DeletedKey::parse(key, value), None);
        }
    }

    #[test]
    fn each_deletion_of_a_key_has_a_row() {
        let store = MemoryStore::default();
        let mut batch = WriteBatch::new();
        for one in [deleted(1, 5), deleted(2, 3), deleted(1, 4)] {
            let (key, value) = one.row();
            batch.put(key, value);
        }
        store.write(Keyspace::Regional, batch).unwrap();
        assert_eq!(deleted_keys(&store, Some(&deleted(1, 0).key_id)).unwrap(), [deleted(1, 4), deleted(1, 5)]);
        assert_eq!(deleted_keys(&store, None).unwrap().len(), 3);
    }
}
