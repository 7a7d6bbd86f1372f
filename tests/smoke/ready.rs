//! A script that has waited for `/readyz` needs no other wait. So nothing in these tests polls after a start.

use kms_core::control::FormatLevel;
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, REGIONS, US, http1};
use serde_json::{Value, json};

async fn readiness(cluster: &Installed, region: &str) -> String {
    String::from_utf8(http1::get(&cluster.operations(region), "/readyz").await.body).unwrap()
}

async fn audit_report(cluster: &Installed, region: &str) -> Value {
    let reports = cluster.cli(&["audit", "verify", "--output", "json"]).await.json();
    reports.as_array().unwrap().iter().find(|report| report["region"] == region).unwrap().clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ready_node_has_settled_after_a_bootstrap_and_after_a_lost_disk() {
    let folder = BackupFolder::create();
    let mut cluster = Installed::make(&REGIONS, &[]);
    REGIONS.iter().for_each(|region| cluster.configure(region, &(folder.section() + "self_restore = true\n")));
    cluster.start_all().await;

    for region in REGIONS {
        assert_eq!(readiness(&cluster, region).await, "ready\n");
    }
    let status = cluster.cli(&["status", "--output", "json"]).await.done().json();
    for region in status["regions"].as_array().unwrap() {
        assert_eq!(region["format_level"], FormatLevel::LATEST.0);
        assert_ne!(region["backup_folder"]["state"], "opening");
    }
    let key = cluster.done(AP, "CreateKey", &json!({})).await["KeyMetadata"]["KeyId"].clone();

    // A clean stop signs a checkpoint. Only that shows the loss of the audit log.
    assert!(cluster.stop(AP).success());
    std::fs::remove_dir_all(cluster.data_dir(AP)).unwrap();
    cluster.start_again(AP).await;
    assert_eq!(readiness(&cluster, AP).await, "ready\n");
    assert!(audit_report(&cluster, AP).await["declared_breaks"][0].is_object());
    cluster.done(AP, "Encrypt", &json!({ "KeyId": key, "Plaintext": "eA==" })).await;

    // Without a majority there is nothing to wait for.
    REGIONS.iter().for_each(|region| cluster.kill(region));
    cluster.start_again(US).await;
    for region in REGIONS {
        assert!(!cluster.log(region).contains("a step of the start takes long"), "{region}");
    }
}
