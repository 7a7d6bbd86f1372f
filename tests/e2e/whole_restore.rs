//! A restore of a whole cluster, and its test: neither mixes two clusters, and neither forgets a Region.

use crate::backup_folder::{grant, start};
use crate::health::finds;
use crate::self_restore::lose_disk;
use aws_sdk_kms::types::{KeySpec, KeyState, KeyUsageType};
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::cli::{self, Answer};
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, eventually, keys, search};
use std::path::Path;

pub(crate) const AS_NEW: [&str; 4] = ["--to", US, "--new-cluster", "--yes"];

pub(crate) fn test_restore(folder: &BackupFolder, temporary: &Path, more: &[&str]) -> Answer {
    let [path, identity] = [&folder.path, &folder.identity].map(|path| path.to_str().unwrap());
    let arguments = [&["restore", path, "--identity", identity, "--test"], more].concat();
    cli::run_in(&[("TMPDIR", temporary.to_str().unwrap())], &arguments)
}

fn contents(folder: &BackupFolder) -> Vec<Vec<u8>> {
    search::files(&folder.path).iter().map(|file| std::fs::read(file).unwrap()).collect()
}

/// Returns the IDs in the question for `--source-cluster`, oldest first.
pub(crate) fn listed(question: &Answer) -> Vec<String> {
    assert!(question.code == 1 && question.stderr.contains("--source-cluster"), "{question:?}");
    question.stderr.lines().filter_map(|line| Some(line.trim().split_once(": began ")?.0.to_owned())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_test_uses_every_kind_of_key_and_leaves_nothing_behind() {
    let (folder, temporary) = (BackupFolder::create(), tempfile::tempdir().unwrap());
    let mut cluster = start(&[US, EU], &folder, "").await;
    let us = cluster.kms(US);
    for (spec, usage) in [
        (KeySpec::Rsa2048, KeyUsageType::EncryptDecrypt),
        (KeySpec::EccNistP256, KeyUsageType::SignVerify),
        (KeySpec::EccNistP384, KeyUsageType::KeyAgreement),
        (KeySpec::Hmac256, KeyUsageType::GenerateVerifyMac),
    ] {
        us.create_key().key_spec(spec).key_usage(usage).send().await.unwrap();
    }
    let shared = keys::create_primary(&us).await;
    keys::replicate(&us, &cluster.kms(EU), &shared).await;
    keys::rotate(&us, &shared).await;
    grant(&us, &shared).await;
    us.disable_key().key_id(&shared).send().await.unwrap();
    drop(cluster.cli(&["identity", "user", "create", "orders"]).await.done());
    cluster.until_settled().await;
    assert!(cluster.stop(US).success() && cluster.stop(EU).success());

    let before = contents(&folder);
    let report = test_restore(&folder, temporary.path(), &["--output", "json"]).done().json();
    let of = |region: &str| report["regions"].as_array().unwrap().iter().find(|it| it["region"] == region).unwrap();
    let counts =
        |region| ["keys", "keys_used", "versions_used", "grants"].map(|name| of(region)[name].as_u64().unwrap());
    assert_eq!((counts(US), counts(EU)), ([5, 5, 6, 1], [1, 1, 2, 0]), "{report}");
    assert!(of(US)["shared"].to_string().contains("orders"), "{report}");
    assert_eq!(report["regions_not_tested"], serde_json::json!([]));
    let of_one = test_restore(&folder, temporary.path(), &["--to", US]).done();
    assert!(of_one.stdout.contains("eu-west-1 is NOT tested"), "{of_one:?}");
    assert!(contents(&folder) == before, "the folder is unchanged");

    let changes = folder.files("changes").into_iter().rfind(|file| file.to_str().unwrap().contains(US)).unwrap();
    let mut bytes = std::fs::read(&changes).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&changes, bytes).unwrap();
    let damaged = test_restore(&folder, temporary.path(), &["--to", US]);
    assert!(damaged.code == 64 && !damaged.stdout.contains("has passed"), "{damaged:?}");
    assert_eq!(std::fs::read_dir(temporary.path()).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_test_cluster_on_the_share_enters_neither_production_nor_its_restore() {
    let folder = BackupFolder::create();
    let production = start(&[US], &folder, "").await;
    let key_id = keys::create(&production.kms(US)).await;
    production.until_settled().await;

    let tester = start(&[US], &folder, "").await;
    drop(folder.restore(&tester, &AS_NEW).await.done());
    tester.kms(US).disable_key().key_id(&key_id).send().await.unwrap();
    drop(tester.cli(&["identity", "user", "create", "tester"]).await.done());
    tester.until_settled().await;
    drop((tester, production));

    let cluster = Installed::start(&[US], &[]).await;
    let clusters = listed(&folder.restore(&cluster, &AS_NEW).await);
    let [real, test] = [0, 1].map(|index| [&AS_NEW[..], &["--source-cluster", &clusters[index]]].concat());
    drop(folder.restore(&cluster, &real).await.done());
    let refused = folder.restore(&cluster, &test).await;
    assert!(refused.code == 1 && refused.stderr.contains("--second-cluster"), "{refused:?}");
    drop(folder.restore(&cluster, &AS_NEW).await.done());

    let described = cluster.done(US, "DescribeKey", &serde_json::json!({ "KeyId": key_id })).await;
    assert_eq!(described["KeyMetadata"]["KeyState"], KeyState::Enabled.as_str());
    assert!(!cluster.cli(&["identity", "user", "list"]).await.done().stdout.contains("tester"));

    let report = test_restore(&folder, &std::env::temp_dir(), &["--output", "json"]).done().json();
    let tested = report["regions"].as_array().unwrap().iter().map(|region| region["source_cluster"].as_str().unwrap());
    assert_eq!(tested.collect::<Vec<_>>(), clusters);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_region_of_the_lost_cluster_is_incomplete_until_its_own_restore() {
    let folder = BackupFolder::create();
    let lost = start(&[US, EU], &folder, "").await;
    keys::create(&lost.kms(US)).await;
    lost.until_settled().await;
    drop(lost);

    let cluster = Installed::start(&[US, EU], &[]).await;
    drop(folder.restore(&cluster, &["--to", EU, "--new-cluster", "--yes"]).await.done());
    assert!(finds(&cluster, "incomplete").await.contains("has not been restored itself"));
    drop(folder.restore(&cluster, &AS_NEW).await.done());
    cluster.until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_that_was_added_to_the_lost_cluster_is_awaited_too() {
    let folder = BackupFolder::create();
    let mut lost = start(&[US], &folder, "").await;
    lost.until_settled().await;
    lost.add(EU).await;
    lost.until_settled().await;
    drop(lost);

    let cluster = Installed::start(&[US, EU], &[]).await;
    drop(folder.restore(&cluster, &AS_NEW).await.done());
    let is_awaited =
        || async { cluster.cli(&["status"]).await.stdout.contains("has not been restored itself").then_some(()) };
    eventually("the added Region awaits its restore", is_awaited).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_whose_members_have_changed_is_bootstrapped_again_in_place() {
    let folder = BackupFolder::create();
    let mut cluster = start(&REGIONS, &folder, "").await;
    let key_id = keys::create(&cluster.kms(EU)).await;
    cluster.until_settled().await;
    cluster.kill(US);
    cluster.move_to_new_address(US).await;
    drop(folder.restore(&cluster, &["--to", US, "--yes"]).await.done());
    cluster.until_settled().await;

    REGIONS.into_iter().for_each(|region| cluster.kill(region));
    for region in REGIONS {
        std::fs::remove_dir_all(cluster.data_dir(region)).unwrap();
        cluster.start_without_waiting(region);
    }
    eventually("every node has seen its folder", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await.stdout;
        (status.matches("\"not-founded\"").count() >= REGIONS.len()).then_some(())
    })
    .await;
    for region in [EU, US, AP] {
        drop(folder.restore(&cluster, &["--to", region, "--new-cluster", "--yes"]).await.done());
    }
    cluster.until_settled().await;
    assert_eq!(keys::state(&cluster.kms(EU), &key_id).await, Some(KeyState::Enabled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_are_lost_without_a_folder_are_a_finding() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    cluster.done(US, "CreateKey", &serde_json::json!({})).await;
    assert!(cluster.stop(US).success());
    cluster.start_again(US).await;
    cluster.until_settled().await;

    lose_disk(&mut cluster);
    cluster.start_again(US).await;
    assert!(finds(&cluster, "incomplete").await.contains("has no backup folder"));
    drop(cluster.cli(&["region", "stop-waiting", US, "--yes"]).await.done());
    cluster.until_settled().await;
}
