//! Usable copies, the plans that count them, and the commands of a removal.

use super::{Log, a, activate, b, create, key, material};
use kms_core::control::{
    ControlBody, ControlChange, FormatLevel, KeyEnd, KeySet, MembershipBody, NewMember, RecoveryBody, Refusal,
    RegionRole, RegisterRegion,
};
use kms_core::recovery::copies::{Absence, Availability, Copies, Departure, Inventories, Loss, LossPlan, StoredKey};
use kms_types::{KeyId, KeySpec, Origin, RegionName, RotationType};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn c() -> RegionName {
    RegionName::parse("ap-southeast-1").unwrap()
}

/// Returns the members 1 in `a()`, 2 in `b()` and 3 in `c()`. The first two hold a key with the versions 1 and 2.
fn log() -> Log {
    let mut log = Log::with_key(true);
    let node = |(region, node_id)| NewMember { node_id, region, address: "host:1".to_owned(), witness: false };
    let founders = [a(), b(), c()].into_iter().zip(1..).map(node).collect();
    log.does(&a(), ControlBody::Membership(MembershipBody::Record(founders)));
    log.does(&a(), log.stage(2, RotationType::OnDemand));
    log.does(&a(), activate(2, 1));
    log
}

fn give_up(log: &mut Log, nodes: &[u64]) {
    let nodes = nodes.iter().copied().collect();
    log.does(&c(), ControlBody::Membership(MembershipBody::DeclareLost { nodes, expected_epoch: 0 }));
}

/// Returns the answers of Regions that have these versions of the key. `c()` answers without keys.
fn answers(log: &Log, versions: &[(RegionName, &[u8])]) -> Inventories {
    let answer = |(region, versions): &(RegionName, &[u8])| {
        let materials = versions.iter().copied().map(material).collect();
        let stored =
            StoredKey { created_at: log.added_at(region), materials, awaits_deletion: false, is_disabled: false };
        (region.clone(), BTreeMap::from([(key(), stored)]))
    };
    versions.iter().map(answer).chain([(c(), BTreeMap::new())]).collect()
}

fn stored<'a>(inventories: &'a mut Inventories, region: &RegionName) -> &'a mut StoredKey {
    inventories.get_mut(region).unwrap().get_mut(&key()).unwrap()
}

fn plan(log: &Log, inventories: &Inventories, region: RegionName, departure: Departure) -> LossPlan {
    Copies { control: &log.state, inventories }.plan(&BTreeSet::from([region]), departure)
}

fn lost(plan: &LossPlan) -> Option<Vec<u8>> {
    plan.loss.multi_region.get(&key()).map(|versions| versions.iter().map(|id| id.as_bytes()[0]).collect())
}

fn remove(log: &mut Log, inventories: &Inventories, node_id: u64, region: RegionName) {
    let plan = plan(log, inventories, region, Departure::Region);
    for command in (Copies { control: &log.state, inventories }).removal(&plan, node_id).unwrap() {
        log.does(&c(), ControlBody::Membership(command));
    }
}

#[test]
fn only_a_present_holder_that_has_the_material_and_keeps_it_has_a_usable_copy() {
    let mut log = log();
    let of = |log: &Log, inventories: &Inventories, version, region| {
        let set = log.state.key_set(&key()).unwrap();
        Copies { control: &log.state, inventories }.of(set, &material(version), &region)
    };
    let mut inventories = answers(&log, &[(b(), &[1])]);
    assert_eq!(of(&log, &inventories, 1, a()), Availability::Unknown);
    assert_eq!(of(&log, &inventories, 1, b()), Availability::Usable);
    assert_eq!(of(&log, &inventories, 2, b()), Availability::Absent(Absence::NoMaterial));
    assert_eq!(of(&log, &inventories, 1, c()), Availability::Absent(Absence::NotHeld));
    stored(&mut inventories, &b()).awaits_deletion = true;
    assert_eq!(of(&log, &inventories, 1, b()), Availability::Absent(Absence::AwaitsDeletion));
    stored(&mut inventories, &b()).created_at = super::at(0);
    assert_eq!(of(&log, &inventories, 1, b()), Availability::Absent(Absence::NoMaterial), "an earlier replica");
    give_up(&mut log, &[1]);
    assert_eq!(of(&log, &answers(&log, &[(a(), &[1])]), 1, a()), Availability::Absent(Absence::GivenUp));
}

