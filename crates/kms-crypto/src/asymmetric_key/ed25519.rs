//! Ed25519 and Ed25519ph (RFC 8032). The private key is its 32-byte seed.

use crate::CryptoError;
use aws_lc_rs::digest::SHA512_OUTPUT_LEN;
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, ParsedPublicKey};
use ed25519_dalek::{Signature, SigningKey, VerifyingKey};
use kms_types::{MessageType, SigningAlgorithm};
use sha2::digest::{FixedOutput, HashMarker, Output, OutputSizeUser, consts::U64};
use sha2::{Digest, Sha512};
use zeroize::Zeroizing;

const LIBRARY: CryptoError = CryptoError::Library("Ed25519");
const MALFORMED: CryptoError = CryptoError::Malformed("Ed25519 key");

pub(crate) const SEED_BYTES: usize = 32;

/// A key pair in two libraries: aws-lc signs messages (Ed25519), ed25519-dalek signs digests (Ed25519ph).
pub(super) struct Ed25519Key {
    pure: Ed25519KeyPair,
    pre_hashed: Box<SigningKey>,
    verifier: Verifier,
}

impl Ed25519Key {
    /// Computes the key pair from a seed.
    pub(super) fn new(seed: &[u8]) -> Result<Self, CryptoError> {
        let pure = Ed25519KeyPair::from_seed_unchecked(seed).map_err(|_rejected| MALFORMED)?;
        let pre_hashed = Box::new(SigningKey::from_bytes(seed.try_into().map_err(|_length| MALFORMED)?));
        let verifier = Verifier::new(pre_hashed.verifying_key().as_bytes())?;
        Ok(Self { pure, pre_hashed, verifier })
    }

    pub(super) fn public_key_der(&self) -> Result<Vec<u8>, CryptoError> {
        self.pure.public_key().as_der().map(|der| der.as_ref().to_vec()).map_err(|_failed| LIBRARY)
    }

    pub(super) fn private_key_der(&self) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        self.pure.to_pkcs8v1().map(|der| Zeroizing::new(der.as_ref().to_vec())).map_err(|_failed| LIBRARY)
    }

    /// Returns 64 bytes, `R ‖ S`.
    pub(super) fn sign(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
    ) -> Result<Vec<u8>, CryptoError> {
        match Mode::of(algorithm, message_type, message)? {
            Mode::Pure => {
                self.pure.try_sign(message).map(|signature| signature.as_ref().to_vec()).map_err(|_failed| LIBRARY)
            }
            Mode::PreHashed(hash) => self
                .pre_hashed
                .sign_prehashed(hash, None)
                .map(|signature| signature.to_vec())
                .map_err(|_failed| LIBRARY),
        }
    }

    pub(super) const fn verifier(&self) -> &Verifier {
        &self.verifier
    }
}

pub(super) struct Verifier {
    pure: ParsedPublicKey,
    pre_hashed: VerifyingKey,
}

impl Verifier {
    /// Parses the 32 bytes of a public key.
    pub(super) fn new(public: &[u8; 32]) -> Result<Self, CryptoError> {
        let pure = ParsedPublicKey::new(&ED25519, public).map_err(|_rejected| MALFORMED)?;
        Ok(Self { pure, pre_hashed: VerifyingKey::from_bytes(public).map_err(|_rejected| MALFORMED)? })
    }

    pub(super) fn verify(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        match Mode::of(algorithm, message_type, message)? {
            Mode::Pure => self.pure.verify_sig(message, signature).map_err(|_differs| CryptoError::Refused),
            Mode::PreHashed(hash) => {
                let signature = Signature::from_slice(signature).map_err(|_length| CryptoError::Refused)?;
                self.pre_hashed.verify_prehashed_strict(hash, None, &signature).map_err(|_differs| CryptoError::Refused)
            }
        }
    }
}

/// The algorithm. The two are not interchangeable. Their message types are in AWS KMS API Reference, Sign, `MessageType`.
enum Mode {
    Pure,
    PreHashed(PreHash),
}

impl Mode {
    fn of(algorithm: SigningAlgorithm, message_type: MessageType, message: &[u8]) -> Result<Self, CryptoError> {
        let digest = <[u8; SHA512_OUTPUT_LEN]>::try_from(message)
            .map_err(|_length| CryptoError::Length { what: "a digest for this algorithm", found: message.len() });
        match (algorithm, message_type) {
            (SigningAlgorithm::Ed25519Sha512, MessageType::Raw) => Ok(Self::Pure),
            (SigningAlgorithm::Ed25519PhSha512, MessageType::Raw) => Ok(Self::PreHashed(pre_hash(message))),
            // AWS hashes the caller's digest like any message, so the signed value is a hash of a hash.
            (SigningAlgorithm::Ed25519PhSha512, MessageType::Digest) => Ok(Self::PreHashed(pre_hash(&digest?))),
            (SigningAlgorithm::Ed25519PhSha512, MessageType::PreHash) => Ok(Self::PreHashed(PreHash(digest?.into()))),
            (SigningAlgorithm::Ed25519Sha512 | SigningAlgorithm::Ed25519PhSha512, other) => {
                Err(CryptoError::UnsupportedAlgorithm(other.as_str()))
            }
            (other, _) => Err(CryptoError::UnsupportedAlgorithm(other.as_str())),
        }
    }
}

/// Applies the pre-hash of FIPS 186-5 §7.8.1.
fn pre_hash(message: &[u8]) -> PreHash {
    PreHash(Sha512::digest(message))
}

/// A finished SHA-512 hash. ed25519-dalek takes a hash function instead of its result, and only finalises it.
#[derive(Default)]
struct PreHash(Output<Sha512>);

impl HashMarker for PreHash {}

impl OutputSizeUser for PreHash {
    type OutputSize = U64;
}

impl sha2::digest::Update for PreHash {
    /// Is never called. It changes the value, so that the test vectors would fail if a later library did call it.
    fn update(&mut self, data: &[u8]) {
        self.0 = Sha512::new_with_prefix(self.0).chain_update(data).finalize();
    }
}

impl FixedOutput for PreHash {
    fn finalize_into(self, out: &mut Output<Self>) {
        *out = self.0;
    }
}

#[cfg(test)]
mod tests;
