//! The watch over the data directory, and the wait for a node on another machine. `tests/standby` has real volumes.

use meridian_tests::US;
use meridian_tests::installed::Installed;
use std::time::{Duration, Instant};

const WAITING: &str = "waiting until it has ended there";

#[tokio::test]
async fn only_a_start_after_an_unclean_stop_on_another_machine_waits() {
    let mut cluster = Installed::make(&[US], &[]);
    cluster.configure(US, "\n[limits]\ndisk_watch_ms = 120000\n");
    cluster.start_all().await;
    let file = cluster.data_dir(US).join("alive");
    let alive = || std::fs::read_to_string(&file).unwrap().trim().to_owned();
    let own = format!("{} 120000", std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap().trim());
    cluster.kill(US);
    assert_eq!(alive(), own);
    cluster.start_again(US).await;
    assert!(cluster.stop(US).success());
    assert_eq!(alive(), "");
    assert!(!cluster.log(US).contains(WAITING));

    std::fs::write(&file, "another-machine 3000\n").unwrap();
    let began = Instant::now();
    cluster.start_again(US).await;
    assert!(began.elapsed() >= Duration::from_millis(3_300), "{:?}", began.elapsed());
    assert_eq!(alive(), own);
}

#[tokio::test]
async fn a_node_whose_disk_takes_no_write_ends_and_the_watch_excludes_unrecorded_answers() {
    let mut cluster = Installed::make(&[US], &[]);
    cluster.configure(US, "\n[limits]\ndisk_watch_ms = 2000\n");
    std::fs::create_dir_all(cluster.data_dir(US)).unwrap();
    // Every sync of this device fails. The node has to wait for an unknown machine meanwhile, so only the watch ends it.
    std::os::unix::fs::symlink("/dev/zero", cluster.data_dir(US).join("alive")).unwrap();
    cluster.start_without_waiting(US);
    assert_eq!(cluster.ended(US).code(), Some(70), "{}", cluster.log(US));

    cluster.configure(US, "\n[audit]\ndanger_go_on = true\n");
    cluster.start_without_waiting(US);
    assert_eq!(cluster.ended(US).code(), Some(64));
    assert!(cluster.log(US).contains("cannot be combined with limits.disk_watch_ms"), "{}", cluster.log(US));
}
