//! Backups, and keys that return from them into a Region with an empty store.

mod handover;
mod key_sets;
mod vouchers;

use super::support::{ACCOUNT, Cluster, admin, region, unprivileged};
use kms_core::control::identity::{IdentityBody, PrincipalChange};
use kms_core::control::{ControlBody, MembershipBody, NewMember, RecoveryBody, ResealMaterial, SealedBox};
use kms_core::recovery::backup::{BackupOrigin, KeyBackup, SharedBackup};
use kms_core::recovery::restore::{Consent, Fate, KeyReport, Obstacle, SharedFate, Stamping, Terms};
use kms_crypto::{KeyMaterial, SealInfo, seal};
use kms_service::operations::create_alias::CreateAliasRequest;
use kms_service::operations::create_grant::CreateGrantRequest;
use kms_service::operations::delete_alias::DeleteAliasRequest;
use kms_service::operations::describe_key::DescribeKeyRequest;
use kms_service::operations::disable_key::DisableKeyRequest;
use kms_service::operations::list_aliases::ListAliasesRequest;
use kms_service::operations::revoke_grant::RevokeGrantRequest;
use kms_service::operations::schedule_key_deletion::ScheduleKeyDeletionRequest;
use kms_service::operations::update_key_description::UpdateKeyDescriptionRequest;
use kms_service::{AuditDetails, KmsError, Materials, NewPrincipal, OfferedKey, Progress, Service};
use kms_types::{
    AccessKeyId, AccountId, ClusterId, GrantOperation, IamName, IamPath, KeyId, KeySpec, KeyState, PrincipalId,
    Timestamp,
};
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A key with its material, as the operator's command sends it.
type SealedKey = OfferedKey<'static>;

const HERE: &str = "us-east-1";
const THERE: &str = "eu-west-1";

/// Returns a cluster of one Region.
fn cluster() -> Cluster {
    Cluster::new(&[HERE])
}

/// Returns a cluster of two Regions whose clock is this many days ahead.
fn two_regions(days: u64) -> Cluster {
    let cluster = Cluster::new(&[HERE, THERE]);
    cluster.advance_days(days);
    cluster
}

/// Returns the terms for a backup that is made now, and whose store is lost afterwards.
fn terms(cluster: &Cluster) -> Terms {
    let origin = BackupOrigin { taken_at: cluster.now(), store_since: Timestamp::from_millis(1) };
    Terms::new(origin, Stamping::Recorded)
}

fn in_new_cluster(cluster: &Cluster) -> Terms {
    Terms { new_cluster: true, ..terms(cluster) }
}

async fn back_up(cluster: &Cluster) -> Vec<SealedKey> {
    back_up_at(cluster, HERE).await
}

/// Makes a backup as a node does, and seals it to the Region as an operator's command does.
async fn back_up_at(cluster: &Cluster, at: &str) -> Vec<SealedKey> {
    let (service, here) = (cluster.at(at), region(at));
    let cluster_id = ClusterId::parse("test-cluster").unwrap();
    let mut sealed = Vec::new();
    for mut key in service.published().read(|regional, control| KeyBackup::all(&here, regional, control)) {
        let materials = service.material_for_backup(&mut key).await.unwrap().unwrap();
        let key_id = key.record.key_id;
        let seal_one = |material: &KeyMaterial| {
            let material_id = material.material_id(&key_id);
            let info = SealInfo {
                cluster_id: &cluster_id,
                key_id: &key_id,
                material_id: &material_id,
                source: &here,
                destination: &here,
            };
            let public = cluster.keyring(at).sealing_public_key();
            (material_id, seal(&public, &info, material, cluster.entropy()).unwrap())
        };
        let materials = Materials::Sealed(materials.iter().map(seal_one).collect());
        let [key] = key.into_parts().try_into().unwrap();
        sealed.push(OfferedKey { key, materials, grants_after: None, consent: Consent::Given });
    }
    sealed
}

async fn restore(cluster: &Cluster, terms: &Terms, key: &SealedKey) -> Result<KeyReport, KmsError> {
    restore_at(cluster, HERE, terms, key).await
}

async fn restore_at(cluster: &Cluster, at: &str, terms: &Terms, key: &SealedKey) -> Result<KeyReport, KmsError> {
    let restore = cluster.at(at).restore_from(terms.clone());
    let plan = restore.plan(key).await;
    let restored = restore.restore(&AuditDetails::default(), key).await?;
    assert_eq!(KeyReport { is_changed: plan.step.is_some(), ..plan.report }, restored, "the plan says what is done");
    Ok(restored)
}

async fn give_alias(cluster: &Cluster, key_id: &str) {
    let request = CreateAliasRequest { alias_name: "alias/a".to_owned(), target_key_id: key_id.to_owned() };
    cluster.at(HERE).create_alias(admin(request)).await.unwrap();
}

