//! The wall clock of one Region jumps by days and back. Nothing is destroyed, the Region reports the problem, and it
//! works again as soon as the clock is right.

use crate::alone;
use crate::faults::WallClock;
use aws_sdk_cloudwatch::config::Credentials;
use meridian_tests::installed::Installed;
use meridian_tests::{EU, US, aws, eventually, http1, keys};
use serde_json::{Value, json};

const WITNESS: &str = "eu-north-1";

async fn ready(cluster: &Installed, region: &str) -> (u16, String) {
    let answer = http1::get(&cluster.operations(region), "/readyz").await;
    (answer.status, String::from_utf8(answer.body.to_vec()).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_jump_destroys_nothing_and_ends_when_the_clock_is_right() {
    let _alone = alone().await;
    let mut cluster = Installed::start(&[US, EU], &[WITNESS]).await;
    let clock = WallClock::new(&cluster.directory());
    cluster.kill(US);
    cluster.start_again_in(US, &clock.environment()).await;

    let mut keys = Vec::new();
    for multi_region in [false, true] {
        let created = cluster.done(US, "CreateKey", &json!({ "MultiRegion": multi_region })).await;
        let key_id = created["KeyMetadata"]["KeyId"].clone();
        let plan = json!({ "KeyId": key_id, "PendingWindowInDays": 7 });
        drop(cluster.done(US, "ScheduleKeyDeletion", &plan).await);
        keys.push(key_id);
    }

    clock.set("+8d");
    eventually("the Region reports that its clock is wrong", || async {
        let (status, text) = ready(&cluster, US).await;
        (status == 503 && text.contains("the clock of this Region")).then_some(())
    })
    .await;
    eventually("status names the Regions whose clocks differ", || async {
        let answer = cluster.cli(&["status"]).await;
        answer.stdout.contains(&format!("The clock of {US} is ")).then_some(())
    })
    .await;
    eventually("the leap is recorded", || async {
        let search = ["audit", "search", "--output", "json", "--operation", "ReportFault", "--data-dir"];
        let data_dir = cluster.data_dir(US);
        let found: Value = meridian_tests::cli::run(&[&search[..], &[data_dir.to_str().unwrap()]].concat()).json();
        found.to_string().contains("The wall clock leapt ahead").then_some(())
    })
    .await;

    clock.set("+0");
    eventually("signatures are verified with the right time again", || async {
        (cluster.call(US, "ListKeys", &json!({})).await.0 == 200).then_some(())
    })
    .await;
    // The clocks of the other Regions are compared at the next probe.
    eventually("the Region is ready again", || async { (ready(&cluster, US).await.0 == 200).then_some(()) }).await;
    for key_id in keys {
        drop(cluster.done(US, "CancelKeyDeletion", &json!({ "KeyId": key_id })).await);
        drop(cluster.done(US, "EnableKey", &json!({ "KeyId": key_id })).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_is_years_ahead_drops_no_counts_of_archived_requests() {
    let _alone = alone().await;
    let mut cluster = Installed::make(&[US], &[]);
    cluster.serve_http();
    let clock = WallClock::new(&cluster.directory());
    cluster.set_environment(US, &clock.environment());
    cluster.start_all().await;

    let key_id = keys::create(&cluster.kms(US)).await;
    keys::encrypt(&cluster.kms(US), &key_id, b"x").await;
    let administrator = cluster.administrator(US);
    let credentials = Credentials::new(administrator.access_key, administrator.secret_key, None, None, "tests");
    let config = aws::cloud_watch(&format!("http://{}", cluster.api(US)), US).config().to_builder();
    let config = config.credentials_provider(credentials).build();
    let metrics = async || {
        let listed = aws_sdk_cloudwatch::Client::from_conf(config.clone()).list_metrics().send().await;
        listed.unwrap().metrics().to_vec()
    };
    let before = metrics().await;
    assert!(!before.is_empty());

    let archive = tempfile::tempdir().unwrap();
    drop(
        cluster.cli(&["audit", "archive", "--out", archive.path().to_str().unwrap(), "--keep-days", "0"]).await.done(),
    );

    // A node updates and saves its counts when it stops.
    clock.set("+600d");
    assert!(cluster.stop(US).success());
    clock.set("+0");
    cluster.start_again(US).await;
    assert_eq!(metrics().await, before);
}
