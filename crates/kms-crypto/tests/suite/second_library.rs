//! Two libraries must accept each other's results: aws-lc-rs against k256, ed25519-dalek, ml-dsa and ml-kem.

use crate::fixture::{Dry, Stream, Vectors, frozen_key, mu, prefix};
use aws_lc_rs::kem::{EncapsulationKey, ML_KEM_512, ML_KEM_768, ML_KEM_1024};
use kms_crypto::{CryptoError, Entropy, EntropyError};
use kms_types::{KeySpec, MessageType, SigningAlgorithm};
use ml_dsa::{MlDsa44, MlDsa65, MlDsa87, MlDsaParams, SignatureEncoding};
use sha2::{Digest, Sha512};

const KEYS: &str = include_str!("../../../../tests/vectors/crypto/keys-v1.txt");
const MESSAGE: &[u8; 64] = &[0x42; 64];

fn secret(spec: KeySpec) -> Vec<u8> {
    Vectors::read(KEYS).hex(&format!("{}_material", prefix(spec)))
}

#[test]
fn secp256k1_signatures_are_compatible() {
    use k256::ecdsa::signature::{Signer, Verifier};
    use k256::ecdsa::{Signature, SigningKey};
    let (ours, spec) = (frozen_key(KeySpec::EccSecgP256k1), KeySpec::EccSecgP256k1);
    let theirs = SigningKey::from_slice(&secret(spec)).unwrap();
    let algorithm = SigningAlgorithm::EcdsaSha256;
    for message in [&b""[..], b"x", MESSAGE] {
        let signature = ours.sign(algorithm, MessageType::Raw, message, &Stream::new("s")).unwrap();
        // k256 has signed, and aws-lc verifies.
        assert_eq!(ours.verify(algorithm, MessageType::Raw, message, &signature), Ok(()));
        // k256 accepts only the smaller of the two values of s, as Bitcoin and Ethereum do.
        let signature = Signature::from_der(&signature).unwrap();
        theirs.verifying_key().verify(message, &signature).unwrap();
        // ECDSA, and so Verify, allows both. Earlier versions returned either.
        let larger = Signature::from_scalars(signature.r(), -signature.s()).unwrap().to_der();
        assert_eq!(ours.verify(algorithm, MessageType::Raw, message, larger.as_bytes()), Ok(()));
        let signature: Signature = theirs.sign(message);
        let der = signature.to_der();
        assert_eq!(ours.verify(algorithm, MessageType::Raw, message, der.as_bytes()), Ok(()));
    }
}

#[test]
fn secp256k1_nonces_depend_on_the_random_source_and_on_the_message() {
    let key = frozen_key(KeySpec::EccSecgP256k1);
    let sign = |message: &[u8], entropy: &dyn Entropy| {
        let signature = key.sign(SigningAlgorithm::EcdsaSha256, MessageType::Raw, message, entropy)?;
        Ok(k256::ecdsa::Signature::from_der(&signature).unwrap().r().to_bytes())
    };
    let first = sign(b"one", &Stream::new("s"));
    assert_ne!(first, sign(b"one", &Stream::new("t")));
    // A source that repeats itself must not repeat a nonce, which would reveal the key.
    assert_ne!(first, sign(b"two", &Stream::new("s")));
    assert_eq!(sign(b"one", &Dry), Err(CryptoError::Entropy(EntropyError)));
}

#[test]
fn ed25519_signatures_are_the_same() {
    use ed25519_dalek::{Signer, SigningKey};
    let ours = frozen_key(KeySpec::EccNistEdwards25519);
    let theirs = SigningKey::from_bytes(&secret(KeySpec::EccNistEdwards25519).try_into().unwrap());
    let sign = |algorithm, message_type, message: &[u8]| {
        ours.sign(algorithm, message_type, message, &Stream::new("s")).unwrap()
    };
    for message in [&b""[..], b"x", MESSAGE] {
        let signature = sign(SigningAlgorithm::Ed25519Sha512, MessageType::Raw, message);
        assert_eq!(signature, theirs.sign(message).to_bytes());
        // The digest of the message is hashed a second time (AWS KMS API Reference, Sign, `MessageType`).
        let digest = Sha512::digest(message);
        let signature = sign(SigningAlgorithm::Ed25519PhSha512, MessageType::Digest, &digest);
        let twice = Sha512::new_with_prefix(digest);
        assert_eq!(signature, theirs.sign_prehashed(twice, None).unwrap().to_bytes());
        let standard = theirs.sign_prehashed(Sha512::new_with_prefix(message), None).unwrap().to_bytes();
        assert_eq!(sign(SigningAlgorithm::Ed25519PhSha512, MessageType::Raw, message), standard);
        assert_eq!(sign(SigningAlgorithm::Ed25519PhSha512, MessageType::PreHash, &digest), standard);
    }
}

fn check_ml_dsa<P: MlDsaParams>(spec: KeySpec) {
    use ml_dsa::{Keypair, Signature, Signer, SigningKey, Verifier};
    let (ours, draws) = (frozen_key(spec), Stream::new("ml-dsa"));
    let theirs = SigningKey::<P>::from_seed(&ml_dsa::Seed::try_from(secret(spec).as_slice()).unwrap());
    let public = theirs.verifying_key().encode();
    assert!(ours.public_key_der().ends_with(&public));
    let algorithm = SigningAlgorithm::MlDsaShake256;
    for message in [&b""[..], b"x", MESSAGE] {
        let mu = mu(&public, b"", message);
        let made = [
            ours.sign(algorithm, MessageType::Raw, message, &draws).unwrap(),
            ours.sign(algorithm, MessageType::ExternalMu, &mu, &draws).unwrap(),
            theirs.sign(message).to_vec(),
        ];
        for signature in made {
            assert_eq!(ours.verify(algorithm, MessageType::Raw, message, &signature), Ok(()), "{spec}");
            assert_eq!(ours.verify(algorithm, MessageType::ExternalMu, &mu, &signature), Ok(()), "{spec}");
            let signature = Signature::<P>::try_from(signature.as_slice()).unwrap();
            theirs.verifying_key().verify(message, &signature).unwrap();
        }
    }
}

#[test]
fn ml_dsa_signatures_of_messages_and_mu_are_compatible() {
    check_ml_dsa::<MlDsa44>(KeySpec::MlDsa44);
    check_ml_dsa::<MlDsa65>(KeySpec::MlDsa65);
    check_ml_dsa::<MlDsa87>(KeySpec::MlDsa87);
}

#[test]
fn ml_dsa_signatures_are_hedged() {
    let key = frozen_key(KeySpec::MlDsa44);
    let draws = Stream::new("hedged");
    for message_type in [MessageType::Raw, MessageType::ExternalMu] {
        let sign = || key.sign(SigningAlgorithm::MlDsaShake256, message_type, MESSAGE, &draws).unwrap();
        assert_ne!(sign(), sign());
    }
}

#[test]
fn ml_kem_encapsulations_are_compatible() {
    for (spec, algorithm, public_bytes) in [
        (KeySpec::MlKem512, &ML_KEM_512, 800),
        (KeySpec::MlKem768, &ML_KEM_768, 1184),
        (KeySpec::MlKem1024, &ML_KEM_1024, 1568),
    ] {
        let ours = frozen_key(spec);
        let der = ours.public_key_der();
        let theirs = EncapsulationKey::new(algorithm, &der[der.len() - public_bytes..]).unwrap();
        let (ciphertext, secret) = theirs.encapsulate().unwrap();
        assert_eq!(*ours.decapsulate(ciphertext.as_ref()).unwrap(), secret.as_ref(), "{spec}");
    }
}
