//! The backup folder on installed clusters: what a restore returns, and what a Region does while the folder is away.

use crate::small_disk::SmallDisk;
use aws_sdk_kms::types::{GrantOperation, KeyState};
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{EU, Kms, REGIONS, US, eventually, http1, keys, refused, search};
use serde_json::Value;
use std::io::Write as _;
use std::process::Command;

pub(crate) const ROOT: &str = "arn:aws:iam::111122223333:root";
const SECRET_TEXT: &str = "a description that only the recipient reads";

pub(crate) async fn start(regions: &[&str], folder: &BackupFolder, more: &str) -> Installed {
    let mut cluster = Installed::make(regions, &[]);
    cluster.serve_http();
    regions.iter().for_each(|region| cluster.configure(region, &(folder.section() + more)));
    cluster.start_all().await;
    cluster
}

pub(crate) async fn status(cluster: &Installed) -> Value {
    cluster.cli(&["status", "--output", "json"]).await.json()["regions"][0].clone()
}

pub(crate) async fn folder_becomes(cluster: &Installed, state: &str) {
    let has_state = || async { (status(cluster).await["backup_folder"]["state"] == state).then_some(()) };
    eventually(&format!("the backup folder is {state}"), has_state).await;
}

pub(crate) async fn grant(kms: &Kms, key_id: &str) -> String {
    let grant = kms.create_grant().key_id(key_id).grantee_principal(ROOT).operations(GrantOperation::Decrypt);
    grant.send().await.unwrap().grant_id.unwrap()
}

