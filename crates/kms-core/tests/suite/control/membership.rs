//! Members that join, leave and are given up, and keys that return from backups.

use super::directory::{name, register};
use super::{Log, a, b, key};
use kms_core::control::identity::IdentityBody;
use kms_core::control::{
    ControlBody, ControlChange, DestroyedKey, FormatLevel, Holder, KeptProperties, KeyEnd, KeySet, MemberStanding,
    MembershipBody, NewMember, RecoveryBody, Refusal, RegionRole, ReportDestroyed, RestoreKeySet, RestoreMaterial,
    UpdatePrimary,
};
use kms_types::{KeyId, RegionName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn c() -> RegionName {
    RegionName::parse("ap-southeast-1").unwrap()
}

fn node(node_id: u64, region: RegionName) -> NewMember {
    NewMember { node_id, region, address: "host:1".to_owned(), witness: false }
}

/// Returns a cluster of the members 1 in `a()` and 2 in `b()`, with a key that both hold.
fn log() -> Log {
    log_at(FormatLevel::LATEST)
}

fn log_at(level: FormatLevel) -> Log {
    let mut log = Log::with_key_at(level, true);
    log.does(&a(), change(MembershipBody::Record(vec![node(1, a()), node(2, b())])));
    log
}

fn change(body: MembershipBody) -> ControlBody {
    ControlBody::Membership(body)
}

fn standing(log: &Log, node_id: u64) -> Option<MemberStanding> {
    log.state.member(node_id).map(|entry| entry.standing)
}

#[test]
fn the_bootstrap_members_are_recorded_once() {
    let mut log = log();
    log.does(&b(), change(MembershipBody::Record(vec![node(7, b())])));
    assert_eq!(log.state.members().map(|entry| entry.node.node_id).collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn a_region_joins_with_a_number_of_its_own_and_may_then_register() {
    let mut log = log();
    log.refuses(&c(), register(&[3], RegionRole::Full), Refusal::RegionUnknown);
    log.refuses(&a(), change(MembershipBody::Add(node(2, c()))), Refusal::MemberExists);
    log.refuses(&a(), change(MembershipBody::Add(node(3, b()))), Refusal::MemberExists);
    log.does(&a(), change(MembershipBody::Add(node(3, c()))));
    log.does(&a(), change(MembershipBody::Add(node(3, c()))));
    log.does(&c(), register(&[3], RegionRole::Full));
    assert_eq!(standing(&log, 3), Some(MemberStanding::Present));
}

#[test]
fn a_region_leaves_after_its_keys() {
    let mut log = log();
    log.refuses(
        &a(),
        change(MembershipBody::BeginRemoval { node_id: 1, relies_on: BTreeSet::new() }),
        Refusal::KeysRemain,
    );
    log.does(&a(), change(MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() }));
    let to_b = UpdatePrimary { key_id: key(), from: a(), to: b(), expected_epoch: 1, is_departure: false };
    log.refuses(&a(), ControlBody::UpdatePrimary(to_b), Refusal::RegionUnknown);
    log.refuses(&a(), change(MembershipBody::FinishRemoval { node_id: 2 }), Refusal::KeysRemain);
    log.refuses(
        &a(),
        change(MembershipBody::BeginRemoval { node_id: 1, relies_on: BTreeSet::new() }),
        Refusal::KeysRemain,
    );
    let keys = BTreeSet::from([key()]);
    log.does(&a(), change(MembershipBody::ReleaseReplicas { node_id: 2, keys: keys.clone() }));
    assert!(!log.state.key_set(&key()).unwrap().is_held_by(&b()));
    log.does(&a(), change(MembershipBody::FinishRemoval { node_id: 2 }));
    log.does(&a(), change(MembershipBody::FinishRemoval { node_id: 2 }));
    assert_eq!(standing(&log, 2), Some(MemberStanding::Removed));
    assert!(log.state.region(&b()).is_none() && log.state.regions().all(|entry| entry.region != b()));
    let former = log.state.present_and_former_regions().find(|entry| entry.region == b()).unwrap();
    assert!(former.left_at.is_some() && former.sealing_public_key.is_empty());
    log.refuses(&b(), register(&[5], RegionRole::Full), Refusal::RegionUnknown);
    log.refuses(&a(), change(MembershipBody::ReleaseReplicas { node_id: 2, keys }), Refusal::MemberNotFound);
}

#[test]
fn keys_that_only_a_leaving_region_holds_are_given_up_and_no_others() {
    let mut log = log();
    let give_up = |node_id| change(MembershipBody::GiveUpKeys { node_id, keys: BTreeSet::from([key()]) });
    log.refuses(&a(), give_up(9), Refusal::MemberNotFound);
    log.does(&b(), give_up(1));
    assert_eq!(log.state.key_set(&key()).unwrap().primary, b(), "another Region holds the key");

    let mut log = self::log();
    log.does(&a(), change(MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() }));
    log.does(&a(), change(MembershipBody::ReleaseReplicas { node_id: 2, keys: BTreeSet::from([key()]) }));
    log.does(&b(), give_up(1));
    assert_eq!((log.state.key_set(&key()), log.state.key_end(&key())), (None, Some(KeyEnd::GivenUp)));
}

#[test]
fn a_region_that_had_left_returns_with_a_new_node() {
    let mut log = log();
    let keys = BTreeSet::from([key()]);
    let before = log.state.region(&b()).unwrap().registered_at;
    log.does(&a(), change(MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() }));
    log.does(&a(), change(MembershipBody::ReleaseReplicas { node_id: 2, keys }));
    log.does(&a(), change(MembershipBody::FinishRemoval { node_id: 2 }));
    log.refuses(&a(), change(MembershipBody::Add(node(2, b()))), Refusal::MemberExists);
    log.does(&a(), change(MembershipBody::Add(node(3, b()))));
    log.does(&b(), register(&[9], RegionRole::Full));
    let entry = log.state.region(&b()).unwrap();
    assert_eq!((entry.role, entry.sealing_public_key.as_slice()), (RegionRole::Full, [9].as_slice()));
    assert!(entry.registered_at > before && entry.recovery.unconfirmed.is_none());
}