async fn give_grant(cluster: &Cluster, key_id: &str, grantee: &str) {
    let request = CreateGrantRequest {
        key_id: key_id.to_owned(),
        grantee_principal: Some(grantee.to_owned()),
        operations: BTreeSet::from([GrantOperation::Encrypt]),
        ..CreateGrantRequest::default()
    };
    cluster.at(HERE).create_grant(admin(request)).await.unwrap();
}

async fn delete(cluster: &Cluster, key_id: &str) {
    let request = ScheduleKeyDeletionRequest { key_id: key_id.to_owned(), pending_window_in_days: Some(7) };
    cluster.at(HERE).schedule_key_deletion(admin(request)).await.unwrap();
    cluster.advance_days(8);
    cluster.settle().await;
    cluster.describe(HERE, key_id).await.unwrap_err();
}

#[tokio::test]
async fn a_key_returns_into_an_empty_store_with_its_history_alias_and_grants() {
    let before = cluster();
    let key_id = before.key(HERE).await;
    let old = before.encrypt(HERE, &key_id, "old").await.unwrap();
    before.rotate(HERE, &key_id).await.unwrap();
    let new = before.encrypt(HERE, &key_id, "new").await.unwrap();
    give_alias(&before, &key_id).await;
    give_grant(&before, &key_id, &format!("arn:aws:iam::{ACCOUNT}:user/alice")).await;
    let backup = back_up(&before).await;

    let after = cluster();
    let restored = restore(&after, &terms(&before), &backup[0]).await.unwrap();
    assert_eq!((restored.fate, restored.aliases.len(), restored.grants.len()), (Fate::Returns, 1, 1));
    for (blob, text) in [(&old, "old"), (&new, "new")] {
        assert_eq!(after.decrypt(HERE, blob).await.unwrap(), text);
    }
    after.encrypt(HERE, "alias/a", "by alias").await.unwrap();
    let again = restore(&after, &terms(&before), &backup[0]).await.unwrap();
    assert_eq!((again.fate, again.aliases.len(), again.grants.len()), (Fate::Exists, 0, 0));
}

#[tokio::test]
async fn a_key_that_was_destroyed_after_the_backup_returns_only_if_an_operator_says_so() {
    let cluster = cluster();
    let key_id = cluster.key(HERE).await;
    let blob = cluster.encrypt(HERE, &key_id, "text").await.unwrap();
    let (backup, mut terms) = (back_up(&cluster).await, Terms { stamping: Stamping::Own, ..terms(&cluster) });
    assert_eq!(restore(&cluster, &terms, &backup[0]).await.unwrap().fate, Fate::Exists);
    delete(&cluster, &key_id).await;
    assert_eq!(restore(&cluster, &terms, &backup[0]).await.unwrap().fate, Fate::Destroyed);
    cluster.decrypt(HERE, &blob).await.unwrap_err();
    terms.brought_back.insert(KeyId::parse(&key_id).unwrap());
    assert_eq!(restore(&cluster, &terms, &backup[0]).await.unwrap().fate, Fate::Returns);
    assert_eq!(cluster.decrypt(HERE, &blob).await.unwrap(), "text");
}

#[tokio::test]
async fn destroyed_keys_are_reported_once_every_region_can_read_the_report() {
    let cluster = cluster();
    let key_id = cluster.key(HERE).await;
    delete(&cluster, &key_id).await;
    let service = cluster.at(HERE);
    let on_record = || {
        service.published().read(|regional, control| {
            (
                regional.unreported().len(),
                control.destroyed_keys().map(|key| key.key_id.to_string()).collect::<Vec<_>>(),
            )
        })
    };
    assert_eq!(on_record(), (1, Vec::new()));
    assert_eq!(service.report_destroyed().await.unwrap(), Progress::Quiet);
    assert_eq!(on_record(), (0, vec![key_id]));
}

#[tokio::test]
async fn a_multi_region_key_returns_to_a_cluster_that_lost_it() {
    let before = cluster();
    let key_id = before.multi_region_key(HERE).await;
    let blob = before.encrypt(HERE, &key_id, "text").await.unwrap();
    give_alias(&before, &key_id).await;
    for grantee in ["user/alice", "root"] {
        give_grant(&before, &key_id, &format!("arn:aws:iam::{ACCOUNT}:{grantee}")).await;
    }
    let disable = DisableKeyRequest { key_id: key_id.clone() };
    before.at(HERE).disable_key(admin(disable)).await.unwrap();
    let backup = back_up(&before).await;

    let after = cluster();
    let terms = in_new_cluster(&before);
    let restored = restore(&after, &terms, &backup[0]).await.unwrap();
    // Another person may have the name alice now.
    assert_eq!((restored.fate, restored.grants.len(), restored.grants_left_out), (Fate::Returns, 1, 1));
    after.settle().await;
    assert_eq!(after.describe(HERE, "alias/a").await.unwrap().key_state, KeyState::Disabled);
    let enable = kms_service::operations::enable_key::EnableKeyRequest { key_id: key_id.clone() };
    after.at(HERE).enable_key(admin(enable)).await.unwrap();
    assert_eq!(after.decrypt(HERE, &blob).await.unwrap(), "text");
    assert_eq!(restore(&after, &terms, &backup[0]).await.unwrap().fate, Fate::Exists);
    delete(&after, &key_id).await;
    assert_eq!(restore(&after, &terms, &backup[0]).await.unwrap().fate, Fate::Destroyed);
}

