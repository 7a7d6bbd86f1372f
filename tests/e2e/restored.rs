//! Clusters whose data directories are all copies, as after restoring backups.

use meridian_tests::http1;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, Cluster, EU, US, eventually, keys};
use serde_json::json;
use std::path::Path;
use std::process::Command;

/// Replaces a directory with a copy of itself.
fn restore(directory: &Path) {
    let original = directory.with_extension("original");
    std::fs::rename(directory, &original).unwrap();
    assert!(Command::new("cp").arg("-a").args([&original, directory]).status().unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_restored_as_a_whole_starts_once_its_operator_accepts_it() {
    let regions = [US, EU, AP];
    let mut cluster = Installed::start(&regions, &[]).await;
    let key = cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await;
    let key_id = key["KeyMetadata"]["KeyId"].clone();
    let none = cluster.cli(&["region", "accept-restored", "--yes"]).await;
    assert_eq!(none.code, 1, "a healthy cluster has nothing to accept");
    for region in regions {
        assert!(cluster.stop(region).success());
        restore(&cluster.data_dir(region));
    }
    for region in regions {
        cluster.start_again(region).await;
    }
    let status = cluster.cli(&["status", "--output", "json"]).await;
    assert_eq!(status.code, 69, "there is no leader");
    for region in status.json()["regions"].as_array().unwrap() {
        assert_eq!(region["doubt"], "older-store", "{region}");
    }
    let ready = http1::get(&cluster.operations(US), "/readyz").await;
    let text = String::from_utf8(ready.body).unwrap();
    assert!(
        text.contains("takes no part in elections") && text.contains("users of the directory are refused"),
        "{text}"
    );

    let unanswered = cluster.cli(&["region", "accept-restored"]).await;
    assert_eq!(unanswered.code, 2, "there is no terminal to confirm on");
    let accepted = cluster.cli(&["region", "accept-restored", "--yes", "--output", "json"]).await.done().json();
    let accepted = accepted.as_array().unwrap();
    assert!(accepted.len() == 3 && accepted[0]["accepted"] == true, "{accepted:?}");
    eventually("one Region leads and no store is in doubt", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await;
        let settled = status.json()["regions"].as_array()?.iter().all(|region| region["doubt"].is_null());
        (status.code == 0 && settled).then_some(())
    })
    .await;
    drop(cluster.done(US, "ReplicateKey", &json!({ "KeyId": key_id, "ReplicaRegion": EU })).await);

    let data_dir = cluster.data_dir(US);
    let search = ["audit", "search", "--output", "json", "--operation", "AcceptRestoredStore", "--data-dir"];
    let found = meridian_tests::cli::run(&[&search[..], &[data_dir.to_str().unwrap()]].concat()).done().json();
    assert_eq!(found.as_array().unwrap().len(), 1, "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copied_development_cluster_needs_no_confirmation() {
    let mut cluster = Cluster::start();
    let key_id = keys::create_primary(&cluster.direct(US)).await;
    let ciphertext = keys::encrypt(&cluster.direct(US), &key_id, b"copied").await;
    assert!(cluster.stop().success());
    restore(&cluster.data_dir());
    cluster.start_again();
    cluster.leader().await;
    assert_eq!(keys::decrypt(&cluster.direct(US), &ciphertext).await, b"copied");
    keys::replicate(&cluster.direct(US), &cluster.direct(EU), &key_id).await;
}
