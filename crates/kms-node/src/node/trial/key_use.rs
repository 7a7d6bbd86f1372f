//! Uses restored key material as its key's usage prescribes, and checks the result.

use crate::node::system::SystemEntropy;
use anyhow::{Context as _, ensure};
use kms_core::regional::KeyRecord;
use kms_service::{Keyring, Service};
use kms_types::{EncryptionContext, KeyId, KeyMaterialId, KeyUsage, MessageType, Origin};
use std::sync::Arc;

const MESSAGE: &[u8] = b"restore test";

/// The result of using one key.
#[derive(Clone, Debug)]
pub struct KeyUse {
    /// The key.
    pub key_id: KeyId,
    /// Number of its versions that have worked.
    pub versions: usize,
    /// Whether its owner must import a version before the key works.
    pub awaits_import: bool,
    /// Why a version has not worked.
    pub failure: Option<String>,
}

pub(super) fn use_all(service: &Service) -> Vec<KeyUse> {
    let keys: Vec<Arc<KeyRecord>> =
        service.published().read(|regional, _| regional.keys_after(None).cloned().collect());
    keys.iter().map(|key| use_key(service.keyring(), key)).collect()
}

fn use_key(keyring: &Keyring, key: &KeyRecord) -> KeyUse {
    let mut outcome = KeyUse { key_id: key.key_id, versions: 0, awaits_import: key.lacks_import(), failure: None };
    for version in key.materials.iter().filter(|version| version.is_present()) {
        match use_version(keyring, key, &version.material_id) {
            Ok(()) => outcome.versions += 1,
            Err(error) => outcome.failure = Some(format!("its version {}: {error:#}", version.material_id)),
        }
        keyring.forget(&key.key_id, &version.material_id);
    }

    if key.materials.is_empty() && key.origin != Origin::External {
        outcome.failure = Some("it has no key material".to_owned());
    }
    outcome
}

fn use_version(keyring: &Keyring, key: &KeyRecord, version: &KeyMaterialId) -> anyhow::Result<()> {
    let pair = || keyring.asymmetric(&key.key_id, version);
    match key.usage {
        KeyUsage::EncryptDecrypt if key.spec.is_asymmetric() => {
            let (pair, algorithm) = (pair()?, *key.spec.encryption_algorithms().first().context("no algorithm")?);
            let ciphertext = pair.encrypt(algorithm, MESSAGE, &SystemEntropy)?;
            ensure!(*pair.decrypt(algorithm, &ciphertext)? == MESSAGE, "it decrypts to another text");
        }
        KeyUsage::EncryptDecrypt => {
            // The cipher also checks that these bytes are the ones that the version's ID was derived from.
            let (cipher, context) = (keyring.cipher(&key.key_id, version)?, EncryptionContext::default());
            let ciphertext = cipher.encrypt(&key.key_id, version, &context, MESSAGE, &SystemEntropy)?;
            ensure!(*cipher.decrypt(&ciphertext, &context)? == MESSAGE, "it decrypts to another text");
        }
        KeyUsage::SignVerify => {
            let (pair, algorithm) = (pair()?, *key.spec.signing_algorithms().first().context("no algorithm")?);
            let signature = pair.sign(algorithm, MessageType::Raw, MESSAGE, &SystemEntropy)?;
            pair.verify(algorithm, MessageType::Raw, MESSAGE, &signature)?;
        }
        KeyUsage::GenerateVerifyMac => {
            let mac_key = keyring.mac(&key.key_id, version)?;
            mac_key.verify(MESSAGE, &mac_key.generate(MESSAGE))?;
        }
        KeyUsage::KeyAgreement => {
            let pair = pair()?;
            pair.derive_shared_secret(pair.public_key_der())?;
        }
        KeyUsage::EncapsulateDecapsulate => {
            let pair = pair()?;
            let (ciphertext, secret) = pair.encapsulate(&SystemEntropy)?;
            ensure!(pair.decapsulate(&ciphertext)? == secret, "it decapsulates another secret");
        }
    }
    Ok(())
}