#[tokio::test]
async fn imported_material_returns_with_its_key() {
    let before = cluster();
    for key_id in [
        before.external_key(HERE, KeySpec::SymmetricDefault).await,
        before.external_key_set(HERE, KeySpec::SymmetricDefault).await,
    ] {
        before.importer(HERE, &key_id).await.import(&[7; 32]).await.unwrap();
        let blob = before.encrypt(HERE, &key_id, "text").await.unwrap();
        before.settle().await;
        let backup = back_up(&before).await;
        let backup = backup.iter().find(|sealed| sealed.key.record.key_id.as_str() == key_id).unwrap();
        let after = cluster();
        let restored = restore(&after, &in_new_cluster(&before), backup).await.unwrap();
        assert_eq!(restored.imports, 1);
        assert_eq!(after.decrypt(HERE, &blob).await.unwrap(), "text");
    }
}

#[tokio::test]
async fn keys_alone_return_without_aliases_and_grants_until_the_rest_is_restored() {
    let before = cluster();
    let key_id = before.key(HERE).await;
    give_alias(&before, &key_id).await;
    let backup = back_up(&before).await;
    let after = cluster();
    let alone = Terms { keys_only: true, ..terms(&before) };
    assert_eq!(restore(&after, &alone, &backup[0]).await.unwrap().aliases, []);
    after.describe(HERE, "alias/a").await.unwrap_err();
    let rest = restore(&after, &terms(&before), &backup[0]).await.unwrap();
    assert_eq!((rest.fate, rest.aliases.len()), (Fate::Completes, 1));
    after.describe(HERE, "alias/a").await.unwrap();
}

async fn describe_as(cluster: &Cluster, at: &str, key_id: &str, description: &str) {
    let request = UpdateKeyDescriptionRequest { key_id: key_id.to_owned(), description: description.to_owned() };
    cluster.at(at).update_key_description(admin(request)).await.unwrap();
}

#[tokio::test]
async fn the_backups_of_a_lost_cluster_return_in_any_order_with_each_regions_properties() {
    let before = two_regions(0);
    let key_id = before.key_in(&[HERE, THERE]).await;
    for at in [HERE, THERE] {
        describe_as(&before, at, &key_id, at).await;
    }
    let old = before.encrypt(HERE, &key_id, "old").await.unwrap();
    let older = (HERE, in_new_cluster(&before), back_up_at(&before, HERE).await);
    before.advance_days(1);
    before.rotate(HERE, &key_id).await.unwrap();
    before.settle().await;
    let new = before.encrypt(HERE, &key_id, "new").await.unwrap();
    let newer = (THERE, in_new_cluster(&before), back_up_at(&before, THERE).await);
    let current = before.describe(HERE, &key_id).await.unwrap().current_key_material_id;

    for (order, replicates) in [([&older, &newer], false), ([&newer, &older], false), ([&older, &newer], true)] {
        let after = two_regions(2);
        for (at, terms, backup) in order {
            if replicates && *at == THERE {
                after.replicate(HERE, &key_id, THERE).await.unwrap();
                after.settle().await;
            }
            assert_eq!(restore_at(&after, at, terms, &backup[0]).await.unwrap().obstacle, None);
            after.settle().await;
        }
        for at in [HERE, THERE] {
            assert_eq!(
                (after.decrypt(at, &old).await.unwrap(), after.decrypt(at, &new).await.unwrap()),
                ("old".into(), "new".into())
            );
            let key = after.describe(at, &key_id).await.unwrap();
            assert_eq!((key.description.as_str(), key.current_key_material_id), (at, current));
            assert_eq!(key.multi_region.unwrap().primary, region(HERE));
        }
    }
}

#[tokio::test]
async fn a_key_that_was_being_created_is_skipped() {
    let before = cluster();
    before.multi_region_key(HERE).await;
    let mut key = back_up(&before).await.remove(0);
    let record = Arc::make_mut(&mut key.key.record);
    (record.lifecycle, record.materials) = (kms_core::regional::Lifecycle::Creating, Vec::new());
    let after = cluster();
    let proposed = after.control_commands().len();
    let restored = restore(&after, &in_new_cluster(&before), &key).await.unwrap();
    assert_eq!((restored.fate, restored.obstacle, after.control_commands().len()), (Fate::NoMaterial, None, proposed));
}

