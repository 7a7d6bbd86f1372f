//! The loss of a whole cluster. Each sequence runs in place and on a new installation, with the same results.

use crate::backup_folder::{folder_becomes, grant, grants, start};
use crate::health::finds;
use crate::self_restore::{copy, error_for, put_back};
use crate::snapshots::{changed_after_snapshot, restart};
use crate::whole_restore::{AS_NEW, listed, test_restore};
use aws_sdk_kms::types::KeyState;
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, eventually, keys, refused};
use serde_json::json;
use std::env::temp_dir;

const SETTINGS: &str = "self_restore = true\nrecipients = [\"any\"]\n";
const EU_AS_NEW: [&str; 4] = ["--to", EU, "--new-cluster", "--yes"];

#[derive(Clone, Copy)]
enum Way {
    InPlace,
    NewInstallation,
}

/// Loses every disk. Returns empty nodes with the same folder.
async fn lose(mut cluster: Installed, regions: &[&str], folder: &BackupFolder, way: Way) -> Installed {
    regions.iter().for_each(|region| cluster.kill(region));
    if matches!(way, Way::NewInstallation) {
        return start(regions, folder, SETTINGS).await;
    }

    for region in regions {
        std::fs::remove_dir_all(cluster.data_dir(region)).unwrap();
        cluster.start_without_waiting(region);
    }
    eventually("every node has seen its folder", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await.stdout;
        (status.matches("\"not-founded\"").count() >= regions.len()).then_some(())
    })
    .await;
    cluster
}

async fn an_awaited_region_waits_and_its_backups_end_no_wait(way: Way) {
    let folder = BackupFolder::create();
    let first = start(&[US, EU], &folder, SETTINGS).await;
    let key_id = keys::create(&first.kms(US)).await;
    let ciphertext = keys::encrypt(&first.kms(US), &key_id, b"text").await;
    first.until_settled().await;

    let attempt = lose(first, &[US, EU], &folder, way).await;
    drop(folder.restore(&attempt, &EU_AS_NEW).await.done());
    finds(&attempt, "incomplete").await;
    let us = attempt.kms(US);
    assert_eq!(error_for(&us, &key_id).await, "DependencyTimeoutException");
    let alias = us.create_alias().alias_name("alias/orders").target_key_id(keys::create(&us).await);
    assert_eq!(refused(alias.send().await).code, "DependencyTimeoutException");

    let partial = folder.back_up(&attempt, US, "partial").await;
    let tested = test_restore(&partial, &temp_dir(), &[]);
    assert!(tested.code == 1 && tested.stdout.contains("is partial"), "{tested:?}");
    folder_becomes(&attempt, "current").await;

    let cluster = lose(attempt, &[US, EU], &folder, way).await;
    let clusters = listed(&folder.restore(&cluster, &EU_AS_NEW).await);
    drop(folder.restore(&cluster, &[&EU_AS_NEW[..], &["--source-cluster", &clusters[1]]].concat()).await.done());
    for source in [&partial, &folder] {
        let restored = source.restore(&cluster, &AS_NEW).await;
        assert!(restored.code == 1 && restored.stderr.contains("is partial"), "{restored:?}");
    }

    let as_advised = [&AS_NEW[..], &["--second-cluster", "--source-cluster", &clusters[0]]].concat();
    drop(folder.restore(&cluster, &as_advised).await.done());
    cluster.until_settled().await;
    assert_eq!(keys::decrypt(&cluster.kms(US), &ciphertext).await, b"text");
}

