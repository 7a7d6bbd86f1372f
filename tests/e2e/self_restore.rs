//! A Region with `backup.self_restore` on installed clusters: what returns without a command, and what it answers while it
//! lacks changes.

use crate::backup_folder::{ROOT, folder_becomes, grant, grants, start, status};
use aws_lc_rs::rsa::{OAEP_SHA256_MGF1SHA256, OaepPublicEncryptingKey, PublicEncryptingKey};
use aws_sdk_kms::primitives::Blob;
use aws_sdk_kms::types::{GrantOperation, KeyState};
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, Kms, REGIONS, US, eventually, keys, refused};
use serde_json::json;
use std::path::Path;
use std::process::Command;

pub(crate) const SELF_RESTORE: &str = "self_restore = true\n";
/// A principal of no directory.
const APP: &str = "arn:aws:iam::444455556666:role/app";
pub(crate) const UNKNOWN: &str = "00000000-0000-4000-8000-000000000000";

pub(crate) fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

pub(crate) fn put_back(copy: &Path, original: &Path) {
    std::fs::remove_dir_all(original).unwrap();
    std::fs::rename(copy, original).unwrap();
}

pub(crate) async fn error_for(kms: &Kms, key_id: &str) -> String {
    refused(kms.describe_key().key_id(key_id).send().await).code
}

/// Starts three Regions, and waits for their first full backups. No file is renamed while a test copies the folder then.
pub(crate) async fn started(folder: &BackupFolder) -> Installed {
    let cluster = start(&REGIONS, folder, SELF_RESTORE).await;
    cluster.until_settled().await;
    cluster
}

fn empty(folder: &BackupFolder) {
    let is_own = |file: &std::path::PathBuf| file.to_str().unwrap().contains(US);
    let files = ["backup", "changes"].into_iter().flat_map(|kind| folder.files(kind)).filter(is_own);
    files.for_each(|file| std::fs::remove_file(file).unwrap());
}

pub(crate) fn lose_disk(cluster: &mut Installed) {
    cluster.kill(US);
    std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
}

