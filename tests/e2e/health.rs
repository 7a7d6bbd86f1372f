//! `meridian status` ends with 0 only with evidence: one bootstrap, every known change, and one writer of the folder.

use crate::backup_folder::{folder_becomes, grant, grants, start, status};
use crate::self_restore::{UNKNOWN, copy, error_for, lose_disk, put_back, started};
use aws_sdk_kms::types::KeyState;
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, eventually, http1, keys};
use std::path::PathBuf;

/// Waits until the first Region has a finding. Returns what `status` prints then.
pub(crate) async fn finds(cluster: &Installed, name: &str) -> String {
    eventually(&format!("the finding {name}"), || async {
        status(cluster).await["findings"].as_array()?.iter().any(|it| it["name"] == name).then_some(())
    })
    .await;
    let metrics = String::from_utf8(http1::get(&cluster.operations(US), "/metrics").await.body).unwrap();
    assert!(metrics.contains(&format!("meridian_finding{{finding=\"{name}\"}} 1")), "{metrics}");
    let shown = cluster.cli(&["status"]).await;
    assert_eq!(shown.code, 69, "{shown:?}");
    shown.stdout
}

/// Stops the first Region cleanly, which reports its position, and deletes its disk.
fn stop_and_lose_disk(cluster: &mut Installed) {
    assert!(cluster.stop(US).success());
    std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
}

