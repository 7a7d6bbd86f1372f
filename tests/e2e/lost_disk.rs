//! The loss of a Region's disk. With its root key the Region recovers its multi-Region keys. Without it, it recovers
//! nothing until an operator has confirmed its new sealing key.

use meridian_tests::{AP, Cluster, EU, US, eventually, keys};

/// Kills a Region and removes its data directory.
pub(crate) async fn lose_disk(cluster: &Cluster, region: &str) {
    cluster.chaos(&["kill", region]).await;
    std::fs::remove_dir_all(cluster.region_dir(region).join("data")).unwrap();
}

/// Creates a key in three Regions. Returns once the control log has each Region's sealing key.
async fn key_everywhere(cluster: &Cluster) -> String {
    let [us, eu, ap] = [US, EU, AP].map(|region| cluster.direct(region));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    keys::replicate(&us, &ap, &key_id).await;
    for region in [US, EU, AP] {
        eventually("the control log has the sealing key", || async {
            let answer = cluster.cli_async(&["region", "sealing-key", region, "--output", "json"]).await;
            (answer.code == 0 && answer.json()["kept"] == true).then_some(())
        })
        .await;
    }
    key_id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_region_recovers_its_keys_after_losing_its_disk() {
    let cluster = Cluster::start();
    let key_id = key_everywhere(&cluster).await;
    let old = keys::encrypt(&cluster.direct(US), &key_id, b"old").await;
    let restricted = cluster.direct(AP);
    restricted.update_key_description().key_id(&key_id).description("of Singapore").send().await.unwrap();
    for (lost, other) in [(EU, US), (US, AP), (AP, EU)] {
        lose_disk(&cluster, lost).await;
        let new = keys::encrypt(&cluster.direct(other), &key_id, b"new").await;
        cluster.chaos(&["restart", lost]).await;
        let kms = cluster.direct(lost);
        for (ciphertext, plaintext) in [(&old, b"old"), (&new, b"new")] {
            let decrypted = eventually("the Region decrypts", || async {
                let blob = meridian_tests::blob(ciphertext);
                kms.decrypt().ciphertext_blob(blob).send().await.ok()?.plaintext
            })
            .await;
            assert_eq!(decrypted.as_ref(), plaintext);
        }
    }
    let status = cluster.cli_async(&["status", "--output", "json"]).await.json();
    for region in status["regions"].as_array().unwrap() {
        assert!(
            region["store_lost_at_ms"].as_u64().is_some(),
            "operators see that single-Region keys are gone: {region}"
        );
    }
    let described = restricted.describe_key().key_id(&key_id).send().await.unwrap().key_metadata.unwrap();
    assert_eq!(described.description.as_deref(), Some("of Singapore"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_its_root_key_a_region_recovers_nothing_until_its_new_key_is_confirmed() {
    let cluster = Cluster::start();
    let key_id = key_everywhere(&cluster).await;
    let ciphertext = keys::encrypt(&cluster.direct(US), &key_id, b"text").await;
    lose_disk(&cluster, AP).await;
    std::fs::write(cluster.region_dir(AP).join("root.key"), format!("{}\n", "5a".repeat(32))).unwrap();
    // The Region does not become ready, so the command fails.
    cluster.cli_async(&["chaos", "restart", AP]).await;
    let fingerprint = eventually("a new sealing key awaits confirmation", || async {
        let answer = cluster.cli_async(&["region", "sealing-key", AP, "--output", "json"]).await;
        (answer.code == 0).then(|| answer.json()["unconfirmed_fingerprint"].as_str().map(str::to_owned)).flatten()
    })
    .await;
    let kms = cluster.direct(AP);
    let decrypt = || kms.decrypt().ciphertext_blob(meridian_tests::blob(&ciphertext)).send();
    decrypt().await.unwrap_err();
    let wrong = cluster.cli_async(&["region", "trust", AP, "--yes", "--fingerprint", &"0".repeat(64)]).await;
    assert_eq!(wrong.code, 1);
    decrypt().await.unwrap_err();
    let trust = ["region", "trust", AP, "--yes", "--fingerprint", &fingerprint];
    assert_eq!(cluster.cli_async(&trust).await.code, 0);
    let plaintext = eventually("the Region decrypts", || async { decrypt().await.ok()?.plaintext }).await;
    assert_eq!(plaintext.as_ref(), b"text");
}

/// Starts the Region with an empty disk and this root key, and confirms its new keys. Returns the command's answer.
async fn start_and_trust(cluster: &Cluster, root_key: &str) -> serde_json::Value {
    lose_disk(cluster, AP).await;
    std::fs::write(cluster.region_dir(AP).join("root.key"), root_key).unwrap();
    let trust = async {
        let fingerprint = eventually("a new sealing key awaits confirmation", || async {
            let answer = cluster.cli_async(&["region", "sealing-key", AP, "--output", "json"]).await;
            (answer.code == 0).then(|| answer.json()["unconfirmed_fingerprint"].as_str().map(str::to_owned)).flatten()
        })
        .await;
        let trust = ["region", "trust", AP, "--yes", "--fingerprint", &fingerprint, "--output", "json"];
        let answer = cluster.cli_async(&trust).await.done().json();
        assert_eq!(cluster.cli_async(&trust).await.code, 0, "a repetition changes nothing");
        answer
    };
    tokio::join!(cluster.cli_async(&["chaos", "restart", AP]), trust).1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_root_key_that_is_found_after_the_confirmation_still_recovers_material() {
    let cluster = Cluster::start();
    let kms = cluster.direct(AP);
    key_everywhere(&cluster).await;
    let key_id = keys::create_primary(&kms).await;
    let ciphertext = keys::encrypt(&kms, &key_id, b"text").await;
    let root_key = std::fs::read_to_string(cluster.region_dir(AP).join("root.key")).unwrap();
    let trusted = start_and_trust(&cluster, &"5a".repeat(32)).await;
    assert_eq!(trusted["keys_without_copy"], serde_json::json!([key_id]));
    let decrypt = || kms.decrypt().ciphertext_blob(meridian_tests::blob(&ciphertext)).send();
    decrypt().await.unwrap_err();
    start_and_trust(&cluster, &root_key).await;
    let plaintext = eventually("the Region decrypts", || async { decrypt().await.ok()?.plaintext });
    assert_eq!(plaintext.await.as_ref(), b"text");
}