#[tokio::test]
async fn a_replica_that_had_its_material_and_was_still_being_created_returns_disabled() {
    for [before, after] in [[cluster(), cluster()], [two_regions(0), two_regions(1)]] {
        let key_id = before.multi_region_key(HERE).await;
        let mut key = back_up(&before).await.remove(0);
        Arc::make_mut(&mut key.key.record).lifecycle = kms_core::regional::Lifecycle::Creating;
        restore(&after, &in_new_cluster(&before), &key).await.unwrap();
        assert_eq!(after.describe(HERE, &key_id).await.unwrap().key_state, KeyState::Disabled);
    }
}

#[tokio::test]
async fn a_region_that_awaits_changes_from_its_folder_does_not_say_that_anything_is_missing() {
    let (before, after) = (cluster(), cluster());
    let known = before.key(HERE).await;
    restore(&after, &terms(&before), &back_up(&before).await[0]).await.unwrap();
    let old = before.encrypt(HERE, &known, "old").await.unwrap();
    before.rotate(HERE, &known).await.unwrap();
    let new = before.encrypt(HERE, &known, "new").await.unwrap();
    let (lost, lost_set) = (before.key(HERE).await, before.multi_region_key(HERE).await);
    let (service, alias_name) = (after.at(HERE), "alias/a".to_owned());
    let errors = async || {
        let revocation = RevokeGrantRequest { key_id: known.clone(), grant_id: "ab".repeat(32), dry_run: false };
        [
            after.describe(HERE, &lost).await.unwrap_err(),
            after.describe(HERE, &lost_set).await.unwrap_err(),
            after.describe(HERE, &alias_name).await.unwrap_err(),
            after.decrypt(HERE, &new).await.unwrap_err(),
            service.delete_alias(admin(DeleteAliasRequest { alias_name: alias_name.clone() })).await.unwrap_err(),
            service.revoke_grant(admin(revocation)).await.unwrap_err(),
        ]
    };

    service.published().set_folder(true, true);
    let creation = CreateAliasRequest { alias_name: alias_name.clone(), target_key_id: known.clone() };
    let by_alias = DescribeKeyRequest { key_id: alias_name.clone(), grant_tokens: Vec::new() };
    let of_aliases = [
        service.create_alias(admin(creation)).await.unwrap_err(),
        service.list_aliases(admin(ListAliasesRequest::default())).await.unwrap_err(),
        // Its access may come from the lost key's policy or grants.
        service.describe_key(unprivileged(by_alias)).await.unwrap_err(),
    ];
    for error in errors().await.into_iter().chain(of_aliases) {
        assert_matches!(error, KmsError::Restoring);
    }
    assert_eq!(after.decrypt(HERE, &old).await.unwrap(), "old", "it serves what it has");

    service.published().set_folder(true, false);
    for error in errors().await {
        assert!(!matches!(error, KmsError::Restoring), "{error}");
    }
    give_alias(&after, &known).await;
}

#[tokio::test]
async fn a_region_that_waits_for_its_folder_imports_known_material_only() {
    let cluster = cluster();
    let key_id = cluster.external_key(HERE, KeySpec::SymmetricDefault).await;
    let importer = cluster.importer(HERE, &key_id).await;
    cluster.at(HERE).published().set_folder(false, true);
    assert_matches!(importer.import(&[7; 32]).await, Err(KmsError::Restoring));
    for waits in [false, true] {
        cluster.at(HERE).published().set_folder(false, waits);
        importer.import(&[7; 32]).await.unwrap();
    }
}

#[tokio::test]
async fn time_destroys_nothing_while_the_folder_is_unread() {
    let cluster = cluster();
    let key_id = cluster.key(HERE).await;
    let request = ScheduleKeyDeletionRequest { key_id: key_id.clone(), pending_window_in_days: Some(7) };
    cluster.at(HERE).schedule_key_deletion(admin(request)).await.unwrap();
    cluster.advance_days(8);
    for is_unread in [true, false] {
        cluster.at(HERE).published().set_folder(is_unread, false);
        cluster.settle().await;
        assert_eq!(cluster.describe(HERE, &key_id).await.is_ok(), is_unread);
    }
}

#[tokio::test]
async fn a_tombstone_is_dropped_after_400_days() {
    let cluster = cluster();
    let service = cluster.at(HERE);
    give_alias(&cluster, &cluster.key(HERE).await).await;
    service.delete_alias(admin(DeleteAliasRequest { alias_name: "alias/a".to_owned() })).await.unwrap();
    for (days, progress) in [(399, Progress::Quiet), (2, Progress::Waiting), (0, Progress::Quiet)] {
        cluster.advance_days(days);
        assert_eq!(service.drop_old_tombstones(&mut None).await.unwrap(), progress);
    }
    let left: Vec<_> = service.published().read(|regional, _| regional.removals().map(|(it, _)| it.clone()).collect());
    assert_eq!(left, [kms_core::regional::Removal::Tombstones]);
}

