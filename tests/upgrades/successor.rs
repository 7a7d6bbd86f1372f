//! The data of a released version does not always tell a deleted replica from its successor. A restore then asks.

use meridian_tests::deleted_replica::DeletedReplica;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, binary};
use std::path::Path;

/// The first format level whose backups have stamps.
pub(crate) const STAMPS_FROM: u64 = 8;
/// The first one at which a restore records when its replica began, so that no later restore has to ask.
const LINEAGE_FROM: u64 = 9;
/// The first one at which the backup of an older copy is partial, and leaves a Region that has no other one incomplete.
const PARTIAL_FROM: u64 = 11;

/// Checks that no data of a released version with this format level gives a successor the access of a deleted replica.
pub(crate) async fn gets_no_access(released: &Path, level: u64) {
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
            restore_only_the_deleted_replica(&backups, binary::meridian(), &new, level).await;
        } else {
            restore(&backups, &new, first, false).await;
        }
        restore(&backups, &new, second, level < STAMPS_FROM).await;
        restart(&mut new).await;
        assert_eq!(backups.access_to_successor(&new).await, 0, "{first}, then {second}");
    }
    after_an_earlier_restore(&backups, released, level).await;
    after_a_restore_of_the_deleted_replica(&backups, released, level).await;
}

/// The released version has restored the deleted replica. Without stamps, that one then looks newer than its successor.
async fn after_a_restore_of_the_deleted_replica(backups: &DeletedReplica, released: &Path, level: u64) {
    let asks = level < STAMPS_FROM;
    let mut cluster = Installed::make_with(released, &REGIONS, &[]);
    cluster.start_all().await;
    cluster.until_settled().await;
    restore_only_the_deleted_replica(backups, released, &cluster, level).await;
    restart(&mut cluster).await;
    drop(cluster.cli(&["upgrade", "finish", "--yes"]).await.done());
    for name in ["successor", "deleted"] {
        restore(backups, &cluster, name, asks).await;
        restart(&mut cluster).await;
        assert_eq!(backups.access_to_successor(&cluster).await, 0, "after the backup {name}");
    }
}

/// The released version has restored the successor.
async fn after_an_earlier_restore(backups: &DeletedReplica, released: &Path, level: u64) {
    let asks = level < LINEAGE_FROM;
    let mut cluster = Installed::make_with(released, &REGIONS, &[]);
    cluster.start_all().await;
    cluster.until_settled().await;
    drop(backups.restore(released, &cluster, "successor", &[]).await.done());
    let key = backups.key.as_str().unwrap();
    if asks {
        let refused = backups
            .restore(binary::meridian(), &cluster, "deleted", &["--replicated-again", &format!("{key}@1")])
            .await;
        assert!(refused.code == 1 && refused.stderr.contains("runs an earlier version"), "{refused:?}");
    }

    restart(&mut cluster).await;
    restore(backups, &cluster, "deleted", asks).await;
    drop(cluster.cli(&["upgrade", "finish", "--yes"]).await.done());
    restore(backups, &cluster, "deleted", asks).await;
    cluster.kill(EU);
    std::fs::remove_dir_all(cluster.data_dir(EU)).unwrap();
    cluster.start_again(EU).await;
    assert_eq!(backups.access_to_successor(&cluster).await, 0, "after a lost disk");
    // The store no longer knows which aliases and grants it had.
    restore(backups, &cluster, "deleted", asks).await;
    restart(&mut cluster).await;
    assert_eq!(backups.access_to_successor(&cluster).await, 0);

    if asks && level >= STAMPS_FROM {
        drop(backups.restore(binary::meridian(), &cluster, "deleted", &["--same-replica", key]).await.done());
        restart(&mut cluster).await;
        assert_eq!(backups.access_to_successor(&cluster).await, 4, "the other answer merges everything");
        let records = cluster.cli(&["audit", "search", "--operation", "RestoreKeys", "--output", "json"]).await.done();
        assert!(records.stdout.contains("sameReplicaKeyIds"), "{records:?}");
    }
}

/// Restores the backup of the older copy to an empty Region, and gives up what it may lack.
async fn restore_only_the_deleted_replica(backups: &DeletedReplica, program: &Path, cluster: &Installed, level: u64) {
    let answer = backups.restore(program, cluster, "deleted", &[]).await;
    if level < PARTIAL_FROM {
        drop(answer.done());
        return;
    }

    assert!(answer.code == 1 && answer.stderr.contains("the backup is partial"), "{answer:?}");
    drop(cluster.cli_with(program, &["region", "stop-waiting", EU, "--yes"]).await.done());
}

/// Restores a backup, and answers the question if the restore `asks`.
async fn restore(backups: &DeletedReplica, cluster: &Installed, name: &str, asks: bool) {
    let mut answer = backups.restore(binary::meridian(), cluster, name, &[]).await;
    if asks {
        assert!(answer.code == 1 && answer.stderr.contains("--replicated-again"), "{answer:?}");
        // The question names the Region's replica first, and then the backup's.
        let mut replicas = answer.stderr.split('`').filter_map(|it| it.strip_prefix("--replicated-again "));
        let named = ["--replicated-again", replicas.nth(usize::from(name == "successor")).unwrap()];
        answer = backups.restore(binary::meridian(), cluster, name, &named).await;
    }
    drop(answer.done());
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
