//! Sources of a Region that no longer holds a key, with material that only another Region can store.

use super::*;
use crate::support::Link;

const THIRD: &str = "ap-southeast-1";

fn three_regions(days: u64) -> Cluster {
    let cluster = Cluster::new(&[HERE, THERE, THIRD]);
    cluster.advance_days(days);
    cluster
}

/// Returns the obstacle of a restore in `THERE`, and checks that a plan has the same one afterwards.
async fn obstacle(cluster: &Cluster, backup: &SealedKey) -> Option<Obstacle> {
    let restore = cluster.at(THERE).restore_from(terms(cluster));
    let report = restore.restore(&AuditDetails::default(), backup).await.unwrap();
    let plan = restore.plan(backup).await;
    assert_eq!((plan.step.is_some(), &plan.report.obstacle), (false, &report.obstacle));
    report.obstacle
}

#[tokio::test]
async fn a_restore_is_complete_only_when_a_holder_has_stored_the_last_copy() {
    let before = three_regions(0);
    let key_id = before.key_in(&[HERE, THERE]).await;
    before.advance_days(1);
    before.rotate(HERE, &key_id).await.unwrap();
    before.settle().await;
    let ciphertext = before.encrypt(THERE, &key_id, "rotated").await.unwrap();
    let backup = back_up_at(&before, THERE).await.remove(0);

    // The control log has lost the replica and the rotation.
    let after = three_regions(2);
    let created = before.control_commands().into_iter().find(|it| matches!(it.body, ControlBody::CreateKeySet(_)));
    assert!(after.propose(HERE, created.unwrap().body));
    after.settle().await;

    // The holder gets its box, and goes down before it has opened it.
    let not_stored = Some(Obstacle::NotStored(HERE.to_owned()));
    assert_eq!(obstacle(&after, &backup).await, not_stored);
    after.set_link(HERE, Link::Away);
    after.settle().await;
    assert_eq!(obstacle(&after, &backup).await, not_stored);

    after.set_link(HERE, Link::Up);
    after.settle().await;
    assert_eq!(obstacle(&after, &backup).await, None);
    assert_eq!(after.decrypt(HERE, &ciphertext).await.unwrap(), "rotated");
}

#[tokio::test]
async fn a_holder_restores_its_own_replica_while_the_others_are_down() {
    let cluster = three_regions(0);
    cluster.key_in(&[HERE, THERE]).await;
    let backup = back_up_at(&cluster, THERE).await.remove(0);

    cluster.set_link(HERE, Link::Away);
    assert_eq!(obstacle(&cluster, &backup).await, None);
}
