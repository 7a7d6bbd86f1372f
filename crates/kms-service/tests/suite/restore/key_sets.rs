//! What the holders of a multi-Region key share: its rotation schedule, its primary Region, and its end.

use super::*;
use kms_core::control::{KeyEnd, KeySet};
use kms_service::operations::cancel_key_deletion::CancelKeyDeletionRequest;
use kms_service::operations::enable_key_rotation::EnableKeyRotationRequest;
use kms_service::operations::update_primary_region::UpdatePrimaryRegionRequest;

fn key_set(cluster: &Cluster, key_id: &str) -> Arc<KeySet> {
    let key_id = KeyId::parse(key_id).unwrap();
    cluster.at(HERE).published().read(|_, control| control.key_set(&key_id).cloned()).unwrap()
}

async fn set_period(cluster: &Cluster, at: &str, key_id: &str, days: u32) {
    let request = EnableKeyRotationRequest { key_id: key_id.into(), rotation_period_in_days: Some(days) };
    cluster.at(at).enable_key_rotation(admin(request)).await.unwrap();
}

async fn schedule(cluster: &Cluster, at: &str, key_id: &str) {
    let request = ScheduleKeyDeletionRequest { key_id: key_id.into(), pending_window_in_days: Some(7) };
    cluster.at(at).schedule_key_deletion(admin(request)).await.unwrap();
    cluster.settle().await;
}

async fn merge(cluster: &Cluster, at: &str, terms: &Terms, key: &SealedKey) -> Fate {
    let report = cluster.at(at).restore_from(terms.clone()).restore(&AuditDetails::default(), key).await.unwrap();
    assert_eq!(report.obstacle, None);
    cluster.settle().await;
    report.fate
}

#[tokio::test]
async fn the_later_schedule_and_primary_return_in_any_order() {
    let before = two_regions(0);
    let key_id = before.key_in(&[HERE, THERE]).await;
    set_period(&before, HERE, &key_id, 100).await;
    let mut backups = Vec::new();
    for at in [HERE, THERE] {
        backups.push((at, back_up_at(&before, at).await.remove(0)));
    }
    set_period(&before, HERE, &key_id, 200).await;
    let request = UpdatePrimaryRegionRequest { key_id: key_id.clone(), primary_region: region(THERE) };
    before.at(HERE).update_primary_region(admin(request)).await.unwrap();
    before.settle().await;
    for at in [HERE, THERE] {
        backups.push((at, back_up_at(&before, at).await.remove(0)));
    }
    let settings = |set: Arc<KeySet>| (set.rotation.map(|it| it.period_days), set.primary.clone());
    for order in [[0, 1, 2, 3], [3, 2, 1, 0], [1, 3, 0, 2], [2, 0, 1, 3], [1, 0, 3, 2]] {
        let after = two_regions(1);
        for (at, key) in order.map(|place| &backups[place]) {
            merge(&after, at, &in_new_cluster(&before), key).await;
        }
        assert_eq!(settings(key_set(&after, &key_id)), (Some(200), region(THERE)), "{order:?}");

        set_period(&after, THERE, &key_id, 300).await;
        let request = UpdatePrimaryRegionRequest { key_id: key_id.clone(), primary_region: region(HERE) };
        after.at(THERE).update_primary_region(admin(request)).await.unwrap();
        for (at, key) in &backups {
            merge(&after, at, &in_new_cluster(&before), key).await;
        }
        assert_eq!(settings(key_set(&after, &key_id)), (Some(300), region(HERE)), "{order:?}, repeated");
    }
}

/// Releases the replica in `THERE`, as the removal of that Region does.
fn release(cluster: &Cluster, key_id: &str) {
    let member = |node_id, at| NewMember { node_id, region: region(at), address: "host:1".to_owned(), witness: false };
    for change in [
        MembershipBody::Record(vec![member(1, HERE), member(2, THERE)]),
        MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() },
        MembershipBody::ReleaseReplicas { node_id: 2, keys: [KeyId::parse(key_id).unwrap()].into() },
    ] {
        assert!(cluster.propose(HERE, ControlBody::Membership(change)));
    }
}

#[tokio::test]
async fn a_key_is_deleted_only_if_a_caller_has_asked_that_for_its_last_copy() {
    // Whether the deletion is scheduled before the removal in the Region that stays and in the other, and again afterwards.
    for (case, end) in [
        ([true, false, false], KeyEnd::GivenUp),
        ([true, true, false], KeyEnd::Deleted),
        ([true, false, true], KeyEnd::Deleted),
        ([false, false, true], KeyEnd::Deleted),
    ] {
        let ([here, there, afterwards], cluster) = (case, two_regions(0));
        let key_id = cluster.key_in(&[HERE, THERE]).await;
        let own = back_up(&cluster).await.remove(0);
        for (_, at) in [(here, HERE), (there, THERE)].into_iter().filter(|(is_scheduled, _)| *is_scheduled) {
            schedule(&cluster, at, &key_id).await;
        }
        cluster.advance_days(1);
        release(&cluster, &key_id);
        cluster.advance_days(1);
        if here && afterwards {
            let request = CancelKeyDeletionRequest { key_id: key_id.clone() };
            cluster.at(HERE).cancel_key_deletion(admin(request)).await.unwrap();
        }
        if afterwards {
            schedule(&cluster, HERE, &key_id).await;
        }
        cluster.settle().await;
        cluster.advance_days(8);
        cluster.settle().await;
        let found = cluster.at(HERE).published().read(|_, control| control.key_end(&KeyId::parse(&key_id).unwrap()));
        assert_eq!(found, Some(end), "{case:?}");
        assert_eq!(merge(&cluster, HERE, &terms(&cluster), &own).await, Fate::Destroyed, "{case:?}");
    }
}

