//! A start gives the free space of the store back, and the Region does not take the result for an older copy.

use kms_store::{Keyspace, SledStore, Store as _, StoreOptions};
use meridian_tests::installed::Installed;
use meridian_tests::{US, eventually};
use serde_json::json;
use std::path::Path;

const MIB: u64 = 1024 * 1024;

/// Writes large rows to the store of a stopped node and removes them, as version 0.2 would. That is faster than
/// through deleted keys.
fn inflate(directory: &Path) {
    let store = SledStore::open_without_cleaner(directory, StoreOptions::default()).unwrap();
    for number in 0..48 {
        store.put_durably(Keyspace::Node, &[0xfe, number], &vec![number; 1024 * 1024]).unwrap();
    }
    store.remove_range(Keyspace::Node, &[0xfe], Some(&[0xff])).unwrap();
    store.barrier().unwrap();
}

#[tokio::test]
async fn a_start_compacts_the_store_and_holds_no_dates() {
    let mut cluster = Installed::start(&[US], &[]).await;
    let create =
        async || cluster.done(US, "CreateKey", &json!({"MultiRegion": true})).await["KeyMetadata"]["KeyId"].take();
    let (used, unwanted) = (create().await, create().await);
    let blob =
        cluster.done(US, "Encrypt", &json!({"KeyId": used, "Plaintext": "a2VwdA=="})).await["CiphertextBlob"].take();
    drop(cluster.done(US, "ScheduleKeyDeletion", &json!({"KeyId": unwanted})).await);
    assert!(cluster.stop(US).success());

    let directory = cluster.data_dir(US).join("store");
    let file_bytes = || std::fs::metadata(directory.join("sled/db")).unwrap().len();
    inflate(&directory);
    assert!(file_bytes() > 64 * MIB, "{}", file_bytes());
    cluster.start_again(US).await;
    assert!(file_bytes() < 8 * MIB, "{}", file_bytes());

    assert_eq!(cluster.done(US, "Decrypt", &json!({"CiphertextBlob": blob})).await["Plaintext"], "a2VwdA==");
    assert!(!cluster.log(US).contains("the data directory is a copy"));
    let held = eventually("the Region lists its dates", || async {
        Some(cluster.cli(&["region", "held-dates", US, "--output", "json"]).await).filter(|answer| answer.code == 0)
    });
    assert_eq!(held.await.json(), json!([]));
}
