//! What Regions sign and how it is checked: the signing key of this Region behind the port of `kms-audit`, and the public keys
//! of all Regions from the list of Regions.

use arc_swap::ArcSwap;
use kms_audit::{RegionKeys, Signature, Signer, SignerError, SigningKeyId};
use kms_core::control::ControlState;
use kms_core::recovery::backup::KeyBackup;
use kms_crypto::{CryptoError, SigningKey, SigningPublicKey};
use std::sync::Arc;

/// Signs in the name of this Region. Signed bytes begin with a label of their purpose.
#[derive(Debug)]
pub(crate) struct RegionSigner(ArcSwap<SigningKey>);

impl RegionSigner {
    pub(crate) fn new(key: Arc<SigningKey>) -> Self {
        Self(ArcSwap::new(key))
    }

    /// Returns the public key, for the list of Regions.
    pub(crate) fn public(&self) -> SigningPublicKey {
        self.0.load().public()
    }

    /// Adds this Region's vouchers to a key for a backup.
    pub(crate) fn vouch(&self, key: KeyBackup) -> Result<KeyBackup, CryptoError> {
        key.vouched(|bytes| self.0.load().sign(bytes))
    }

    /// Signs with another key from now on.
    pub(crate) fn adopt(&self, key: SigningKey) {
        self.0.store(Arc::new(key));
    }
}

impl Signer for RegionSigner {
    fn sign(&self, bytes: &[u8]) -> Result<Signature, SignerError> {
        let signing = self.0.load();
        let key = SigningKeyId::from_bytes(signing.public().id());
        let bytes = signing.sign(bytes).map_err(|_library| SignerError)?;
        Ok(Signature { key, bytes })
    }
}

/// Returns the public signing keys in the list of Regions, former ones included.
pub(crate) fn region_keys(state: &ControlState) -> RegionKeys {
    let mut keys = RegionKeys::default();
    for line in state.present_and_former_regions() {
        for key in line.former_signing_keys.iter().chain([&line.signing_public_key]) {
            // A key of a kind that this version does not know checks nothing.
            if let Ok(key) = SigningPublicKey::from_bytes(key) {
                keys.add(line.region.clone(), key);
            }
        }
    }
    keys
}