#[test]
fn a_removal_loses_each_version_without_a_usable_copy_elsewhere() {
    let mut log = log();
    let removal = |log: &Log, inventories: &Inventories| plan(log, inventories, a(), Departure::Region);
    let mut whole = answers(&log, &[(a(), &[1, 2]), (b(), &[1, 2])]);
    assert!(removal(&log, &whole).loss.is_empty());
    assert_eq!(removal(&log, &whole).keys[0].successors, [b()]);
    assert_eq!(lost(&removal(&log, &answers(&log, &[(a(), &[1, 2]), (b(), &[2])]))), Some(vec![1]));
    let silent = removal(&log, &answers(&log, &[(a(), &[1, 2])]));
    assert_eq!((lost(&silent), &silent.keys[0].unknown_in), (Some(vec![1, 2]), &vec![b()]));
    stored(&mut whole, &b()).awaits_deletion = true;
    assert_eq!(lost(&removal(&log, &whole)), Some(vec![1, 2]));
    stored(&mut whole, &b()).awaits_deletion = false;
    give_up(&mut log, &[2]);
    assert_eq!(lost(&removal(&log, &whole)), Some(vec![1, 2]));
}

#[test]
fn a_plan_that_loses_a_key_names_its_staged_version_too() {
    let mut log = log();
    log.does(&a(), log.stage(3, RotationType::OnDemand));
    let only_in_a = answers(&log, &[(a(), &[1, 2, 3])]);
    assert_eq!(lost(&plan(&log, &only_in_a, a(), Departure::Region)), Some(vec![1, 2, 3]));
    let not_yet_in_b = answers(&log, &[(a(), &[1, 2, 3]), (b(), &[1, 2])]);
    assert_eq!(lost(&plan(&log, &not_yet_in_b, a(), Departure::Region)), None);
}

#[test]
fn a_new_disk_loses_what_no_box_returns() {
    let mut log = log();
    let alone = answers(&log, &[(a(), &[1, 2])]);
    assert_eq!(lost(&plan(&log, &alone, a(), Departure::Disk)), Some(vec![1, 2]), "its own keys are not kept yet");
    let keep = RecoveryBody::KeepKeys { sealing_public_key: vec![1], wrapped: vec![1], store_lost: false };
    log.does(&a(), ControlBody::Recovery(keep));
    assert_eq!(lost(&plan(&log, &alone, a(), Departure::Disk)), None);
    assert_eq!(lost(&plan(&log, &alone, a(), Departure::DiskAndRootKey)), Some(vec![1, 2]));

    let imported = KeySet { origin: Origin::External, ..KeySet::clone(log.state.key_set(&key()).unwrap()) };
    log.state.absorb(&ControlChange::PutKeySet(Arc::new(imported)));
    let one_import = answers(&log, &[(a(), &[2]), (b(), &[])]);
    assert_eq!(lost(&plan(&log, &one_import, a(), Departure::Disk)), Some(vec![2]), "version 1 is in no Region");
}

#[test]
fn the_single_region_keys_of_a_silent_region_are_unknown() {
    let (log, single) = (log(), KeyId::single_region([1; 16]));
    let mut inventories = answers(&log, &[(a(), &[1, 2])]);
    let unlisted = plan(&log, &inventories, b(), Departure::Region).loss;
    assert_eq!(unlisted, Loss { has_unlisted: true, ..Loss::default() });
    let one = stored(&mut inventories, &a()).clone();
    inventories.insert(b(), BTreeMap::from([(single, one)]));
    let listed = plan(&log, &inventories, b(), Departure::Region).loss;
    assert_eq!(listed.single_region, BTreeSet::from([single]));
    assert!(listed.beyond(&unlisted).is_empty() && listed.beyond(&listed).is_empty());
    assert_eq!((unlisted.beyond(&listed), listed.beyond(&Loss::default())), (unlisted, listed));
}

#[test]
fn lost_regions_that_share_a_key_are_removed_one_after_the_other() {
    let mut log = log();
    give_up(&mut log, &[1, 2]);
    let inventories = answers(&log, &[]);
    remove(&mut log, &inventories, 1, a());
    let set = log.state.key_set(&key()).unwrap();
    assert_eq!((&set.primary, set.epoch), (&b(), 2), "with its root key, the other Region can still return");
    let release = MembershipBody::ReleaseReplicas { node_id: 1, keys: BTreeSet::from([key()]) };
    log.does(&c(), ControlBody::Membership(release));
    remove(&mut log, &inventories, 2, b());
    assert!(log.state.key_set(&key()).is_none());
}