#[test]
fn the_last_region_that_holds_keys_stays() {
    let mut log = Log::with_key(false);
    let witness = NewMember { witness: true, ..node(2, b()) };
    log.does(&a(), change(MembershipBody::Record(vec![node(1, a()), witness])));
    log.does(&a(), ControlBody::DeleteKeySet { key_id: key() });
    log.refuses(
        &a(),
        change(MembershipBody::BeginRemoval { node_id: 1, relies_on: BTreeSet::new() }),
        Refusal::LastMember,
    );
}

#[test]
fn a_new_node_takes_over_the_keys_of_a_region() {
    let mut log = log();
    let replace = MembershipBody::Replace { node_id: 2, by: node(3, b()), relies_on: BTreeSet::new() };
    log.refuses(
        &a(),
        change(MembershipBody::Replace { node_id: 2, by: node(3, c()), relies_on: BTreeSet::new() }),
        Refusal::RoleMismatch,
    );
    log.does(&a(), change(replace.clone()));
    log.does(&a(), change(replace));
    assert_eq!((standing(&log, 2), standing(&log, 3)), (Some(MemberStanding::Removed), Some(MemberStanding::Present)));
    assert!(log.state.key_set(&key()).unwrap().is_held_by(&b()));
}

#[test]
fn a_lost_majority_is_given_up_once() {
    let mut log = log();
    let lose = |nodes: &[u64], expected_epoch| {
        change(MembershipBody::DeclareLost { nodes: nodes.iter().copied().collect(), expected_epoch })
    };
    log.refuses(&a(), lose(&[1, 2], 0), Refusal::LastMember);
    log.refuses(&a(), lose(&[2], 1), Refusal::WrongEpoch { current: 0 });
    log.does(&a(), lose(&[2], 0));
    assert_eq!((log.state.group_epoch(), standing(&log, 2)), (1, Some(MemberStanding::Lost)));
    // Its keys wait for a new node.
    assert!(log.state.key_set(&key()).unwrap().is_held_by(&b()));
    log.does(&a(), change(MembershipBody::Replace { node_id: 2, by: node(3, b()), relies_on: BTreeSet::new() }));
}

/// The leader connects every member that takes part. A lost one may return with a log that the others do not have.
#[test]
fn a_lost_member_never_takes_part_again_while_its_region_is_removed() {
    let mut log = log();
    let (nodes, keys) = (BTreeSet::from([2]), BTreeSet::from([key()]));
    log.does(&a(), change(MembershipBody::DeclareLost { nodes, expected_epoch: 0 }));
    log.does(&a(), change(MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() }));
    assert_eq!(standing(&log, 2), Some(MemberStanding::Removed));
    assert_eq!(log.state.removals().map(|entry| entry.node.node_id).collect::<Vec<_>>(), [2]);
    log.refuses(&a(), change(MembershipBody::FinishRemoval { node_id: 2 }), Refusal::KeysRemain);
    log.does(&a(), change(MembershipBody::ReleaseReplicas { node_id: 2, keys }));
    log.does(&a(), change(MembershipBody::FinishRemoval { node_id: 2 }));
    assert!(log.state.region(&b()).is_none() && log.state.removals().next().is_none());
}

