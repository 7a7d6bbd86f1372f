//! Keys that return from a backup, and the record of destroyed keys.

use super::{Region, account, alias, at, create, create_alias, delete_at, key, material};
use kms_core::backup::{BackupOrigin, KeyBackup, StoreHistory};
use kms_core::control::{ControlChange, ControlState, FormatLevel};
use kms_core::regional::{
    GrantConstraints, GrantPrincipal, GrantRecord, ImportedMaterial, KeyRecord, Lifecycle, LocalMaterial, RegionalBody,
    RegionalChange, RegionalRefusal as Refusal, RestoreKey, RotateMaterial,
};
use kms_core::restore::{Action, Consent, Fate, KeyReport, Obstacle, Offer, Present, Restorer, Terms};
use kms_types::{
    GrantId, GrantOperation, KeyId, KeyMaterialId, NameEpoch, Origin, RegionName, RotationType, Timestamp,
};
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

/// A backup of a store that was lost.
struct Backup {
    terms: Terms,
    parts: Vec<KeyBackup>,
}

fn back_up(region: &Region, taken_at: u64) -> Backup {
    let keys = KeyBackup::all(&region.state, &ControlState::default());
    let origin = BackupOrigin { taken_at: at(taken_at), store_since: at(0) };
    Backup {
        terms: Terms::new(origin, Some(at(1_000))),
        parts: keys.into_iter().flat_map(KeyBackup::into_parts).collect(),
    }
}

/// Takes every step as a node does. Returns the first plan of each part.
fn restore_at(level: FormatLevel, consent: Consent, region: &mut Region, backup: &Backup) -> Vec<KeyReport> {
    let (mut control, here) = (ControlState::default(), RegionName::parse("us-east-1").unwrap());
    control.absorb(&ControlChange::PutFormatLevel(level));
    let restorer = Restorer::new(&here, backup.terms.clone(), &region.state, &control);
    let (mut reports, mut last_grant) = (Vec::new(), None);
    for key in &backup.parts {
        let offer = Offer { key, grants_after: last_grant.filter(|_| key.part > 0), consent };
        last_grant = key.grants.last().map(|grant| grant.grant_id);
        for round in 0.. {
            assert!(round < 5, "the steps do not end");
            let present = Present {
                regional: &region.state,
                control: &control,
                now: at(region.now),
                in_principals_file: &|_| false,
            };
            let plan = restorer.plan(&offer, &present);
            reports.extend((round == 0).then_some(plan.report));
            let Some(step) = plan.step else { break };
            let wrap = |id: &KeyMaterialId| Ok(material(id.as_bytes()[0]));
            let Ok(Action::Submit(body)) = step.action(|_, _| Err(()), wrap) else {
                unreachable!("a single-Region key")
            };
            region.does(body);
        }
    }
    reports
}

fn restore(region: &mut Region, backup: &Backup) -> KeyReport {
    restore_at(FormatLevel::LATEST, Consent::Given, region, backup).remove(0)
}

fn rotate(n: u8) -> RegionalBody {
    let (material, rotation_type) = (material(n), RotationType::OnDemand);
    RegionalBody::RotateMaterial(RotateMaterial {
        key_id: key(1),
        material,
        rotation_type,
        next_rotation_at: None,
        on_demand_limit: 25,
    })
}

/// Returns an older and a newer backup of a key that was rotated and restricted in between, and the Region.
fn two_backups() -> (Backup, Backup, Region) {
    let mut region = Region::with_keys(1);
    region.does(create_alias(alias("old"), key(1)));
    (0..250).for_each(|n| region.state.absorb(&RegionalChange::PutGrant(grant(key(1), n))));
    let older = back_up(&region, 100);
    region.does(rotate(2));
    region.does(RegionalBody::DeleteAlias(account(), alias("old")));
    region.does(create_alias(alias("new"), key(1)));
    for n in [0, 120, 249] {
        region.does(RegionalBody::DeleteGrant { key_id: key(1), grant_id: GrantId::from_bytes([n; 32]) });
    }
    region.does(RegionalBody::PutKeyPolicy(key(1), "strict".to_owned(), NameEpoch::FIRST));
    region.does(RegionalBody::DisableKey(key(1)));
    (older, back_up(&region, 200), region)
}

fn rows(region: &Region) -> Vec<KeyBackup> {
    KeyBackup::all(&region.state, &ControlState::default())
}

#[test]
fn the_newest_backup_decides_in_any_order() {
    let (older, newer, last) = two_backups();
    for order in [[&older, &newer, &older], [&newer, &older, &newer]] {
        let mut region = Region::with_keys(0);
        for backup in order {
            restore(&mut region, backup);
        }
        assert_eq!(rows(&region), rows(&last));
    }
}

#[test]
fn what_exists_is_replaced_only_with_consent() {
    let (older, newer, _) = two_backups();
    let mut region = Region::with_keys(0);
    restore(&mut region, &older);
    let before = rows(&region);
    let refused = restore_at(FormatLevel::LATEST, Consent::Withheld, &mut region, &newer);
    assert_eq!((refused[0].obstacle.clone(), rows(&region)), (Some(Obstacle::Changed), before));
    restore_at(FormatLevel::LATEST, Consent::NotAsked, &mut region, &newer);
    assert_eq!(
        (&*region.key(1).policy, region.key(1).materials.len(), region.state.grant_count_of(&key(1))),
        ("p", 2, 250)
    );
}