#[test]
fn no_key_is_given_up_while_the_region_cannot_leave() {
    let mut log = log();
    let inventories = answers(&log, &[(a(), &[1, 2]), (b(), &[1, 2])]);
    let removal = |log: &Log, node_id| {
        let plan = plan(log, &inventories, a(), Departure::Region);
        Copies { control: &log.state, inventories: &inventories }.removal(&plan, node_id)
    };
    assert_eq!(removal(&log, 1), Err(Refusal::KeysRemain), "the primary can move");
    assert_eq!(removal(&log, 9), Err(Refusal::MemberNotFound));
    give_up(&mut log, &[2, 3]);
    assert_eq!(removal(&log, 1), Err(Refusal::LastMember));
}

#[test]
fn a_change_is_refused_if_a_region_that_its_plan_counts_on_has_left() {
    let mut log = log();
    let inventories = answers(&log, &[(a(), &[1, 2]), (b(), &[1, 2])]);
    let relies_on = Copies { control: &log.state, inventories: &inventories }.relied_on(&a());
    let by = NewMember { node_id: 4, region: a(), address: "host:1".to_owned(), witness: false };
    let replace = ControlBody::Membership(MembershipBody::Replace { node_id: 1, by, relies_on });
    remove(&mut log, &inventories, 2, b());
    log.refuses(&c(), replace, Refusal::MembersChanged);
}

#[test]
fn a_plan_counts_on_a_silent_region_too() {
    let log = log();
    let inventories = answers(&log, &[(a(), &[1, 2]), (b(), &[1, 2])]);
    assert_eq!(Copies { control: &log.state, inventories: &inventories }.relied_on(&a()), [2, 3].into());
}

#[test]
fn a_recovery_names_the_keys_that_no_survivor_has_whole() {
    let log = log();
    let living = |inventories: &Inventories, lost: &[RegionName]| {
        let keys = Copies { control: &log.state, inventories }.after_loss_of(&lost.iter().cloned().collect());
        keys.into_iter().map(|(_, usable_in)| usable_in).next()
    };
    assert_eq!(living(&answers(&log, &[(b(), &[1, 2])]), &[a()]), Some(vec![b()]));
    assert_eq!(living(&answers(&log, &[(a(), &[1, 2])]), &[b()]), None);
    assert_eq!(living(&answers(&log, &[(a(), &[2])]), &[b()]), Some(Vec::new()));
    assert_eq!(living(&answers(&log, &[(a(), &[]), (b(), &[])]), &[]), Some(Vec::new()), "empty disks");
}

#[test]
fn status_counts_the_version_with_the_fewest_usable_copies() {
    let log = log();
    let count = |inventories: &Inventories| {
        let found = Copies { control: &log.state, inventories }.redundancy();
        (found.least_copies, found.without_copy.len(), found.unknown.len())
    };
    let mut whole = answers(&log, &[(a(), &[1, 2]), (b(), &[1, 2])]);
    assert_eq!(count(&whole), (Some(2), 0, 0));
    assert_eq!(count(&answers(&log, &[(a(), &[1, 2]), (b(), &[2])])), (Some(1), 0, 0));
    assert_eq!(count(&answers(&log, &[(a(), &[2]), (b(), &[2])])), (Some(0), 1, 0));
    assert_eq!(count(&answers(&log, &[(b(), &[2])])), (Some(0), 0, 1));
    stored(&mut whole, &a()).awaits_deletion = true;
    assert_eq!(count(&whole), (Some(1), 0, 0));
    stored(&mut whole, &b()).awaits_deletion = true;
    assert_eq!(count(&whole), (None, 0, 0));
}

