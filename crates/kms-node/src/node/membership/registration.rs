//! The keys that this Region wants in its entry in the list of Regions.

use crate::signatures::RegionSigner;
use kms_control::ControlNode;
use kms_core::control::{RegionEntry, RegionRole};
use kms_crypto::keys_fingerprint;
use kms_service::Keyring;
use kms_types::RegionName;
use std::sync::Arc;

/// What this Region wants in its entry.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub(crate) region: RegionName,
    pub(crate) role: RegionRole,
    pub(crate) signer: Arc<RegionSigner>,
    pub(crate) keyring: Arc<Keyring>,
}

impl Registration {
    pub(crate) fn new(
        region: RegionName,
        role: RegionRole,
        signer: &Arc<RegionSigner>,
        keyring: &Arc<Keyring>,
    ) -> Self {
        Self { region, role, signer: Arc::clone(signer), keyring: Arc::clone(keyring) }
    }

    /// Returns whether the list of Regions has this Region's sealing key, so that the Region gets key material.
    pub(crate) fn is_done(&self, control: &ControlNode) -> bool {
        control.state().region(&self.region).is_some_and(|entry| entry.sealing_public_key == self.sealing_public_key())
    }

    /// Returns whether the other Regions accept this Region's signatures.
    pub(crate) fn can_sign(&self, control: &ControlNode) -> bool {
        control.state().region(&self.region).is_some_and(|entry| entry.signing_public_key == self.signing_public_key())
    }

    /// Returns whether the entry has the keys of this Region.
    pub(crate) fn is_in(&self, entry: &RegionEntry) -> bool {
        entry.sealing_public_key == self.sealing_public_key() && entry.signing_public_key == self.signing_public_key()
    }

    /// Returns whether the entry has this Region's keys, but no operator has confirmed them.
    pub(crate) fn is_unconfirmed(&self, entry: &RegionEntry) -> bool {
        entry.recovery.unconfirmed.as_ref().is_some_and(|new| {
            let signing =
                if new.signing_public_key.is_empty() { &entry.signing_public_key } else { &new.signing_public_key };
            new.sealing_public_key == self.sealing_public_key() && *signing == self.signing_public_key()
        })
    }

    /// Returns the encoded sealing key. It is empty on a witness, so that nothing can be sealed to it.
    pub(crate) fn sealing_public_key(&self) -> Vec<u8> {
        match self.role {
            RegionRole::Full => self.keyring.sealing_public_key().as_bytes().to_vec(),
            RegionRole::Witness => Vec::new(),
        }
    }

    /// Returns the encoded signing key.
    pub(crate) fn signing_public_key(&self) -> Vec<u8> {
        self.signer.public().as_bytes().to_vec()
    }
}

/// Returns the fingerprint of a Region's encoded sealing key and signing key, which operators compare: 64 hex digits.
pub(crate) fn fingerprint_of(sealing: &[u8], signing: &[u8]) -> String {
    keys_fingerprint(sealing, signing).iter().map(|byte| format!("{byte:02x}")).collect()
}
