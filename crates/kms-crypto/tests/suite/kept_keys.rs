//! A Region's keys in the control log: their stored samples, and the values that they are bound to.

use crate::fixture::{Stream, Vectors, cluster, region, root};
use hex::encode;
use kms_crypto::{CryptoError, KeptFor, KeptKeys, RootKey, SealingKey, SigningKey, kept_salt};

const WITHOUT_SIGNING_KEY: &str = include_str!("../../../../tests/vectors/crypto/kept-sealing-key-v1.txt");
const KEPT: &str = include_str!("../../../../tests/vectors/crypto/kept-keys-v2.txt");
const SALT: [u8; 16] = *b"frozen salt 0001";

fn kept(salt: Option<&[u8; 16]>) -> (SealingKey, SigningKey, Vec<u8>) {
    let region = region("eu-west-1");
    let sealing = SealingKey::generate(&Stream::new("frozen sealing key")).unwrap();
    let signing = SigningKey::generate(&Stream::new("frozen signing key")).unwrap();
    let bound = KeptFor { cluster_id: &cluster("cluster-1"), region: &region };
    let entropy = Stream::new("frozen kept nonces");
    let kept = KeptKeys::wrap(&sealing, &signing, &root("frozen root key"), salt, bound, &entropy).unwrap();
    (sealing, signing, kept)
}

/// Opens both samples of a file. Returns the encoded public keys.
fn open(v: &Vectors) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let (region, root) = (region(v.text("region")), RootKey::from_bytes(&v.hex("root_key")).unwrap());
    let bound = KeptFor { cluster_id: &cluster(v.text("cluster_id")), region: &region };
    let samples = [("kept", None), ("kept_with_salt", Some(SALT))].map(|(name, salt)| {
        assert_eq!(kept_salt(&v.hex(name)), Ok(salt));
        let KeptKeys { sealing, signing } = KeptKeys::open(&v.hex(name), &root, bound).unwrap();
        (sealing.public().as_bytes().to_vec(), signing.map(|key| key.public().as_bytes().to_vec()))
    });
    samples.to_vec()
}

#[test]
fn the_stored_sample_is_reproduced_and_opens() {
    let ((sealing, signing, plain), (_, _, salted)) = (kept(None), kept(Some(&SALT)));
    let lines = [
        ("root_key", root("frozen root key").expose_for_file().trim_end().to_owned()),
        ("cluster_id", "cluster-1".to_owned()),
        ("region", "eu-west-1".to_owned()),
        ("sealing_public_key", encode(sealing.public().as_bytes())),
        ("signing_public_key", encode(signing.public().as_bytes())),
        ("kept", encode(plain)),
        ("kept_with_salt", encode(salted)),
    ];
    let v = Vectors::read(KEPT);
    assert_eq!(lines.iter().map(|(name, value)| (*name, value.as_str())).collect::<Vec<_>>(), v.lines());
    let keys = (v.hex("sealing_public_key"), Some(v.hex("signing_public_key")));
    assert_eq!(open(&v), [keys.clone(), keys]);
}

#[test]
fn keys_of_the_first_version_open_without_a_signing_key() {
    let v = Vectors::read(WITHOUT_SIGNING_KEY);
    let keys = (v.hex("sealing_public_key"), None);
    assert_eq!(open(&v), [keys.clone(), keys]);
}

#[test]
fn they_open_only_with_their_root_key_cluster_and_region() {
    let (region, other) = (region("eu-west-1"), region("us-east-1"));
    for salt in [None, Some(&SALT)] {
        let (_, _, kept) = kept(salt);
        let open = |kept: &[u8], root_key: &str, id, region| {
            KeptKeys::open(kept, &root(root_key), KeptFor { cluster_id: &cluster(id), region }).map(|_keys| ())
        };
        assert_eq!(open(&kept, "frozen root key", "cluster-1", &region), Ok(()));
        assert_eq!(open(&kept, "another root key", "cluster-1", &region), Err(CryptoError::Refused));
        assert_eq!(open(&kept, "frozen root key", "cluster-2", &region), Err(CryptoError::Refused));
        assert_eq!(open(&kept, "frozen root key", "cluster-1", &other), Err(CryptoError::Refused));
        for index in 0..kept.len() {
            let mut altered = kept.clone();
            altered[index] ^= 1;
            assert!(open(&altered, "frozen root key", "cluster-1", &region).is_err(), "byte {index}");
            assert!(open(&kept[..index], "frozen root key", "cluster-1", &region).is_err(), "{index} bytes");
        }
    }
}
