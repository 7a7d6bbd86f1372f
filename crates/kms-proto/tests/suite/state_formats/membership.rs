//! Samples and random values for changes of the members, and for keys that return from backups.

use crate::state_formats::samples::{at, ireland, key_set, multi, single, virginia};
use crate::state_formats::strategies::{key, key_set as any_key_set, region, time};
use kms_core::control::{
    ControlBody, ControlChange, DestroyedKey, MemberEntry, MemberStanding, MembershipBody, NewMember, ReportDestroyed,
    RestoreKeySet,
};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeSet;
use std::sync::Arc;

fn node(node_id: u64, region: kms_types::RegionName) -> NewMember {
    NewMember { node_id, region, address: "10.1.0.1:8720".to_owned(), witness: node_id == 2 }
}

pub(crate) fn bodies() -> Vec<(&'static str, ControlBody)> {
    let changes = [
        ("record-members", MembershipBody::Record(vec![node(1, virginia()), node(2, ireland())])),
        ("add-member", MembershipBody::Add(node(4, ireland()))),
        ("replace-member", MembershipBody::Replace { node_id: 1, by: node(5, virginia()), relies_on: BTreeSet::new() }),
        ("begin-removal", MembershipBody::BeginRemoval { node_id: 300, relies_on: BTreeSet::new() }),
        ("begin-removal-relying", MembershipBody::BeginRemoval { node_id: 300, relies_on: BTreeSet::from([1, 2]) }),
        ("release-replicas", MembershipBody::ReleaseReplicas { node_id: 3, keys: BTreeSet::from([multi()]) }),
        ("give-up-keys", MembershipBody::GiveUpKeys { node_id: 3, keys: BTreeSet::from([multi()]) }),
        ("finish-removal", MembershipBody::FinishRemoval { node_id: 3 }),
        ("declare-lost", MembershipBody::DeclareLost { nodes: BTreeSet::from([1, 300]), expected_epoch: 2 }),
    ];
    let changes = changes.into_iter().map(|(name, body)| (name, ControlBody::Membership(body)));
    let restored = [
        ("restore-key-set", ControlBody::RestoreKeySet(RestoreKeySet(Arc::new(key_set())))),
        ("report-destroyed", ControlBody::ReportDestroyed(ReportDestroyed(BTreeSet::from([single()])))),
    ];
    changes.chain(restored).collect()
}

pub(crate) fn rows() -> Vec<(&'static str, ControlChange)> {
    let member = MemberEntry { node: node(300, virginia()), standing: MemberStanding::Leaving, since: at(3) };
    vec![
        ("member", ControlChange::PutMember(Arc::new(member))),
        ("group-epoch", ControlChange::PutGroupEpoch(2)),
        (
            "destroyed-key",
            ControlChange::PutDestroyedKey(DestroyedKey { at: at(3), key_id: single(), region: ireland() }),
        ),
    ]
}

fn member() -> impl Strategy<Value = NewMember> {
    (any::<u64>(), region(), ".{0,8}", any::<bool>()).prop_map(|(node_id, region, address, witness)| NewMember {
        node_id,
        region,
        address,
        witness,
    })
}

pub(crate) fn body() -> impl Strategy<Value = ControlBody> {
    let change = prop_oneof![
        vec(member(), 0..4).prop_map(MembershipBody::Record),
        member().prop_map(MembershipBody::Add),
        (any::<u64>(), member(), btree_set(any::<u64>(), 0..3))
            .prop_map(|(node_id, by, relies_on)| MembershipBody::Replace { node_id, by, relies_on }),
        (any::<u64>(), btree_set(any::<u64>(), 0..3))
            .prop_map(|(node_id, relies_on)| MembershipBody::BeginRemoval { node_id, relies_on }),
        (any::<u64>(), btree_set(key(), 0..4))
            .prop_map(|(node_id, keys)| MembershipBody::ReleaseReplicas { node_id, keys }),
        (any::<u64>(), btree_set(key(), 0..4)).prop_map(|(node_id, keys)| MembershipBody::GiveUpKeys { node_id, keys }),
        any::<u64>().prop_map(|node_id| MembershipBody::FinishRemoval { node_id }),
        (btree_set(any::<u64>(), 0..4), any::<u64>())
            .prop_map(|(nodes, expected_epoch)| MembershipBody::DeclareLost { nodes, expected_epoch }),
    ];
    prop_oneof![
        change.prop_map(ControlBody::Membership),
        any_key_set().prop_map(|set| ControlBody::RestoreKeySet(RestoreKeySet(Arc::new(set)))),
        btree_set(key(), 0..4).prop_map(|keys| ControlBody::ReportDestroyed(ReportDestroyed(keys))),
    ]
}

pub(crate) fn row() -> impl Strategy<Value = ControlChange> {
    let standings =
        [MemberStanding::Present, MemberStanding::Leaving, MemberStanding::Lost, MemberStanding::Removed].to_vec();
    let entry = (member(), select(standings), time())
        .prop_map(|(node, standing, since)| ControlChange::PutMember(Arc::new(MemberEntry { node, standing, since })));
    let destroyed = (time(), key(), region())
        .prop_map(|(at, key_id, region)| ControlChange::PutDestroyedKey(DestroyedKey { at, key_id, region }));
    prop_oneof![entry, any::<u64>().prop_map(ControlChange::PutGroupEpoch), destroyed]
}
