//! Keys that return from a backup, and the record of destroyed keys.

use super::{Region, account, alias, at, create, create_alias, delete_at, imports, key, material, policy};
use kms_core::control::{ControlChange, ControlState, FormatLevel};
use kms_core::recovery::backup::{BackupOrigin, KeyBackup};
use kms_core::recovery::legacy::StoreHistory;
use kms_core::recovery::merge::Cells;
use kms_core::recovery::restore::{
    Action, Batch, Consent, Fate, KeyReport, Obstacle, Offer, Present, Restorer, Source, Stamping, Terms,
};
use kms_core::regional::{
    GrantConstraints, GrantPrincipal, GrantRecord, Lifecycle, RegionalBody, RegionalChange, RegionalRefusal as Refusal,
    RegionalState, Resolution, RotateMaterial,
};
use kms_types::{
    GrantId, GrantOperation, ImportType, KeyId, KeyMaterialId, KeyState, NameEpoch, RegionName, RotationType,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A level whose files have no stamps, and one whose files have them.
pub(super) const LEVELS: [FormatLevel; 2] = [FormatLevel::COPIES, FormatLevel::STAMPS];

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
#[derive(Clone)]
pub(super) struct Backup {
    pub(super) level: FormatLevel,
    pub(super) terms: Terms,
    pub(super) source: Source,
}

fn control_at(level: FormatLevel) -> ControlState {
    let mut control = ControlState::default();
    control.absorb(&ControlChange::PutFormatLevel(level));
    control
}

/// Makes a backup file now. No key set changes in its restore, because these tests have none.
pub(super) fn back_up(region: &Region, level: FormatLevel) -> Backup {
    let is_stamped = level >= FormatLevel::STAMPS;
    let removals = region.state.removals().filter(|_| is_stamped).map(|(removal, stamp)| (removal.clone(), stamp));
    let keys = KeyBackup::all(&crate::control::a(), &region.state, &ControlState::default());
    let keys = keys.into_iter().map(|key| KeyBackup { stamps: key.stamps.clone().filter(|_| is_stamped), ..key });
    let source = Source { lost_imports: Default::default(), keys: keys.collect(), removals: removals.collect() };
    let origin = BackupOrigin { taken_at: at(region.now), store_since: at(0) };
    let terms = Terms::new(origin, if is_stamped { Stamping::Recorded } else { Stamping::Missed });
    Backup { level, terms: Terms { is_certain: false, ..terms }, source }
}

/// Takes every step as a node does, and calls `written` after each. Returns the first plan of each part of a key.
pub(super) fn restore_with(
    consent: Consent,
    region: &mut Region,
    backup: &Backup,
    mut written: impl FnMut(&Region, &[RegionalChange]),
) -> Vec<KeyReport> {
    let (control, here) = (control_at(backup.level), RegionName::parse("us-east-1").unwrap());
    let (restorer, mut reports) = (Restorer::new(&here, backup.terms.clone(), &control), Vec::new());
    region.now = region.now.max(backup.terms.origin.taken_at.millis());
    let mut submit = |region: &mut Region, body| {
        let (outcome, changes) = region.apply(body);
        assert_eq!(outcome, Ok(()));
        written(region, &changes);
    };
    for batch in backup.source.batches([], false, &backup.terms.brought_back) {
        let parts = match batch {
            Batch::Keys(parts) => parts,
            Batch::Removals(removals) => {
                restorer.plan_removals(&removals, &region.state).1.into_iter().for_each(|body| submit(region, body));
                assert_eq!(restorer.plan_removals(&removals, &region.state).1, None, "the steps do not end");
                continue;
            }
            Batch::Shared(..) | Batch::EndOfShared(_) => unreachable!("no shared state is restored"),
        };
        for (key, grants_after) in &parts {
            for round in 0.. {
                assert!(round < 5, "the steps do not end");
                let (regional, now) = (&region.state, at(region.now));
                let present = Present {
                    is_revoked: &|_| false,
                    regional,
                    control: &control,
                    now,
                    in_principals_file: &|_| false,
                    has_signed: &|_, _| false,
                };
                let plan = restorer.plan(&Offer { key, grants_after: *grants_after, consent }, &present);
                reports.extend((round == 0).then_some(plan.report));
                let Some(step) = plan.step else { break };
                let wrap = |id: &KeyMaterialId| Ok(material(id.as_bytes()[0]));
                let Ok(Action::Submit(body)) = step.action(|_, _| Err(()), wrap) else { unreachable!("only rows") };
                submit(region, body);
            }
        }
    }
    reports
}

pub(super) fn restore_all(consent: Consent, region: &mut Region, backup: &Backup) -> Vec<KeyReport> {
    restore_with(consent, region, backup, |_, _| {})
}

/// Returns the plan of the first key.
pub(super) fn restore(region: &mut Region, backup: &Backup) -> KeyReport {
    restore_all(Consent::Given, region, backup).remove(0)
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
fn two_backups(level: FormatLevel) -> (Backup, Backup, Region) {
    let mut region = Region::with_keys(1);
    region.does(create_alias(alias("old"), key(1)));
    (0..250).for_each(|n| region.state.absorb(&RegionalChange::PutGrant(grant(key(1), n))));
    region.now = 100;
    let older = back_up(&region, level);
    region.does(rotate(2));
    region.does(RegionalBody::DeleteAlias(account(), alias("old")));
    region.does(create_alias(alias("new"), key(1)));
    for n in [0, 120, 249] {
        region.does(RegionalBody::DeleteGrant { key_id: key(1), grant_id: GrantId::from_bytes([n; 32]) });
    }
    region.does(policy(key(1), "strict"));
    region.does(RegionalBody::DisableKey(key(1)));
    region.now = 200;
    (older, back_up(&region, level), region)
}

/// Returns what callers see of a Region.
pub(super) fn rows(region: &Region) -> Vec<KeyBackup> {
    let keys = KeyBackup::all(&crate::control::a(), &region.state, &ControlState::default());
    keys.into_iter().map(|key| KeyBackup { set: None, stamps: None, ..key }).collect()
}

#[test]
fn the_newest_backup_decides_in_any_order() {
    for (older, newer, last) in LEVELS.map(two_backups) {
        for order in [[&older, &newer, &older], [&newer, &older, &newer]] {
            let mut region = Region::with_keys(0);
            for backup in order {
                restore(&mut region, backup);
            }
            assert_eq!(rows(&region), rows(&last));
        }
    }
}

#[test]
fn a_backup_with_stamps_and_an_older_one_without_return_in_any_order() {
    let ((older, ..), (_, newer, last)) = (two_backups(FormatLevel::COPIES), two_backups(FormatLevel::STAMPS));
    for order in [[&older, &newer], [&newer, &older]] {
        let mut region = Region::with_keys(0);
        for backup in order {
            restore(&mut region, backup);
        }
        assert_eq!(rows(&region), rows(&last));
    }
}

#[test]
fn what_exists_is_replaced_only_with_consent() {
    for (older, mut newer, _) in LEVELS.map(two_backups) {
        // Tombstones come in calls of their own.
        newer.source.removals.clear();
        let mut region = Region::with_keys(0);
        restore(&mut region, &older);
        let before = rows(&region);
        let refused = restore_all(Consent::Withheld, &mut region, &newer);
        assert_eq!((refused[0].obstacle.clone(), rows(&region)), (Some(Obstacle::Changed), before));
        restore_all(Consent::NotAsked, &mut region, &newer);
        assert_eq!(
            (&*region.key(1).policy, region.key(1).materials.len(), region.state.grant_count_of(&key(1))),
            ("p", 2, 250)
        );
    }
}

#[test]
fn a_repeated_restore_undoes_nothing() {
    for (backup, ..) in [FormatLevel::MEMBERS, FormatLevel::COPIES, FormatLevel::STAMPS].map(two_backups) {
        let mut region = Region::with_keys(0);
        assert_eq!(restore(&mut region, &backup).fate, Fate::Returns);
        region.does(RegionalBody::DeleteAlias(account(), alias("old")));
        region.does(RegionalBody::DeleteGrant { key_id: key(1), grant_id: GrantId::from_bytes([200; 32]) });
        region.does(RegionalBody::DisableKey(key(1)));
        let before = rows(&region);
        assert_eq!(restore(&mut region, &backup).fate, Fate::Exists);
        assert_eq!((before[0].grants.len(), rows(&region)), (249, before));
    }
}

#[test]
fn a_backup_with_stamps_changes_nothing_in_the_store_that_made_it() {
    let (older, newer, mut region) = two_backups(FormatLevel::STAMPS);
    let before = region.state.clone();
    for backup in [older, newer] {
        assert_eq!((restore(&mut region, &backup).fate, &region.state), (Fate::Exists, &before));
    }
}

#[test]
fn a_backup_without_stamps_changes_nothing_in_the_store_that_made_it() {
    let (mut older, _, mut region) = two_backups(FormatLevel::COPIES);
    older.terms.stamping = Stamping::Own;
    let before = region.state.clone();
    assert_eq!((restore(&mut region, &older).fate, &region.state), (Fate::Exists, &before));
    let mut without = Region::with_keys(0);
    let skipped = restore(&mut without, &older);
    assert_eq!(
        (skipped.obstacle, without.state.key_count()),
        (Some(Obstacle::Unexplained), 0),
        "absence proves nothing"
    );
    older.terms.brought_back.insert(key(1));
    assert_eq!((restore(&mut without, &older).fate, without.state.grant_count_of(&key(1))), (Fate::Returns, 250));
}

#[test]
fn an_older_copy_gets_the_versions_that_it_missed_and_keeps_its_own() {
    for (_, newer, _) in LEVELS.map(two_backups) {
        let mut copy = Region::with_keys(1);
        copy.now = 1_001;
        copy.does(rotate(3));
        assert_eq!(restore(&mut copy, &newer).materials, 1);
        let versions: Vec<_> = copy.key(1).materials.iter().map(|version| version.material_id).collect();
        assert_eq!(versions, [1, 2, 3].map(|n| material(n).material_id));
    }
}

#[test]
fn a_backup_without_any_version_of_a_key_cannot_choose_its_next_material() {
    let (_, mut made_up, _) = two_backups(FormatLevel::LATEST);
    made_up.source.keys.iter_mut().for_each(|key| drop(Arc::make_mut(&mut key.record).materials.remove(0)));
    let mut region = Region::with_keys(1);
    assert_eq!(restore(&mut region, &made_up).obstacle, Some(Obstacle::OtherKey));
    assert_eq!(region.key(1).materials.len(), 1);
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
    for (backup, ..) in LEVELS.map(two_backups) {
        let mut region = Region::with_keys(0);
        region.now = 1_001;
        region.does(create(2));
        region.does(create_alias(alias("old"), key(2)));
        assert_eq!(restore(&mut region, &backup).aliases_left_out, [alias("old")]);
        assert_eq!(region.state.alias(&account(), &alias("old")).unwrap().target, key(2));
    }
}

#[test]
fn a_merge_needs_all_material_and_a_key_of_the_same_kind() {
    let merge = |state: &RegionalState| RegionalBody::from(Cells::of_state(state));
    Region::with_keys(0).refuses(merge(&Region::with_keys(1).state), Refusal::MaterialNotFound);
    Region::with_keys(1).refuses(merge(&imports::symmetric().state), Refusal::WrongKind);
    let mut replica = Region::with_keys(0);
    replica.does(super::create_replica(super::multi()));
    Region::with_keys(0).refuses(merge(&replica.state), Refusal::KeyNotFound);
}

#[test]
fn a_scheduled_deletion_returns_with_its_date_held() {
    for (level, keys) in LEVELS.into_iter().flat_map(|level| [(level, 0), (level, 1)]) {
        let mut before = Region::with_keys(1);
        before.does(delete_at(key(1), Some(30)));
        let mut region = Region::with_keys(keys);
        region.now = 100;
        assert!(restore(&mut region, &back_up(&before, level)).was_pending_deletion);
        assert_eq!(region.key(1).lifecycle, before.key(1).lifecycle);
        region.apply(RegionalBody::DestroyKey(key(1))).0.unwrap_err();

        region.does(RegionalBody::ResolveSuspensions(region.state.dates(), Resolution::Discard));
        restore(&mut region, &back_up(&before, level));
        assert_eq!(region.key(1).lifecycle, Lifecycle::Disabled, "the operator has decided");
    }
}

#[test]
fn expired_imports_return_unusable_with_their_date_held() {
    for level in LEVELS {
        let mut before = imports::symmetric();
        before.does(imports::import_of(key(1), 1, ImportType::NewKeyMaterial, Some(50)));
        let mut region = Region::with_keys(0);
        region.now = 100;
        assert_eq!(restore(&mut region, &back_up(&before, level)).imports, 1);
        assert_eq!([49, 50].map(|now| region.key(1).state_at(at(now))), [KeyState::Enabled, KeyState::PendingImport]);
        let expire = RegionalBody::ExpireMaterial { key_id: key(1), material_id: material(1).material_id };
        region.refuses(expire, Refusal::NotExpired);
    }
}

#[test]
fn destroyed_keys_stay_on_record_until_they_are_reported() {
    for level in LEVELS {
        let mut region = Region::with_keys(2);
        let mut backup = back_up(&Region::with_keys(1), level);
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
        assert_eq!(region.state.unreported().len(), 1);
    }
}
