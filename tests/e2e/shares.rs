//! Backups on volumes that cannot sync directories.

use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{US, eventually, keys, refused};
use std::process::Command;

/// Fails each sync of the directory `FOLDER` with `ERROR`, and prints a line for it.
const FAILING_SYNC: &str = r#"
#include <errno.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
int fsync(int file) {
    struct stat synced, folder;
    if (fstat(file, &synced) || stat(FOLDER, &folder) || synced.st_dev != folder.st_dev || synced.st_ino != folder.st_ino)
        return syscall(SYS_fsync, file);
    write(2, "sync failed\n", 12);
    errno = ERROR;
    return -1;
}"#;

/// Starts a Region for which each sync of its backup folder fails with this error.
async fn start(folder: &BackupFolder, error: &str) -> Installed {
    let mut cluster = Installed::make(&[US], &[]);
    let (source, library) = (cluster.directory().join("sync.c"), cluster.directory().join("sync.so"));
    std::fs::write(&source, FAILING_SYNC).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args([format!("-DFOLDER={:?}", folder.path), format!("-DERROR={error}")]);
    assert!(compiler.args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status().unwrap().success());
    cluster.serve_http();
    cluster.configure(US, &folder.section());
    cluster.set_environment(US, &[("LD_PRELOAD", library.to_str().unwrap())]);
    cluster.start_all().await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_share_that_cannot_sync_directories_is_a_backup_folder() {
    for error in ["EINVAL", "ENOTSUP", "ENOSYS", "EBADF"] {
        let folder = BackupFolder::create();
        let mut cluster = start(&folder, error).await;
        drop(keys::create(&cluster.kms(US)).await);
        cluster.kill(US);
        assert!(cluster.log(US).contains("sync failed"), "{error}");
        assert_eq!(folder.restore(&cluster, &["--verify", "--output", "json"]).await.done().json()["keys"], 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_whose_sync_fails_is_refused_with_that_cause_and_stays_empty() {
    let folder = BackupFolder::create();
    let cluster = start(&folder, "EIO").await;
    let has_retried = || async { (cluster.log(US).matches("sync failed").count() >= 3).then_some(()) };
    eventually("the node has tried three times", has_retried).await;
    assert_eq!(refused(cluster.kms(US).create_key().send().await).status, 503);
    let status = cluster.cli(&["status"]).await.stdout;
    assert!(status.contains("cannot sync the directory"), "{status}");
    // One attempt may be in progress.
    assert!(std::fs::read_dir(&folder.path).unwrap().count() <= 1);
}
