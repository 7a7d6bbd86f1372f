//! A node keeps the tombstones of grants only in its store. No source restores a revoked grant nevertheless.

use crate::backup_folder::{folder_becomes, grant, grants, start};
use crate::self_restore::lose_disk;
use futures::{StreamExt as _, stream};
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::{REGIONS, US, keys};

/// More than a page of tombstones.
const REVOKED: usize = 1_010;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_backup_restores_no_revoked_grant_after_a_restart_or_a_lost_disk() {
    let folder = BackupFolder::create();
    let mut cluster = start(&REGIONS, &folder, "self_restore = true\nrecipients = ['any']\n").await;
    folder_becomes(&cluster, "current").await;
    let us = cluster.kms(US);
    let key_id = keys::create(&us).await;
    let kept = grant(&us, &key_id).await;
    let revoked: Vec<_> = stream::iter(0..REVOKED).map(|_| grant(&us, &key_id)).buffered(32).collect().await;
    let file = cluster.directory().join("old.backup");
    let [file, recipient, identity] = [&file, &folder.recipient, &folder.identity].map(|it| it.to_str().unwrap());
    drop(cluster.cli(&["backup", US, "--to", file, "--recipient", recipient]).await.done());
    let revoke = async |id| drop(us.revoke_grant().key_id(&key_id).grant_id(id).send().await.unwrap());
    stream::iter(revoked).for_each_concurrent(32, &revoke).await;

    for loses_disk in [false, true] {
        if loses_disk {
            lose_disk(&mut cluster);
            // Only the full backup of the last start is left to have the tombstones.
            for extension in ["backup", "changes"] {
                let mut files = folder.files(extension);
                files.retain(|file| file.file_name().unwrap().to_str().unwrap().contains(US));
                files.pop();
                files.iter().for_each(|file| std::fs::remove_file(file).unwrap());
            }
        } else {
            cluster.kill(US);
        }
        cluster.start_again(US).await;
        folder_becomes(&cluster, "current").await;
        drop(cluster.cli(&["restore", file, "--identity", identity, "--to", US, "--yes"]).await.done());
        assert_eq!(grants(&us, &key_id).await, [kept.as_str()], "lost disk: {loses_disk}");
    }
}
