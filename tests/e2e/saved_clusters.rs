//! Clusters of version 0.6 that were killed, or that have a lagging Region, lose nothing in an upgrade.

use meridian_tests::saved::Saved;
use meridian_tests::{AP, EU, US};

async fn upgrades(mut saved: Saved) {
    saved.cluster.start_all().await;
    finishes(saved).await;
}

async fn finishes(saved: Saved) {
    saved.check().await;
    saved.cluster.until_settled().await;

    let finished = saved.cluster.cli(&["upgrade", "finish", "--yes", "--output", "json"]).await.done().json();
    assert_eq!(finished["raised"], true, "{finished}");
    saved.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_cluster_of_version_0_6_keeps_its_last_changes_through_the_upgrade() {
    upgrades(Saved::unpack("9a4732b-killed")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_region_of_version_0_6_catches_up_before_the_upgrade_is_finished() {
    upgrades(Saved::unpack("9a4732b-lagging")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_killed_cluster_of_version_0_6_can_be_upgraded() {
    let mut saved = Saved::unpack_as_copy("9a4732b-killed");
    saved.cluster.start_all().await;
    drop(saved.cluster.cli(&["region", "accept-restored", US, EU, AP, "--yes"]).await.done());
    finishes(saved).await;
}
