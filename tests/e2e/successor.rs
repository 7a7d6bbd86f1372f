//! A deleted replica's successor gets none of its access: neither from an older copy, nor from a backup of one.

use meridian_tests::deleted_replica::DeletedReplica;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, US, binary};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_replica_gives_no_access_to_its_successor() {
    let (backups, mut cluster) = DeletedReplica::back_up(binary::meridian()).await;
    for region in [US, AP] {
        cluster.start_again(region).await;
    }
    assert_eq!(backups.access_to_successor(&cluster).await, 0, "the copy has caught up");
    drop(cluster);

    let key = backups.key.as_str().unwrap();
    for order in [["deleted", "successor"], ["successor", "deleted"]] {
        let mut new = Installed::start(&[EU], &[]).await;
        let restore = async |name, more: &[&str]| backups.restore(binary::meridian(), &new, name, more).await;

        // No leader had filled the older copy, so its backup alone leaves the Region incomplete.
        let first = restore(order[0], &[]).await;
        let is_partial = order[0] == "deleted";
        assert_eq!((first.code, first.stderr.contains("is partial")), (i32::from(is_partial), is_partial), "{first:?}");
        drop(restore(order[1], &[]).await.done());

        // These backups show their replicas, so the operator's word changes nothing.
        drop(restore("deleted", &["--same-replica", key]).await.done());
        assert_eq!(
            restore("deleted", &["--same-replica", key, "--replicated-again", &format!("{key}@1")]).await.code,
            2
        );
        let unknown = restore("deleted", &["--replicated-again", &format!("mrk-{:032}@1", 0)]).await;
        assert!(unknown.code == 1 && unknown.stderr.contains("not among the keys"), "{unknown:?}");
        new.kill(EU);
        new.start_again(EU).await;
        assert_eq!(backups.access_to_successor(&new).await, 0, "{order:?}");
    }
}
