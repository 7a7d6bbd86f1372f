//! A Region that starts from an older copy of its data directory destroys nothing by its dates, and serves no key that
//! the cluster knows as destroyed.

use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, US, eventually};
use serde_json::{Value, json};
use std::process::Command;
use std::time::{Duration, Instant};

const DAY: Duration = Duration::from_millis(400);
/// Long enough for a restart on a busy machine.
const WINDOW_DAYS: u32 = 30;

async fn create(cluster: &Installed, multi_region: bool) -> Value {
    cluster.done(EU, "CreateKey", &json!({ "MultiRegion": multi_region })).await["KeyMetadata"]["KeyId"].clone()
}

async fn schedule(cluster: &Installed, key: &Value, days: u32) {
    drop(cluster.done(EU, "ScheduleKeyDeletion", &json!({ "KeyId": key, "PendingWindowInDays": days })).await);
}

/// Returns the key state, or the name of the error.
async fn state(cluster: &Installed, key: &Value) -> String {
    let (_, answer) = cluster.call(EU, "DescribeKey", &json!({ "KeyId": key })).await;
    answer["KeyMetadata"]["KeyState"].as_str().or(answer["__type"].as_str()).unwrap().to_owned()
}

async fn is_destroyed(cluster: &Installed, key: &Value) {
    eventually("the key is destroyed", || async { (state(cluster, key).await == "NotFoundException").then_some(()) })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_holds_its_dates_and_drops_destroyed_keys() {
    let mut cluster = Installed::make(&[US, EU, AP], &[]);
    for region in [US, EU, AP] {
        let file = cluster.directory().join(region).join("node.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, format!("day_length = \"{}ms\"\n{text}", DAY.as_millis())).unwrap();
    }
    cluster.start_all().await;
    let (multi, single) = (create(&cluster, true).await, create(&cluster, false).await);
    let (unwanted, destroyed) = (create(&cluster, false).await, create(&cluster, false).await);
    for key in [&multi, &single, &unwanted] {
        schedule(&cluster, key, WINDOW_DAYS).await;
    }
    let date = Instant::now() + DAY * WINDOW_DAYS;
    let (data, copy) = (cluster.data_dir(EU), cluster.data_dir(EU).with_extension("copy"));
    assert!(cluster.stop(EU).success());
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    cluster.start_again(EU).await;
    for key in [&multi, &single, &unwanted] {
        drop(cluster.done(EU, "CancelKeyDeletion", &json!({ "KeyId": key })).await);
    }
    drop(cluster.done(EU, "EnableKey", &json!({ "KeyId": multi })).await);
    schedule(&cluster, &destroyed, 7).await;
    is_destroyed(&cluster, &destroyed).await;
    tokio::time::sleep_until(date.into()).await;
    let is_reported = || async { cluster.log(EU).contains("destroyed keys on record").then_some(()) };
    eventually("the destruction is reported", is_reported).await;

    cluster.kill(EU);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    cluster.start_without_waiting(EU);
    cluster.accept_missing_changes(EU).await;
    is_destroyed(&cluster, &destroyed).await;
    // The dates stay held in a store that no longer looks like a copy.
    cluster.kill(EU);
    cluster.start_again(EU).await;
    let held = eventually("the Region lists its dates", || async {
        Some(cluster.cli(&["region", "held-dates", EU, "--output", "json"]).await).filter(|answer| answer.code == 0)
    });
    assert_eq!(held.await.json().as_array().unwrap().len(), 2);
    assert!(cluster.cli(&["status"]).await.stdout.contains("has suspended 2 deletions or expiries"));
    drop(
        cluster
            .cli(&["region", "held-dates", EU, "--key", unwanted.as_str().unwrap(), "--apply", "--yes"])
            .await
            .done(),
    );
    is_destroyed(&cluster, &unwanted).await;
    assert_eq!([state(&cluster, &multi).await, state(&cluster, &single).await], ["Enabled", "PendingDeletion"]);
    drop(cluster.cli(&["region", "held-dates", EU, "--discard", "--yes"]).await.done());
    assert_eq!(state(&cluster, &single).await, "Disabled");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_from_a_time_without_a_majority_takes_the_later_key_state() {
    let mut cluster = Installed::start(&[EU, US, AP], &[]).await;
    let key = create(&cluster, true).await;
    for region in [US, AP, EU] {
        cluster.kill(region);
    }
    cluster.start_again(EU).await;
    drop(cluster.done(EU, "EnableKey", &json!({ "KeyId": key })).await);
    let (data, copy) = (cluster.data_dir(EU), cluster.data_dir(EU).with_extension("copy"));
    cluster.kill(EU);
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    for region in [US, AP, EU] {
        cluster.start_again(region).await;
    }
    let is_reviewed = async || cluster.cli(&["region", "held-dates", EU]).await.code == 0;
    eventually("the Region has compared its store", || async { is_reviewed().await.then_some(()) }).await;
    drop(cluster.done(EU, "DisableKey", &json!({ "KeyId": key })).await);
    eventually("the control log has the key state", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        status["regions"].as_array()?.iter().all(|region| region["pending_steps"] == 0).then_some(())
    })
    .await;

    cluster.kill(EU);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    cluster.start_again(EU).await;
    eventually("the key is disabled", || async { (state(&cluster, &key).await == "Disabled").then_some(()) }).await;
}
