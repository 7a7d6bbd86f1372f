//! The replicas that left with their Region before an upgrade do not return from older backups.

use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{EU, REGIONS, US, binary, keys, refused};
use std::path::Path;

/// Removes and adds a Region with a released version, upgrades the cluster, and restores its backups to a new one.
pub(crate) async fn is_recorded(released: &Path) {
    let backups = BackupFolder::create();
    let mut lost = Installed::make_with(released, &REGIONS, &[]);
    lost.serve_http();
    for region in REGIONS {
        lost.configure(region, "\n[backup]\nrecipients = [\"any\"]\n");
    }
    lost.start_all().await;
    lost.until_settled().await;
    let key_id = keys::create_primary(&lost.kms(US)).await;
    keys::replicate(&lost.kms(US), &lost.kms(EU), &key_id).await;
    let with_replica = backups.back_up(&lost, EU, "with-replica").await;

    drop(lost.cli_with(released, &["region", "remove", EU, "--yes"]).await.done());
    assert_eq!(lost.ended(EU).code(), Some(64));
    std::fs::remove_dir_all(lost.data_dir(EU)).unwrap();
    lost.add(EU).await;

    for region in REGIONS {
        assert!(lost.stop(region).success(), "{region} ends in good order");
        lost.start_again_with(region, binary::meridian()).await;
    }
    lost.until_settled().await;
    drop(lost.cli(&["upgrade", "finish", "--yes"]).await.done());
    let (of_us, of_eu) = (backups.back_up(&lost, US, "us").await, backups.back_up(&lost, EU, "eu").await);
    drop(lost);

    let mut cluster = Installed::make(&REGIONS, &[]);
    cluster.serve_http();
    cluster.start_all().await;
    cluster.until_settled().await;
    for (region, source) in [(US, of_us), (EU, of_eu), (EU, with_replica)] {
        drop(source.restore(&cluster, &["--to", region, "--new-cluster", "--yes"]).await.done());
    }
    keys::encrypt(&cluster.kms(US), &key_id, b"text").await;
    let described = cluster.kms(EU).describe_key().key_id(&key_id).send().await;
    assert_eq!(refused(described).code, "NotFoundException");
}
