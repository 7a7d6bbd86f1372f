//! A Region that was down for longer than the control log reaches back receives a snapshot from the leader, and then
//! the rest of the log.

use meridian_tests::{AP, Cluster, EU, US, keys};

/// The smallest configurable interval between snapshots, in entries of the control log.
const SNAPSHOT_LOG_ENTRIES: u32 = 100;
/// Changes during the absence: more than the leader keeps in its log.
const CHANGES: i32 = 3 * 100 + 50;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_that_was_down_for_long_catches_up_with_a_snapshot() {
    let cluster = Cluster::start();
    cluster.set_raft(&[("snapshot_log_entries", SNAPSHOT_LOG_ENTRIES)]).await;
    let (us, eu, ap) = (cluster.direct(US), cluster.direct(EU), cluster.direct(AP));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    keys::replicate(&us, &ap, &key_id).await;

    cluster.chaos(&["kill", AP]).await;
    let during = keys::create_primary(&us).await;
    for change in 0..CHANGES {
        let period = 90 + change;
        let enable = us.enable_key_rotation().key_id(&key_id).rotation_period_in_days(period);
        enable.send().await.unwrap();
    }
    let current = keys::material(&us, &key_id).await;
    tokio::join!(cluster.purged(US), cluster.purged(EU));
    let seen_before = cluster.log(AP).len();
    cluster.chaos(&["restart", AP]).await;

    // The command returns when the Region is ready, which means that it has caught up, so no waiting is needed.
    let rotation = ap.get_key_rotation_status().key_id(&key_id).send().await.unwrap();
    assert_eq!(rotation.rotation_period_in_days, Some(90 + CHANGES - 1), "the last acknowledged change");
    let log = cluster.log(AP);
    let since = &log[seen_before..];
    assert!(since.contains("receiving a snapshot"), "the log alone did not reach back far enough:\n{since}");
    assert_eq!(keys::material(&ap, &key_id).await, current);
    let described = cluster.cli(&["keys", "describe", &during, "--region", AP, "--output", "json"]);
    assert_eq!(described.code, 0, "a key created during the absence is known: {described:?}");
    // The Region now works like the others.
    keys::replicate(&us, &ap, &during).await;
    let ciphertext = keys::encrypt(&us, &during, b"after the return").await;
    assert_eq!(keys::decrypt(&ap, &ciphertext).await, b"after the return");
}