#[test]
fn a_repeated_restore_undoes_nothing() {
    for level in [FormatLevel::MEMBERS, FormatLevel::LATEST] {
        let (backup, ..) = two_backups();
        let mut region = Region::with_keys(0);
        assert_eq!(restore_at(level, Consent::Given, &mut region, &backup)[0].fate, Fate::Returns);
        assert_eq!(region.state.restoration(&key(1)).unwrap().backups.is_empty(), level == FormatLevel::MEMBERS);
        region.does(RegionalBody::DeleteAlias(account(), alias("old")));
        region.does(RegionalBody::DeleteGrant { key_id: key(1), grant_id: GrantId::from_bytes([200; 32]) });
        region.does(RegionalBody::DisableKey(key(1)));
        let before = rows(&region);
        assert_eq!(restore_at(level, Consent::Given, &mut region, &backup)[0].fate, Fate::Exists);
        assert_eq!((before[0].grants.len(), rows(&region)), (249, before));
    }
}

#[test]
fn a_backup_changes_nothing_in_the_store_that_made_it() {
    let (mut older, _, mut region) = two_backups();
    older.terms.missed_until = None;
    let before = region.state.clone();
    assert_eq!((restore(&mut region, &older).fate, &region.state), (Fate::Exists, &before));
    let mut without = Region::with_keys(0);
    assert_eq!(restore(&mut without, &older).fate, Fate::Destroyed);
    older.terms.brought_back.insert(key(1));
    assert_eq!((restore(&mut without, &older).fate, without.state.grant_count_of(&key(1))), (Fate::Returns, 250));
}

#[test]
fn an_older_copy_gets_the_versions_that_it_missed_and_keeps_its_own() {
    let (_, newer, _) = two_backups();
    let mut copy = Region::with_keys(1);
    copy.now = 1_001;
    copy.does(rotate(3));
    assert_eq!(restore(&mut copy, &newer).materials, 1);
    let versions: Vec<_> = copy.key(1).materials.iter().map(|version| version.material_id).collect();
    assert_eq!(versions, [1, 2, 3].map(|n| material(n).material_id));
}

#[test]
fn a_store_knows_which_backups_it_has_missed() {
    let missed = |history: &StoreHistory, taken_at, since| {
        history.missed_until(&BackupOrigin { taken_at: at(taken_at), store_since: at(since) })
    };
    let mut store = StoreHistory::new(at(10));
    store.backed_up(at(20));
    let mut copy = store.clone();
    store.started(at(25));
    store.backed_up(at(30));
    store.started(at(40));
    assert_eq!([20, 30].map(|taken_at| missed(&store, taken_at, 10)), [None, None]);
    assert_eq!(missed(&store, 5, 1), Some(at(10)), "the backup of a lost disk");
    // Neither restarts nor later backups hide the gap.
    (50..1_000).for_each(|now| copy.started(at(now)));
    copy.backed_up(at(2_000));
    assert_eq!([20, 30, 2_000].map(|taken_at| missed(&copy, taken_at, 10)), [None, Some(at(50)), None]);
}

#[test]
fn an_alias_whose_name_is_in_use_is_skipped_and_named() {
    let (backup, ..) = two_backups();
    let mut region = Region::with_keys(0);
    region.now = 1_001;
    region.does(create(2));
    region.does(create_alias(alias("old"), key(2)));
    assert_eq!(restore(&mut region, &backup).aliases_left_out, [alias("old")]);
    assert_eq!(region.state.alias(&account(), &alias("old")).unwrap().target, key(2));
}

#[test]
fn the_command_needs_all_material_and_the_state_of_its_plan() {
    let mut region = Region::with_keys(1);
    let body = RestoreKey::unchanged(None, None, region.key(1));
    Region::with_keys(0).refuses(RegionalBody::RestoreKey(Box::new(body.clone())), Refusal::WrongKind);
    let body = RestoreKey { materials: vec![material(1)], ..body };
    region.refuses(RegionalBody::RestoreKey(Box::new(body)), Refusal::KeyExists);
}

#[test]
fn a_key_whose_deletion_was_scheduled_returns_disabled() {
    let mut before = Region::with_keys(1);
    before.does(delete_at(key(1), Some(30)));
    let mut region = Region::with_keys(0);
    assert!(restore(&mut region, &back_up(&before, 100)).was_pending_deletion);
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
        ..Region::with_keys(1).key(1).clone()
    };
    let returns = |now: Timestamp| record.returning(now, NameEpoch(3), FormatLevel::LATEST);
    assert_eq!((returns(at(4)).lifecycle, returns(at(4)).materials.len()), (Lifecycle::Disabled, 2));
    let late = returns(at(5));
    assert_eq!((late.lifecycle, late.materials.len(), late.policy_names), (Lifecycle::Enabled, 1, NameEpoch(3)));
    assert!(late.lacks_import());
    late.check_invariants().unwrap();
}

#[test]
fn destroyed_keys_stay_on_record_until_they_are_reported() {
    let mut region = Region::with_keys(2);
    let mut backup = back_up(&Region::with_keys(1), 100);
    for n in [1, 2] {
        region.does(delete_at(key(n), Some(0)));
        region.does(RegionalBody::DestroyKey(key(n)));
    }
    assert_eq!(region.state.unreported().collect::<Vec<_>>(), [&key(1), &key(2)]);
    region.does(RegionalBody::ForgetDestroyed(BTreeSet::from([key(2), key(3)])));
    assert_eq!(restore(&mut region, &backup).fate, Fate::Destroyed);
    backup.terms.brought_back.insert(key(1));
    restore(&mut region, &backup);
    assert_eq!(region.state.unreported().len(), 0, "a key that an operator brings back exists again");
    region.does(delete_at(key(1), Some(0)));
    region.does(RegionalBody::DestroyKey(key(1)));
    assert_eq!((region.state.restoration(&key(1)), region.state.unreported().len()), (None, 1));
}
