//! Repeated requests after an unknown outcome: they return the outcome of the first request, unless that would be
//! a false success for a new request.

use super::support::{Cluster, Link, admin, region, user};
use kms_core::control::ControlBody;
use kms_service::KmsError;
use kms_service::operations::create_alias::CreateAliasRequest;
use kms_service::operations::create_key::CreateKeyRequest;
use kms_service::operations::disable_key_rotation::DisableKeyRotationRequest;
use kms_service::operations::enable_key_rotation::EnableKeyRotationRequest;
use kms_service::operations::get_key_rotation_status::GetKeyRotationStatusRequest;
use kms_service::operations::list_key_rotations::{IncludeKeyMaterial, ListKeyRotationsRequest};
use kms_service::operations::list_keys::ListKeysRequest;
use kms_service::operations::schedule_key_deletion::ScheduleKeyDeletionRequest;
use kms_service::operations::update_primary_region::UpdatePrimaryRegionRequest;
use kms_types::KeyId;
use std::assert_matches;
use std::collections::BTreeMap;

const A: &str = "us-east-1";
const B: &str = "eu-west-1";
const C: &str = "ap-southeast-1";

fn new_key(description: &str) -> CreateKeyRequest {
    CreateKeyRequest { multi_region: true, description: Some(description.to_owned()), ..Default::default() }
}

async fn create(cluster: &Cluster, description: &str) -> Result<String, KmsError> {
    let created = cluster.at(A).create_key(admin(new_key(description))).await?;
    Ok(created.key_metadata.arn.key_id.to_string())
}

async fn keys(cluster: &Cluster) -> usize {
    cluster.at(A).list_keys(admin(ListKeysRequest::default())).await.unwrap().keys.len()
}

async fn rotations(cluster: &Cluster, key_id: &str) -> usize {
    let request = ListKeyRotationsRequest {
        key_id: key_id.to_owned(),
        include_key_material: IncludeKeyMaterial::RotationsOnly,
        limit: None,
        marker: None,
    };
    cluster.at(A).list_key_rotations(admin(request)).await.unwrap().rotations.len()
}

async fn move_key(cluster: &Cluster, key_id: &str, from: &str, to: &str) -> Result<(), KmsError> {
    let request = UpdatePrimaryRegionRequest { key_id: key_id.to_owned(), primary_region: region(to) };
    cluster.at(from).update_primary_region(admin(request)).await
}

async fn schedule_deletion(cluster: &Cluster, at: &str, key_id: &str) {
    let deletion = ScheduleKeyDeletionRequest { key_id: key_id.to_owned(), pending_window_in_days: None };
    cluster.at(at).schedule_key_deletion(admin(deletion)).await.unwrap();
    cluster.settle().await;
}

/// Lets a request to A time out and take effect, and waits until all Regions show that.
async fn lose_answer<T>(cluster: &Cluster, request: impl Future<Output = Result<T, KmsError>>) {
    cluster.set_link(A, Link::Deaf);
    assert_eq!(request.await.err(), Some(KmsError::OutcomeUnknown));
    cluster.set_link(A, Link::Up);
    cluster.settle().await;
}

#[tokio::test]
async fn a_repeated_creation_returns_the_key_of_the_first() {
    let cluster = Cluster::new(&[A, B, C]);
    cluster.set_link(A, Link::Deaf);
    assert_eq!(create(&cluster, "one").await, Err(KmsError::OutcomeUnknown));
    assert_eq!(create(&cluster, "one").await, Err(KmsError::OutcomeUnknown), "still without an outcome");
    cluster.set_link(A, Link::Up);
    let first = create(&cluster, "one").await.unwrap();
    cluster.settle().await;
    assert_eq!(keys(&cluster).await, 1);
    // The caller has its key, so the next identical request creates another one.
    assert_ne!(create(&cluster, "one").await.unwrap(), first);
    assert_eq!(keys(&cluster).await, 2);
}

#[tokio::test]
async fn each_of_two_creations_with_unknown_outcome_is_continued_once() {
    let cluster = Cluster::new(&[A, B, C]);
    cluster.set_link(A, Link::Deaf);
    let (left, right) = tokio::join!(create(&cluster, "two"), create(&cluster, "two"));
    assert_eq!((left, right), (Err(KmsError::OutcomeUnknown), Err(KmsError::OutcomeUnknown)));
    cluster.set_link(A, Link::Up);
    let (left, right) = (create(&cluster, "two").await.unwrap(), create(&cluster, "two").await.unwrap());
    assert_ne!(left, right);
    cluster.settle().await;
    assert_eq!(keys(&cluster).await, 2);
}

