//! ECDSA and ECDH on the short Weierstrass curves.

use super::digest::digest_of;
use crate::curve::Curve;
use crate::entropy::EntropyRng;
use crate::{CryptoError, Entropy};
use aws_lc_rs::agreement::{self, UnparsedPublicKey, agree};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::signature::{EcdsaKeyPair, KeyPair, ParsedPublicKey};
use k256::ecdsa::signature::hazmat::RandomizedPrehashSigner as _;
use kms_types::{MessageType, SigningAlgorithm};
use pkcs8::der::Decode;
use pkcs8::{PrivateKeyInfoRef, SubjectPublicKeyInfoRef};
use zeroize::Zeroizing;

const LIBRARY: CryptoError = CryptoError::Library("ECC");
const MALFORMED_PEER: CryptoError = CryptoError::Malformed("public key of this key's curve");

/// A key pair on one curve.
pub(super) struct EllipticKey {
    signer: EcdsaKeyPair,
    verifier: Verifier,
    kind: Kind,
}

/// The second form of a private key, for what its [`EcdsaKeyPair`] does not do.
enum Kind {
    /// A NIST curve, with the key for ECDH.
    Nist(agreement::PrivateKey),
    /// secp256k1, with the key that signs. aws-lc has only generic arithmetic for this curve, which is several times
    /// slower than k256. Both run in constant time.
    Secp256k1(k256::ecdsa::SigningKey),
}

impl EllipticKey {
    /// Computes the key pair from a scalar.
    pub(super) fn new(curve: &'static Curve, scalar: &[u8]) -> Result<Self, CryptoError> {
        let malformed = CryptoError::Malformed("private key of this curve");
        let (point, kind) = match curve.agreement {
            Some(algorithm) => {
                let key = agreement::PrivateKey::from_private_key(algorithm, scalar).map_err(|_rejected| malformed)?;
                (key.compute_public_key().map_err(|_failed| LIBRARY)?.as_ref().to_vec(), Kind::Nist(key))
            }
            None => {
                let key = k256::ecdsa::SigningKey::from_slice(scalar).map_err(|_rejected| malformed)?;
                (k256::PublicKey::from(key.verifying_key()).to_sec1_bytes().into(), Kind::Secp256k1(key))
            }
        };
        let signer = EcdsaKeyPair::from_private_key_and_public_key(curve.signing, scalar, &point)
            .map_err(|_rejected| malformed)?;
        let spki = signer.public_key().as_der().map_err(|_failed| LIBRARY)?;
        Ok(Self { verifier: Verifier::new(curve, spki.as_ref())?, signer, kind })
    }

    pub(super) fn public_key_der(&self) -> Result<Vec<u8>, CryptoError> {
        self.signer.public_key().as_der().map(|der| der.as_ref().to_vec()).map_err(|_failed| LIBRARY)
    }

    pub(super) fn private_key_der(&self) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        self.signer.to_pkcs8v1().map(|der| Zeroizing::new(der.as_ref().to_vec())).map_err(|_failed| LIBRARY)
    }

    /// Returns a DER signature (RFC 3279 §2.2.3). aws-lc draws the nonce itself. k256 derives it from key, digest and
    /// 32 random bytes (RFC 6979 §3.6), and returns the smaller of the two values of s.
    pub(super) fn sign(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, CryptoError> {
        let digest = self.verifier.digest(algorithm, message_type, message)?;
        match &self.kind {
            Kind::Nist(_) => Ok(self.signer.sign_digest(&digest).map_err(|_failed| LIBRARY)?.as_ref().to_vec()),
            Kind::Secp256k1(key) => {
                let mut random = EntropyRng::new(entropy);
                let signature: k256::ecdsa::Signature =
                    key.sign_prehash_with_rng(&mut random, digest.as_ref()).map_err(|_failed| LIBRARY)?;
                random.finish()?;
                Ok(signature.to_der().as_bytes().to_vec())
            }
        }
    }

    pub(super) const fn verifier(&self) -> &Verifier {
        &self.verifier
    }

    pub(super) fn derive_shared_secret(&self, peer_spki_der: &[u8]) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
        let Kind::Nist(key) = &self.kind else { return Err(CryptoError::UnsupportedAlgorithm("ECDH")) };
        // The library also accepts bare points, trailing bytes and explicit curve parameters; the API allows only a
        // SubjectPublicKeyInfo.
        let spki = SubjectPublicKeyInfoRef::from_der(peer_spki_der).map_err(|_not_der| MALFORMED_PEER)?;
        if !self.verifier.curve.is_named_by(&spki.algorithm) || !is_point(&spki) {
            return Err(MALFORMED_PEER);
        }
        let peer = UnparsedPublicKey::new(key.algorithm(), peer_spki_der);
        agree(key, peer, MALFORMED_PEER, |secret| Ok(Zeroizing::new(secret.to_vec())))
    }
}

pub(super) struct Verifier {
    curve: &'static Curve,
    key: ParsedPublicKey,
}

impl Verifier {
    /// Parses a `SubjectPublicKeyInfo`.
    pub(super) fn new(curve: &'static Curve, spki_der: &[u8]) -> Result<Self, CryptoError> {
        let key = ParsedPublicKey::new(curve.verification, spki_der).map_err(|_rejected| MALFORMED_PEER)?;
        Ok(Self { curve, key })
    }

    pub(super) fn verify(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        let digest = self.digest(algorithm, message_type, message)?;
        self.key.verify_digest_sig(&digest, signature).map_err(|_differs| CryptoError::Refused)
    }

    fn digest(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
    ) -> Result<aws_lc_rs::digest::Digest, CryptoError> {
        if algorithm != self.curve.algorithm {
            return Err(CryptoError::UnsupportedAlgorithm(algorithm.as_str()));
        }
        digest_of(self.curve.hash, message_type, message)
    }
}

/// Returns whether the key is encoded as a compressed or uncompressed point. The library also accepts the hybrid
/// encoding, which RFC 5480 §2.2 forbids.
fn is_point(spki: &SubjectPublicKeyInfoRef<'_>) -> bool {
    matches!(spki.subject_public_key.as_bytes(), Some([0x02..=0x04, ..]))
}

/// Returns the scalar of a DER `PrivateKeyInfo` (PKCS #8) on exactly this curve. If it contains a public key, that must
/// match.
pub(crate) fn scalar_of_pkcs8(curve: &Curve, pkcs8: &[u8]) -> Result<Zeroizing<Vec<u8>>, CryptoError> {
    use aws_lc_rs::encoding::AsBigEndian;
    let malformed = CryptoError::Malformed("PKCS #8 private key of this curve");
    // The library also accepts BER, trailing bytes and explicit curve parameters.
    let info = PrivateKeyInfoRef::from_der(pkcs8).map_err(|_not_der| malformed)?;
    if !curve.is_named_by(&info.algorithm) {
        return Err(malformed);
    }
    let key = EcdsaKeyPair::from_pkcs8(curve.signing, pkcs8).map_err(|_rejected| malformed)?;
    let scalar = key.private_key().as_be_bytes().map_err(|_failed| LIBRARY)?;
    Ok(Zeroizing::new(scalar.as_ref().to_vec()))
}

#[cfg(test)]
mod tests;
