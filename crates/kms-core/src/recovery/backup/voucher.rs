//! A Region's signatures of the material versions that it has.
//!
//! The node never sees the file that an operator restores, so the signature of the file proves nothing about a key in it.
//! Two true sources usually share a version, which shows that neither is made up. A voucher shows it if they do not.

use super::KeyBackup;
use kms_types::{KeyId, KeyMaterialId, KeySpec, Origin};
use std::collections::BTreeMap;

/// A signature for each version of one key.
pub type Vouchers = BTreeMap<KeyMaterialId, Vec<u8>>;

/// Returns the bytes with which a Region states that a version belongs to a key.
fn voucher_bytes(key_id: &KeyId, material_id: &KeyMaterialId) -> Vec<u8> {
    [b"meridian/v1/voucher".as_slice(), material_id.as_bytes(), key_id.as_str().as_bytes()].concat()
}

impl KeyBackup {
    /// Adds the vouchers that a restore may need.
    ///
    /// # Errors
    /// The first error of `sign`.
    pub fn vouched<E>(mut self, sign: impl Fn(&[u8]) -> Result<Vec<u8>, E>) -> Result<Self, E> {
        let record = &self.record;
        // A symmetric key accepts any import, and every source of a generated single-Region key has its first version.
        let is_needed = if record.origin == Origin::External {
            record.spec != KeySpec::SymmetricDefault
        } else {
            record.is_multi_region()
        };
        for version in record.materials.iter().filter(|_| is_needed) {
            self.vouchers.insert(version.material_id, sign(&voucher_bytes(&record.key_id, &version.material_id))?);
        }
        Ok(self)
    }

    /// Returns whether a version has a voucher that `verifies` accepts. That gets the bytes and their signature.
    pub(crate) fn has_voucher(&self, id: &KeyMaterialId, verifies: impl Fn(&[u8], &[u8]) -> bool) -> bool {
        self.vouchers.get(id).is_some_and(|signature| verifies(&voucher_bytes(&self.record.key_id, id), signature))
    }
}