#[tokio::test]
async fn other_requests_and_other_callers_create_new_keys() {
    let cluster = Cluster::new(&[A, B, C]);
    cluster.set_link(A, Link::Deaf);
    assert_eq!(create(&cluster, "mine").await, Err(KmsError::OutcomeUnknown));
    cluster.set_link(A, Link::Up);
    cluster.settle().await;
    let other = create(&cluster, "another").await.unwrap();
    let root = user("arn:aws:iam::111122223333:root", new_key("mine"));
    let of_root = cluster.at(A).create_key(root).await.unwrap().key_metadata.arn.key_id.to_string();
    let mine = create(&cluster, "mine").await.unwrap();
    assert!(mine != other && mine != of_root);
    assert_eq!(keys(&cluster).await, 3);
}

#[tokio::test]
async fn a_key_that_was_used_or_changed_is_not_returned_as_a_new_one() {
    for purpose in ["deleted", "used", "replicated", "rotated", "named", "disabled"] {
        let cluster = Cluster::new(&[A, B, C]);
        lose_answer(&cluster, create(&cluster, "found")).await;
        let listed = cluster.at(A).list_keys(admin(ListKeysRequest::default())).await.unwrap();
        let found = listed.keys[0].key_id.to_string();

        match purpose {
            "deleted" => schedule_deletion(&cluster, A, &found).await,
            "used" => drop(cluster.encrypt(A, &found, "text").await.unwrap()),
            "replicated" => drop(cluster.replicate(A, &found, B).await.unwrap()),
            "rotated" => cluster.rotate(A, &found).await.unwrap(),
            "named" => {
                let alias = CreateAliasRequest { alias_name: "alias/a".to_owned(), target_key_id: found.clone() };
                cluster.at(A).create_alias(admin(alias)).await.unwrap();
            }
            _ => assert!(cluster.propose(A, ControlBody::DisableEverywhere(listed.keys[0].key_id))),
        }
        cluster.settle().await;
        assert_ne!(create(&cluster, "found").await.unwrap(), found, "{purpose}");
    }
}

#[tokio::test]
async fn a_key_that_has_moved_back_is_moved_again() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B]).await;
    lose_answer(&cluster, move_key(&cluster, &key_id, A, B)).await;
    move_key(&cluster, &key_id, B, A).await.unwrap();
    cluster.settle().await;

    move_key(&cluster, &key_id, A, B).await.unwrap();
    cluster.settle().await;
    assert_eq!(cluster.describe(A, &key_id).await.unwrap().multi_region.unwrap().primary, region(B));
}

#[tokio::test]
async fn a_move_is_refused_if_the_key_has_moved_on_since_an_identical_one() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B, C]).await;
    lose_answer(&cluster, move_key(&cluster, &key_id, A, B)).await;
    move_key(&cluster, &key_id, B, C).await.unwrap();
    cluster.settle().await;

    let refusal = move_key(&cluster, &key_id, A, B).await.unwrap_err();
    assert_eq!(Err(refusal), move_key(&cluster, &key_id, A, B).await, "as without the earlier request");
}

#[tokio::test]
async fn rotation_is_not_reported_as_enabled_by_a_region_that_lacks_its_disabling() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B]).await;
    let enable = async || {
        let request = EnableKeyRotationRequest { key_id: key_id.clone(), rotation_period_in_days: None };
        cluster.at(A).enable_key_rotation(admin(request)).await
    };
    let next_date = async || {
        let request = GetKeyRotationStatusRequest { key_id: key_id.clone() };
        cluster.at(B).get_key_rotation_status(admin(request)).await.unwrap().next_rotation_date
    };
    enable().await.unwrap();
    let first_date = next_date().await;
    cluster.advance_days(10);
    enable().await.unwrap();
    assert_eq!(next_date().await, first_date, "a repetition postpones nothing");

    cluster.set_link(A, Link::Deaf);
    let disable = DisableKeyRotationRequest { key_id: key_id.clone() };
    assert_eq!(cluster.at(A).disable_key_rotation(admin(disable)).await, Err(KmsError::OutcomeUnknown));
    cluster.set_link(A, Link::Away);
    enable().await.unwrap_err();

    cluster.set_link(A, Link::Lagging);
    enable().await.unwrap();
    assert!(next_date().await.is_some());
}

