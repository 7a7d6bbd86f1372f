//! Shared code of the operations that use key material: the checks of a key in AWS's order (usage, state, algorithm),
//! and access to the prepared key.

use crate::{KeyEntry, KeyMisuse, Keyring, KmsError, Service};
use kms_crypto::{AsymmetricKey, MacKey};
use kms_types::{EncryptionAlgorithm, EncryptionContext, KeyId, KeyMaterialId, KeySpec, KeyUsage, KmsOperation};
use std::fmt::Display;
use std::sync::Arc;

/// Checks usage and state of a key.
pub(crate) fn check_use(entry: &KeyEntry, operation: KmsOperation, usage: KeyUsage) -> Result<(), KmsError> {
    if entry.record.usage != usage {
        let (key, usage) = (entry.arn(), entry.record.usage);
        return Err(KmsError::InvalidKeyUsage(KeyMisuse::Operation { key, usage, operation }));
    }
    entry.check_state(operation)
}

/// Checks that the key can encrypt data keys and data key pairs, which only symmetric encryption keys can.
pub(crate) fn check_data_key(entry: &KeyEntry, operation: KmsOperation) -> Result<(), KmsError> {
    check_use(entry, operation, KeyUsage::EncryptDecrypt)?;
    if entry.record.spec == KeySpec::SymmetricDefault {
        Ok(())
    } else {
        Err(KmsError::InvalidKeyUsage(KeyMisuse::DataKey))
    }
}

/// Checks that the algorithm fits the key's spec.
pub(crate) fn check_algorithm<A: PartialEq + Display>(
    entry: &KeyEntry,
    algorithm: &A,
    fitting: &[A],
) -> Result<(), KmsError> {
    if fitting.contains(algorithm) {
        return Ok(());
    }
    Err(KmsError::IncompatibleAlgorithm { algorithm: algorithm.to_string(), spec: entry.record.spec })
}

/// Checks that the key supports the encryption algorithm. Returns the algorithm, or the default if the request has
/// none.
pub(crate) fn check_encryption(
    entry: &KeyEntry,
    operation: KmsOperation,
    algorithm: Option<EncryptionAlgorithm>,
    context: &EncryptionContext,
) -> Result<EncryptionAlgorithm, KmsError> {
    check_use(entry, operation, KeyUsage::EncryptDecrypt)?;
    let algorithm = asked(algorithm);
    check_algorithm(entry, &algorithm, entry.record.spec.encryption_algorithms())?;
    if algorithm != EncryptionAlgorithm::SymmetricDefault && !context.is_empty() {
        // Code and text come from two independent emulators and are not verified.
        return Err(KmsError::service(
            "EncryptionContext is not supported when encrypting/decrypting with asymmetric CMKs.",
        ));
    }
    Ok(algorithm)
}

/// Returns the algorithm of a request; the default is that of symmetric keys.
pub(crate) fn asked(algorithm: Option<EncryptionAlgorithm>) -> EncryptionAlgorithm {
    algorithm.unwrap_or(EncryptionAlgorithm::SymmetricDefault)
}

/// Verifies or decrypts with the current version of an asymmetric or HMAC key, and then with the others. Such a key has
/// several only if a restore has merged two first imports. Its signatures and ciphertexts do not name their version.
pub(crate) fn with_any_version<T>(
    entry: &KeyEntry,
    attempt: impl Fn(&KeyId, &KeyMaterialId) -> Result<T, KmsError>,
) -> Result<T, KmsError> {
    let (key_id, current) = (&entry.record.key_id, entry.current().ok_or(KmsError::KeyUnavailable)?);
    attempt(key_id, &current).or_else(|error| {
        let mut others = entry.record.materials.iter().filter(|it| it.is_present() && it.material_id != current);
        others.find_map(|version| attempt(key_id, &version.material_id).ok()).ok_or(error)
    })
}

/// Returns the current key pair of an asymmetric key. Its first use prepares it, which takes up to a few milliseconds.
pub(crate) fn current_key_pair(keyring: &Keyring, entry: &KeyEntry) -> Result<Arc<AsymmetricKey>, KmsError> {
    let material_id = entry.current().ok_or(KmsError::KeyUnavailable)?;
    Ok(keyring.asymmetric(&entry.record.key_id, &material_id)?)
}

impl Service {
    /// Returns the current key pair of an asymmetric key.
    pub(crate) fn key_pair(&self, entry: &KeyEntry) -> Result<Arc<AsymmetricKey>, KmsError> {
        current_key_pair(self.keyring(), entry)
    }

    /// Returns the current prepared key of an HMAC key.
    pub(crate) fn mac_key(&self, entry: &KeyEntry) -> Result<Arc<MacKey>, KmsError> {
        let material_id = entry.current().ok_or(KmsError::KeyUnavailable)?;
        Ok(self.keyring().mac(&entry.record.key_id, &material_id)?)
    }
}
