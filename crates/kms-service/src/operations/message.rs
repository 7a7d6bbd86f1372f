//! Checks the message of Sign and Verify against its `MessageType`.

use crate::{KmsError, Validation};
use kms_types::{KeySpec, MessageType, SigningAlgorithm, limits};

/// Bytes of the message representative µ (FIPS 204 §6.2).
const MU_BYTES: usize = 64;

/// Checks message type and length. The texts for digests of RSA and ECC keys were recorded from AWS. Those for message
/// types that do not fit come from an emulator and are not verified.
pub(crate) fn check_message(
    spec: KeySpec,
    algorithm: SigningAlgorithm,
    message_type: MessageType,
    message: &[u8],
) -> Result<(), KmsError> {
    use MessageType as M;
    use SigningAlgorithm as A;
    Validation::check_length(message.len(), "message", limits::PLAINTEXT_BYTES_MAX)?;
    match (algorithm, message_type) {
        (A::Ed25519Sha512, M::Digest | M::ExternalMu | M::PreHash) | (A::Ed25519PhSha512, M::ExternalMu) => {
            Err(KmsError::service(format!("Message type {message_type} is incompatible with algorithm {algorithm}.")))
        }
        (A::MlDsaShake256, M::Digest) => Err(incompatible(message_type, spec)),
        (A::MlDsaShake256, M::ExternalMu) if message.len() == MU_BYTES => Ok(()),
        (A::MlDsaShake256, M::ExternalMu) => {
            Err(KmsError::service(format!("External Mu is invalid length for algorithm {algorithm}.")))
        }
        (_, M::Raw) => Ok(()),
        (_, M::ExternalMu) => Err(incompatible(message_type, spec)),
        (_, M::PreHash) if algorithm != A::Ed25519PhSha512 => Err(incompatible(message_type, spec)),
        (_, M::Digest | M::PreHash) if Some(message.len()) == digest_bytes(algorithm) => Ok(()),
        (_, M::Digest | M::PreHash) => {
            Err(KmsError::service(format!("Digest is invalid length for algorithm {algorithm}.")))
        }
    }
}

fn incompatible(message_type: MessageType, spec: KeySpec) -> KmsError {
    KmsError::service(format!("Message type {message_type} is incompatible with key spec {spec}."))
}

/// Returns the length of the hash that the algorithm signs; `None` if it signs no hash.
const fn digest_bytes(algorithm: SigningAlgorithm) -> Option<usize> {
    use SigningAlgorithm as A;
    match algorithm {
        A::RsassaPssSha256 | A::RsassaPkcs1V15Sha256 | A::EcdsaSha256 | A::Sm2Dsa => Some(32),
        A::RsassaPssSha384 | A::RsassaPkcs1V15Sha384 | A::EcdsaSha384 => Some(48),
        A::RsassaPssSha512 | A::RsassaPkcs1V15Sha512 | A::EcdsaSha512 | A::Ed25519PhSha512 => Some(64),
        A::MlDsaShake256 | A::Ed25519Sha512 | A::SymmetricDefault => None,
    }
}