async fn a_daily_file_does_not_hide_the_later_folder(way: Way) {
    let folder = BackupFolder::create();
    let lost = start(&[US], &folder, SETTINGS).await;
    let key_id = keys::create(&lost.kms(US)).await;
    let revoked = grant(&lost.kms(US), &key_id).await;
    let daily = folder.back_up(&lost, US, "daily").await;
    lost.kms(US).revoke_grant().key_id(&key_id).grant_id(revoked).send().await.unwrap();
    lost.until_settled().await;
    let written = folder.restore(&lost, &["--verify", "--output", "json"]).await.done().json()["made_at"].clone();

    let cluster = lose(lost, &[US], &folder, way).await;
    if matches!(way, Way::InPlace) {
        let tested = test_restore(&folder.back_up(&cluster, US, "empty").await, &temp_dir(), &[]);
        assert!(tested.code == 1 && tested.stdout.contains("is partial"), "{tested:?}");
    }
    drop(daily.restore(&cluster, &AS_NEW).await.still_incomplete());
    assert!(finds(&cluster, "incomplete").await.contains("files of the lost cluster"));
    cluster.until_stale(US).await;
    assert_eq!(error_for(&cluster.kms(US), &key_id).await, "DependencyTimeoutException");

    let report = folder.restore(&cluster, &[&AS_NEW[..], &["--output", "json"]].concat()).await.done().json();
    assert_eq!(
        report["restored"]["folder"]["last_written_at"], written,
        "the new cluster's files do not date the plan"
    );
    assert_eq!(grants(&cluster.kms(US), &key_id).await, [""; 0]);
    drop(test_restore(&folder, &temp_dir(), &[]).done());
    cluster.until_settled().await;
}

async fn the_findings_of_a_snapshot_outlast_the_cluster(way: Way) {
    let folder = BackupFolder::create();
    let mut lost = start(&[US], &folder, SETTINGS).await;
    lost.until_settled().await;
    let snapshot = lost.directory().join("snapshot");
    assert!(lost.stop(US).success());
    copy(&lost.data_dir(US), &snapshot);

    let principals = |cluster: &Installed| cluster.directory().join(US).join("principals.toml");
    let wide = std::fs::read_to_string(principals(&lost)).unwrap();
    std::fs::write(principals(&lost), wide.replace("administrator = true", "administrator = false")).unwrap();
    lost.start_again(US).await;
    drop(lost.cli(&["identity", "user", "create", "orders"]).await.done());
    restart(&mut lost).await;

    lost.kill(US);
    put_back(&snapshot, &lost.data_dir(US));
    std::fs::write(principals(&lost), &wide).unwrap();
    lost.start_again(US).await;
    finds(&lost, "former-file").await;
    restart(&mut lost).await;

    let mut cluster = lose(lost, &[US], &folder, way).await;
    if matches!(way, Way::NewInstallation) {
        std::fs::write(principals(&cluster), &wide).unwrap();
        restart(&mut cluster).await;
    }
    drop(folder.restore(&cluster, &AS_NEW).await.done());
    assert!(finds(&cluster, "lost-changes").await.contains("/orders"));
    finds(&cluster, "former-file").await;

    for acceptance in ["stop-waiting", "accept-files"] {
        drop(cluster.cli(&["region", acceptance, US, "--yes"]).await.done());
    }
    drop(folder.restore(&cluster, &AS_NEW).await.done());
    cluster.until_settled().await;
}

