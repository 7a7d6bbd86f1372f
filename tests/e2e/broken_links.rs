//! Regions whose own link is broken work together through a Region that reaches both. A slow link is reported.

use meridian_tests::{AP, Cluster, ClusterOptions, EU, US, eventually, keys};

const SA: &str = "sa-east-1";

/// Every Region lacks one link, so no choice of a leader connects all of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_and_rotations_are_relayed_when_no_region_reaches_all_others() {
    let regions = [US, EU, AP, SA].map(str::to_owned).to_vec();
    let cluster = Cluster::start_with(ClusterOptions { regions, ..ClusterOptions::default() });
    for link in [format!("{US}|{EU}"), format!("{AP}|{SA}")] {
        cluster.chaos(&["partition", &link]).await;
    }
    let pairs = [(US, EU), (EU, US), (AP, SA), (SA, AP)];
    for (region, _) in pairs {
        let relays = || async { cluster.log(region).contains("calls to a peer are relayed").then_some(()) };
        eventually("the Region has found a relay", relays).await;
    }
    for (primary, replica) in pairs {
        let (primary, replica) = (cluster.direct(primary), cluster.direct(replica));
        let key_id = keys::create_primary(&primary).await;
        keys::replicate(&primary, &replica, &key_id).await;
        let first = keys::material(&primary, &key_id).await;
        primary.rotate_key_on_demand().key_id(&key_id).send().await.unwrap();
        keys::material_changes(&primary, &key_id, &first).await;
        assert_eq!(keys::decrypt(&replica, &keys::encrypt(&primary, &key_id, b"text").await).await, b"text");
    }
    let status = cluster.cli_async(&["status"]).await;
    assert_ne!(status.code, 0, "the leader's broken link is still reported: {status:?}");

    cluster.chaos(&["heal"]).await;
    let is_healthy = || async { (cluster.cli_async(&["status"]).await.code == 0).then_some(()) };
    eventually("the direct links are back", is_healthy).await;
    for (region, _) in pairs {
        keys::create_primary(&cluster.direct(region)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_names_a_link_that_is_slower_than_the_heartbeat() {
    let cluster = Cluster::start();
    cluster.chaos(&["latency", "100", "--between", EU, AP]).await;
    let expected = format!("The round trip between {AP} and {EU} takes");
    let is_named = || async { cluster.cli_async(&["status"]).await.stdout.contains(&expected).then_some(()) };
    eventually("the slow link is named", is_named).await;
}
