//! The stored encoding of key material: how the secret of each key spec is generated and checked.

use crate::asymmetric_key::{ed25519, ml_dsa, ml_kem, rsa};
use crate::curve::Curve;
use crate::{CryptoError, Entropy, rsa_primes};
use aws_lc_rs::rsa::KeySize;
use kms_types::KeySpec;
use zeroize::Zeroizing;

/// Longest imported HMAC key, in bytes (AWS KMS Developer Guide, "Requirements for imported key material").
const MAC_KEY_BYTES_MAX: usize = 128;

/// How the secret of a key spec is encoded.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// This many random bytes: a symmetric key or a seed.
    Random(usize),
    /// An HMAC key of this many random bytes, or an imported one of at least as many.
    Mac(usize),
    /// A private scalar on this curve.
    Scalar(&'static Curve),
    /// The two primes of a modulus of this size.
    Primes(KeySize),
}

impl Form {
    /// Returns the encoding for a key spec, or `None` for SM2, which AWS offers in China only. Generated HMAC keys are as long
    /// as the output of their hash (AWS KMS Developer Guide, "HMAC keys").
    pub(super) const fn of(spec: KeySpec) -> Option<Self> {
        if let Some(curve) = Curve::of(spec) {
            return Some(Self::Scalar(curve));
        }
        if let Some(size) = rsa::key_size(spec) {
            return Some(Self::Primes(size));
        }
        match spec {
            KeySpec::SymmetricDefault => Some(Self::Random(32)),
            KeySpec::Hmac256 => Some(Self::Mac(32)),
            KeySpec::Hmac224 => Some(Self::Mac(28)),
            KeySpec::Hmac384 => Some(Self::Mac(48)),
            KeySpec::Hmac512 => Some(Self::Mac(64)),
            KeySpec::EccNistEdwards25519 => Some(Self::Random(ed25519::SEED_BYTES)),
            KeySpec::MlDsa44 | KeySpec::MlDsa65 | KeySpec::MlDsa87 => Some(Self::Random(ml_dsa::SEED_BYTES)),
            KeySpec::MlKem512 | KeySpec::MlKem768 | KeySpec::MlKem1024 => Some(Self::Random(ml_kem::SEED_BYTES)),
            KeySpec::Sm2
            | KeySpec::Rsa2048
            | KeySpec::Rsa3072
            | KeySpec::Rsa4096
            | KeySpec::EccNistP256
            | KeySpec::EccNistP384
            | KeySpec::EccNistP521
            | KeySpec::EccSecgP256k1 => None,
        }
    }

    /// Generates new material. RSA primes come from aws-lc's own generator.
    pub(super) fn draw(self, entropy: &dyn Entropy) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        match self {
            Self::Random(bytes) | Self::Mac(bytes) => {
                let mut secret = Zeroizing::new(vec![0; bytes]);
                entropy.fill(&mut secret)?;
                Ok(secret)
            }
            Self::Scalar(curve) => curve.draw(entropy),
            Self::Primes(size) => rsa_primes::generate(size),
        }
    }

    /// Checks length and range. Whether RSA numbers are primes shows only when a key is computed from them.
    pub(super) fn check(self, secret: &[u8]) -> Result<(), CryptoError> {
        let (bytes, plausible) = match self {
            Self::Random(bytes) => (bytes, true),
            Self::Mac(least) => (secret.len().clamp(least, MAC_KEY_BYTES_MAX), true),
            Self::Scalar(curve) => (curve.scalar_bytes(), curve.has(secret)),
            Self::Primes(size) => (size.len(), rsa_primes::plausible(size, secret)),
        };
        if secret.len() != bytes {
            return Err(CryptoError::Length { what: "key material of this spec", found: secret.len() });
        }
        if plausible { Ok(()) } else { Err(CryptoError::Malformed("key material of this spec")) }
    }
}
