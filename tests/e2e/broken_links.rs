//! Regions whose own link is broken work together through a Region that reaches both. Slow links are reported.

use meridian_tests::{AP, Cluster, ClusterOptions, EU, US, eventually, http1, keys};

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
    let plan = cluster.cli_async(&["promote", "--from", US, "--plan"]).await.done();
    assert!(!plan.stdout.contains("not answer"), "a relayed Region is not lost: {plan:?}");
    let status = cluster.cli_async(&["status"]).await;
    assert_eq!(status.code, 0, "every Region can commit: {status:?}");
    for (from, to) in pairs {
        assert!(status.stdout.contains(&format!("{from} cannot connect to {to}")), "{status:?}");
    }

    cluster.chaos(&["heal"]).await;
    let is_healthy = || async {
        let status = cluster.cli_async(&["status"]).await;
        (status.code == 0 && !status.stdout.contains("cannot connect")).then_some(())
    };
    eventually("the direct links are back", is_healthy).await;
    for (region, _) in pairs {
        keys::create_primary(&cluster.direct(region)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_that_cannot_commit_is_a_finding_that_names_the_link() {
    let cluster = Cluster::start();
    let leader = cluster.leader().await;
    let follower = [US, EU].into_iter().find(|region| *region != leader).unwrap();
    cluster.chaos(&["isolate", follower]).await;

    let link = format!("{follower} cannot connect to {leader}");
    let is_reported = || async {
        let status = cluster.cli_async(&["status"]).await;
        (status.stdout.contains(&link) && status.stdout.contains("#cannot-commit")).then_some(status)
    };
    let status = eventually("the finding", is_reported).await;
    assert!(status.code != 0 && status.stdout.contains(&format!("work, but not in {follower}")), "{status:?}");
    let metrics = http1::get(&cluster.operations(follower), "/metrics").await.body;
    assert!(String::from_utf8(metrics).unwrap().contains("\nmeridian_commit_blocked 1"));

    cluster.chaos(&["heal"]).await;
    eventually("the finding ends", || async { (cluster.cli_async(&["status"]).await.code == 0).then_some(()) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_key_is_promoted_to_a_region_that_reaches_no_majority() {
    let cluster = Cluster::start();
    let key_id = keys::create_primary(&cluster.direct(US)).await;
    keys::replicate(&cluster.direct(US), &cluster.direct(EU), &key_id).await;
    for other in [US, AP] {
        cluster.chaos(&["block", other, "--from", EU]).await;
    }

    let refused = cluster.cli_async(&["promote", &key_id, "--to", EU, "--yes"]).await;
    assert!(refused.code != 0 && format!("{refused:?}").contains("reaches no majority"), "{refused:?}");
    cluster.direct(US).rotate_key_on_demand().key_id(&key_id).send().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_names_a_link_that_is_slower_than_the_heartbeat() {
    let cluster = Cluster::start();
    cluster.chaos(&["latency", "100", "--between", EU, AP]).await;
    let expected = format!("The round trip between {AP} and {EU} takes");
    let is_named = || async { cluster.cli_async(&["status"]).await.stdout.contains(&expected).then_some(()) };
    eventually("the slow link is named", is_named).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_whose_handshake_takes_over_two_seconds_form_a_cluster() {
    let cluster = Cluster::start_with(ClusterOptions::with(&["--latency", "500ms"]));
    let key_id = keys::create_primary(&cluster.direct(US)).await;
    assert!(key_id.starts_with("mrk-"), "{key_id}");
}

/// The cluster has the heartbeat of 150 ms that version 0.2 wrote.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_links_delay_changes_and_then_stop_them_but_never_end_the_lease() {
    let cluster = Cluster::start();
    cluster.chaos(&["latency", "100"]).await;
    for region in [US, EU, AP] {
        keys::create_primary(&cluster.direct(region)).await;
    }

    cluster.chaos(&["latency", "175"]).await;
    let has_stopped = || async {
        let status = cluster.cli_async(&["status"]).await;
        status.stdout.contains("no majority answers the leader's heartbeats in time").then_some(status.code)
    };
    assert_ne!(eventually("status reports that changes have stopped", has_stopped).await, 0);
    let stopped = std::time::Instant::now();
    let is_confirmed_since = || async {
        let since = u64::try_from(stopped.elapsed().as_millis()).unwrap();
        let status = cluster.cli_async(&["status", "--output", "json"]).await.json();
        let ages = [0, 1, 2].map(|index| status["regions"][index]["identity_confirmed_age_ms"].as_u64());
        ages.iter().all(|age| age.is_some_and(|age| age < since)).then_some(())
    };
    eventually("every Region has confirmed its lease again", is_confirmed_since).await;
}