#[test]
fn a_node_that_was_replaced_does_not_take_its_region_with_it() {
    let mut log = log();
    log.does(&a(), change(MembershipBody::Replace { node_id: 2, by: node(3, b()), relies_on: BTreeSet::new() }));
    assert!(log.state.removals().next().is_none());
    let keys = BTreeSet::from([key()]);
    log.refuses(&a(), change(MembershipBody::ReleaseReplicas { node_id: 2, keys }), Refusal::MemberNotFound);
    log.does(&a(), change(MembershipBody::FinishRemoval { node_id: 2 }));
    assert!(log.state.region(&b()).is_some() && log.state.key_set(&key()).unwrap().is_held_by(&b()));
}

/// The leaving Region may hold the only material that is left.
#[test]
fn a_removal_ends_when_the_other_regions_are_lost() {
    let mut log = log();
    log.does(&a(), change(MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() }));
    log.does(&b(), change(MembershipBody::DeclareLost { nodes: BTreeSet::from([1]), expected_epoch: 0 }));
    assert_eq!(standing(&log, 2), Some(MemberStanding::Present));
    let to_b = UpdatePrimary { key_id: key(), from: a(), to: b(), expected_epoch: 1, is_departure: false };
    log.does(&b(), ControlBody::UpdatePrimary(to_b));
}

#[test]
fn only_keys_that_were_not_deleted_return_from_a_backup() {
    let mut log = log();
    let mut set = KeySet::clone(log.state.key_set(&key()).unwrap());
    let returned = |set: &KeySet| ControlBody::RestoreKeySet(RestoreKeySet(Arc::new(set.clone())));
    set.holders = BTreeMap::from([(a(), Holder::new(super::at(1), super::InitialProperties::default()))]);
    set.materials.iter_mut().for_each(|material| material.boxes.retain(|region, _| *region == a()));
    log.refuses(&a(), returned(&set), Refusal::KeyExists);

    let mut other = Log { state: Default::default(), now: 0 };
    other.does(&a(), register(&[1], RegionRole::Full));
    other.refuses(&b(), returned(&set), Refusal::RegionUnknown);
    other.does(&a(), returned(&set));
    other.does(&a(), ControlBody::DeleteKeySet { key_id: key() });
    other.refuses(&a(), returned(&set), Refusal::KeyWasDestroyed);
}

#[test]
fn destroyed_single_region_keys_are_on_record() {
    let mut log = log();
    let key_id = KeyId::single_region([7; 16]);
    log.does(&b(), ControlBody::ReportDestroyed(ReportDestroyed(BTreeSet::from([key_id]))));
    let recorded: Vec<DestroyedKey> = log.state.destroyed_keys().cloned().collect();
    assert_eq!(recorded.iter().map(|key| (key.key_id, key.region.clone())).collect::<Vec<_>>(), [(key_id, b())]);
    log.refuses(&b(), ControlBody::ReportDestroyed(ReportDestroyed(BTreeSet::from([key()]))), Refusal::Malformed);

    let (reported_at, later) = (recorded[0].at, recorded[0].at.plus(std::time::Duration::from_secs(1)));
    assert_eq!(log.state.destroyed_in(&a()), BTreeMap::new());
    let withdrawal = |reported_at| ControlBody::Recovery(RecoveryBody::WithdrawDestruction { key_id, reported_at });
    log.does(&a(), withdrawal(reported_at));
    log.does(&b(), withdrawal(later));
    assert_eq!(log.state.destroyed_in(&b()), BTreeMap::from([(key_id, reported_at)]));
    log.does(&b(), withdrawal(reported_at));
    assert_eq!(log.state.destroyed_keys().len(), 0);
}

#[test]
fn a_destruction_is_on_record_with_the_time_of_its_tombstone() {
    let (mut log, key_id) = (log(), KeyId::single_region([7; 16]));
    let report = |key_id, at| ControlBody::Recovery(RecoveryBody::ReportDestructions([(key_id, super::at(at))].into()));
    log.does(&b(), report(key_id, 3));
    log.does(&b(), report(key_id, 2));
    assert_eq!(log.state.destroyed_in(&b()), BTreeMap::from([(key_id, super::at(3))]));
    log.refuses(&b(), report(key(), 3), Refusal::Malformed);
}

