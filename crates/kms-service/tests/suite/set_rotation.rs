//! Rotation of multi-Region keys: new material is staged in all Regions before it is used, so that no Decrypt fails.

use super::support::{Cluster, Link, admin};
use kms_service::operations::disable_key_rotation::DisableKeyRotationRequest;
use kms_service::operations::enable_key_rotation::EnableKeyRotationRequest;
use kms_service::operations::get_key_rotation_status::GetKeyRotationStatusRequest;
use kms_service::operations::list_key_rotations::{IncludeKeyMaterial, ListKeyRotationsRequest};
use kms_service::{AuditDetails, KmsError};
use kms_types::{KeyId, KeyMaterialId, RotationType, Timestamp};
use std::assert_matches;
use std::collections::BTreeSet;

const A: &str = "us-east-1";
const B: &str = "eu-west-1";
const C: &str = "ap-southeast-1";

async fn current(cluster: &Cluster, at: &str, key_id: &str) -> KeyMaterialId {
    cluster.describe(at, key_id).await.unwrap().current_key_material_id.unwrap()
}

async fn rotations(cluster: &Cluster, at: &str, key_id: &str) -> Vec<RotationType> {
    let include_key_material = IncludeKeyMaterial::RotationsOnly;
    let request = ListKeyRotationsRequest { key_id: key_id.into(), include_key_material, limit: None, marker: None };
    let listed = cluster.at(at).list_key_rotations(admin(request)).await.unwrap().rotations;
    listed.iter().map(|r| r.rotation.unwrap().0).collect()
}

async fn on_demand_since(cluster: &Cluster, at: &str, key_id: &str) -> Option<Timestamp> {
    let request = GetKeyRotationStatusRequest { key_id: key_id.into() };
    cluster.at(at).get_key_rotation_status(admin(request)).await.unwrap().on_demand_rotation_start_date
}

async fn enable(cluster: &Cluster, at: &str, key_id: &str, days: u32) -> Result<(), KmsError> {
    let request = EnableKeyRotationRequest { key_id: key_id.into(), rotation_period_in_days: Some(days) };
    cluster.at(at).enable_key_rotation(admin(request)).await
}

/// Activates the staged material without a Region, as an operator would.
async fn activate_without(cluster: &Cluster, at: &str, key_id: &str, region: &str) -> Result<KeyMaterialId, KmsError> {
    let found = cluster.at(at).find_for_operator(key_id).await.unwrap();
    cluster
        .at(at)
        .activate_without(&AuditDetails::default(), &found, BTreeSet::from([super::support::region(region)]))
        .await
}

#[tokio::test]
async fn a_rotation_reaches_all_regions_and_old_ciphertexts_can_be_decrypted() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B, C]).await;
    let old = cluster.encrypt(B, &key_id, "old").await.unwrap();
    let before = current(&cluster, A, &key_id).await;
    cluster.rotate(A, &key_id).await.unwrap();
    cluster.settle().await;
    let after = current(&cluster, A, &key_id).await;
    assert_ne!(before, after);
    for at in [A, B, C] {
        assert_eq!(current(&cluster, at, &key_id).await, after);
        assert_eq!(rotations(&cluster, at, &key_id).await, [RotationType::OnDemand]);
        assert_eq!(cluster.decrypt(at, &old).await.unwrap(), "old");
        let new = cluster.encrypt(at, &key_id, at).await.unwrap();
        for other in [A, B, C] {
            assert_eq!(cluster.decrypt(other, &new).await.unwrap(), at);
        }
    }
}

#[tokio::test]
async fn a_rotation_waits_for_a_disconnected_region_and_ends_when_it_returns() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B, C]).await;
    let before = current(&cluster, A, &key_id).await;
    cluster.set_link(C, Link::Away);
    cluster.rotate(A, &key_id).await.unwrap();
    let started = cluster.now();
    cluster.advance_days(1);
    cluster.settle().await;
    for at in [A, B, C] {
        assert_eq!(current(&cluster, at, &key_id).await, before, "{at}");
    }
    assert_eq!(on_demand_since(&cluster, A, &key_id).await, Some(started));
    assert_eq!(on_demand_since(&cluster, B, &key_id).await, Some(started));
    assert_eq!(rotations(&cluster, A, &key_id).await, []);
    assert_matches!(cluster.rotate(A, &key_id).await, Err(KmsError::Conflict(_)));

    cluster.set_link(C, Link::Up);
    cluster.settle().await;
    let after = current(&cluster, A, &key_id).await;
    assert_ne!(before, after);
    assert_eq!(current(&cluster, C, &key_id).await, after);
    assert_eq!(on_demand_since(&cluster, A, &key_id).await, None);
    assert_eq!(rotations(&cluster, C, &key_id).await, [RotationType::OnDemand]);
}

#[tokio::test]
async fn a_region_that_missed_a_rotation_returns_a_retryable_error_for_new_ciphertexts() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B, C]).await;
    let old = cluster.encrypt(A, &key_id, "old").await.unwrap();
    cluster.set_link(C, Link::Away);
    cluster.rotate(A, &key_id).await.unwrap();
    cluster.settle().await;
    activate_without(&cluster, A, &key_id, C).await.unwrap();
    cluster.settle().await;
    let new = cluster.encrypt(A, &key_id, "new").await.unwrap();
    assert_eq!(cluster.decrypt(B, &new).await.unwrap(), "new");

    assert_eq!(cluster.decrypt(C, &new).await, Err(KmsError::KeyUnavailable));
    assert_eq!(cluster.decrypt(C, &old).await.unwrap(), "old");
    let meanwhile = cluster.encrypt(C, &key_id, "meanwhile").await.unwrap();
    assert_eq!(cluster.decrypt(A, &meanwhile).await.unwrap(), "meanwhile");

    cluster.set_link(C, Link::Up);
    cluster.settle().await;
    assert_eq!(cluster.decrypt(C, &new).await.unwrap(), "new");
    assert_eq!(current(&cluster, C, &key_id).await, current(&cluster, A, &key_id).await);
}

