//! Reads key material as people write it into the set-up of a development cluster: in Base64 or in PEM.

use super::KeyMaterial;
use super::form::Form;
use crate::CryptoError;
use crate::asymmetric_key::rsa;
use crate::curve::Curve;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_types::KeySpec;
use pkcs8::der::asn1::{AnyRef, OctetStringRef};
use pkcs8::der::{Decode as _, Encode as _, Tag, Tagged as _};
use pkcs8::spki::AlgorithmIdentifierRef;
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

/// Length of the material of `SYMMETRIC_DEFAULT`.
const SYMMETRIC_BYTES: usize = 32;
/// `rsaEncryption` (RFC 8017 §A.1).
const RSA: AlgorithmIdentifierRef<'static> = AlgorithmIdentifierRef {
    oid: ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1"),
    parameters: Some(AnyRef::NULL),
};
/// The specs whose material is a seed, with their algorithms in PKCS #8 (RFC 8410, and NIST's register of algorithms).
const SEEDED: [(KeySpec, ObjectIdentifier); 7] = [
    (KeySpec::EccNistEdwards25519, ObjectIdentifier::new_unwrap("1.3.101.112")),
    (KeySpec::MlDsa44, ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.3.17")),
    (KeySpec::MlDsa65, ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.3.18")),
    (KeySpec::MlDsa87, ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.3.19")),
    (KeySpec::MlKem512, ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.4.1")),
    (KeySpec::MlKem768, ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.4.2")),
    (KeySpec::MlKem1024, ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.4.3")),
];

/// Why a text is no key material. `Display` continues a sentence that names the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MaterialTextError {
    /// The text has neither encoding.
    #[error("must be Base64, or a private key in PEM without a password")]
    Encoding,
    /// The text is a private key, and the spec is symmetric.
    #[error("is a private key, which needs its spec and usage, such as RSA_2048 and SIGN_VERIFY")]
    NeedsSpec,
    /// The bytes are no key of this spec.
    #[error("is no key material of {0}")]
    OtherKey(KeySpec),
}

impl KeyMaterial {
    /// Reads material from Base64 or PEM: the bytes of a symmetric or HMAC key, or a private key as PKCS #8, PKCS #1, SEC 1,
    /// a scalar or a seed. A symmetric key of another length is hashed, because set-up scripts for LocalStack have any length.
    ///
    /// # Errors
    /// [`MaterialTextError`], which does not repeat the text.
    pub fn from_text(spec: KeySpec, text: &str) -> Result<Self, MaterialTextError> {
        let pem = private_key_in(text);
        let encoded = Zeroizing::new(pem.unwrap_or(text).split_whitespace().collect::<String>());
        let bytes = Zeroizing::new(STANDARD.decode(&*encoded).or(Err(MaterialTextError::Encoding))?);
        if bytes.is_empty() {
            return Err(MaterialTextError::Encoding);
        }
        if pem.is_some() && !spec.is_asymmetric() {
            return Err(MaterialTextError::NeedsSpec);
        }

        let material = if spec == KeySpec::SymmetricDefault && bytes.len() != SYMMETRIC_BYTES {
            Self::import(spec, &Zeroizing::new(Sha256::digest(&*bytes).to_vec()))
        } else if let Some(Form::Mac(least)) = Form::of(spec) {
            // HMAC itself fills a short key with zeros (RFC 2104 §2), so the MACs stay the same.
            let zeros = vec![0; least.saturating_sub(bytes.len())];
            Self::import(spec, &Zeroizing::new([bytes.as_slice(), &zeros].concat()))
        } else if let Some((_, algorithm)) = SEEDED.iter().find(|(seeded, _)| *seeded == spec) {
            Self::from_bytes(spec, seed_in(&bytes, *algorithm).unwrap_or(&bytes))
        } else {
            Self::import(spec, &bytes).or_else(|_no_pkcs8| Self::from_bare_key(spec, &bytes))
        };
        material.or(Err(MaterialTextError::OtherKey(spec)))
    }

    /// Reads an RSA or ECC key that does not name its algorithm.
    fn from_bare_key(spec: KeySpec, bytes: &[u8]) -> Result<Self, CryptoError> {
        let algorithm = match Curve::of(spec) {
            Some(curve) if bytes.len() == curve.scalar_bytes() => return Self::from_bytes(spec, bytes),
            Some(curve) => curve.identifier(),
            None if rsa::key_size(spec).is_some() => RSA,
            None => return Err(CryptoError::UnsupportedSpec(spec)),
        };

        let wrapped = OctetStringRef::new(bytes).and_then(|key| PrivateKeyInfoRef::new(algorithm, key).to_der());
        Self::import(spec, &Zeroizing::new(wrapped.or(Err(CryptoError::Malformed("private key")))?))
    }
}

/// Returns the contents of the private key in a PEM text. OpenSSL may write the curve's block before it.
fn private_key_in(text: &str) -> Option<&str> {
    let mut blocks = text.split("-----BEGIN ").skip(1).filter_map(|block| block.split_once("-----"));
    let (_, rest) = blocks.find(|(label, _)| label.ends_with("PRIVATE KEY"))?;
    Some(rest.split_once("-----END ")?.0)
}

/// Returns the seed in the PKCS #8 of an algorithm. The key has it alone, or in a sequence before its expanded form.
fn seed_in(pkcs8: &[u8], algorithm: ObjectIdentifier) -> Option<&[u8]> {
    let info = PrivateKeyInfoRef::from_der(pkcs8).ok().filter(|info| info.algorithm.oid == algorithm)?;
    let key = AnyRef::from_der(info.private_key.as_bytes()).ok()?;
    if key.tag() != Tag::Sequence {
        return Some(key.value());
    }

    let (seed, _expanded) = AnyRef::from_der_partial(key.value()).ok()?;
    Some(seed.value())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SEED: [u8; 32] = [7; 32];

    /// Returns the material in the DER that has these hex digits around [`SEED`].
    fn read(spec: KeySpec, before: &str, after: &str) -> Result<Vec<u8>, MaterialTextError> {
        let der = hex::decode([before, &hex::encode(SEED), after].concat()).unwrap();
        KeyMaterial::from_text(spec, &STANDARD.encode(der)).map(|material| material.secret.to_vec())
    }

    #[test]
    fn every_form_of_a_private_key_gives_the_same_material() {
        for (spec, before, after) in [
            (KeySpec::EccSecgP256k1, "", ""),
            (KeySpec::EccSecgP256k1, "302e0201010420", "a00706052b8104000a"),
            (KeySpec::EccNistEdwards25519, "", ""),
            (KeySpec::EccNistEdwards25519, "302e020100300506032b657004220420", ""),
            (KeySpec::MlDsa44, "3034020100300b060960864801650304031104228020", ""),
            (KeySpec::MlDsa44, "3039020100300b0609608648016503040311042730250420", "040100"),
        ] {
            assert_eq!(read(spec, before, after), Ok(SEED.to_vec()), "{spec} {before}");
        }
    }

    #[test]
    fn a_short_mac_key_is_filled_with_zeros() {
        assert_eq!(read(KeySpec::Hmac384, "", ""), Ok([&SEED[..], &[0; 16]].concat()));
    }

    #[test]
    fn a_key_of_another_spec_is_refused() {
        read(KeySpec::EccNistP256, "302e0201010420", "a00706052b8104000a").unwrap_err();
        read(KeySpec::MlDsa65, "3034020100300b060960864801650304031104228020", "").unwrap_err();

        let pem = "-----BEGIN PRIVATE KEY-----\r\nAAAA\r\n-----END PRIVATE KEY-----";
        assert_eq!(KeyMaterial::from_text(KeySpec::SymmetricDefault, pem).err(), Some(MaterialTextError::NeedsSpec));
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in "(-----BEGIN |-----END |PRIVATE KEY|-----|MC4C|MDQC|é|[A-Za-z0-9=\n]){0,40}") {
            for spec in [KeySpec::SymmetricDefault, KeySpec::Rsa2048, KeySpec::EccNistP256, KeySpec::MlDsa44] {
                drop(KeyMaterial::from_text(spec, &text));
            }
        }
    }
}