#[tokio::test]
async fn the_tombstone_of_a_grant_is_only_in_the_store_and_is_dropped_too() {
    let cluster = cluster();
    let (service, key_id) = (cluster.at(HERE), cluster.key(HERE).await);
    give_grant(&cluster, &key_id, &format!("arn:aws:iam::{ACCOUNT}:root")).await;
    let grant_id = service.published().read(|regional, _| regional.grants().next().unwrap().grant_id.to_string());
    service.revoke_grant(admin(RevokeGrantRequest { key_id, grant_id, dry_run: false })).await.unwrap();
    assert_eq!(service.published().read(|regional, _| regional.removals().count()), 0);
    let mut read = None;
    for (days, left) in [(399, 1), (2, 0)] {
        cluster.advance_days(days);
        for progress in [Progress::Waiting, Progress::Quiet] {
            assert_eq!(service.drop_old_tombstones(&mut read).await.unwrap(), progress);
        }
        assert_eq!(service.revoked_grants(None).unwrap().len(), left);
    }
}

#[tokio::test]
async fn a_backup_without_material_of_a_key_cannot_obtain_it() {
    let before = two_regions(0);
    let key_id = before.key_in(&[HERE, THERE]).await;
    let first = back_up_at(&before, HERE).await;
    before.rotate(HERE, &key_id).await.unwrap();
    before.settle().await;
    let mut other = back_up_at(&before, THERE).await.remove(0);
    let after = two_regions(1);
    restore(&after, &in_new_cluster(&before), &first[0]).await.unwrap();
    let known = other.key.record.materials[0].material_id;
    let Materials::Sealed(boxes) = &mut other.materials else { unreachable!() };
    boxes.remove(&known);
    restore_at(&after, THERE, &in_new_cluster(&before), &other).await.unwrap_err();
    Arc::make_mut(&mut other.key.record).materials.remove(0);
    let refused = restore_at(&after, THERE, &in_new_cluster(&before), &other).await.unwrap();
    assert_eq!(refused.obstacle, Some(Obstacle::OtherKey));
    after.settle().await;
    after.describe(THERE, &key_id).await.unwrap_err();
}

#[tokio::test]
async fn backups_without_a_common_version_both_return_to_a_key_that_was_given_up() {
    let cluster = two_regions(0);
    let key_id = cluster.multi_region_key(HERE).await;
    let old = cluster.encrypt(HERE, &key_id, "old").await.unwrap();
    let older = back_up(&cluster).await.remove(0);
    cluster.advance_days(1);
    cluster.rotate(HERE, &key_id).await.unwrap();
    cluster.settle().await;
    let new = cluster.encrypt(HERE, &key_id, "new").await.unwrap();
    // As after the loss of a root key, the Region has only the later version.
    let mut newer = back_up(&cluster).await.remove(0);
    Arc::make_mut(&mut newer.key.record).materials.remove(0);

    let member = NewMember { node_id: 1, region: region(HERE), address: "host:1".to_owned(), witness: false };
    let give_up = MembershipBody::GiveUpKeys { node_id: 1, keys: [KeyId::parse(&key_id).unwrap()].into() };
    for change in [MembershipBody::Record(vec![member]), give_up] {
        assert!(cluster.propose(HERE, ControlBody::Membership(change)));
    }
    cluster.settle().await;
    cluster.advance_days(1);
    for backup in [&newer, &older] {
        let restore = cluster.at(HERE).restore_from(terms(&cluster));
        assert_eq!(restore.restore(&AuditDetails::default(), backup).await.unwrap().obstacle, None);
    }
    assert_eq!(cluster.decrypt(HERE, &old).await.unwrap(), "old");
    assert_eq!(cluster.decrypt(HERE, &new).await.unwrap(), "new");
}

#[tokio::test]
async fn a_key_does_not_count_as_restored_if_its_store_is_closed_before_or_after_a_step() {
    let before = two_regions(0);
    let key_id = KeyId::parse(&before.multi_region_key(HERE).await).unwrap();
    let backup = back_up(&before).await.remove(0);
    for steps in [0, 1] {
        let after = two_regions(1);
        after.regional(HERE).close_after(steps);
        let restore = after.at(HERE).restore_from(in_new_cluster(&before));
        let obstacle = restore.restore(&AuditDetails::default(), &backup).await.unwrap().obstacle.unwrap();
        assert!(obstacle.to_string().contains("removed or replaced"), "{obstacle}");
        assert_eq!(after.at(HERE).published().read(|_, control| control.key_set(&key_id).is_some()), steps == 1);
    }
}