#[tokio::test]
async fn a_lagging_region_catches_up_before_it_responds() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B, C]).await;
    cluster.set_link(C, Link::Lagging);
    cluster.rotate(A, &key_id).await.unwrap();
    cluster.settle().await;
    activate_without(&cluster, A, &key_id, C).await.unwrap();
    let new = cluster.encrypt(A, &key_id, "new").await.unwrap();
    // The material is unknown here until the read barrier. Then the Region opens the box and decrypts.
    assert_eq!(cluster.decrypt(C, &new).await.unwrap(), "new");
}

#[tokio::test]
async fn a_ciphertext_with_an_invented_material_id_is_invalid_if_the_majority_does_not_have_it() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B]).await;
    let mut blob = cluster.encrypt(A, &key_id, "secret").await.unwrap();
    blob[30] ^= 1;
    assert_eq!(cluster.decrypt(B, &blob).await, Err(KmsError::InvalidCiphertext));
    cluster.set_link(B, Link::Away);
    // Without a majority it is unknown whether the material exists.
    assert_eq!(cluster.decrypt(B, &blob).await, Err(KmsError::KeyUnavailable));
}

#[tokio::test]
async fn activating_without_a_region_needs_all_others() {
    let cluster = Cluster::new(&[A, B, C, "us-west-2", "eu-north-1"]);
    let key_id = cluster.key_in(&[A, B, C]).await;
    assert_matches!(activate_without(&cluster, A, &key_id, C).await, Err(KmsError::UnsupportedOperation(_)));
    cluster.set_link(B, Link::Away);
    cluster.set_link(C, Link::Away);
    let before = current(&cluster, A, &key_id).await;
    cluster.rotate(A, &key_id).await.unwrap();
    cluster.settle().await;
    assert_matches!(activate_without(&cluster, A, &key_id, C).await, Err(KmsError::UnsupportedOperation(_)));
    assert_eq!(current(&cluster, A, &key_id).await, before);
    assert_matches!(activate_without(&cluster, A, &key_id, "us-west-2").await, Err(KmsError::ReplicaNotFound { .. }));
}

#[tokio::test]
async fn only_the_primary_can_rotate() {
    let cluster = Cluster::new(&[A, B]);
    let key_id = cluster.key_in(&[A, B]).await;
    let arn = cluster.describe(B, &key_id).await.unwrap().arn;
    let refused = |operation: &str| {
        let text = format!("{arn} is a multi-region replica key which is not valid for {operation}.");
        Err(KmsError::UnsupportedOperation(Some(text)))
    };
    assert_eq!(cluster.rotate(B, &key_id).await, refused("RotateKeyOnDemand"));
    assert_eq!(enable(&cluster, B, &key_id, 90).await, refused("EnableKeyRotation"));
    let disable = DisableKeyRotationRequest { key_id: key_id.clone() };
    assert_eq!(cluster.at(B).disable_key_rotation(admin(disable)).await, refused("DisableKeyRotation"));
}

#[tokio::test]
async fn the_schedule_is_shared_and_moves_with_the_primary() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B]).await;
    enable(&cluster, A, &key_id, 90).await.unwrap();
    let status = |at: &'static str| {
        let request = GetKeyRotationStatusRequest { key_id: key_id.clone() };
        cluster.at(at).get_key_rotation_status(admin(request))
    };
    let (primary, replica) = (status(A).await.unwrap(), status(B).await.unwrap());
    assert_eq!((replica.key_rotation_enabled, replica.rotation_period_in_days), (true, Some(90)));
    assert_eq!(replica.next_rotation_date, primary.next_rotation_date);
    let before = current(&cluster, A, &key_id).await;
    cluster.advance_days(90);
    cluster.settle().await;
    assert_ne!(current(&cluster, A, &key_id).await, before);
    assert_eq!(current(&cluster, B, &key_id).await, current(&cluster, A, &key_id).await);
    assert_eq!(rotations(&cluster, B, &key_id).await, [RotationType::Automatic]);
    assert!(status(A).await.unwrap().next_rotation_date > primary.next_rotation_date);
}

#[tokio::test]
async fn a_replica_added_during_a_rotation_gets_the_staged_material_too() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B]).await;
    cluster.set_link(B, Link::Away);
    cluster.rotate(A, &key_id).await.unwrap();
    cluster.settle().await;
    cluster.replicate(A, &key_id, C).await.unwrap();
    cluster.settle().await;
    assert_eq!(cluster.regional(C).stored_versions(&KeyId::parse(&key_id).unwrap()), 2);
    cluster.set_link(B, Link::Up);
    cluster.settle().await;
    let after = current(&cluster, A, &key_id).await;
    assert_eq!(current(&cluster, B, &key_id).await, after);
    assert_eq!(current(&cluster, C, &key_id).await, after);
}
