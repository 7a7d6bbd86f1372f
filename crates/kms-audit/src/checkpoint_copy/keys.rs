//! Checks signatures with the Regions' public keys.

use crate::{Signature, Verifier};
use kms_crypto::SigningPublicKey;
use kms_types::RegionName;
use std::collections::BTreeMap;

/// The public signing keys of all Regions, former ones included.
#[derive(Clone, Debug, Default)]
pub struct RegionKeys(BTreeMap<RegionName, Vec<SigningPublicKey>>);

impl RegionKeys {
    /// Returns whether a Region has, or has had, the key with this ID.
    #[must_use]
    pub fn has(&self, region: &RegionName, id: &[u8; 32]) -> bool {
        self.0.get(region).is_some_and(|keys| keys.iter().any(|key| key.id() == *id))
    }

    /// Adds a key of a Region.
    pub fn add(&mut self, region: RegionName, key: SigningPublicKey) {
        self.0.entry(region).or_default().push(key);
    }
}

impl Verifier for RegionKeys {
    fn verify(&self, region: &RegionName, bytes: &[u8], signature: &Signature) -> bool {
        let keys = self.0.get(region).map(Vec::as_slice).unwrap_or_default();
        let named = keys.iter().find(|key| key.id() == *signature.key.as_bytes());
        named.is_some_and(|key| key.verify(bytes, &signature.bytes))
    }
}