#[tokio::test]
async fn a_key_whose_current_material_is_lost_decrypts_with_the_versions_of_the_backup() {
    let before = two_regions(0);
    let key_id = before.multi_region_key(HERE).await;
    let old = before.encrypt(HERE, &key_id, "old").await.unwrap();
    let (terms, backup) = (terms(&before), back_up(&before).await);
    before.rotate(HERE, &key_id).await.unwrap();
    before.settle().await;

    // The same control log, and a Region that has lost its disk and can open no box.
    let after = two_regions(0);
    let proposed = before.control_commands().into_iter().skip(after.control_commands().len());
    proposed.for_each(|command| assert!(after.propose(HERE, command.body)));
    let id = KeyId::parse(&key_id).unwrap();
    let set = after.at(HERE).published().read(|_, control| control.key_set(&id).cloned()).unwrap();
    let materials = set.materials.iter().map(|version| version.material_id).collect();
    let report = RecoveryBody::ReportUnopened {
        key_id: id,
        added_at: set.holders[&region(HERE)].added_at,
        materials,
        checksum: None,
    };
    assert!(after.propose(HERE, ControlBody::Recovery(report)));
    let damaged = SealedBox { source: region(HERE), bytes: vec![0; 8] };
    let boxes = set.materials.iter().map(|version| (version.material_id, damaged.clone())).collect();
    let registered_at =
        after.at(HERE).published().read(|_, control| control.region(&region(HERE)).unwrap().registered_at);
    let reseal = ResealMaterial { key_id: id, region: region(HERE), registered_at, boxes };
    assert!(after.propose(HERE, ControlBody::Recovery(RecoveryBody::ResealMaterial(reseal))));
    after.settle().await;
    after.decrypt(HERE, &old).await.unwrap_err();

    let restored = restore(&after, &terms, &backup[0]).await.unwrap();
    assert_eq!((restored.fate, restored.materials, restored.lacks_material), (Fate::Completes, 1, true));
    assert_eq!(after.decrypt(HERE, &old).await.unwrap(), "old");
}

#[tokio::test]
async fn imported_versions_of_another_regions_backup_are_added_to_the_key_set() {
    let before = two_regions(0);
    let key_id = before.external_key_set(HERE, KeySpec::SymmetricDefault).await;
    let import = async |at, material: &[u8]| {
        before.importer(at, &key_id).await.import(material).await.unwrap();
        before.settle().await;
    };
    import(HERE, &[1; 32]).await;
    before.replicate(HERE, &key_id, THERE).await.unwrap();
    before.settle().await;
    import(THERE, &[1; 32]).await;
    let older = (in_new_cluster(&before), back_up_at(&before, HERE).await);
    before.advance_days(1);
    before.importer(HERE, &key_id).await.import_as(kms_types::ImportType::NewKeyMaterial, &[2; 32]).await.unwrap();
    before.settle().await;
    import(THERE, &[2; 32]).await;
    before.rotate(HERE, &key_id).await.unwrap();
    before.settle().await;
    let new = before.encrypt(THERE, &key_id, "new").await.unwrap();
    let newer = (in_new_cluster(&before), back_up_at(&before, THERE).await);

    let after = two_regions(2);
    restore_at(&after, HERE, &older.0, &older.1[0]).await.unwrap();
    let restored = restore_at(&after, THERE, &newer.0, &newer.1[0]).await.unwrap();
    assert_eq!((restored.imports, restored.others_must_import, restored.obstacle), (2, true, None));
    assert_eq!(after.decrypt(THERE, &new).await.unwrap(), "new");
}

fn shared(service: &Service) -> SharedBackup {
    service.published().read(|_, control| SharedBackup::of(control))
}

#[tokio::test]
async fn a_replica_that_the_control_log_has_lost_gets_its_import_back_once_it_is_replicated_again() {
    let before = two_regions(0);
    let key_id = before.external_key_set(HERE, KeySpec::SymmetricDefault).await;
    let import = async |at| {
        before.importer(at, &key_id).await.import(&[1; 32]).await.unwrap();
        before.settle().await;
    };
    import(HERE).await;
    let without_replica = (in_new_cluster(&before), back_up_at(&before, HERE).await);
    before.replicate(HERE, &key_id, THERE).await.unwrap();
    before.settle().await;
    import(THERE).await;
    let blob = before.encrypt(THERE, &key_id, "there").await.unwrap();
    let of_replica = (terms(&before), back_up_at(&before, THERE).await);

    let after = two_regions(1);
    restore_at(&after, HERE, &without_replica.0, &without_replica.1[0]).await.unwrap();
    after.settle().await;
    after.replicate(HERE, &key_id, THERE).await.unwrap();
    after.settle().await;
    // A folder has both replicas.
    let (mut folder, mut offered) = (kms_core::recovery::restore::FolderMerge::default(), of_replica.1[0].clone());
    for OfferedKey { key, .. } in [&offered, &back_up_at(&after, THERE).await[0]] {
        folder.add(kms_core::recovery::merge::Cells::of_key(key, key.stamps.as_ref().unwrap()));
        folder.add_key_set(key.set.clone().unwrap());
    }
    offered.key = folder.finish().keys.remove(0);
    assert_eq!(restore_at(&after, THERE, &of_replica.0, &offered).await.unwrap().imports, 1);
    assert_eq!(after.decrypt(THERE, &blob).await.unwrap(), "there");
}

