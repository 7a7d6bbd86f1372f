//! The order of checks when a request has several faults: first the key's usage, then its state, then the algorithm, as
//! on AWS.

use super::support::uses::{USES, data_key, encrypt, kind_for, mac, pair, re_encrypt, sign};
use super::support::{Cluster, admin};
use kms_service::operations::disable_key::DisableKeyRequest;
use kms_service::operations::disable_key_rotation::DisableKeyRotationRequest;
use kms_service::operations::enable_key_rotation::EnableKeyRotationRequest;
use kms_service::operations::generate_mac::GenerateMacRequest;
use kms_service::operations::re_encrypt::ReEncryptRequest;
use kms_service::operations::sign::SignRequest;
use kms_service::{KeyMisuse, KmsError, StateFault};
use kms_types::{KeySpec, KeyUsage, KmsOperation, MacAlgorithm, SigningAlgorithm};
use std::assert_matches;

const HERE: &str = "us-east-1";

async fn disable(cluster: &Cluster, key_id: &str) {
    cluster.at(HERE).disable_key(admin(DisableKeyRequest { key_id: key_id.into() })).await.unwrap();
}

fn is_disabled<T: std::fmt::Debug>(result: &Result<T, KmsError>) -> bool {
    matches!(result, Err(KmsError::InvalidState { fault: StateFault::Disabled, .. }))
}

#[tokio::test]
async fn usage_comes_before_state() {
    let cluster = Cluster::new(&[HERE]);
    let signing = cluster.key_of(HERE, KeySpec::EccNistP256, KeyUsage::SignVerify).await;
    let encrypting = cluster.key(HERE).await;
    disable(&cluster, &signing).await;
    disable(&cluster, &encrypting).await;
    let caller = admin(()).caller;
    // GetPublicKey is for every usage.
    for operation in USES.into_iter().filter(|operation| *operation != KmsOperation::GetPublicKey) {
        let (_, usage) = kind_for(operation);
        let key_id = if usage == KeyUsage::SignVerify { &encrypting } else { &signing };
        let result = cluster.perform(HERE, operation, &caller, key_id, b"nothing that it takes", false).await;
        assert_matches!(
            result,
            Err(KmsError::InvalidKeyUsage(KeyMisuse::Operation { .. })),
            "{operation:?}: {result:?}"
        );
    }
}

#[tokio::test]
async fn state_comes_before_algorithm_and_kind() {
    let cluster = Cluster::new(&[HERE]);
    let service = cluster.at(HERE);
    let rsa = cluster.key_of(HERE, KeySpec::Rsa2048, KeyUsage::EncryptDecrypt).await;
    let signing = cluster.key_of(HERE, KeySpec::EccNistP256, KeyUsage::SignVerify).await;
    let hmac = cluster.key_of(HERE, KeySpec::Hmac256, KeyUsage::GenerateVerifyMac).await;
    let signature = SignRequest { signing_algorithm: SigningAlgorithm::EcdsaSha512, ..sign(&signing, false) };
    let code = GenerateMacRequest { mac_algorithm: MacAlgorithm::HmacSha512, ..mac(&hmac, false) };
    let attempts = async || {
        [
            service.encrypt(admin(encrypt(&rsa, false))).await.map(drop),
            service.generate_data_key(admin(data_key(&rsa, false))).await.map(drop),
            service.generate_data_key_pair(admin(pair(&rsa, false))).await.map(drop),
            service.sign(admin(signature.clone())).await.map(drop),
            service.generate_mac(admin(code.clone())).await.map(drop),
        ]
    };
    let [encrypted, key, key_pair, signed, authenticated] = attempts().await;
    for result in [encrypted, signed, authenticated] {
        assert_matches!(result, Err(KmsError::IncompatibleAlgorithm { .. }));
    }
    let refused = || Err(KmsError::InvalidKeyUsage(KeyMisuse::DataKey));
    assert_eq!((key, key_pair), (refused(), refused()));
    for key_id in [&rsa, &signing, &hmac] {
        disable(&cluster, key_id).await;
    }
    for result in attempts().await {
        assert!(is_disabled(&result), "{result:?}");
    }
}

#[tokio::test]
async fn source_comes_before_destination() {
    let cluster = Cluster::new(&[HERE]);
    let (source, destination) = (cluster.key(HERE).await, cluster.key(HERE).await);
    let blob = cluster.encrypt(HERE, &source, "secret").await.unwrap();
    disable(&cluster, &destination).await;
    let request = ReEncryptRequest { destination_key_id: destination, ..re_encrypt(&source, &blob, false) };
    assert!(is_disabled(&cluster.at(HERE).re_encrypt(admin(request.clone())).await));
    let altered = ReEncryptRequest { ciphertext_blob: Some(blob[..blob.len() - 1].to_vec()), ..request };
    assert_eq!(cluster.at(HERE).re_encrypt(admin(altered)).await.unwrap_err(), KmsError::InvalidCiphertext);
}

#[tokio::test]
async fn rotation_checks_the_state_before_the_kind_of_key() {
    let cluster = Cluster::new(&[HERE]);
    let hmac = cluster.key_of(HERE, KeySpec::Hmac256, KeyUsage::GenerateVerifyMac).await;
    let enable = async || {
        let request = EnableKeyRotationRequest { key_id: hmac.clone(), rotation_period_in_days: None };
        cluster.at(HERE).enable_key_rotation(admin(request)).await
    };
    assert_eq!(enable().await, Err(KmsError::UnsupportedOperation(None)));
    assert_eq!(cluster.rotate(HERE, &hmac).await, Err(KmsError::UnsupportedOperation(None)));
    // DisableKeyRotation succeeds on keys that never rotate.
    let request = DisableKeyRotationRequest { key_id: hmac.clone() };
    cluster.at(HERE).disable_key_rotation(admin(request)).await.unwrap();
    disable(&cluster, &hmac).await;
    assert!(is_disabled(&enable().await));
    assert!(is_disabled(&cluster.rotate(HERE, &hmac).await));
}