#[test]
fn status_does_not_call_a_key_lost_that_its_primary_region_is_still_installing() {
    let mut log = Log::at_level(FormatLevel::LATEST);
    let region = RegisterRegion { sealing_public_key: vec![1], role: RegionRole::Full, signing_public_key: Vec::new() };
    log.does(&a(), ControlBody::RegisterRegion(region));
    log.does(&a(), create(KeySpec::SymmetricDefault));
    let count = |log: &Log, inventories: &Inventories| {
        let copies = Copies { control: &log.state, inventories };
        let found = copies.redundancy();
        assert_eq!(copies.enabled().least, found.least_copies);
        (found.least_copies, found.without_copy.len(), found.unknown.len())
    };
    let empty = Inventories::from([(a(), BTreeMap::new())]);
    assert_eq!(count(&log, &empty), (None, 0, 0));
    assert_eq!(count(&log, &answers(&log, &[(a(), &[])])), (None, 0, 0), "the resource comes before its material");
    assert_eq!(count(&log, &answers(&log, &[(a(), &[1])])), (Some(1), 0, 0), "installed");
    assert_eq!(count(&log, &Inventories::new()), (Some(0), 0, 1), "a silent Region");

    let mut unopened = log.clone();
    let (added_at, materials) = (log.added_at(&a()), [material(1)].into());
    let report = RecoveryBody::ReportUnopened { key_id: key(), added_at, materials, checksum: None };
    unopened.does(&a(), ControlBody::Recovery(report));
    assert_eq!(count(&unopened, &empty), (Some(0), 1, 0), "a box that does not open");

    log.report_ready(&a());
    assert_eq!(count(&log, &empty), (Some(0), 1, 0), "a lost disk");
}

#[test]
fn a_plan_names_material_that_only_the_departing_store_has_and_the_control_log_lacks() {
    let log = log();
    let of_b = |inventories: &Inventories| plan(&log, inventories, b(), Departure::Region);
    assert_eq!(lost(&of_b(&answers(&log, &[(a(), &[1, 2]), (b(), &[1, 2, 3])]))), Some(vec![3]));
    assert_eq!(lost(&of_b(&answers(&log, &[(a(), &[1, 2, 3]), (b(), &[1, 2, 3])]))), None);

    // The control log has lost a replica in `c()`, and another key wholly.
    let mut inventories = answers(&log, &[(a(), &[1, 2]), (b(), &[1, 2])]);
    let other = KeyId::multi_region([0; 16]);
    let late = StoredKey {
        created_at: super::at(0),
        materials: [1, 3].map(material).into(),
        awaits_deletion: false,
        is_disabled: false,
    };
    inventories.insert(c(), BTreeMap::from([(key(), late.clone()), (other, late)]));
    let plan = plan(&log, &inventories, c(), Departure::Region);
    assert_eq!(lost(&plan), Some(vec![3]));
    assert_eq!(plan.loss.multi_region[&other], [1, 3].map(material).into());
    assert_eq!(Vec::from_iter(plan.keys.iter().map(|it| it.key_id)), [other, key()], "operators see only these keys");
}

#[test]
fn a_plan_names_an_unrecorded_copy_of_a_key_that_was_given_up() {
    let mut log = log();
    let holders = answers(&log, &[(a(), &[1, 2]), (b(), &[1, 2])]);
    log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: log.added_at(&b()) });
    log.does(&c(), ControlBody::Membership(MembershipBody::GiveUpKeys { node_id: 1, keys: [key()].into() }));
    assert_eq!(log.state.key_end(&key()), Some(KeyEnd::GivenUp));
    let inventories = BTreeMap::from([(c(), holders[&b()].clone())]);
    assert_eq!(lost(&plan(&log, &inventories, c(), Departure::Disk)), Some(vec![1, 2]));
}

#[test]
fn a_version_is_only_newer_than_a_survey_if_a_region_that_stays_has_its_box() {
    let (first, mut later) = (log(), log());
    later.does(&a(), later.stage(3, RotationType::OnDemand));
    let inventories = answers(&first, &[(a(), &[1, 2, 3, 4]), (b(), &[1, 2])]);
    let copies = Copies { control: &first.state, inventories: &inventories };
    assert_eq!(copies.newer_versions(&[a()].into(), &later.state), [(key(), material(3))]);
    assert_eq!(copies.newer_versions(&[a(), b()].into(), &later.state), []);
}

#[test]
fn a_disabled_replica_is_a_copy_but_no_survivor() {
    let log = log();
    let enabled = |inventories: &Inventories| Copies { control: &log.state, inventories }.enabled();
    let mut whole = answers(&log, &[(a(), &[1, 2]), (b(), &[1, 2])]);
    assert_eq!(enabled(&whole).least, Some(2));

    stored(&mut whole, &b()).is_disabled = true;
    assert_eq!((enabled(&whole).least, enabled(&whole).only_in), (Some(1), [(a(), 1)].into()));
    assert!(plan(&log, &whole, a(), Departure::Region).loss.is_empty());

    stored(&mut whole, &a()).is_disabled = true;
    assert_eq!((enabled(&whole).least, enabled(&whole).disabled), (None, 1));

    whole.remove(&a());
    assert_eq!(enabled(&whole).least, Some(0), "the control log has the silent Region as enabled");
}