#[tokio::test]
async fn a_source_is_not_merged_while_its_import_waits_for_a_replica() {
    let before = two_regions(0);
    let key_id = before.external_key_set(HERE, KeySpec::SymmetricDefault).await;
    let import = async |cluster: &Cluster, at| {
        cluster.importer(at, &key_id).await.import(&[1; 32]).await.unwrap();
        cluster.settle().await;
    };
    import(&before, HERE).await;
    before.replicate(HERE, &key_id, THERE).await.unwrap();
    before.settle().await;
    import(&before, THERE).await;
    let (terms, backup) = (terms(&before), back_up_at(&before, THERE).await);

    // The control log has lost the replica.
    let after = two_regions(1);
    let created = before.control_commands().into_iter().find(|it| matches!(it.body, ControlBody::CreateKeySet(_)));
    assert!(after.propose(HERE, created.unwrap().body));
    after.settle().await;
    import(&after, HERE).await;
    let skipped = restore_at(&after, THERE, &terms, &backup[0]).await.unwrap();
    assert_eq!((skipped.fate, skipped.obstacle), (Fate::Left, Some(Obstacle::NotHeld)));
    after.replicate(HERE, &key_id, THERE).await.unwrap();
    after.settle().await;
    let restored = restore_at(&after, THERE, &terms, &backup[0]).await.unwrap();
    assert_eq!((restored.imports, restored.obstacle), (1, None));
}

#[tokio::test]
async fn a_deletion_in_a_store_that_knows_no_version_keeps_an_earlier_import_away() {
    let before = two_regions(0);
    let key_id = before.external_key(HERE, KeySpec::SymmetricDefault).await;
    let without_import = (terms(&before), back_up(&before).await);
    before.importer(HERE, &key_id).await.import(&[1; 32]).await.unwrap();
    let blob = before.encrypt(HERE, &key_id, "text").await.unwrap();
    let (mut terms, backup) = (terms(&before), back_up(&before).await);

    let after = two_regions(1);
    restore(&after, &without_import.0, &without_import.1[0]).await.unwrap();
    after.delete_import(HERE, &key_id, None).await.unwrap();
    let report = restore(&after, &terms, &backup[0]).await.unwrap();
    assert_eq!((report.imports, report.imports_left_out), (0, 1));
    after.decrypt(HERE, &blob).await.unwrap_err();
    terms.brought_back.insert(KeyId::parse(&key_id).unwrap());
    assert_eq!(restore(&after, &terms, &backup[0]).await.unwrap().imports, 1);
    assert_eq!(after.decrypt(HERE, &blob).await.unwrap(), "text");
}

fn user(name: &str) -> PrincipalId {
    PrincipalId { account: AccountId::parse(ACCOUNT).unwrap(), name: IamName::parse_principal(name).unwrap() }
}

async fn create_user(cluster: &Cluster, name: &str) {
    let new = NewPrincipal { id: user(name), path: IamPath::default(), certificate: None, tags: BTreeMap::new() };
    cluster.at(HERE).create_principal(new).await.unwrap();
}

/// Plans and restores users as the operator's command does. Returns their fates.
async fn restore_shared(cluster: &Cluster, (terms, shared): &(Terms, SharedBackup)) -> Vec<SharedFate> {
    let mut fates = Vec::new();
    for part in shared.stages().into_iter().flatten() {
        let restore = cluster.at(HERE).restore_from(terms.clone());
        let agreed = restore.plan_shared(&part).iter().map(|planned| planned.item.to_string()).collect();
        for restored in restore.restore_shared(&part, &agreed).await.unwrap() {
            assert_eq!(restored.obstacle, None, "{}", restored.item);
            fates.push(restored.fate);
        }
    }
    cluster.at(HERE).restore_from(terms.clone()).finish_shared().await.unwrap();
    fates
}