/// Deletes the first Region's files in the folder, and copies those of another folder there.
fn use_files_of(other: &std::path::Path, folder: &BackupFolder) {
    let own = |directory: &std::path::Path| -> Vec<PathBuf> {
        let all = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
        all.filter(|file| file.to_str().unwrap().contains(US)).collect()
    };
    own(&folder.path).iter().for_each(|file| std::fs::remove_file(file).unwrap());
    own(other).iter().for_each(|file| copy(file, &folder.path));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_copy_of_the_folder_is_not_the_whole_folder() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let (us, [nightly, real]) = (cluster.kms(US), ["nightly", "real"].map(|name| folder.path.with_file_name(name)));
    let key_id = keys::create(&us).await;
    let revoked = grant(&us, &key_id).await;
    copy(&folder.path, &nightly);
    us.revoke_grant().key_id(&key_id).grant_id(revoked).send().await.unwrap();
    stop_and_lose_disk(&mut cluster);
    copy(&folder.path, &real);

    use_files_of(&nightly, &folder);
    for _the_next_disk_lacks_them_too in 0..2 {
        cluster.start_without_waiting(US);
        cluster.until_stale(US).await;
        for key_id in [UNKNOWN, &key_id] {
            assert_eq!(error_for(&us, key_id).await, "DependencyTimeoutException");
        }
        let shown = finds(&cluster, "incomplete").await;
        assert!(shown.contains("us-east-1 lacks changes from its backup folder, made between 20"), "{shown}");
        assert_eq!(http1::get(&cluster.operations(US), "/readyz?xks").await.status, 503);
        folder_becomes(&cluster, "current").await;
        lose_disk(&mut cluster);
    }

    use_files_of(&real, &folder);
    cluster.start_again(US).await;
    assert_eq!(grants(&us, &key_id).await, [""; 0]);
    cluster.until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_missed_the_folder_is_known_until_an_operator_accepts_its_loss() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let (us, away) = (cluster.kms(US), folder.path.with_file_name("away"));
    let key_id = keys::create(&us).await;
    std::fs::rename(&folder.path, &away).unwrap();
    finds(&cluster, "folder-failed").await;
    us.disable_key().key_id(&key_id).send().await.unwrap();
    stop_and_lose_disk(&mut cluster);
    std::fs::rename(&away, &folder.path).unwrap();

    cluster.start_without_waiting(US);
    cluster.until_stale(US).await;
    assert_eq!(error_for(&us, &key_id).await, "DependencyTimeoutException");
    assert!(finds(&cluster, "incomplete").await.contains("meridian region stop-waiting us-east-1"));
    drop(cluster.cli(&["region", "stop-waiting", US, "--yes"]).await.done());
    assert_eq!(keys::state(&us, &key_id).await, Some(KeyState::Enabled));
    cluster.until_settled().await;
    let search = ["audit", "search", "--operation", "StopWaiting", "--region", US, "--output", "json"];
    let record = &cluster.cli(&search).await.done().json()[0];
    let accepted = record["requestParameters"]["acceptedLosses"][0].as_str().unwrap();
    assert!(accepted.starts_with("changes between 20") && record.to_string().contains("operator"), "{record}");

    assert!(cluster.stop(US).success());
    cluster.start_again(US).await;
    folder_becomes(&cluster, "current").await;
    lose_disk(&mut cluster);
    cluster.start_again(US).await;
    cluster.until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_node_bootstraps_no_cluster_beside_its_folder_until_an_operator_restores_it() {
    let folder = BackupFolder::create();
    let mut cluster = start(&[US], &folder, "self_restore = true\n").await;
    let us = cluster.kms(US);
    let key_id = keys::create(&us).await;
    lose_disk(&mut cluster);
    cluster.start_without_waiting(US);

    let shown = finds(&cluster, "not-founded").await;
    assert!(shown.contains("Mount the data volumes") && shown.contains("--new-cluster"), "{shown}");
    assert!(!shown.contains("recover plan"), "{shown}");
    assert_eq!(http1::get(&cluster.operations(US), "/readyz").await.status, 503);
    drop(folder.restore(&cluster, &["--to", US, "--yes", "--new-cluster"]).await.done());
    cluster.until_settled().await;
    assert_eq!(keys::state(&us, &key_id).await, Some(KeyState::Enabled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_two_bootstraps_refuse_each_other() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let us = cluster.kms(US);
    let key_id = keys::create_primary(&us).await;
    let volume = |cluster: &Installed, region| cluster.data_dir(region).with_file_name("volume");
    REGIONS.iter().for_each(|region| cluster.kill(region));
    REGIONS.iter().for_each(|region| std::fs::rename(cluster.data_dir(region), volume(&cluster, region)).unwrap());
    cluster.start_all().await;

    for region in [US, EU, AP] {
        cluster.kill(region);
        put_back(&volume(&cluster, region), &cluster.data_dir(region));
        cluster.start_without_waiting(region);
        if region == US {
            assert!(finds(&cluster, "other-founding").await.contains("mount the volumes"));
        }
    }
    cluster.until_settled().await;
    assert_eq!(keys::state(&us, &key_id).await, Some(KeyState::Enabled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_principals_file_is_a_finding_until_an_operator_accepts_it() {
    let mut cluster = Installed::start(&[US], &[]).await;
    let file = cluster.directory().join(US).join("principals.toml");
    let first = std::fs::read_to_string(&file).unwrap();

    // A node is ready only when the control log has the fingerprint of its file.
    std::fs::write(&file, first.replace(&cluster.administrator(US).secret_key, "it replaces the stolen one")).unwrap();
    assert!(cluster.stop(US).success());
    cluster.start_again(US).await;
    cluster.until_settled().await;

    std::fs::write(&file, first).unwrap();
    cluster.reload(US);
    assert!(finds(&cluster, "former-file").await.contains("region accept-files us-east-1"));
    drop(cluster.cli(&["region", "accept-files", US, "--yes"]).await.done());
    cluster.until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_that_has_missed_the_change_of_a_secret_is_a_finding_until_an_operator_accepts_it() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    let stolen = cluster.administrator(US).secret_key;
    cluster.kill(US);
    for region in [EU, AP] {
        let file = cluster.directory().join(region).join("principals.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, text.replace(&stolen, "it replaces the stolen one")).unwrap();
        assert!(cluster.stop(region).success());
        cluster.start_again(region).await;
    }

    cluster.start_again(US).await;
    assert!(finds(&cluster, "outdated-file").await.contains("region accept-files us-east-1"));
    drop(cluster.cli(&["region", "accept-files", US, "--yes"]).await.done());
    cluster.until_settled().await;
}