/// Makes changes without a majority, and loses the disk. So only the folder knows of them, and the control log does not.
async fn lose_disk_after_unreported<T>(cluster: &mut Installed, changes: impl AsyncFnOnce() -> T) -> T {
    [EU, AP].into_iter().for_each(|region| cluster.kill(region));
    let outcome = changes().await;
    lose_disk(cluster);

    [EU, AP].into_iter().for_each(|region| cluster.start_without_waiting(region));
    outcome
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_disk_is_back_when_the_node_is_ready() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let us = cluster.kms(US);
    let (own, doomed, shared) = (keys::create(&us).await, keys::create(&us).await, keys::create_primary(&us).await);
    keys::replicate(&us, &cluster.kms(EU), &shared).await;
    let ciphertext = keys::encrypt(&us, &own, b"text").await;
    keys::rotate(&us, &own).await;
    let (kept, revoked) = (grant(&us, &shared).await, grant(&us, &shared).await);
    us.revoke_grant().key_id(&shared).grant_id(revoked).send().await.unwrap();
    us.create_alias().alias_name("alias/own").target_key_id(&own).send().await.unwrap();
    us.schedule_key_deletion().key_id(&doomed).send().await.unwrap();
    let granted = us.create_grant().key_id(&own).grantee_principal(ROOT).operations(GrantOperation::Decrypt);
    let token = granted.send().await.unwrap().grant_token.unwrap();

    for _loss in 0..2 {
        lose_disk(&mut cluster);
        cluster.start_again(US).await;
        assert_eq!(keys::decrypt(&us, &ciphertext).await, b"text");
        assert_eq!(keys::state(&us, "alias/own").await, Some(KeyState::Enabled));
        assert_eq!(keys::state(&us, &doomed).await, Some(KeyState::PendingDeletion));
        assert_eq!(grants(&us, &shared).await, [kept.as_str()]);
        us.describe_key().key_id(&own).grant_tokens(&token).send().await.unwrap();
        assert_eq!(error_for(&us, UNKNOWN).await, "NotFoundException");
    }
    let shown = cluster.cli(&["status"]).await.stdout;
    assert!(shown.contains("has merged its backup folder") && shown.contains("keys restored: 2"), "{shown}");
    assert!(shown.contains("has suspended 1 deletion") && !shown.contains("in backups only"), "{shown}");
    let records =
        cluster.cli(&["audit", "search", "--operation", "ReportRecovery", "--region", US, "--output", "json"]).await;
    assert!(records.stdout.contains("keys restored: 2"), "{records:?}");
    assert!([&own, &doomed, &shared].iter().all(|key_id| records.stdout.contains(*key_id)), "{records:?}");

    folder_becomes(&cluster, "current").await;
    let merge = status(&cluster).await["backup_folder"]["last_merge"].clone();
    cluster.kill(US);
    cluster.start_again(US).await;
    assert_eq!(status(&cluster).await["backup_folder"]["last_merge"], merge, "a normal start merges nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_key_of_a_new_cluster_outlasts_its_disk() {
    let folder = BackupFolder::create();
    let mut cluster = start(&REGIONS, &folder, SELF_RESTORE).await;
    let us = cluster.kms(US);
    let first = keys::create(&us).await;
    lose_disk(&mut cluster);
    cluster.start_again(US).await;
    assert_eq!(keys::state(&us, &first).await, Some(KeyState::Enabled));
    assert_eq!(error_for(&us, UNKNOWN).await, "NotFoundException");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_needs_no_majority() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let us = cluster.kms(US);
    let old = keys::create(&us).await;
    let revoked = grant(&us, &old).await;
    let (data, older) = (cluster.data_dir(US), cluster.directory().join("older"));
    cluster.kill(US);
    copy(&data, &older);
    cluster.start_again(US).await;
    us.revoke_grant().key_id(&old).grant_id(revoked).send().await.unwrap();
    let new = keys::create(&us).await;
    let ciphertext = keys::encrypt(&us, &new, b"text").await;
    [US, EU, AP].into_iter().for_each(|region| cluster.kill(region));

    put_back(&older, &data);
    let away = folder.path.with_file_name("away");
    std::fs::rename(&folder.path, &away).unwrap();
    cluster.start_again(US).await;
    assert_eq!(error_for(&us, &new).await, "DependencyTimeoutException");
    let listed = us.list_grants().key_id(&old).grant_id("0".repeat(64)).send().await;
    assert_eq!(refused(listed).code, "DependencyTimeoutException");
    cluster.kill(US);
    std::fs::rename(&away, &folder.path).unwrap();
    cluster.start_again(US).await;
    assert_eq!(keys::decrypt(&us, &ciphertext).await, b"text");
    assert_eq!(grants(&us, &old).await, [""; 0]);
    for region in [EU, AP] {
        cluster.start_again(region).await;
    }
    eventually("the wait ends", || async { (error_for(&us, UNKNOWN).await == "NotFoundException").then_some(()) })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_folder_is_awaited_and_a_copy_of_it_hides_nothing() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let (us, [nightly, real]) = (cluster.kms(US), ["nightly", "real"].map(|name| folder.path.with_file_name(name)));
    let early = keys::create(&us).await;
    copy(&folder.path, &nightly);
    let late = lose_disk_after_unreported(&mut cluster, async || keys::create(&us).await).await;
    std::fs::rename(&folder.path, &real).unwrap();

    cluster.start_again(US).await;
    for key_id in [early.as_str(), "alias/unknown"] {
        assert_eq!(error_for(&us, key_id).await, "DependencyTimeoutException");
    }
    let rules = cluster.directory().join("rules.toml");
    std::fs::write(&rules, format!("[[rule]]\nname = 'eu'\nallow = ['{EU}']\n")).unwrap();
    for command in ["check", "put"] {
        let unchecked = cluster.cli(&["residency", command, rules.to_str().unwrap()]).await;
        assert!(unchecked.code == 69 && unchecked.stderr.contains("may lack some of its keys"), "{unchecked:?}");
    }
    std::fs::rename(&nightly, &folder.path).unwrap();
    keys::state_becomes(&us, &early, &KeyState::Enabled).await;
    folder_becomes(&cluster, "current").await;
    us.disable_key().key_id(&early).send().await.unwrap();

    std::fs::rename(&folder.path, &nightly).unwrap();
    std::fs::rename(&real, &folder.path).unwrap();
    keys::state_becomes(&us, &late, &KeyState::Enabled).await;
    assert_eq!(keys::state(&us, &early).await, Some(KeyState::Disabled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_operator_ends_the_wait_for_a_folder_that_is_lost() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let us = cluster.kms(US);
    let lost = keys::create(&us).await;
    lose_disk(&mut cluster);
    empty(&folder);

    for is_disk_lost_again in [false, true, false] {
        cluster.start_again(US).await;
        folder_becomes(&cluster, "current").await;
        assert_eq!(error_for(&us, &lost).await, "DependencyTimeoutException");
        let shown = cluster.cli(&["status"]).await;
        assert!(shown.code == 69 && shown.stdout.contains("meridian region stop-waiting us-east-1"), "{shown:?}");
        if is_disk_lost_again { lose_disk(&mut cluster) } else { cluster.kill(US) }
    }
    cluster.start_again(US).await;
    let stopped = cluster.cli(&["region", "stop-waiting", US, "--yes", "--output", "json"]).await.done().json();
    assert_eq!(stopped, json!({ "region": US, "waited": true }));
    cluster.kill(US);
    cluster.start_again(US).await;
    assert_eq!(error_for(&us, &lost).await, "NotFoundException");
    folder_becomes(&cluster, "current").await;
    lose_disk(&mut cluster);
    cluster.start_again(US).await;
    assert_eq!(error_for(&us, &lost).await, "NotFoundException", "the next disk does not wait for it again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_waits_for_files_that_only_the_offline_key_opens() {
    let folder = BackupFolder::create();
    let mut cluster = start(&REGIONS, &folder, "").await;
    let us = cluster.kms(US);
    let lost = keys::create(&us).await;
    lose_disk(&mut cluster);
    cluster.start_again(US).await;
    folder_becomes(&cluster, "current").await;
    assert_eq!(error_for(&us, &lost).await, "NotFoundException");

    cluster.set(US, "backup", "self_restore = true");
    for (error, waits) in [("DependencyTimeoutException", true), ("NotFoundException", false)] {
        cluster.kill(US);
        cluster.start_again(US).await;
        assert_eq!(error_for(&us, &lost).await, error);
        folder_becomes(&cluster, "current").await;
        let shown = cluster.cli(&["status"]).await;
        assert_eq!(shown.stdout.contains("stop-waiting"), waits, "{shown:?}");
        let stopped = cluster.cli(&["region", "stop-waiting", US, "--yes", "--output", "json"]).await.done().json();
        assert_eq!(stopped["waited"], waits);
    }
    assert_eq!(folder.restore(&cluster, &["--to", US, "--yes"]).await.code, 0);
    assert_eq!(keys::state(&us, &lost).await, Some(KeyState::Enabled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_waits_for_a_generation_that_it_cannot_read() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let us = cluster.kms(US);
    let known = keys::create(&us).await;
    cluster.kill(US);
    let damaged = format!("installed.{US}.0009-0000000000000abc.000001.backup");
    std::fs::write(folder.path.join(damaged), "damaged").unwrap();
    cluster.start_again(US).await;
    assert_eq!(error_for(&us, UNKNOWN).await, "DependencyTimeoutException");
    assert_eq!(keys::state(&us, &known).await, Some(KeyState::Enabled));
    assert_eq!(cluster.cli(&["region", "stop-waiting", US, "--yes"]).await.code, 0);
    folder_becomes(&cluster, "current").await;
    assert_eq!(error_for(&us, UNKNOWN).await, "NotFoundException");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_disk_does_not_wait_for_damaged_files_that_an_operator_has_given_up() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let us = cluster.kms(US);
    lose_disk(&mut cluster);
    let files = ["backup", "changes"].into_iter().flat_map(|kind| folder.files(kind));
    let damaged: Vec<_> = files.filter(|file| file.to_str().unwrap().contains(US)).collect();
    damaged.iter().for_each(|file| std::fs::write(file, "damaged").unwrap());

    for is_lost_again in [false, true] {
        if is_lost_again {
            // This disk merges the files of the one before, and may so have a state that the damaged files have changed.
            lose_disk(&mut cluster);
            cluster.start_without_waiting(US);
            cluster.until_stale(US).await;
        } else {
            cluster.start_again(US).await;
        }
        folder_becomes(&cluster, "current").await;
        assert_eq!(error_for(&us, UNKNOWN).await, "DependencyTimeoutException");
    }
    assert_eq!(cluster.cli(&["region", "stop-waiting", US, "--yes"]).await.code, 0);
    cluster.kill(US);
    cluster.start_again(US).await;
    folder_becomes(&cluster, "current").await;
    lose_disk(&mut cluster);
    cluster.start_again(US).await;
    assert_eq!(error_for(&us, UNKNOWN).await, "NotFoundException");

    folder_becomes(&cluster, "current").await;
    lose_disk(&mut cluster);
    std::fs::write(&damaged[0], "damaged, and longer").unwrap();
    cluster.start_without_waiting(US);
    cluster.until_stale(US).await;
    assert_eq!(error_for(&us, UNKNOWN).await, "DependencyTimeoutException", "nobody has given these bytes up");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_gets_the_grants_of_one_that_had_no_users() {
    let folder = BackupFolder::create();
    let mut lost = started(&folder).await;
    assert!(lost.stop(US).success());
    lost.accept_unknown_principals(US);
    lost.start_again(US).await;
    let key_id = keys::create(&lost.kms(US)).await;
    let granted = lost.kms(US).create_grant().key_id(&key_id).grantee_principal(APP);
    let grant_id = granted.operations(GrantOperation::Decrypt).send().await.unwrap().grant_id.unwrap();
    drop(lost);

    let cluster = started(&folder).await;
    drop(folder.restore(&cluster, &["--to", US, "--yes", "--new-cluster"]).await.done());
    assert_eq!(grants(&cluster.kms(US), &key_id).await, [grant_id]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_beside_an_empty_mount_point_holds_the_dates() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let us = cluster.kms(US);
    us.schedule_key_deletion().key_id(keys::create(&us).await).send().await.unwrap();
    for is_empty in [false, true] {
        cluster.kill(US);
        if is_empty {
            empty(&folder);
        }
        cluster.start_again(US).await;
        let shown = cluster.cli(&["status"]).await.stdout;
        assert_eq!(shown.contains("has suspended 1 deletion"), is_empty, "{shown}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_of_another_cluster_are_named_and_left_alone() {
    let folder = BackupFolder::create();
    let trial = started(&folder).await;
    let of_trial = keys::create(&trial.kms(US)).await;
    drop(trial);
    let files = folder.files("changes");

    let mut cluster = started(&folder).await;
    let us = cluster.kms(US);
    let own = keys::create(&us).await;
    lose_disk(&mut cluster);
    cluster.start_again(US).await;
    assert_eq!(keys::state(&us, &own).await, Some(KeyState::Enabled));
    assert_eq!(error_for(&us, &of_trial).await, "NotFoundException");
    folder_becomes(&cluster, "current").await;
    let shown = cluster.cli(&["status"]).await.stdout;
    assert!(shown.contains("has files of another cluster") && !shown.contains("from an earlier store"), "{shown}");
    assert!(files.iter().all(|file| file.exists()));
}

/// Imports material into an HMAC key, and returns a MAC under it.
pub(crate) async fn import_mac_key(kms: &Kms, key_id: &str, material: [u8; 32]) -> Blob {
    let asked = kms.get_parameters_for_import().key_id(key_id).wrapping_key_spec("RSA_2048".into());
    let asked = asked.wrapping_algorithm("RSAES_OAEP_SHA_256".into()).send().await.unwrap();
    let (public, mut wrapped) = (PublicEncryptingKey::from_der(asked.public_key.unwrap().as_ref()).unwrap(), [0; 256]);
    OaepPublicEncryptingKey::new(public)
        .unwrap()
        .encrypt(&OAEP_SHA256_MGF1SHA256, &material, &mut wrapped, None)
        .unwrap();
    let import = kms.import_key_material().key_id(key_id).set_import_token(asked.import_token);
    let import = import.encrypted_key_material(Blob::new(wrapped));
    import.expiration_model("KEY_MATERIAL_DOES_NOT_EXPIRE".into()).send().await.unwrap();
    let generate = kms.generate_mac().key_id(key_id).message(Blob::new("text"));
    generate.mac_algorithm("HMAC_SHA_256".into()).send().await.unwrap().mac.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_folder_returns_an_import_although_the_key_has_another_one() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let (us, [nightly, real]) = (cluster.kms(US), ["nightly", "real"].map(|name| folder.path.with_file_name(name)));
    let create = us.create_key().origin("EXTERNAL".into()).key_spec("HMAC_256".into());
    let key_id = create.key_usage("GENERATE_VERIFY_MAC".into()).send().await.unwrap().key_metadata.unwrap().key_id;
    copy(&folder.path, &nightly);
    let first = lose_disk_after_unreported(&mut cluster, async || {
        let mac = import_mac_key(&us, &key_id, [1; 32]).await;
        us.update_key_description().key_id(&key_id).description("late").send().await.unwrap();
        mac
    })
    .await;
    std::fs::rename(&folder.path, &real).unwrap();
    std::fs::rename(&nightly, &folder.path).unwrap();
    cluster.start_again(US).await;
    folder_becomes(&cluster, "current").await;
    let second = import_mac_key(&us, &key_id, [2; 32]).await;

    cluster.kill(US);
    std::fs::rename(&folder.path, &nightly).unwrap();
    std::fs::rename(&real, &folder.path).unwrap();
    cluster.start_again(US).await;
    let described = us.describe_key().key_id(&key_id).send().await.unwrap().key_metadata.unwrap();
    assert_eq!(described.description(), Some("late"));
    for mac in [first, second] {
        let verify = us.verify_mac().key_id(&key_id).message(Blob::new("text")).mac(mac);
        assert!(verify.mac_algorithm("HMAC_SHA_256".into()).send().await.unwrap().mac_valid);
    }
}
