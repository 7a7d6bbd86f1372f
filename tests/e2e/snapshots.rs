//! Snapshots and moved data directories: a loss that the Region knows of is a finding, and nothing else is.
//!
//! `.ci/run snapshots` puts real snapshots with memory back. Here a running node only finds the files that it would find then.

use crate::backup_folder::{folder_becomes, start, status};
use crate::health::finds;
use crate::self_restore::{SELF_RESTORE, copy, lose_disk, put_back, started};
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, eventually, http1, keys};

pub(crate) async fn restart(cluster: &mut Installed) {
    assert!(cluster.stop(US).success());
    cluster.start_again(US).await;
    folder_becomes(cluster, "current").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_file_of_its_own_generation_ends_that_generation_and_is_not_pruned() {
    let folder = BackupFolder::create();
    let mut cluster = start(&[US], &folder, SELF_RESTORE).await;
    keys::create(&cluster.kms(US)).await;
    cluster.until_settled().await;
    let generation = status(&cluster).await["backup_folder"]["generation"].clone();

    let later = ["backup", "changes"].map(|kind| {
        let later = folder.path.join(format!("installed.{US}.{}.000099.{kind}", generation.as_str().unwrap()));
        let unfinished = folder.path.join("copy");
        copy(&folder.files(kind).pop().unwrap(), &unfinished);
        std::fs::rename(unfinished, &later).unwrap();
        later
    });
    eventually("the node begins a new generation", || async {
        (status(&cluster).await["backup_folder"]["generation"] != generation).then_some(())
    })
    .await;

    keys::create(&cluster.kms(US)).await;
    restart(&mut cluster).await;
    restart(&mut cluster).await;
    cluster.until_settled().await;
    assert!(later.iter().all(|file| file.exists()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_and_a_changed_secret_that_only_the_folder_knows_of_are_a_finding() {
    let folder = BackupFolder::create();
    let mut cluster = start(&[US], &folder, SELF_RESTORE).await;
    cluster.until_settled().await;
    let snapshot = cluster.directory().join("snapshot");
    assert!(cluster.stop(US).success());
    copy(&cluster.data_dir(US), &snapshot);

    let file = cluster.directory().join(US).join("principals.toml");
    let first = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, first.replace(&cluster.administrator(US).secret_key, "it replaces the stolen one")).unwrap();
    cluster.start_again(US).await;
    drop(cluster.cli(&["identity", "user", "create", "orders"]).await.done());
    restart(&mut cluster).await;

    for _the_same_snapshot_returns_twice in 0..2 {
        cluster.kill(US);
        std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
        copy(&snapshot, &cluster.data_dir(US));
        std::fs::write(&file, &first).unwrap();
        cluster.start_again(US).await;
        eventually("the lost user is named", || async {
            finds(&cluster, "lost-changes").await.contains("/orders").then_some(())
        })
        .await;

        restart(&mut cluster).await;
        let shown = finds(&cluster, "lost-changes").await;
        assert!(shown.contains("/orders") && shown.contains("gone back to a principals file"), "{shown}");
    }

    drop(cluster.cli(&["region", "stop-waiting", US, "--yes"]).await.done());
    drop(cluster.cli(&["region", "accept-files", US, "--yes"]).await.done());
    drop(folder.restore(&cluster, &["--to", US, "--yes"]).await.done());
    cluster.until_settled().await;
    let records = cluster.cli(&["audit", "search", "--operation", "StopWaiting", "--output", "json"]).await;
    assert!(records.stdout.contains("/orders"), "{records:?}");
}

/// Returns a cluster that has lost the user `orders` with a snapshot, and has created the user `unrelated` since.
pub(crate) async fn changed_after_snapshot(folder: &BackupFolder) -> Installed {
    let mut cluster = start(&[US], folder, "").await;
    cluster.until_settled().await;
    let snapshot = cluster.directory().join("snapshot");
    assert!(cluster.stop(US).success());
    copy(&cluster.data_dir(US), &snapshot);
    cluster.start_again(US).await;
    drop(cluster.cli(&["identity", "user", "create", "orders"]).await.done());
    restart(&mut cluster).await;

    cluster.kill(US);
    put_back(&snapshot, &cluster.data_dir(US));
    // The directory does not record pauses of less than a second.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    cluster.start_without_waiting(US);
    cluster.until_stale(US).await;
    drop(cluster.cli(&["identity", "user", "create", "unrelated"]).await.done());

    assert!(cluster.stop(US).success());
    cluster.start_without_waiting(US);
    cluster.until_stale(US).await;
    folder_becomes(&cluster, "current").await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_the_directory_before_the_restore_does_not_hide_the_lost_ones() {
    let folder = BackupFolder::create();
    let cluster = changed_after_snapshot(&folder).await;

    drop(folder.restore(&cluster, &["--to", US, "--yes"]).await.done());
    let shown = finds(&cluster, "lost-changes").await;
    assert!(shown.contains("/orders") && !shown.contains("/unrelated"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_data_directory_that_starts_before_the_others_lacks_nothing() {
    let folder = BackupFolder::create();
    let mut cluster = started(&folder).await;
    let key_id = keys::create(&cluster.kms(US)).await;
    REGIONS.into_iter().for_each(|region| assert!(cluster.stop(region).success()));
    let moved = cluster.directory().join("moved");
    copy(&cluster.data_dir(US), &moved);
    put_back(&moved, &cluster.data_dir(US));

    let last = folder.files("changes").into_iter().rfind(|file| file.to_str().unwrap().contains(US)).unwrap();
    cluster.start_again_in(US, &[("MERIDIAN__BACKUP__FULL_INTERVAL", "2s")]).await;
    eventually("the files from before the move are pruned", || async { (!last.exists()).then_some(()) }).await;

    cluster.start_again(EU).await;
    cluster.start_again(AP).await;
    cluster.until_settled().await;
    cluster.kms(US).create_alias().alias_name("alias/new").target_key_id(key_id).send().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_changes_outlast_the_disk_of_the_region_that_has_found_them() {
    let folder = BackupFolder::create();
    let mut cluster = start(&REGIONS, &folder, "").await;
    cluster.until_settled().await;
    let snapshots = REGIONS.map(|region| (region, cluster.directory().join(format!("{region}.snapshot"))));
    REGIONS.into_iter().for_each(|region| cluster.kill(region));
    snapshots.iter().for_each(|(region, snapshot)| copy(&cluster.data_dir(region), snapshot));

    cluster.start_all().await;
    drop(cluster.cli(&["identity", "user", "create", "orders"]).await.done());
    restart(&mut cluster).await;
    REGIONS.into_iter().for_each(|region| cluster.kill(region));
    for (region, snapshot) in &snapshots {
        put_back(snapshot, &cluster.data_dir(region));
        cluster.start_without_waiting(region);
    }
    eventually("the copies are accepted", || async {
        (cluster.cli(&["region", "accept-restored", "--yes"]).await.code == 0).then_some(())
    })
    .await;
    drop(folder.restore(&cluster, &["--to", US, "--yes"]).await.done());
    finds(&cluster, "lost-changes").await;

    lose_disk(&mut cluster);
    cluster.start_again(US).await;
    assert!(finds(&cluster, "lost-changes").await.contains("/orders"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn daily_backups_keep_the_last_file_from_before_each_return_to_a_snapshot() {
    let daily = BackupFolder::create();
    let mut cluster = Installed::make(&[US], &[]);
    cluster.serve_http();
    cluster.configure(US, "\n[backup]\nrecipients = [\"any\"]\n");
    cluster.start_all().await;
    cluster.until_settled().await;
    let snapshot = cluster.directory().join("snapshot");
    assert!(cluster.stop(US).success());
    copy(&cluster.data_dir(US), &snapshot);

    let [directory, recipient] = [&daily.path, &daily.recipient].map(|path| path.to_str().unwrap());
    let of_day = |day: u32| daily.path.join(format!("{US}-2020010{day}T000000Z.backup"));
    for days in [[1, 2], [3, 4], [5, 6]] {
        cluster.start_again(US).await;
        cluster.until_settled().await;
        for day in days {
            keys::create(&cluster.kms(US)).await;
            let made =
                cluster.cli(&["backup", US, "--to", directory, "--keep", "1", "--recipient", recipient]).await.done();
            assert_eq!(made.stderr.contains("has no record of its backup"), [3, 5].contains(&day), "{made:?}");
            std::fs::rename(daily.files("backup").pop().unwrap(), of_day(day)).unwrap();

            let metrics = String::from_utf8(http1::get(&cluster.operations(US), "/metrics").await.body).unwrap();
            assert_eq!(metrics.contains("meridian_backup_series_age_seconds -1"), day == 1, "day {day}");
        }

        cluster.kill(US);
        std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
        copy(&snapshot, &cluster.data_dir(US));
    }
    assert_eq!(daily.files("backup"), [2, 4, 6].map(of_day));
}
