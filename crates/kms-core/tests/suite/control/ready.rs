//! One command that reports many usable replicas.

use super::{Log, a, at, create, key};
use kms_core::control::{ControlBody, CreateKeySet, HolderStatus, KEYS_PER_COMMAND_MAX, Refusal};
use kms_types::{KeyId, KeySpec, Timestamp};
use std::collections::BTreeMap;

fn numbered(number: usize) -> KeyId {
    KeyId::multi_region(u128::try_from(number).unwrap().to_be_bytes())
}

/// Returns a cluster with this many new keys, none of which `a()` has reported, and what `a()` would report.
fn with_new_keys(count: usize) -> (Log, BTreeMap<KeyId, Timestamp>) {
    let mut log = Log::with_key(false);
    let ControlBody::CreateKeySet(body) = create(KeySpec::SymmetricDefault) else { panic!("a creation") };
    let mut replicas = BTreeMap::new();
    for key_id in (0..count).map(numbered) {
        log.does(&a(), ControlBody::CreateKeySet(CreateKeySet { key_id, ..body.clone() }));
        replicas.insert(key_id, at(log.now));
    }
    (log, replicas)
}

fn is_ready(log: &Log, key_id: &KeyId) -> bool {
    log.state.key_set(key_id).unwrap().holders[&a()].status == HolderStatus::Ready
}

#[test]
fn one_report_of_many_replicas_leaves_the_same_keys_as_a_report_of_each() {
    let ((mut together, replicas), (mut singly, _)) = (with_new_keys(3), with_new_keys(3));
    let effects = together.does(&a(), ControlBody::ReplicasReady(replicas.clone()));
    let mut expected = Vec::new();
    for (&key_id, &added_at) in &replicas {
        expected.extend(singly.does(&a(), ControlBody::ReplicaReady { key_id, added_at }));
        assert!(is_ready(&together, &key_id));
        assert_eq!(together.state.key_set(&key_id), singly.state.key_set(&key_id));
    }
    assert_eq!(effects, expected);
}

#[test]
fn a_report_with_an_earlier_replica_or_too_many_changes_nothing() {
    let (mut log, mut replicas) = with_new_keys(1);
    replicas.insert(key(), at(0));
    log.refuses(&a(), ControlBody::ReplicasReady(replicas), Refusal::NoReplica);
    assert!(!is_ready(&log, &numbered(0)));
    let too_many = (0..=KEYS_PER_COMMAND_MAX).map(|number| (numbered(number), at(0)));
    log.refuses(&a(), ControlBody::ReplicasReady(too_many.collect()), Refusal::Malformed);
}