#[tokio::test]
async fn a_move_that_had_no_effect_is_checked_again_when_it_is_repeated() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B]).await;
    cluster.set_link(A, Link::Unheard);
    assert_eq!(move_key(&cluster, &key_id, A, B).await, Err(KmsError::OutcomeUnknown));
    cluster.set_link(A, Link::Up);
    schedule_deletion(&cluster, B, &key_id).await;

    let refusal = move_key(&cluster, &key_id, A, B).await.unwrap_err();
    assert_matches!(refusal, KmsError::InvalidState { .. });
}

#[tokio::test]
async fn a_rotation_retires_the_current_material_although_an_identical_request_has_created_it() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B]).await;
    lose_answer(&cluster, cluster.rotate(A, &key_id)).await;
    assert_eq!(rotations(&cluster, &key_id).await, 1);

    cluster.rotate(A, &key_id).await.unwrap();
    cluster.settle().await;
    assert_eq!(rotations(&cluster, &key_id).await, 2);
}

#[tokio::test]
async fn a_replica_that_is_pending_deletion_is_not_returned_as_a_new_one() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A]).await;
    lose_answer(&cluster, cluster.replicate(A, &key_id, B)).await;
    schedule_deletion(&cluster, B, &key_id).await;

    let refusal = cluster.replicate(A, &key_id, B).await.unwrap_err();
    assert_matches!(refusal, KmsError::AlreadyExists(_));
}

#[tokio::test]
async fn a_repetition_is_refused_like_a_new_request_once_the_key_is_pending_deletion() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A]).await;
    lose_answer(&cluster, cluster.replicate(A, &key_id, B)).await;
    schedule_deletion(&cluster, A, &key_id).await;

    let refusal = cluster.replicate(A, &key_id, B).await.unwrap_err();
    assert_matches!(refusal, KmsError::InvalidState { .. });
}

#[tokio::test]
async fn a_region_that_is_cut_off_does_not_report_a_key_as_moved_that_has_left_it() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = KeyId::parse(&cluster.key_in(&[A, B]).await).unwrap();
    let planned = BTreeMap::from([(key_id, 1)]);
    cluster.set_link(A, Link::Away);
    assert_eq!(cluster.at(B).promote_keys(planned.clone(), true).await.unwrap().moved.len(), 1);

    cluster.at(A).promote_keys(planned.clone(), false).await.unwrap_err();
    cluster.set_link(A, Link::Lagging);
    assert!(cluster.at(A).promote_keys(planned, false).await.unwrap().skipped.contains_key(&key_id));
}

#[tokio::test]
async fn repeated_replications_rotations_and_primary_moves_succeed() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A, B]).await;
    let lost = KmsError::OutcomeUnknown;
    cluster.set_link(A, Link::Deaf);
    assert_eq!(cluster.rotate(A, &key_id).await, Err(lost.clone()));
    cluster.set_link(A, Link::Up);
    cluster.rotate(A, &key_id).await.unwrap();
    cluster.settle().await;
    assert_eq!(rotations(&cluster, &key_id).await, 1, "the repetition rotates nothing");

    cluster.set_link(A, Link::Deaf);
    assert_eq!(cluster.replicate(A, &key_id, C).await.unwrap_err(), lost);
    cluster.set_link(A, Link::Up);
    cluster.settle().await;
    assert_eq!(cluster.replicate(A, &key_id, C).await.unwrap().replica_key_metadata.arn.region, region(C));
    let again = cluster.replicate(A, &key_id, C).await.unwrap_err();
    assert_matches!(again, KmsError::AlreadyExists(_));

    cluster.set_link(A, Link::Deaf);
    assert_eq!(move_key(&cluster, &key_id, A, B).await, Err(lost));
    cluster.set_link(A, Link::Up);
    move_key(&cluster, &key_id, A, B).await.unwrap();
    assert_eq!(cluster.describe(A, &key_id).await.unwrap().multi_region.unwrap().primary, region(B));
}
