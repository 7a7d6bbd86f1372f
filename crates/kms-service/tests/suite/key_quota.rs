//! The quota of keys under concurrent calls.

use super::support::{ACCOUNT, Cluster, admin};
use futures::future::{join, join_all};
use kms_service::KmsError;
use kms_service::operations::create_key::CreateKeyRequest;
use kms_types::{AccountId, KeyId};
use std::assert_matches;
use std::time::Duration;

const A: &str = "us-east-1";
const B: &str = "eu-west-1";
const C: &str = "ap-southeast-1";

/// Returns a cluster in which B has this quota, and every change lets other requests run before it takes effect.
fn cluster(quota: usize) -> Cluster {
    let cluster = Cluster::with_config(&[A, B, C], |config| {
        config.quotas.keys_per_account = if config.region.as_str() == B { quota } else { 100 };
    });
    [A, B, C].into_iter().for_each(|region| cluster.regional(region).slow_down());
    cluster
}

async fn create(cluster: &Cluster, multi_region: bool) -> Result<(), KmsError> {
    cluster.at(B).create_key(admin(CreateKeyRequest { multi_region, ..Default::default() })).await.map(drop)
}

fn accepted(results: &[Result<(), KmsError>]) -> usize {
    assert!(results.iter().all(|result| matches!(result, Ok(()) | Err(KmsError::LimitExceeded(_)))), "{results:?}");
    results.iter().flatten().count()
}

fn keys_in_b(cluster: &Cluster) -> usize {
    cluster.at(B).published().read(|regional, _| regional.key_count())
}

#[tokio::test]
async fn concurrent_creations_fill_the_quota_exactly() {
    for kinds in [[false, false], [true, true], [true, false]] {
        let cluster = cluster(20);
        let results = join_all((0..33).map(|number| create(&cluster, kinds[number % 2]))).await;
        cluster.settle().await;
        assert_eq!((accepted(&results), keys_in_b(&cluster)), (20, 20), "{kinds:?}");
    }
}

#[tokio::test]
async fn replicas_from_two_regions_and_own_keys_share_the_quota() {
    let cluster = &cluster(10);
    let mut primaries = Vec::new();
    for primary in [A, C].repeat(4) {
        primaries.push((primary, cluster.multi_region_key(primary).await));
    }

    let replications = primaries.iter().map(async |(at, key_id)| cluster.replicate(at, key_id, B).await.map(drop));
    let (replicated, created) = join(join_all(replications), join_all((0..8).map(|_| create(cluster, false)))).await;
    cluster.settle().await;
    assert_eq!((accepted(&replicated) + accepted(&created), keys_in_b(cluster)), (10, 10));
}

#[tokio::test]
async fn a_creation_that_fails_frees_its_place() {
    let cluster = cluster(1);
    cluster.regional(B).set_full(true);
    assert_eq!(create(&cluster, false).await, Err(KmsError::Throttled));
    cluster.regional(B).set_full(false);
    assert_eq!(create(&cluster, false).await, Ok(()));
}

#[tokio::test]
async fn a_replica_that_never_arrives_loses_its_place() {
    let cluster = cluster(1);
    let account = AccountId::parse(ACCOUNT).unwrap();
    cluster.at(B).published().reserve_replica(KeyId::multi_region([9; 16]), account, 1, cluster.now());
    assert_matches!(create(&cluster, false).await, Err(KmsError::LimitExceeded(_)));

    cluster.advance(Duration::from_secs(16));
    assert_eq!(create(&cluster, false).await, Ok(()));
}
