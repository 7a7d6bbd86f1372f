//! The keys of an issuer that can verify signatures.

use crate::IssuerError;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, KeyOperations, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind};
use serde::Deserialize;

/// Shortest RSA modulus, in bytes.
const RSA_BYTES_MIN: usize = 256;
/// Most keys that are tried for one token, which bounds the work for a caller without credentials.
const CANDIDATES_MAX: usize = 8;

/// One key, and the signature algorithms that it is for.
#[derive(Clone, Debug)]
pub(crate) struct VerificationKey {
    /// Empty for a key without an ID.
    id: String,
    /// None for a key for ES512, which the library lacks.
    pub(crate) algorithms: Vec<Algorithm>,
    pub(crate) is_for_es512: bool,
    pub(crate) key: DecodingKey,
}

/// The keys of an issuer, those without an ID first.
#[derive(Clone, Debug, Default)]
pub(crate) struct VerificationKeys(Vec<VerificationKey>);

/// A JWK set whose keys are read one by one, because an unknown kind of key must not spoil the others (RFC 7517 §5).
#[derive(Deserialize)]
struct KeySet {
    keys: Vec<serde_json::Value>,
}

impl VerificationKeys {
    /// Reads a JWK set; keys for anything else than signatures are left out.
    pub(crate) fn parse(jwk_set: &str) -> Result<Self, IssuerError> {
        let set: KeySet = serde_json::from_str(jwk_set).map_err(|error| IssuerError::KeySet(position(&error)))?;
        let read = |key| VerificationKey::of(&serde_json::from_value(key).ok()?);
        let mut keys: Vec<VerificationKey> = set.keys.into_iter().filter_map(read).collect();
        keys.sort_by_key(|key| !key.id.is_empty());
        if keys.is_empty() { Err(IssuerError::NoKey) } else { Ok(Self(keys)) }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn fingerprints(&self) -> impl Iterator<Item = Vec<u8>> {
        self.0.iter().map(|key| {
            let (DecodingKeyKind::SecretOrDer(number) | DecodingKeyKind::RsaModulusExponent { n: number, .. }) =
                key.key.kind();
            digest(&SHA256, &[number, key.id.as_bytes()].concat()).as_ref().to_vec()
        })
    }

    /// Returns the keys that may have signed a token: those that fit its algorithm and have its key ID, if it has one.
    pub(crate) fn candidates(
        &self,
        id: Option<&str>,
        fits: impl Fn(&VerificationKey) -> bool,
    ) -> Vec<&VerificationKey> {
        let is_named = |key: &VerificationKey| id.is_none_or(|id| id.is_empty() || id == key.id);
        self.0.iter().filter(|key| is_named(key) && fits(key)).take(CANDIDATES_MAX).collect()
    }
}

/// Returns the position of an error without quoting the text, which may be a misplaced private key.
fn position(error: &serde_json::Error) -> String {
    format!("line {}, column {}", error.line(), error.column())
}

impl VerificationKey {
    fn of(jwk: &Jwk) -> Option<Self> {
        let common = &jwk.common;
        let is_for_signatures = common.public_key_use.as_ref().is_none_or(|usage| *usage == PublicKeyUse::Signature)
            && common.key_operations.as_ref().is_none_or(|operations| operations.contains(&KeyOperations::Verify));
        let named =
            |algorithm: &Algorithm| common.key_algorithm.is_none_or(|own| own == KeyAlgorithm::from(*algorithm));
        let algorithms: Vec<Algorithm> = algorithms(&jwk.algorithm).iter().copied().filter(named).collect();
        let key = decoding_key(&jwk.algorithm)?;
        // The library reads the name of every algorithm that it lacks as the unknown one.
        let is_for_es512 = common.key_algorithm.is_none_or(|own| own == KeyAlgorithm::UNKNOWN_ALGORITHM)
            && matches!(&jwk.algorithm, AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P521);
        let is_usable = is_for_signatures && (is_for_es512 || !algorithms.is_empty());
        is_usable.then(|| Self { id: common.key_id.clone().unwrap_or_default(), algorithms, is_for_es512, key })
    }
}

/// Returns a public key with its numbers in the lengths that the verification expects.
fn decoding_key(parameters: &AlgorithmParameters) -> Option<DecodingKey> {
    match parameters {
        AlgorithmParameters::RSA(key) => {
            let (modulus, exponent) = (number(&key.n)?, number(&key.e)?);
            (modulus.len() >= RSA_BYTES_MIN).then(|| DecodingKey::from_rsa_raw_components(&modulus, &exponent))
        }
        AlgorithmParameters::EllipticCurve(key) => {
            let bytes: usize = match key.curve {
                EllipticCurve::P256 => 32,
                EllipticCurve::P384 => 48,
                EllipticCurve::P521 => 66,
                _ => return None,
            };
            let coordinate = |text: &str| {
                let number = number(text)?;
                Some(BASE64.encode([vec![0; bytes.checked_sub(number.len())?], number].concat()))
            };
            DecodingKey::from_ec_components(&coordinate(&key.x)?, &coordinate(&key.y)?).ok()
        }
        _ => None,
    }
}

/// Decodes a number without its leading zeros, which some libraries add (RFC 7518 §6.3.1.1) and others leave out.
fn number(text: &str) -> Option<Vec<u8>> {
    let bytes = BASE64.decode(text.trim_end_matches('=')).ok()?;
    Some(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Returns the algorithms that AWS accepts, except ES512, which is in `es512.rs`. A symmetric algorithm is never
/// accepted, because the public key would be its secret.
const fn algorithms(parameters: &AlgorithmParameters) -> &'static [Algorithm] {
    match parameters {
        AlgorithmParameters::RSA(_) => &[Algorithm::RS256, Algorithm::RS384, Algorithm::RS512],
        AlgorithmParameters::EllipticCurve(key) => match key.curve {
            EllipticCurve::P256 => &[Algorithm::ES256],
            EllipticCurve::P384 => &[Algorithm::ES384],
            _ => &[],
        },
        _ => &[],
    }
}
