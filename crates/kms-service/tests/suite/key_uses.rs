//! Common behaviour of all operations that use key material.

use super::support::uses::{USES, kind_for};
use super::support::{Cluster, OTHER_ACCOUNT, admin, admin_of, unprivileged};
use kms_service::operations::import_key_material::ImportKeyMaterialRequest;
use kms_service::operations::schedule_key_deletion::ScheduleKeyDeletionRequest;
use kms_service::{KeyMisuse, KmsError};
use kms_types::{ExpirationModel, KeySpec, KeyState, KeyUsage, KmsOperation};
use std::assert_matches;
use std::time::Duration;

const HERE: &str = "us-east-1";

/// Creates a key that fits the operation, and its input.
async fn prepared(cluster: &Cluster, operation: KmsOperation) -> (String, Vec<u8>) {
    let (spec, usage) = kind_for(operation);
    let key_id = cluster.key_of(HERE, spec, usage).await;
    let input = cluster.input_for(HERE, operation, &key_id).await;
    (key_id, input)
}

#[tokio::test]
async fn each_operation_succeeds_for_authorised_callers_only() {
    let cluster = Cluster::new(&[HERE]);
    for operation in USES {
        let (key_id, input) = prepared(&cluster, operation).await;
        let arn = cluster.describe(HERE, &key_id).await.unwrap().arn.to_string();
        for name in [&key_id, &arn] {
            cluster.perform(HERE, operation, &admin(()).caller, name, &input, false).await.unwrap();
        }
        for stranger in [unprivileged(()).caller, admin_of(OTHER_ACCOUNT, ()).caller] {
            for dry_run in [false, true] {
                let error = cluster.perform(HERE, operation, &stranger, &arn, &input, dry_run).await.unwrap_err();
                assert_matches!(error, KmsError::AccessDenied(_), "{operation:?}: {error:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_dry_run_of_each_operation_reports_success() {
    let cluster = Cluster::new(&[HERE]);
    for operation in USES.into_iter().filter(|operation| *operation != KmsOperation::GetPublicKey) {
        let (key_id, input) = prepared(&cluster, operation).await;
        let error = cluster.perform(HERE, operation, &admin(()).caller, &key_id, &input, true).await.unwrap_err();
        assert_eq!(error, KmsError::DryRun, "{operation:?}");
        let text = "The request would have succeeded, but the DryRun option is set.";
        assert_eq!(error.to_string(), text);
    }
}

#[tokio::test]
async fn each_operation_refuses_keys_of_every_other_usage() {
    let cluster = Cluster::new(&[HERE]);
    let mut keys = Vec::new();
    for (spec, usage) in [
        (KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt),
        (KeySpec::EccNistP256, KeyUsage::SignVerify),
        (KeySpec::Hmac256, KeyUsage::GenerateVerifyMac),
        (KeySpec::EccNistP256, KeyUsage::KeyAgreement),
        (KeySpec::MlKem512, KeyUsage::EncapsulateDecapsulate),
    ] {
        keys.push((cluster.key_of(HERE, spec, usage).await, usage));
    }
    for operation in USES.into_iter().filter(|operation| *operation != KmsOperation::GetPublicKey) {
        for (key_id, usage) in keys.iter().filter(|(_, usage)| *usage != kind_for(operation).1) {
            let arn = cluster.describe(HERE, key_id).await.unwrap().arn;
            let misuse = KeyMisuse::Operation { key: arn.clone(), usage: *usage, operation };
            let expected = KmsError::InvalidKeyUsage(misuse);
            for dry_run in [false, true] {
                let error = cluster.perform(HERE, operation, &admin(()).caller, key_id, b"x", dry_run).await;
                assert_eq!(error.unwrap_err(), expected, "{operation:?}");
            }
            let text = format!("{arn} key usage is {usage} which is not valid for {operation:?}.");
            assert_eq!(expected.to_string(), text);
        }
    }
}

#[tokio::test]
async fn a_missing_key_is_not_found() {
    let cluster = Cluster::new(&[HERE]);
    let absent = "1234abcd-12ab-34cd-56ef-1234567890ab";
    for operation in USES {
        let error = cluster.perform(HERE, operation, &admin(()).caller, absent, b"x", false).await.unwrap_err();
        let text = format!("Key 'arn:aws:kms:{HERE}:111122223333:key/{absent}' does not exist");
        assert_eq!(error.to_string(), text, "{operation:?}");
        let denied = cluster.perform(HERE, operation, &unprivileged(()).caller, absent, b"x", false).await.unwrap_err();
        assert_matches!(denied, KmsError::AccessDenied(_), "{operation:?}: {denied:?}");
    }
}

fn prepared_keys(cluster: &Cluster, count: usize) {
    assert_eq!(format!("{:?}", cluster.keyring(HERE)), format!("Keyring({HERE}, {count} prepared keys)"));
}

#[tokio::test]
async fn a_destroyed_key_cannot_be_used_from_the_cache() {
    let cluster = Cluster::new(&[HERE]);
    for operation in [KmsOperation::Sign, KmsOperation::GenerateMac, KmsOperation::Encrypt] {
        let (key_id, input) = prepared(&cluster, operation).await;
        let caller = admin(()).caller;
        let perform = || cluster.perform(HERE, operation, &caller, &key_id, &input, false);
        perform().await.unwrap();
        prepared_keys(&cluster, 1);
        let request = ScheduleKeyDeletionRequest { key_id: key_id.clone(), pending_window_in_days: Some(7) };
        cluster.at(HERE).schedule_key_deletion(admin(request)).await.unwrap();
        cluster.advance_days(8);
        cluster.settle().await;
        assert_matches!(perform().await.unwrap_err(), KmsError::KeyNotFound(_));
        prepared_keys(&cluster, 0);
    }
}

#[tokio::test]
async fn deleted_and_expired_material_leaves_the_cache() {
    let cluster = Cluster::new(&[HERE]);
    let key_id = cluster.external_key(HERE, KeySpec::SymmetricDefault).await;
    let importer = cluster.importer(HERE, &key_id).await;
    let caller = admin(()).caller;
    let encrypt = || cluster.perform(HERE, KmsOperation::Encrypt, &caller, &key_id, b"", false);
    importer.import(&[7; 32]).await.unwrap();
    encrypt().await.unwrap();
    prepared_keys(&cluster, 1);
    cluster.delete_import(HERE, &key_id, None).await.unwrap();
    prepared_keys(&cluster, 0);

    let valid_to = cluster.now().plus(Duration::from_secs(3600));
    let expiring = ImportKeyMaterialRequest {
        expiration_model: Some(ExpirationModel::KeyMaterialExpires),
        valid_to: Some(valid_to),
        ..importer.request(&[7; 32])
    };
    importer.send(expiring).await.unwrap();
    encrypt().await.unwrap();
    let described = cluster.describe(HERE, &key_id).await.unwrap();
    let expected = (Some(ExpirationModel::KeyMaterialExpires), Some(valid_to));
    assert_eq!((described.expiration_model, described.valid_to), expected);
    prepared_keys(&cluster, 1);
    cluster.advance_days(1);
    cluster.settle().await;
    prepared_keys(&cluster, 0);
    let described = cluster.describe(HERE, &key_id).await.unwrap();
    assert_eq!((described.expiration_model, described.valid_to), (None, None));
    assert_eq!(described.key_state, KeyState::PendingImport);
    // AWS still returns the material that was current (recorded).
    assert!(described.current_key_material_id.is_some());
}
