//! What the control log refuses from a witness, and from a Region that does not hold a key.

use super::directory::register;
use super::{Log, a, b, key, material};
use kms_core::control::{
    ControlBody, FormatLevel, Holder, KeptProperties, KeySet, MembershipBody, MovePrimaries, NewMember, OperatorBody,
    PutResidencyRules, RecoveryBody, Refusal, RegionRole, RestoreKeySet, RestoreMaterial, SealedBox, UpdatePrimary,
};
use kms_types::{OperatorName, RegionName, Rights};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn witness() -> RegionName {
    RegionName::parse("eu-north-1").unwrap()
}

fn node(node_id: u64, region: RegionName) -> NewMember {
    NewMember { node_id, witness: region == witness(), region, address: "host:1".to_owned() }
}

/// Returns a cluster of the members 1 in `a()`, 2 in `b()` and the witness 3.
fn cluster(level: FormatLevel, has_replica: bool) -> Log {
    let mut log = Log::with_key_at(level, has_replica);
    log.does(&witness(), register(b"", RegionRole::Witness));
    let founders = vec![node(1, a()), node(2, b()), node(3, witness())];
    log.does(&witness(), ControlBody::Membership(MembershipBody::Record(founders)));
    log
}

fn replace(node_id: u64, by: NewMember) -> ControlBody {
    ControlBody::Membership(MembershipBody::Replace { node_id, by, relies_on: BTreeSet::new() })
}

fn declare_lost(nodes: &[u64]) -> ControlBody {
    ControlBody::Membership(MembershipBody::DeclareLost { nodes: nodes.iter().copied().collect(), expected_epoch: 0 })
}

fn new_operator() -> ControlBody {
    ControlBody::Operators(OperatorBody::Create(OperatorName::parse("other").unwrap(), Rights::Admin))
}

fn operators_commands() -> Vec<ControlBody> {
    let rules = PutResidencyRules { expected_version: 0, rules: Vec::new(), accepted: BTreeSet::new() };
    let added = node(4, RegionName::parse("sa-east-1").unwrap());
    vec![
        ControlBody::PutResidencyRules(rules),
        ControlBody::UpdatePrimary(UpdatePrimary {
            key_id: key(),
            from: a(),
            to: b(),
            expected_epoch: 1,
            is_departure: false,
        }),
        ControlBody::MovePrimaries(MovePrimaries { to: b(), epochs: BTreeMap::from([(key(), 1)]), is_departure: true }),
        ControlBody::Membership(MembershipBody::Add(added)),
        ControlBody::Membership(MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() }),
        ControlBody::Membership(MembershipBody::GiveUpKeys { node_id: 1, keys: BTreeSet::from([key()]) }),
        ControlBody::RaiseFormat(FormatLevel(99)),
        replace(2, node(4, b())),
        new_operator(),
    ]
}

#[test]
fn a_witness_cannot_make_an_operators_change_once_the_upgrade_is_finished() {
    for body in operators_commands() {
        let mut log = cluster(FormatLevel::LATEST, true);
        log.refuses(&witness(), body.clone(), Refusal::Witness);
        log.does(&b(), body.clone());
        cluster(FormatLevel::COPIES, true).does(&witness(), body);
    }
}

#[test]
fn a_witness_that_has_not_registered_cannot_register_as_a_region_with_keys() {
    let mut log = Log::with_key(false);
    log.does(&a(), ControlBody::Membership(MembershipBody::Record(vec![node(1, a()), node(3, witness())])));
    log.refuses(&witness(), register(b"key", RegionRole::Full), Refusal::Witness);
    log.does(&witness(), register(b"", RegionRole::Witness));
}

#[test]
fn a_witness_ends_a_removal_as_the_leader_and_rebuilds_a_cluster_that_only_it_survived() {
    let mut log = cluster(FormatLevel::LATEST, true);
    let change = ControlBody::Membership;
    log.does(&a(), change(MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() }));
    log.does(&witness(), change(MembershipBody::ReleaseReplicas { node_id: 2, keys: BTreeSet::from([key()]) }));
    log.does(&witness(), change(MembershipBody::FinishRemoval { node_id: 2 }));

    let mut log = cluster(FormatLevel::LATEST, true);
    for body in [declare_lost(&[1, 2]), new_operator(), replace(1, node(4, a())), replace(2, node(5, b()))] {
        log.does(&witness(), body);
    }
    log.refuses(&witness(), new_operator(), Refusal::Witness);
}

/// Returns a cluster whose key has returned to `a()` from a backup, and the request with which `b()` joins it.
fn restored() -> (Log, RestoreMaterial) {
    let mut log = cluster(FormatLevel::LATEST, false);
    let mut set = KeySet::clone(log.state.key_set(&key()).unwrap());
    set.holders.insert(a(), Holder::new(set.created_at, Default::default()));
    log.does(&a(), ControlBody::Membership(MembershipBody::GiveUpKeys { node_id: 1, keys: BTreeSet::from([key()]) }));
    log.does(&a(), ControlBody::RestoreKeySet(RestoreKeySet(Arc::new(set.clone()))));
    let mut versions = set.materials;
    versions[0].boxes = [a(), b()].map(|to| (to, SealedBox { source: b(), bytes: vec![2] })).into();
    let joins = Some(KeptProperties::default());
    let request = RestoreMaterial {
        key_id: key(),
        versions,
        on_demand_rotations: 0,
        joins,
        primary_epoch: None,
        rotation: None,
        on_behalf_of: None,
    };
    (log, request)
}

fn restore(body: RestoreMaterial) -> ControlBody {
    ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(body)))
}

#[test]
fn a_region_joins_a_restored_key_or_adds_a_version_only_through_a_holder() {
    let (mut log, request) = restored();
    let mut new_version = RestoreMaterial { joins: None, ..request.clone() };
    new_version.versions[0].material_id = material(2);
    let by_itself = RestoreMaterial { on_behalf_of: Some(b()), ..request.clone() };
    for body in [request.clone(), new_version, by_itself] {
        log.refuses(&b(), restore(body), Refusal::NotConfirmed);
    }
    let confirmed = log.state.confirmation(&a(), &b(), request, |_, _, _| true).unwrap();
    log.does(&a(), restore(confirmed));
    assert!(log.state.key_set(&key()).unwrap().is_held_by(&b()));
}

#[test]
fn a_holder_confirms_only_a_box_of_the_requester_with_material_of_the_key() {
    let (log, request) = restored();
    let confirms =
        |request: &RestoreMaterial, opens| log.state.confirmation(&a(), &b(), request.clone(), |_, _, _| opens);
    assert_eq!(confirms(&request, false), None);
    let copied_from_the_log = log.state.key_set(&key()).unwrap().materials.clone();
    assert_eq!(confirms(&RestoreMaterial { versions: copied_from_the_log, ..request.clone() }, true), None);
    let mut made_up = request;
    made_up.versions[0].material_id = material(2);
    assert_eq!(confirms(&made_up, true), None);
}

#[test]
fn a_region_joins_without_a_confirmation_when_every_holder_is_lost() {
    let (mut log, request) = restored();
    log.does(&b(), declare_lost(&[1]));
    log.does(&b(), restore(request));
}