pub(crate) async fn grants(kms: &Kms, key_id: &str) -> Vec<String> {
    let listed = kms.list_grants().key_id(key_id).send().await.unwrap();
    listed.grants().iter().map(|grant| grant.grant_id.clone().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_disk_and_then_the_whole_cluster_return_as_they_were_last() {
    let folder = BackupFolder::create();
    let mut cluster = start(&REGIONS, &folder, "").await;
    let us = cluster.kms(US);
    let (rotated, disabled, doomed) = (keys::create(&us).await, keys::create(&us).await, keys::create(&us).await);
    let old = keys::encrypt(&us, &rotated, b"old").await;
    keys::rotate(&us, &rotated).await;
    let new = keys::encrypt(&us, &rotated, b"new").await;
    let (kept, revoked) = (grant(&us, &rotated).await, grant(&us, &rotated).await);
    us.revoke_grant().key_id(&rotated).grant_id(revoked).send().await.unwrap();
    us.update_key_description().key_id(&rotated).description(SECRET_TEXT).send().await.unwrap();
    us.create_alias().alias_name("alias/last").target_key_id(&rotated).send().await.unwrap();
    let date = us.schedule_key_deletion().key_id(&doomed).send().await.unwrap().deletion_date;
    us.disable_key().key_id(&disabled).send().await.unwrap();
    cluster.kill(US);
    std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
    let is_own = |path: &std::path::PathBuf| path.to_str().unwrap().contains(US);
    let last_file = folder.files("changes").into_iter().rfind(is_own).unwrap();
    std::fs::File::options().append(true).open(&last_file).unwrap().write_all(b"R\0\0\x01\0torn").unwrap();
    for file in search::files(&folder.path) {
        assert!(!String::from_utf8_lossy(&std::fs::read(&file).unwrap()).contains(SECRET_TEXT), "{file:?}");
    }

    cluster.start_again(US).await;
    folder_becomes(&cluster, "current").await;
    assert!(cluster.cli(&["status"]).await.stdout.contains("has changes from an earlier store"));
    let report = folder.restore(&cluster, &["--to", US, "--yes", "--output", "json"]).await.done().json();
    assert_eq!(report["restored"]["returning_keys"].as_array().unwrap().len(), 3, "{report}");
    let check = async |us: &Kms| {
        assert_eq!((keys::decrypt(us, &old).await, keys::decrypt(us, &new).await), (b"old".into(), b"new".into()));
        assert_eq!(keys::state(us, "alias/last").await, Some(KeyState::Enabled));
        assert_eq!(keys::state(us, &disabled).await, Some(KeyState::Disabled));
        let described = us.describe_key().key_id(&doomed).send().await.unwrap().key_metadata.unwrap();
        assert_eq!((described.key_state, described.deletion_date), (Some(KeyState::PendingDeletion), date));
    };
    check(&us).await;
    assert_eq!(grants(&us, &rotated).await, [kept.as_str()]);
    assert_eq!(status(&cluster).await["backup_folder"]["unrestored_generations"], serde_json::json!([]));

    us.revoke_grant().key_id(&rotated).grant_id(kept).send().await.unwrap();
    drop(folder.restore(&cluster, &["--to", US, "--yes"]).await.done());
    assert_eq!(grants(&us, &rotated).await, [""; 0]);

    let shared = keys::create_primary(&us).await;
    keys::replicate(&us, &cluster.kms(EU), &shared).await;
    keys::rotate(&us, &shared).await;
    let newest = keys::encrypt(&us, &shared, b"shared").await;
    for command in [&["create", "kept"][..], &["create", "deleted"], &["delete", "deleted", "--yes"]] {
        drop(cluster.cli(&[&["identity", "user"], command].concat()).await.done());
    }
    drop(cluster);
    let cluster = start(&REGIONS, &folder, "").await;
    let foreign = folder.restore(&cluster, &["--to", US, "--yes"]).await;
    assert!(foreign.code == 1 && foreign.stderr.contains("--new-cluster"), "{foreign:?}");
    drop(folder.restore(&cluster, &["--to", US, "--yes", "--new-cluster"]).await.done());
    let us = cluster.kms(US);
    check(&us).await;
    assert_eq!(keys::decrypt(&us, &newest).await, b"shared");
    let users = cluster.cli(&["identity", "user", "list"]).await.done().stdout;
    assert!(users.contains("kept") && !users.contains("deleted"), "{users}");
}

/// Checks a Region whose folder cannot be written, and disables a key meanwhile.
async fn works_without_the_folder(cluster: &Installed, key_id: &str, ciphertext: &[u8]) {
    let us = cluster.kms(US);
    folder_becomes(cluster, "failed").await;
    for multi_region in [false, true] {
        let refusal = refused(us.create_key().multi_region(multi_region).send().await);
        assert_eq!((refusal.status, refusal.code.as_str()), (503, "DependencyTimeoutException"));
    }
    us.enable_key().key_id(key_id).send().await.unwrap();
    assert_eq!(refused(us.rotate_key_on_demand().key_id(key_id).send().await).status, 503);
    assert_eq!(keys::decrypt(&us, ciphertext).await, b"text");
    us.disable_key().key_id(key_id).send().await.unwrap();
    let shown = cluster.cli(&["status"]).await;
    assert!(shown.code == 69 && shown.stdout.contains("cannot write its backup folder"), "{shown:?}");
    let metrics = String::from_utf8(http1::get(&cluster.operations(US), "/metrics").await.body).unwrap();
    assert!(metrics.contains("\nmeridian_backup_folder_failed 1\n"), "{metrics}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_that_is_missing_or_hangs_stops_only_new_material() {
    let folder = BackupFolder::create();
    let mut cluster = start(&[US], &folder, "").await;
    let us = cluster.kms(US);
    let key_id = keys::create(&us).await;
    let ciphertext = keys::encrypt(&us, &key_id, b"text").await;

    let away = folder.path.with_file_name("away");
    std::fs::rename(&folder.path, &away).unwrap();
    assert_eq!(refused(us.create_key().send().await).status, 503);
    works_without_the_folder(&cluster, &key_id, &ciphertext).await;
    assert_eq!(us.list_keys().send().await.unwrap().keys().len(), 1, "a refused key does not exist");
    std::fs::rename(&away, &folder.path).unwrap();
    folder_becomes(&cluster, "current").await;
    drop(keys::create(&us).await);

    // Opening a named pipe blocks, as every call does on a volume that hangs.
    cluster.kill(US);
    let (last_file, aside) = (folder.files("changes").pop().unwrap(), folder.path.with_file_name("aside"));
    std::fs::rename(&last_file, &aside).unwrap();
    assert!(Command::new("mkfifo").arg(&last_file).status().unwrap().success());
    cluster.start_again(US).await;
    works_without_the_folder(&cluster, &key_id, &ciphertext).await;
    assert!(cluster.stop(US).success());
    std::fs::rename(&aside, &last_file).unwrap();
    cluster.start_again(US).await;
    folder_becomes(&cluster, "current").await;

    drop(cluster);
    let cluster = start(&[US], &folder, "").await;
    drop(folder.restore(&cluster, &["--to", US, "--yes", "--new-cluster"]).await.done());
    assert_eq!(keys::state(&cluster.kms(US), &key_id).await, Some(KeyState::Disabled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_folder_refuses_new_material_until_it_has_room() {
    let folder = BackupFolder::create();
    let Some(_disk) = SmallDisk::over(&folder.path, "256k") else { return };
    let cluster = start(&[US], &folder, "").await;
    let us = cluster.kms(US);
    let key_id = keys::create(&us).await;
    let ciphertext = keys::encrypt(&us, &key_id, b"text").await;
    std::fs::write(folder.path.join("ballast"), vec![0; 256 * 1024]).unwrap_err();
    // The last block of the open file still has room.
    eventually("a key is refused", || async { us.create_key().send().await.err() }).await;
    works_without_the_folder(&cluster, &key_id, &ciphertext).await;
    std::fs::remove_file(folder.path.join("ballast")).unwrap();
    folder_becomes(&cluster, "current").await;
    drop(keys::create(&us).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_files_are_removed_and_damage_is_found() {
    let folder = BackupFolder::create();
    let mut cluster = start(&[US], &folder, "full_interval = \"1s\"\n").await;
    let us = cluster.kms(US);
    drop(keys::create(&us).await);
    let first = folder.files("changes").remove(0);
    eventually("the first files are removed", || async { (!first.exists()).then_some(()) }).await;
    cluster.kill(US);
    assert!((2..=3).contains(&folder.files("backup").len()), "{:?}", folder.files("backup"));
    let verified = folder.restore(&cluster, &["--verify", "--output", "json"]).await.done().json();
    assert_eq!(verified["keys"], 1, "{verified}");

    let newest = folder.files("backup").pop().unwrap();
    let mut bytes = std::fs::read(&newest).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&newest, bytes).unwrap();
    let damaged = folder.restore(&cluster, &["--verify"]).await;
    let name = newest.file_name().unwrap().to_str().unwrap();
    assert!(damaged.code != 0 && damaged.stderr.contains(name), "{damaged:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_folder_status_counts_the_keys_on_one_disk() {
    let mut cluster = Installed::make(&[US], &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let us = cluster.kms(US);
    drop((keys::create(&us).await, keys::create(&us).await));
    let shown = cluster.cli(&["status"]).await.done().stdout;
    assert!(shown.contains("us-east-1 has 2 keys on its disk only, and in no backup."), "{shown}");
    let status = status(&cluster).await;
    assert!(status["keys_without_backup"] == 2 && status["backup_folder"].is_null(), "{status}");
}