#[tokio::test]
async fn the_newest_backup_decides_about_users_and_names_keep_their_meaning() {
    let before = two_regions(0);
    let service = before.at(HERE);
    create_user(&before, "alice").await;
    create_user(&before, "bob").await;
    let (revoked, _) = service.create_access_key(user("bob"), kms_service::AccessKeyKind::Api).await.unwrap();
    before.advance_days(1);
    let older = (in_new_cluster(&before), shared(service));
    let key_id = before.key(HERE).await;
    let alice = format!("arn:aws:iam::{ACCOUNT}:user/alice");
    give_grant(&before, &key_id, &alice).await;
    service.delete_principal(user("alice")).await.unwrap();
    create_user(&before, "alice").await;
    give_grant(&before, &key_id, &alice).await;
    service.delete_access_key(revoked.id.clone()).await.unwrap();
    let (kept, _) = service.create_access_key(user("bob"), kms_service::AccessKeyKind::Api).await.unwrap();
    service.change_principal(user("bob"), PrincipalChange::Enabled(false)).await.unwrap();
    before.advance_days(1);
    let newer = (in_new_cluster(&before), shared(service));
    let backup = back_up(&before).await;

    for order in [[&older, &newer], [&newer, &older]] {
        let after = two_regions(3);
        for backup in order {
            restore_shared(&after, backup).await;
        }
        let directory = shared(after.at(HERE)).directory;
        assert!(directory.principals().eq(newer.1.directory.principals()));
        assert_eq!(directory.access_keys().map(|key| &key.id).collect::<Vec<_>>(), [&kept.id]);
        let key = directory.access_key(&kept.id).unwrap();
        after.keyring(THERE).open_secret_access_key(&key.id, &key.boxes).unwrap();

        let landmarks = Some(newer.1.landmarks(backup[0].key.grants.iter().map(|grant| grant.names)));
        let restored = restore(&after, &Terms { landmarks, ..newer.0.clone() }, &backup[0]).await.unwrap();
        assert_eq!((restored.grants.len(), restored.grants_left_out), (1, 1), "only the second alice's grant");

        after.at(HERE).delete_principal(user("bob")).await.unwrap();
        assert!(!restore_shared(&after, &newer).await.contains(&SharedFate::Returns));
    }
}

/// Returns whether an access key and its user are enabled; `None` if the access key does not exist.
fn standing(cluster: &Cluster, id: &AccessKeyId) -> Option<(bool, bool)> {
    let directory = shared(cluster.at(HERE)).directory;
    let key = directory.access_key(id)?;
    Some((key.enabled, directory.principal(&key.user).unwrap().enabled))
}

async fn user_with_key(cluster: &Cluster, name: &str) -> AccessKeyId {
    create_user(cluster, name).await;
    cluster.at(HERE).create_access_key(user(name), kms_service::AccessKeyKind::Api).await.unwrap().0.id.clone()
}

fn enable_key(cluster: &Cluster, id: &AccessKeyId, enabled: bool) {
    assert!(cluster.propose(HERE, ControlBody::Identity(IdentityBody::EnableAccessKey { id: id.clone(), enabled })));
}

#[tokio::test]
async fn a_later_backup_undoes_no_revocation_of_the_new_cluster() {
    let before = two_regions(0);
    let mut keys = Vec::new();
    for name in ["deleted", "disabled", "locked", "paused"] {
        keys.push(user_with_key(&before, name).await);
    }
    enable_key(&before, &keys[3], false);
    before.advance_days(1);
    let older = (in_new_cluster(&before), shared(before.at(HERE)));
    enable_key(&before, &keys[3], true);
    before.advance_days(1);
    let newer = (in_new_cluster(&before), shared(before.at(HERE)));

    let after = two_regions(3);
    restore_shared(&after, &older).await;
    after.at(HERE).delete_access_key(keys[0].clone()).await.unwrap();
    enable_key(&after, &keys[1], false);
    after.at(HERE).change_principal(user("locked"), PrincipalChange::Enabled(false)).await.unwrap();
    for backup in [&newer, &older] {
        restore_shared(&after, backup).await;
        let found: Vec<_> = keys.iter().map(|id| standing(&after, id)).collect();
        assert_eq!(found, [None, Some((false, true)), Some((true, false)), Some((true, true))]);
    }
}

#[tokio::test]
async fn withdrawals_return_from_a_source_that_is_older_than_the_directory() {
    let lost = two_regions(0);
    let keys = [user_with_key(&lost, "deleted").await, user_with_key(&lost, "locked").await];
    let survivor = two_regions(0);
    restore_shared(&survivor, &(in_new_cluster(&lost), shared(lost.at(HERE)))).await;
    lost.advance_days(1);
    lost.at(HERE).delete_access_key(keys[0].clone()).await.unwrap();
    lost.at(HERE).change_principal(user("locked"), PrincipalChange::Enabled(false)).await.unwrap();
    // A burst of changes leaves no pause, which would show the loss.
    survivor.advance_days(1);
    for name in ["first", "second", "later"] {
        create_user(&survivor, name).await;
    }

    let source = shared(lost.at(HERE));
    let restore = survivor.at(HERE).restore_from(Terms { landmarks: Some(source.landmarks([])), ..terms(&lost) });
    assert!(!restore.needs_shared(), "the revision shows nothing that the cluster lacks");
    let merge = async || {
        for part in source.withdrawals() {
            let agreed = restore.plan_shared(&part).iter().map(|planned| planned.item.to_string()).collect();
            restore.restore_shared(&part, &agreed).await.unwrap();
        }
        keys.each_ref().map(|id| standing(&survivor, id))
    };
    assert_eq!(merge().await, [None, Some((true, false))]);
    survivor.at(HERE).change_principal(user("locked"), PrincipalChange::Enabled(true)).await.unwrap();
    assert_eq!(merge().await, [None, Some((true, true))], "a later request stays");
}
