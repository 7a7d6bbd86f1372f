//! GenerateDataKeyPair: key pairs for use outside of KMS.

use crate::{AsymmetricKey, CryptoError, Entropy, KeyMaterial};
use kms_types::KeySpec;
use std::fmt;
use zeroize::Zeroizing;

/// A new key pair for the caller.
pub struct DataKeyPair {
    /// DER `SubjectPublicKeyInfo` (RFC 5280).
    pub public_key_der: Vec<u8>,
    /// DER `PrivateKeyInfo` (PKCS #8, RFC 5208). For an ML-KEM or ML-DSA key it contains the seed.
    pub private_key_der: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for DataKeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKeyPair(secret)")
    }
}

/// Generates a key pair. For RSA this takes from 0.1 to a few seconds of CPU time: do not call it on an async runtime's
/// thread.
///
/// # Errors
/// [`CryptoError::UnsupportedSpec`] for specs that AWS does not offer as data key pairs, [`CryptoError::Entropy`] when
/// the random source fails.
pub fn generate_data_key_pair(spec: KeySpec, entropy: &dyn Entropy) -> Result<DataKeyPair, CryptoError> {
    let key = AsymmetricKey::new(&KeyMaterial::generate(spec, entropy)?)?;
    Ok(DataKeyPair { public_key_der: key.public_key_der().to_vec(), private_key_der: key.private_key_der()? })
}