async fn changes_that_the_lost_cluster_had_skipped_are_named(way: Way) {
    let folder = BackupFolder::create();
    let lost = changed_after_snapshot(&folder).await;

    let cluster = lose(lost, &[US], &folder, way).await;
    drop(folder.restore(&cluster, &AS_NEW).await.done());
    let shown = finds(&cluster, "lost-changes").await;
    assert!(shown.contains("/orders") && !shown.contains("/unrelated"), "{shown}");

    drop(cluster.cli(&["region", "stop-waiting", US, "--yes"]).await.done());
    drop(folder.restore(&cluster, &AS_NEW).await.done());
    cluster.until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_awaited_region_waits_and_its_backups_end_no_wait_in_place() {
    an_awaited_region_waits_and_its_backups_end_no_wait(Way::InPlace).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_awaited_region_waits_and_its_backups_end_no_wait_on_a_new_installation() {
    an_awaited_region_waits_and_its_backups_end_no_wait(Way::NewInstallation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_daily_file_does_not_hide_the_later_folder_in_place() {
    a_daily_file_does_not_hide_the_later_folder(Way::InPlace).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_daily_file_does_not_hide_the_later_folder_on_a_new_installation() {
    a_daily_file_does_not_hide_the_later_folder(Way::NewInstallation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_findings_of_a_snapshot_outlast_the_cluster_in_place() {
    the_findings_of_a_snapshot_outlast_the_cluster(Way::InPlace).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_findings_of_a_snapshot_outlast_the_cluster_on_a_new_installation() {
    the_findings_of_a_snapshot_outlast_the_cluster(Way::NewInstallation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_that_the_lost_cluster_had_skipped_are_named_in_place() {
    changes_that_the_lost_cluster_had_skipped_are_named(Way::InPlace).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_that_the_lost_cluster_had_skipped_are_named_on_a_new_installation() {
    changes_that_the_lost_cluster_had_skipped_are_named(Way::NewInstallation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_has_left_with_its_region_returns_only_with_a_last_copy_and_unusable() {
    let folder = BackupFolder::create();
    let mut lost = start(&REGIONS, &folder, SETTINGS).await;
    let mut key_ids = Vec::new();
    for primary in [US, AP, US] {
        let key_id = keys::create_primary(&lost.kms(primary)).await;
        keys::replicate(&lost.kms(primary), &lost.kms(EU), &key_id).await;
        grant(&lost.kms(EU), &key_id).await;
        key_ids.push(key_id);
    }
    let [left, last_copy, replicated_again] = &key_ids[..] else { unreachable!() };
    let before = folder.back_up(&lost, EU, "before").await;

    remove_and_add_eu(&mut lost).await;
    drop(folder.restore(&lost, &["--to", EU, "--yes"]).await.done());
    keys::replicate(&lost.kms(US), &lost.kms(EU), replicated_again).await;
    lost.until_settled().await;

    // Nothing shows yet that the backup of ap-southeast-1 has survived.
    let cluster = lose(lost, &REGIONS, &folder, Way::NewInstallation).await;
    drop(folder.restore(&cluster, &AS_NEW).await.done());
    let as_json = ["--to", EU, "--new-cluster", "--output", "json"];
    for (consent, member) in [(&[][..], "plan"), (&["--yes"], "restored")] {
        let report = folder.restore(&cluster, &[&as_json[..], consent].concat()).await.json();
        let found = ["keys_no_longer_held", "keys_pending_deletion"].map(|name| report[member][name].clone());
        assert_eq!(found, [json!([left]), json!([last_copy])], "{report}");
    }
    drop(folder.restore(&cluster, &["--to", AP, "--new-cluster", "--yes"]).await.done());
    for source in [&folder, &before] {
        drop(source.restore(&cluster, &EU_AS_NEW).await.done());
    }
    cluster.until_settled().await;

    let eu = cluster.kms(EU);
    assert_eq!(error_for(&eu, left).await, "NotFoundException");
    assert_eq!(keys::state(&eu, last_copy).await, Some(KeyState::PendingDeletion));
    assert_eq!(keys::state(&cluster.kms(AP), last_copy).await, Some(KeyState::Enabled));
    assert_eq!(keys::state(&eu, replicated_again).await, Some(KeyState::Enabled));
    assert_eq!(grants(&eu, replicated_again).await, [""; 0]);

    // A new replica gets nothing of the one that has left.
    keys::replicate(&cluster.kms(US), &eu, left).await;
    drop(folder.restore(&cluster, &EU_AS_NEW).await.done());
    assert_eq!(keys::state(&eu, left).await, Some(KeyState::Enabled));
    assert_eq!(grants(&eu, left).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_folder_stops_the_replica_that_an_earlier_file_has_returned_unless_it_was_rescued() {
    let folder = BackupFolder::create();
    let mut lost = start(&REGIONS, &folder, SETTINGS).await;
    let [left, rescued] = [keys::create_primary(&lost.kms(US)).await, keys::create_primary(&lost.kms(AP)).await];
    keys::replicate(&lost.kms(US), &lost.kms(EU), &left).await;
    keys::replicate(&lost.kms(AP), &lost.kms(EU), &rescued).await;
    let before = folder.back_up(&lost, EU, "before").await;
    lost.kms(EU).update_key_description().key_id(&left).description("last").send().await.unwrap();

    remove_and_add_eu(&mut lost).await;
    drop(lost.cli(&["region", "remove", AP, "--yes", "--lose-keys"]).await.done());
    drop(folder.restore(&lost, &["--to", EU, "--yes"]).await.done());
    keys::state_becomes(&lost.kms(EU), &rescued, &KeyState::Enabled).await;
    lost.until_settled().await;

    let cluster = lose(lost, &[US, EU], &folder, Way::NewInstallation).await;
    drop(folder.restore(&cluster, &AS_NEW).await.done());
    drop(before.restore(&cluster, &EU_AS_NEW).await.still_incomplete());
    let returned = cluster.cli(&["keys", "describe", &left]).await.done().stdout;
    assert!(returned.lines().any(|line| line.starts_with(EU) && line.contains("Enabled")), "{returned}");
    assert_eq!(error_for(&cluster.kms(EU), &left).await, "DependencyTimeoutException");
    for _ in 0..2 {
        drop(folder.restore(&cluster, &EU_AS_NEW).await.done());
        assert_eq!(keys::state(&cluster.kms(EU), &left).await, Some(KeyState::PendingDeletion));
        assert_eq!(keys::state(&cluster.kms(EU), &rescued).await, Some(KeyState::Enabled));
    }
    let described = cluster.kms(EU).describe_key().key_id(&left).send().await.unwrap();
    assert_eq!(described.key_metadata.unwrap().description.unwrap(), "last", "its owner may keep the replica");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_folder_of_a_former_replica_stays_needed_while_the_only_holder_is_down() {
    let folder = BackupFolder::create();
    let mut cluster = start(&REGIONS, &folder, SETTINGS).await;
    let key_id = keys::create_primary(&cluster.kms(AP)).await;
    keys::replicate(&cluster.kms(AP), &cluster.kms(EU), &key_id).await;
    remove_and_add_eu(&mut cluster).await;
    let has_unmerged_files = async |cluster: &Installed| {
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        let eu = status["regions"].as_array().unwrap().iter().find(|region| region["region"] == EU).unwrap();
        eu["backup_folder"]["unrestored_generations"].as_array().is_some_and(|generations| !generations.is_empty())
    };

    cluster.kill(AP);
    let us = cluster.kms(US);
    eventually("the others have a leader", || async { us.create_key().multi_region(true).send().await.ok() }).await;
    let refused = folder.restore(&cluster, &["--to", EU, "--yes"]).await;
    let shown = format!("{}{}", refused.stdout, refused.stderr);
    assert_eq!(refused.code, 1, "{shown}");
    assert!(shown.contains(&key_id) && shown.contains(&format!("when {AP} is healthy")), "{shown}");
    assert!(has_unmerged_files(&cluster).await);

    cluster.start_again(AP).await;
    let is_complete = || async { (folder.restore(&cluster, &["--to", EU, "--yes"]).await.code == 0).then_some(()) };
    eventually("the holder confirms its copy", is_complete).await;
    assert!(!has_unmerged_files(&cluster).await);
}

/// Removes eu-west-1, and adds it again with an empty disk and its former folder.
async fn remove_and_add_eu(cluster: &mut Installed) {
    drop(cluster.cli(&["region", "remove", EU, "--yes"]).await.done());
    assert_eq!(cluster.ended(EU).code(), Some(64));
    std::fs::remove_dir_all(cluster.data_dir(EU)).unwrap();
    cluster.add(EU).await;
    assert!(cluster.stop(EU).success());
    cluster.serve_http();
    cluster.start_again(EU).await;
}