#[tokio::test]
async fn an_import_that_the_key_set_lacks_is_reported_as_returning() {
    let before = two_regions(0);
    let key_id = before.external_key_set(HERE, KeySpec::SymmetricDefault).await;
    let empty = back_up(&before).await.remove(0);
    before.advance_days(1);
    before.importer(HERE, &key_id).await.import(&[7; 32]).await.unwrap();
    before.settle().await;
    let imported = back_up(&before).await.remove(0);
    let after = two_regions(2);
    merge(&after, HERE, &in_new_cluster(&before), &empty).await;
    let report = restore(&after, &in_new_cluster(&before), &imported).await.unwrap();
    assert_eq!((report.fate, report.imports, report.imports_left_out), (Fate::Completes, 1, 0));
}

#[tokio::test]
async fn a_withdrawn_import_stays_withdrawn_in_a_new_cluster_in_any_order() {
    let before = two_regions(0);
    let key_id = before.external_key_set(HERE, KeySpec::SymmetricDefault).await;
    before.importer(HERE, &key_id).await.import(&[1; 32]).await.unwrap();
    before.replicate(HERE, &key_id, THERE).await.unwrap();
    before.settle().await;
    before.advance_days(1);
    let importer = before.importer(HERE, &key_id).await;
    let pending = importer.import_as(kms_types::ImportType::NewKeyMaterial, &[2; 32]).await.unwrap();
    before.settle().await;
    for material in [[1; 32], [2; 32]] {
        before.importer(THERE, &key_id).await.import(&material).await.unwrap();
    }
    let mut backups = Vec::new();
    for is_withdrawn in [false, true] {
        if is_withdrawn {
            before.delete_import(HERE, &key_id, pending).await.unwrap();
        }
        before.settle().await;
        for at in [HERE, THERE] {
            backups.push((at, back_up_at(&before, at).await.remove(0)));
        }
    }
    for order in [[0, 1, 2, 3], [3, 2, 1, 0], [1, 3, 0, 2], [2, 1, 3, 0], [1, 2, 0, 3], [3, 0, 1, 2]] {
        let after = two_regions(2);
        for (at, key) in order.map(|place| &backups[place]) {
            merge(&after, at, &in_new_cluster(&before), key).await;
        }
        assert_eq!(key_set(&after, &key_id).materials.len(), 1, "{order:?}");
    }
}

/// Returns a new cluster with a rule that allows only `THERE`.
fn only_there() -> Cluster {
    use kms_core::control::{PutResidencyRules, ResidencyRule};
    let (accounts, keys, allow) = (BTreeSet::new(), BTreeSet::new(), [region(THERE)].into());
    let rules = vec![ResidencyRule { name: "there".to_owned(), accounts, tag: None, keys, allow }];
    let (cluster, body) = (two_regions(1), PutResidencyRules { expected_version: 0, rules, accepted: BTreeSet::new() });
    assert!(cluster.propose(HERE, ControlBody::PutResidencyRules(body)));
    cluster
}

#[tokio::test]
async fn no_residency_rule_keeps_out_the_only_copy_of_a_key() {
    let before = two_regions(0);
    let keys = [before.key(HERE).await, before.key_in(&[HERE]).await, before.key_in(&[HERE, THERE]).await];
    let (backup, after) = (back_up(&before).await, only_there());
    for key_id in &keys {
        let (id, mut terms) = (KeyId::parse(key_id).unwrap(), in_new_cluster(&before));
        let key = backup.iter().find(|it| it.key.record.key_id == id).unwrap();
        if *key_id == keys[2] {
            let waiting = restore(&after, &terms, key).await.unwrap();
            assert_eq!(
                waiting.obstacle,
                Some(Obstacle::Forbidden("there".to_owned())),
                "the allowed Region had it too"
            );
            terms.brought_back.insert(id);
        }
        assert_eq!(merge(&after, HERE, &terms, key).await, Fate::Returns);
        after.encrypt(HERE, key_id, "text").await.unwrap();
    }
    let rules = after.at(HERE).published().read(|_, control| control.residency().cloned().unwrap());
    let found = after.at(HERE).residency_violations(&rules, true, None, 10);
    assert_eq!(found.iter().filter(|it| !it.accepted).count(), keys.len());
}

#[tokio::test]
async fn a_restored_key_records_its_lineage_and_its_claim_to_be_primary() {
    let before = two_regions(0);
    let key_id = before.multi_region_key(HERE).await;
    before.settle().await;
    let backup = back_up(&before).await.remove(0);
    let after = cluster();
    after.advance_days(1);
    merge(&after, HERE, &in_new_cluster(&before), &backup).await;
    let set = key_set(&after, &key_id);
    let lineage = after.at(HERE).published().read(|store, _| store.stamps(store.key(&set.key_id).unwrap()).lineage);
    assert!(lineage.is_some() && set.primary_claim.is_some());
}