/// Returns a log in which the only Region of the key was given up, and the key set with which it can return to `b()`.
fn given_up(level: FormatLevel) -> (Log, ControlBody) {
    let mut log = log_at(level);
    let mut set = KeySet::clone(log.state.key_set(&key()).unwrap());
    log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: set.holders[&b()].added_at });
    log.does(&b(), change(MembershipBody::GiveUpKeys { node_id: 1, keys: BTreeSet::from([key()]) }));
    set.holders = BTreeMap::from([(b(), Holder::new(super::at(1), super::InitialProperties::default()))]);
    set.materials.iter_mut().for_each(|material| material.boxes.retain(|region, _| *region == b()));
    (log, ControlBody::RestoreKeySet(RestoreKeySet(Arc::new(KeySet { primary: b(), ..set }))))
}

#[test]
fn a_key_that_was_given_up_is_not_deleted_and_returns() {
    let (mut log, restore) = given_up(FormatLevel::LATEST);
    let history = log.state.history(&key()).unwrap();
    assert_eq!((history.deleted, log.state.key_end(&key())), (None, Some(KeyEnd::GivenUp)));
    log.does(&b(), restore);
    log.does(&b(), ControlBody::DeleteKeySet { key_id: key() });
    assert_eq!(log.state.key_end(&key()), Some(KeyEnd::Deleted));
}

#[test]
fn a_key_that_an_earlier_version_gave_up_returns_after_the_upgrade() {
    let (mut log, restore) = given_up(FormatLevel::MEMBERS);
    let deleted = log.state.history(&key()).unwrap().deleted.unwrap();
    assert_eq!(log.state.key_end(&key()), Some(KeyEnd::GivenUp), "the journal has the command");
    log.refuses(&b(), restore.clone(), Refusal::KeyWasDestroyed);
    log.does(&b(), ControlBody::RaiseFormat(FormatLevel::LATEST));

    log.state.absorb(&ControlChange::DeleteJournal(deleted.index));
    assert_eq!(log.state.key_end(&key()), Some(KeyEnd::Deleted), "the Region has never left");
    log.does(&b(), change(MembershipBody::DeclareLost { nodes: BTreeSet::from([1]), expected_epoch: 0 }));
    assert_eq!(log.state.key_end(&key()), Some(KeyEnd::Uncertain));
    log.does(&b(), restore);
}

#[test]
fn a_region_cannot_make_itself_a_holder_of_a_key_that_never_left_the_cluster() {
    let mut log = Log::with_key(false);
    let mut versions = log.state.key_set(&key()).unwrap().materials.clone();
    versions[0].material_id = kms_types::KeyMaterialId::from_bytes([99; 32]);
    for (joins, versions) in [(Some(KeptProperties::default()), Vec::new()), (None, versions)] {
        let body = RestoreMaterial {
            key_id: key(),
            versions,
            on_demand_rotations: 0,
            joins,
            primary_epoch: None,
            rotation: None,
            on_behalf_of: None,
        };
        log.refuses(&b(), ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(body))), Refusal::NotConfirmed);
    }
}

#[test]
fn a_region_that_left_with_the_last_usable_copy_may_join_the_key_again() {
    for awaits_deletion in [false, true] {
        let mut log = log();
        let kept = KeptProperties { awaits_deletion, stamps: Some(Default::default()), ..KeptProperties::default() };
        let added_at = log.added_at(&a());
        log.does(&a(), ControlBody::Recovery(RecoveryBody::KeepProperties { key_id: key(), added_at, kept }));
        log.does(&a(), change(MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() }));
        log.does(&a(), change(MembershipBody::ReleaseReplicas { node_id: 2, keys: BTreeSet::from([key()]) }));
        log.does(&a(), change(MembershipBody::FinishRemoval { node_id: 2 }));
        log.does(&a(), change(MembershipBody::Add(node(3, b()))));
        log.does(&b(), register(&[3], RegionRole::Full));
        assert_eq!(log.state.may_join(&key(), &b()), awaits_deletion);
    }
}

#[test]
fn a_member_withdraws_access_also_without_its_registration() {
    let mut log = log();
    log.changes(super::managed::create("ada"));
    let deletion = ControlBody::Identity(IdentityBody::DeletePrincipal { id: name("ada") });
    log.refuses(&c(), deletion.clone(), Refusal::RegionUnknown);
    log.does(&a(), change(MembershipBody::Add(node(3, c()))));
    log.does(&c(), deletion);
    log.refuses(&c(), ControlBody::Identity(super::managed::create("eve")), Refusal::RegionUnknown);
}
