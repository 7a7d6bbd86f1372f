//! The data of the previous release tells a deleted replica from its successor, in every order of restores.

use meridian_tests::deleted_replica::DeletedReplica;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, binary};
use std::path::Path;

/// Checks that no data of a released version gives a successor the access of a deleted replica.
pub(crate) async fn gets_no_access(released: &Path) {
    let (backups, mut cluster) = DeletedReplica::back_up(released).await;
    assert!(cluster.stop(EU).success());
    for region in REGIONS {
        cluster.start_again_with(region, binary::meridian()).await;
    }
    assert_eq!(backups.access_to_successor(&cluster).await, 0, "the upgraded copy has caught up");
    drop(cluster);

    for [first, second] in [["deleted", "successor"], ["successor", "deleted"]] {
        let mut new = Installed::start(&REGIONS, &[]).await;
        if first == "deleted" {
            restore_only_the_deleted_replica(&backups, binary::meridian(), &new).await;
        } else {
            restore(&backups, &new, first).await;
        }
        restore(&backups, &new, second).await;
        restart(&mut new).await;
        assert_eq!(backups.access_to_successor(&new).await, 0, "{first}, then {second}");
    }
    after_an_earlier_restore(&backups, released).await;
    after_a_restore_of_the_deleted_replica(&backups, released).await;
}

/// The released version has restored the deleted replica.
async fn after_a_restore_of_the_deleted_replica(backups: &DeletedReplica, released: &Path) {
    let mut cluster = Installed::make_with(released, &REGIONS, &[]);
    cluster.start_all().await;
    cluster.until_settled().await;
    restore_only_the_deleted_replica(backups, released, &cluster).await;
    restart(&mut cluster).await;
    drop(cluster.cli(&["upgrade", "finish", "--yes"]).await.done());
    for name in ["successor", "deleted"] {
        restore(backups, &cluster, name).await;
        restart(&mut cluster).await;
        assert_eq!(backups.access_to_successor(&cluster).await, 0, "after the backup {name}");
    }
}

/// The released version has restored the successor.
async fn after_an_earlier_restore(backups: &DeletedReplica, released: &Path) {
    let mut cluster = Installed::make_with(released, &REGIONS, &[]);
    cluster.start_all().await;
    cluster.until_settled().await;
    drop(backups.restore(released, &cluster, "successor", &[]).await.done());

    restart(&mut cluster).await;
    restore(backups, &cluster, "deleted").await;
    drop(cluster.cli(&["upgrade", "finish", "--yes"]).await.done());
    restore(backups, &cluster, "deleted").await;
    cluster.kill(EU);
    std::fs::remove_dir_all(cluster.data_dir(EU)).unwrap();
    cluster.start_again(EU).await;
    assert_eq!(backups.access_to_successor(&cluster).await, 0, "after a lost disk");
    // The store no longer knows which aliases and grants it had.
    restore(backups, &cluster, "deleted").await;
    restart(&mut cluster).await;
    assert_eq!(backups.access_to_successor(&cluster).await, 0);
}

/// Restores the backup of the older copy to an empty Region, and gives up what it may lack.
async fn restore_only_the_deleted_replica(backups: &DeletedReplica, program: &Path, cluster: &Installed) {
    let answer = backups.restore(program, cluster, "deleted", &[]).await;
    assert!(answer.code == 1 && answer.stderr.contains("the backup is partial"), "{answer:?}");
    drop(cluster.cli_with(program, &["region", "stop-waiting", EU, "--yes"]).await.done());
}

async fn restore(backups: &DeletedReplica, cluster: &Installed, name: &str) {
    drop(backups.restore(binary::meridian(), cluster, name, &[]).await.done());
}

/// Restarts every node with the version under test. The backups also name other Regions, which are given up.
async fn restart(cluster: &mut Installed) {
    for region in REGIONS {
        assert!(cluster.stop(region).success(), "{region} ends in good order");
        cluster.start_again_with(region, binary::meridian()).await;
    }
    for region in [US, AP] {
        drop(cluster.cli(&["region", "stop-waiting", region, "--yes"]).await.done());
    }
    cluster.until_settled().await;
}
