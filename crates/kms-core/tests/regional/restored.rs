//! Keys that return from a backup, and the record of destroyed keys.

use super::{Region, account, alias, at, create, create_alias, delete_at, key, material, multi};
use kms_core::backup::KeyBackup;
use kms_core::control::ControlState;
use kms_core::regional::{
    GrantConstraints, GrantPrincipal, GrantRecord, ImportedMaterial, KeyRecord, Lifecycle, LocalMaterial, RegionalBody,
    RegionalRefusal as Refusal, Restoration, RestoreKey,
};
use kms_types::{GrantId, GrantOperation, KeyId, NameEpoch, Origin, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn grant(key_id: KeyId, n: u8) -> Arc<GrantRecord> {
    Arc::new(GrantRecord {
        key_id,
        account: account(),
        grant_id: GrantId::from_bytes([n; 32]),
        name: None,
        created_at: at(1),
        grantee: GrantPrincipal::Arn("arn:aws:iam::111122223333:user/a".to_owned()),
        retiring: None,
        names: NameEpoch::FIRST,
        issuing_account: account(),
        operations: BTreeSet::from([GrantOperation::Encrypt]),
        constraints: GrantConstraints::default(),
    })
}

/// Returns what a backup has of the only key of a Region, and the command that brings it back.
fn restore_of(region: &Region) -> RestoreKey {
    let [key] = KeyBackup::all(&region.state, &ControlState::default()).try_into().unwrap();
    let KeyBackup { record, aliases, last_use, grants, .. } = key;
    let record = record.returning(at(region.now), None);
    let present = record.materials.iter().filter(|version| version.is_present());
    let materials = present.map(|version| material(version.material_id.as_bytes()[0])).collect();
    RestoreKey { record, materials, aliases, grants, last_use, complete: true }
}

fn restore(body: &RestoreKey) -> RegionalBody {
    RegionalBody::RestoreKey(Box::new(body.clone()))
}

#[test]
fn a_lost_key_returns_as_it_was_and_only_once() {
    let mut before = Region::with_keys(1);
    before.does(create_alias(alias("a"), key(1)));
    let backup = RestoreKey { grants: vec![grant(key(1), 1)], ..restore_of(&before) };
    let mut region = Region::with_keys(0);
    region.does(restore(&backup));
    assert_eq!(region.key(1), before.key(1));
    assert_eq!(region.state.aliases_of(&key(1)).collect::<Vec<_>>(), [&alias("a")]);
    assert_eq!(
        (region.state.grant_count_of(&key(1)), region.state.restoration(&key(1))),
        (1, Some(Restoration::Complete))
    );

    region.does(RegionalBody::DeleteAlias(account(), alias("a")));
    region.does(RegionalBody::DisableKey(key(1)));
    region.refuses(restore(&backup), Refusal::KeyExists);
    assert_eq!(region.key(1).lifecycle, Lifecycle::Disabled, "what has changed since stays");
}

#[test]
fn an_existing_key_and_names_in_use_stay() {
    let before = Region::with_keys(1);
    let backup = restore_of(&before);
    let mut region = Region::with_keys(1);
    region.refuses(restore(&backup), Refusal::KeyExists);

    let mut before = before;
    before.does(create_alias(alias("a"), key(1)));
    let backup = restore_of(&before);
    let mut region = Region::with_keys(0);
    region.does(create(2));
    region.does(create_alias(alias("a"), key(2)));
    region.does(restore(&backup));
    assert_eq!(region.state.alias(&account(), &alias("a")).unwrap().target, key(2));
}

#[test]
fn a_key_with_many_grants_returns_in_parts() {
    let backup = RestoreKey { complete: false, ..restore_of(&Region::with_keys(1)) };
    let mut region = Region::with_keys(0);
    for (n, complete) in [(1, false), (1, false), (2, true)] {
        region.does(restore(&RestoreKey { grants: vec![grant(key(1), n)], complete, ..backup.clone() }));
    }
    assert_eq!(region.state.grant_count_of(&key(1)), 2);
    region.refuses(restore(&RestoreKey { grants: vec![grant(key(1), 3)], ..backup }), Refusal::KeyExists);
}

#[test]
fn a_key_returns_only_with_all_of_its_material() {
    let backup = restore_of(&Region::with_keys(1));
    let mut region = Region::with_keys(0);
    region.refuses(restore(&RestoreKey { materials: Vec::new(), ..backup.clone() }), Refusal::WrongKind);
    let deleting = Lifecycle::PendingDeletion { deletion_date: at(9), window_days: 7 };
    let record = KeyRecord { lifecycle: deleting, ..backup.record.clone() };
    region.refuses(restore(&RestoreKey { record, ..backup.clone() }), Refusal::WrongKind);
    let record = KeyRecord { key_id: multi(), ..backup.record.clone() };
    region.refuses(restore(&RestoreKey { record, ..backup }), Refusal::KeyNotFound);
}

#[test]
fn a_key_whose_deletion_was_scheduled_returns_disabled() {
    let mut before = Region::with_keys(1);
    before.does(delete_at(key(1), Some(30)));
    let mut region = Region::with_keys(0);
    region.does(restore(&restore_of(&before)));
    assert_eq!(region.key(1).lifecycle, Lifecycle::Disabled);
}

#[test]
fn expired_imports_do_not_return() {
    let version = |n: u8, expires: u64, pending| LocalMaterial {
        material_id: material(n).material_id,
        created_at: at(1),
        rotation: None,
        import: Some(Box::new(ImportedMaterial {
            present: true,
            expires_at: Some(at(expires)),
            description: String::new(),
            pending,
        })),
    };
    let record = KeyRecord {
        origin: Origin::External,
        lifecycle: Lifecycle::Disabled,
        materials: vec![version(1, 5, false), version(2, 5, true)],
        ..restore_of(&Region::with_keys(1)).record
    };
    let returns = |now: Timestamp| record.returning(now, Some(NameEpoch(3)));
    assert_eq!((returns(at(4)).lifecycle, returns(at(4)).materials.len()), (Lifecycle::Disabled, 2));
    let late = returns(at(5));
    assert_eq!((late.lifecycle, late.materials.len(), late.policy_names), (Lifecycle::Enabled, 1, NameEpoch(3)));
    assert!(late.lacks_import());
    late.check_invariants().unwrap();
}

#[test]
fn destroyed_keys_stay_on_record_until_they_are_reported() {
    let mut region = Region::with_keys(2);
    let backup = restore_of(&Region::with_keys(1));
    for n in [1, 2] {
        region.does(delete_at(key(n), Some(0)));
        region.does(RegionalBody::DestroyKey(key(n)));
    }
    assert_eq!(region.state.unreported().collect::<Vec<_>>(), [&key(1), &key(2)]);
    region.does(RegionalBody::ForgetDestroyed(BTreeSet::from([key(2), key(3)])));
    region.does(restore(&backup));
    assert_eq!(region.state.unreported().len(), 0, "a key that an operator brings back exists again");
    region.does(delete_at(key(1), Some(0)));
    region.does(RegionalBody::DestroyKey(key(1)));
    assert_eq!((region.state.restoration(&key(1)), region.state.unreported().len()), (None, 1));
}
