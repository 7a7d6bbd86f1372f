//! Members that join, leave and are replaced while the cluster serves. No acknowledged change is lost, and exactly the
//! members vote.

use crate::harness::{Cluster, TIMEOUT, create_key, eventually, region};
use futures::StreamExt as _;
use kms_control::{ControlError, ControlNode, MemberPart};
use kms_core::control::{
    AddReplica, ControlBody, ControlOutcome, CreateKeySet, MemberStanding, MembershipBody, NewMember, RELEASED_MAX,
    Refusal, RegionRole, RegisterRegion,
};
use kms_service::{ControlLog, ControlLogError};
use kms_types::KeyId;
use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Creates keys in one Region, one after another.
struct Writer {
    stop: Arc<AtomicBool>,
    keys: JoinHandle<BTreeSet<KeyId>>,
}

impl Writer {
    fn start(cluster: &Cluster, index: usize) -> Self {
        let (node, stop) = (cluster.node(index).clone(), Arc::new(AtomicBool::new(false)));
        let stopped = Arc::clone(&stop);
        let keys = tokio::spawn(async move {
            let mut acknowledged = BTreeSet::new();
            for number in 0.. {
                if stopped.load(Ordering::Relaxed) {
                    break;
                }
                let (key_id, body) = key(index, number);
                match node.propose(body).await {
                    Ok(committed) => {
                        assert_eq!(committed.outcome, ControlOutcome::Done);
                        acknowledged.insert(key_id);
                    }
                    // The outcome is unknown.
                    Err(ControlLogError::NoMajority { .. }) => {}
                    Err(error) => panic!("{error}"),
                }
                // The paused clock advances only while all tasks wait.
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
            acknowledged
        });
        Self { stop, keys }
    }

    /// Checks that these nodes have every acknowledged key.
    async fn finish(self, cluster: &Cluster, indices: &[usize]) {
        self.stop.store(true, Ordering::Relaxed);
        let acknowledged = self.keys.await.unwrap();
        let state = cluster.same_state(indices).await;
        let lost: Vec<&KeyId> = acknowledged.iter().filter(|key_id| state.key_set(key_id).is_none()).collect();
        assert!(!acknowledged.is_empty() && lost.is_empty(), "{lost:?} of {} keys", acknowledged.len());
    }
}

fn key(index: usize, number: u32) -> (KeyId, ControlBody) {
    let mut bytes = [u8::try_from(index).unwrap(); 16];
    bytes[..4].copy_from_slice(&number.to_be_bytes());
    let key_id = KeyId::multi_region(bytes);
    let ControlBody::CreateKeySet(created) = create_key(index, 1) else { panic!("another command") };
    (key_id, ControlBody::CreateKeySet(CreateKeySet { key_id, ..created }))
}

fn new_member(cluster: &Cluster, index: usize) -> NewMember {
    let member = cluster.member(index);
    let witness = member.role == RegionRole::Witness;
    NewMember { node_id: member.node_id, region: member.region, address: member.address, witness }
}

/// Starts this many initial members and waits until the control log names them.
async fn bootstrapped(count: usize) -> Cluster {
    let cluster = Cluster::start_of(count).await;
    let recorded = || (0..count).all(|index| cluster.node(index).members().len() == count).then_some(());
    eventually("the initial members are recorded", recorded).await;
    cluster
}

/// Changes the members as an operator does who repeats the command to be sure.
async fn change(cluster: &Cluster, at: usize, body: MembershipBody) {
    let node = cluster.node(at);
    for _ in 0..2 {
        let outcome = node.propose(ControlBody::Membership(body.clone())).await.map(|committed| committed.outcome);
        assert_eq!(outcome, Ok(ControlOutcome::Done), "{body:?}");
    }
}

/// Adds a node in a Region and starts it.
async fn join(cluster: &mut Cluster, at: usize, index: usize) {
    change(cluster, at, MembershipBody::Add(new_member(cluster, index))).await;
    cluster.start_node(index).await;
}

fn remove(index: usize) -> MembershipBody {
    MembershipBody::BeginRemoval { node_id: index as u64 + 1, relies_on: BTreeSet::new() }
}

/// Waits until exactly these nodes take part in Raft, all with a vote, and all of them know it.
async fn voters_are(cluster: &Cluster, indices: &[usize]) {
    let expected: Vec<(u64, MemberPart)> = indices.iter().map(|index| (*index as u64 + 1, MemberPart::Voter)).collect();
    let parts = |node: &ControlNode| -> Vec<(u64, MemberPart)> {
        let members = node.members().into_iter();
        members.map(|it| (it.entry.node.node_id, it.part)).filter(|(_, part)| *part != MemberPart::Outside).collect()
    };
    let agreed = || indices.iter().all(|index| parts(cluster.node(*index)) == expected).then_some(());
    eventually(&format!("the voters {indices:?}"), agreed).await;
}

/// Waits until a node has learnt that it is a former member. After that it does not start again.
async fn stops_permanently(cluster: &mut Cluster, index: usize) {
    let reason = tokio::time::timeout(TIMEOUT, cluster.node(index).stopped()).await.unwrap();
    assert_matches!(reason, ControlError::NoLongerMember { epoch: 0 });
    assert_eq!(cluster.node(index).propose(crate::harness::register(9)).await, Err(ControlLogError::Stopped));
    cluster.kill(index).await;
    let refused = cluster.try_start(index).await;
    assert_matches!(refused, Err(ControlError::NoLongerMember { epoch: 0 }));
}

#[tokio::test(start_paused = true)]
async fn two_members_become_three_and_then_four_under_writes() {
    let mut cluster = bootstrapped(2).await;
    cluster.register(0, 1).await;
    let writer = Writer::start(&cluster, 0);
    for new in [2, 3] {
        assert_eq!(cluster.prepare(region(new), RegionRole::Full), new);
        join(&mut cluster, 1, new).await;
        voters_are(&cluster, &(0..=new).collect::<Vec<_>>()).await;
        cluster.register(new, 1).await;
    }
    writer.finish(&cluster, &[0, 1, 2, 3]).await;
    let level = || Some(cluster.node(0).members().remove(3)).filter(|it| it.reached == Some(it.last_log));
    let status = eventually("the new member has confirmed the last entry", level).await;
    assert_eq!(status.entry.standing, MemberStanding::Present);
    // The configuration of the initial members names two members. Restarted, they still know all four.
    for index in [0, 1] {
        cluster.kill(index).await;
    }
    for index in [0, 1] {
        cluster.start_node(index).await;
    }
    cluster.leader_among(&[0, 1, 2, 3]).await;
    cluster.register(0, 2).await;
    assert_eq!(cluster.node(0).status().peers.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_new_member_catches_up_from_a_snapshot() {
    let mut cluster = Cluster::new();
    cluster.snapshot_log_entries = 32;
    cluster.start_founders().await;
    eventually("the initial members are recorded", || (cluster.node(0).members().len() == 3).then_some(())).await;
    for number in 1..=150 {
        cluster.register(0, number).await;
    }
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    cluster.purged(&[leader], 100).await;
    let new = cluster.prepare(region(3), RegionRole::Full);
    join(&mut cluster, 0, new).await;
    voters_are(&cluster, &[0, 1, 2, new]).await;
    cluster.same_state(&[0, 1, 2, new]).await;
    // Once at its start, and at least once by the snapshot.
    assert!(cluster.observers[new].seen().replaced >= 2);
    // Its vote counts: with it, three of four are a majority.
    cluster.kill(leader).await;
    cluster.register(new, 1).await;
}

/// Creates this many keys in a Region, with replicas in another one.
async fn replicate(cluster: &Cluster, from: usize, to: usize, count: usize) {
    let created = (0..count).map(|number| async move {
        let node = cluster.node(from);
        let (key_id, body) = key(from, u32::MAX - u32::try_from(number).unwrap());
        let ControlBody::CreateKeySet(CreateKeySet { first: Some((material_id, sealed)), initial, .. }) = body.clone()
        else {
            panic!("another command")
        };
        let replica = AddReplica {
            key_id,
            expected_epoch: 1,
            replica: region(to),
            boxes: [(material_id, sealed)].into(),
            initial,
            primary_tags: [].into(),
        };
        for body in [body, ControlBody::AddReplica(replica)] {
            assert_eq!(node.propose(body).await.unwrap().outcome, ControlOutcome::Done);
        }
    });
    // The deadline of a proposal includes its wait behind the others.
    futures::stream::iter(created).for_each_concurrent(16, |creation| creation).await;
}

async fn a_member_is_removed(leads: bool) {
    let mut cluster = bootstrapped(3).await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let removed = if leads { leader } else { (leader + 1) % 3 };
    let rest: Vec<usize> = (0..3).filter(|index| *index != removed).collect();
    for index in [0, 1, 2] {
        cluster.register(index, 1).await;
    }
    // More than one command releases.
    replicate(&cluster, rest[0], removed, RELEASED_MAX + 2).await;
    replicate(&cluster, removed, rest[0], 1).await;
    let writer = Writer::start(&cluster, rest[1]);
    let primary = ControlBody::Membership(remove(removed));
    let refused = cluster.node(rest[0]).propose(primary).await.unwrap().outcome;
    assert_eq!(refused, ControlOutcome::Refused(Refusal::KeysRemain), "it is the primary Region of a key");
    let (key_id, _) = key(removed, u32::MAX);
    let ready = |index: usize| cluster.node(index).state().key_set(&key_id).unwrap().holders[&region(rest[0])].added_at;
    let ready = ControlBody::ReplicaReady { key_id, added_at: ready(rest[0]) };
    let moved = kms_core::control::UpdatePrimary {
        key_id,
        from: region(removed),
        to: region(rest[0]),
        expected_epoch: 1,
        is_departure: false,
    };
    for body in [ready, ControlBody::UpdatePrimary(moved)] {
        assert_eq!(cluster.node(rest[0]).propose(body).await.unwrap().outcome, ControlOutcome::Done);
    }
    change(&cluster, rest[0], remove(removed)).await;
    voters_are(&cluster, &rest).await;
    stops_permanently(&mut cluster, removed).await;
    writer.finish(&cluster, &rest).await;
    let state = cluster.node(rest[0]).state();
    assert!(state.key_sets().all(|set| !set.is_held_by(&region(removed))) && state.region(&region(removed)).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_follower_is_removed_after_its_replicas() {
    a_member_is_removed(false).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_removed_after_its_replicas() {
    a_member_is_removed(true).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_member_is_removed_and_stops_when_it_returns() {
    let mut cluster = bootstrapped(3).await;
    cluster.register(0, 1).await;
    cluster.kill(2).await;
    let writer = Writer::start(&cluster, 0);
    change(&cluster, 0, remove(2)).await;
    voters_are(&cluster, &[0, 1]).await;
    writer.finish(&cluster, &[0, 1]).await;
    cluster.start_node(2).await;
    stops_permanently(&mut cluster, 2).await;
    cluster.register(1, 2).await;
}

#[tokio::test(start_paused = true)]
async fn of_two_members_either_can_be_removed() {
    let mut cluster = bootstrapped(2).await;
    let leader = cluster.leader_among(&[0, 1]).await;
    let rest = 1 - leader;
    change(&cluster, rest, remove(leader)).await;
    voters_are(&cluster, &[rest]).await;
    stops_permanently(&mut cluster, leader).await;
    cluster.register(rest, 1).await;
    let last = cluster.node(rest).propose(ControlBody::Membership(remove(rest))).await.unwrap();
    assert_eq!(last.outcome, ControlOutcome::Refused(Refusal::LastMember));
    let new = cluster.prepare(region(leader), RegionRole::Full);
    join(&mut cluster, rest, new).await;
    voters_are(&cluster, &[rest, new]).await;
    let leader = cluster.leader_among(&[rest, new]).await;
    let follower = rest + new - leader;
    change(&cluster, leader, remove(follower)).await;
    voters_are(&cluster, &[leader]).await;
    stops_permanently(&mut cluster, follower).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_node_replaces_a_dead_one() {
    let mut cluster = bootstrapped(3).await;
    cluster.register(0, 1).await;
    cluster.register(2, 1).await;
    replicate(&cluster, 0, 2, 1).await;
    cluster.kill(2).await;
    let writer = Writer::start(&cluster, 0);
    let new = cluster.prepare(region(2), RegionRole::Full);
    change(
        &cluster,
        1,
        MembershipBody::Replace { node_id: 3, by: new_member(&cluster, new), relies_on: BTreeSet::new() },
    )
    .await;
    cluster.start_node(new).await;
    voters_are(&cluster, &[0, 1, new]).await;
    cluster.register(new, 2).await;
    assert!(cluster.node(new).state().key_sets().any(|set| set.is_held_by(&region(2))), "the Region keeps its keys");
    // The old node returns and must not act for the Region.
    cluster.start_node(2).await;
    stops_permanently(&mut cluster, 2).await;
    writer.finish(&cluster, &[0, 1, new]).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_away_finds_the_others_replaced() {
    let mut cluster = bootstrapped(3).await;
    cluster.register(2, 1).await;
    cluster.same_state(&[0, 1, 2]).await;
    cluster.kill(2).await;
    let mut present = vec![0, 1];
    for old in [0, 1] {
        let new = cluster.prepare(region(old), RegionRole::Full);
        present.retain(|index| *index != old);
        let replace = MembershipBody::Replace {
            node_id: old as u64 + 1,
            by: new_member(&cluster, new),
            relies_on: BTreeSet::new(),
        };
        change(&cluster, present[0], replace).await;
        cluster.start_node(new).await;
        present.push(new);
        // It votes until the new one does, because the third is down.
        stops_permanently(&mut cluster, old).await;
    }
    cluster.start_node(2).await;
    present.insert(0, 2);
    voters_are(&cluster, &present).await;
    cluster.register(2, 2).await;
    cluster.same_state(&present).await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_of_the_leader_interrupts_no_change_of_the_members() {
    let mut cluster = bootstrapped(3).await;
    cluster.register(0, 1).await;
    for moment in [0, 30, 120].map(Duration::from_millis) {
        let new = cluster.prepare(region(3), RegionRole::Full);
        join(&mut cluster, 0, new).await;
        tokio::time::sleep(moment).await;
        crash_leader(&mut cluster, &[0, 1, 2]).await;
        voters_are(&cluster, &[0, 1, 2, new]).await;
        change(&cluster, 0, remove(new)).await;
        tokio::time::sleep(moment).await;
        crash_leader(&mut cluster, &[0, 1, 2]).await;
        voters_are(&cluster, &[0, 1, 2]).await;
        stops_permanently(&mut cluster, new).await;
    }
    cluster.register(0, 2).await;
    cluster.same_state(&[0, 1, 2]).await;
}

/// Restarts whichever of these nodes leads, if one does.
async fn crash_leader(cluster: &mut Cluster, indices: &[usize]) {
    let leads = |index: &usize| cluster.node(*index).status().role == kms_control::ControlRole::Leader;
    let Some(leader) = indices.iter().copied().find(|index| leads(index)) else { return };
    cluster.kill(leader).await;
    cluster.start_node(leader).await;
}

#[tokio::test(start_paused = true)]
async fn a_witness_joins_votes_and_leaves() {
    let mut cluster = bootstrapped(2).await;
    let witness = cluster.prepare(region(2), RegionRole::Witness);
    join(&mut cluster, 0, witness).await;
    voters_are(&cluster, &[0, 1, witness]).await;
    let role =
        RegisterRegion { sealing_public_key: vec![], role: RegionRole::Witness, signing_public_key: vec![1; 32] };
    let registered = cluster.node(witness).propose(ControlBody::RegisterRegion(role)).await.unwrap();
    assert_eq!(registered.outcome, ControlOutcome::Done);
    // With its vote, two of three members are enough.
    cluster.kill(1).await;
    cluster.register(0, 1).await;
    cluster.start_node(1).await;
    change(&cluster, 0, remove(witness)).await;
    voters_are(&cluster, &[0, 1]).await;
    stops_permanently(&mut cluster, witness).await;
}

/// Adds nodes in these Regions, one after another, to a cluster whose voters are `present`.
async fn grow(cluster: &mut Cluster, present: &mut Vec<usize>, regions: std::ops::Range<usize>) {
    for index in regions {
        assert_eq!(cluster.prepare(region(index), RegionRole::Full), index);
        join(cluster, present[0], index).await;
        present.push(index);
        voters_are(cluster, present).await;
    }
}

#[tokio::test(start_paused = true)]
async fn founders_with_empty_disks_join_members_that_their_configuration_lacks() {
    for (founders, size) in [(1, 3), (2, 5)] {
        let mut cluster = bootstrapped(founders).await;
        let mut all: Vec<usize> = (0..founders).collect();
        cluster.register(0, 7).await;
        grow(&mut cluster, &mut all, founders..size).await;
        cluster.founding_wait_ms = 2_500;
        for index in 0..founders {
            cluster.lose_disk(index).await;
        }
        for index in 0..founders {
            cluster.start_node(index).await;
        }
        assert_eq!(crate::harness::registered(&*cluster.same_state(&all).await, 0), 7);
        eventually("the bootstrapping node votes", || cluster.node(0).is_undoubted().then_some(())).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_founder_that_is_cut_off_remembers_the_members_and_bootstraps_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("members");
    let mut cluster = Cluster::of(1);
    cluster.members_file = Some(file.clone());
    cluster.start_node(0).await;
    eventually("the bootstrapping node is recorded", || (cluster.node(0).members().len() == 1).then_some(())).await;
    cluster.register(0, 7).await;
    assert!(!file.exists(), "the configuration names all members");
    grow(&mut cluster, &mut vec![0], 1..3).await;
    eventually("the file names the members", || std::fs::read_to_string(&file).ok().filter(|it| it.contains("node-2")))
        .await;
    cluster.lose_disk(0).await;
    for index in [1, 2] {
        cluster.kill(index).await;
    }
    cluster.start_node(0).await;
    let alone = cluster.node(0).read_barrier(Duration::from_secs(1)).await;
    assert_eq!((alone, cluster.node(0).applied_index()), (Err(ControlLogError::NoMajority { sent: false }), 0));
    for index in [1, 2] {
        cluster.start_node(index).await;
    }
    cluster.register(0, 8).await;
    assert_eq!(cluster.same_state(&[0, 1, 2]).await.members().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_node_rejoins_after_all_regions_that_it_knows_have_left() {
    let mut cluster = bootstrapped(3).await;
    cluster.register(2, 7).await;
    cluster.same_state(&[0, 1, 2]).await;
    cluster.kill(2).await;
    for index in [3, 4] {
        cluster.prepare(region(index), RegionRole::Full);
        join(&mut cluster, 0, index).await;
        let votes = || cluster.node(0).members().get(index).is_some_and(|it| it.part == MemberPart::Voter);
        eventually("the new member votes", || votes().then_some(())).await;
    }
    for index in [0, 1] {
        change(&cluster, 3, remove(index)).await;
        stops_permanently(&mut cluster, index).await;
    }
    // First with the store from before these changes, and then with an empty one.
    for key in [8, 9] {
        cluster.start_node(2).await;
        voters_are(&cluster, &[2, 3, 4]).await;
        cluster.register(2, key).await;
        cluster.lose_disk(2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_cluster_of_the_same_name_does_not_mix_with_the_first() {
    let mut cluster = bootstrapped(1).await;
    cluster.register(0, 7).await;
    grow(&mut cluster, &mut vec![0], 1..3).await;
    cluster.lose_disk(0).await;
    for index in [1, 2] {
        cluster.kill(index).await;
    }
    cluster.start_node(0).await;
    cluster.register(0, 8).await;
    // What a member of the first cluster sends when it returns.
    let members = (0..3).map(|index| cluster.member(index)).map(|member| kms_proto::peer::v1::Member {
        node_id: member.node_id,
        region: member.region.to_string(),
        address: member.address,
        witness: false,
    });
    let probe = kms_proto::peer::v1::ProbeRequest {
        node_id: 2,
        applied_index: 1_000,
        members: members.collect(),
        signing_keys: vec![vec![7; 32].into()],
        ..Default::default()
    };
    assert_eq!(cluster.client_as(1, 0).probe(probe).await.unwrap_err().code(), tonic::Code::PermissionDenied);
    assert_eq!(cluster.node(0).status().peers, []);
}
