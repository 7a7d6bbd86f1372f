//! A majority that is connected commits, whatever the other links do, and holds no needless election.

use crate::harness::{Cluster, Sizes, TIMEOUT, create_key, eventually};
use futures::future::join_all;
use kms_core::control::{ControlBody, RegionRole};
use kms_service::{ControlLog, ControlLogError};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Longest time from a fault to a commit.
const TARGET: Duration = Duration::from_secs(10);
/// Time after which a cluster is idle, and probes least often.
const IDLE: Duration = Duration::from_secs(12);
/// Size of a packet that a link with a wrong MTU still carries.
const PACKET: usize = 1_000;

/// The links that are broken, by caller and callee.
type Pattern = BTreeSet<(usize, usize)>;

/// How a link is broken.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Dropped,
    Refused,
    AnswersSwallowed,
    LargeRequestsDropped,
    LargeAnswersDropped,
}

const FAULTS: [Fault; 5] =
    [Fault::Dropped, Fault::Refused, Fault::AnswersSwallowed, Fault::LargeRequestsDropped, Fault::LargeAnswersDropped];

impl Fault {
    fn cause(self, cluster: &Cluster, from: usize, to: usize) {
        match self {
            Self::Dropped => cluster.cut_calls(from, to),
            Self::Refused => cluster.refuse_calls(from, to),
            Self::AnswersSwallowed => cluster.pass_only(from, to, Sizes { answer_max: 0, ..Sizes::ANY }),
            Self::LargeRequestsDropped => cluster.pass_only(from, to, Sizes { request_max: PACKET, ..Sizes::ANY }),
            Self::LargeAnswersDropped => cluster.pass_only(from, to, Sizes { answer_max: PACKET, ..Sizes::ANY }),
        }
    }
}

/// Starts a cluster with the default times and a round trip of 100 ms. Returns it with its nodes, the leader first.
async fn start(size: usize, witness: Option<usize>) -> (Cluster, Vec<usize>) {
    let mut cluster = Cluster::of(size);
    cluster.default_times = true;
    cluster.slow_down(Duration::from_millis(100));
    if let Some(witness) = witness {
        cluster.places[witness].1 = RegionRole::Witness;
    }
    cluster.start_founders().await;
    sleep(IDLE).await;

    let mut nodes: Vec<usize> = (0..size).collect();
    let leader = cluster.leader_among(&nodes).await;
    nodes.rotate_left(leader);
    (cluster, nodes)
}

fn command_of(bytes: usize, index: usize, number: u8) -> ControlBody {
    let ControlBody::CreateKeySet(mut key) = create_key(index, number) else { panic!("another command") };
    key.first.as_mut().unwrap().1.bytes = vec![number; bytes];
    ControlBody::CreateKeySet(key)
}

/// Returns for each node whether it commits a command that needs several packets. All propose at once.
async fn commit(cluster: &Cluster, nodes: &[usize]) -> Vec<bool> {
    let proposals = nodes.iter().map(|index| cluster.node(*index).propose(command_of(3 * PACKET, *index, 1)));
    join_all(proposals).await.iter().map(Result::is_ok).collect()
}

fn highest_term(cluster: &Cluster, nodes: &[usize]) -> u64 {
    nodes.iter().map(|index| cluster.node(*index).status().term).max().unwrap()
}

fn links_of(size: usize) -> Vec<(usize, usize)> {
    let pairs = (0..size).flat_map(|from| (0..size).map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to).collect()
}

/// Returns the members of every majority in which each can connect to each other one.
fn in_a_majority(size: usize, broken: &Pattern) -> BTreeSet<usize> {
    let groups = (0..1_u32 << size).map(|bits| (0..size).filter(|at| bits >> at & 1 == 1).collect::<Vec<_>>());
    let is_connected = |group: &Vec<usize>| !broken.iter().any(|(from, to)| group.contains(from) && group.contains(to));
    groups.filter(|group| group.len() > size / 2).filter(is_connected).flatten().collect()
}

/// Breaks the links of an idle cluster, in which the leader has the place 0. `able` are the places that must commit.
async fn try_pattern(size: usize, witness: Option<usize>, broken: &Pattern, fault: Fault, able: &BTreeSet<usize>) {
    let (cluster, nodes) = start(size, witness).await;
    let case = format!("{fault:?} on {broken:?}, nodes {nodes:?}");
    let able: Vec<usize> = able.iter().map(|place| nodes[*place]).collect();

    for (from, to) in broken {
        fault.cause(&cluster, nodes[*from], nodes[*to]);
    }
    let began = Instant::now();
    assert!(!commit(&cluster, &able).await.contains(&false), "{case}: no commit");
    assert!(began.elapsed() <= TARGET, "{case}: {:?}", began.elapsed());

    // By now every link has had a large probe, and the rule has had its effect.
    tokio::time::sleep_until(began + IDLE + TARGET).await;
    let term = highest_term(&cluster, &nodes);
    let is_unhindered: Vec<bool> = nodes.iter().map(|index| cluster.node(*index).commit_obstacle().is_none()).collect();
    let commits = commit(&cluster, &nodes).await;
    if !able.is_empty() {
        assert!(nodes.iter().zip(&commits).all(|(index, commits)| *commits || !able.contains(index)), "{case}");
        assert_eq!(highest_term(&cluster, &nodes), term, "{case}: elections continue");
    }
    for (is_unhindered, commits) in is_unhindered.iter().zip(&commits) {
        assert!(*commits || !is_unhindered, "{case}: a node cannot commit, and reports no obstacle");
    }
    assert!(able.iter().all(|index| cluster.node(*index).commit_obstacle().is_none()), "{case}: a false obstacle");

    cluster.heal();
    assert!(!commit(&cluster, &nodes).await.contains(&false), "{case}: no commit after the repair");
    cluster.same_state(&nodes).await;
    for index in nodes {
        cluster.node(index).shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_connected_majority_commits_in_every_pattern_of_three_regions() {
    let links = links_of(3);
    for bits in 0..1_u32 << links.len() {
        let chosen = links.iter().enumerate().filter(|(at, _)| bits >> at & 1 == 1);
        let broken: Pattern = chosen.map(|(_, link)| *link).collect();
        try_pattern(3, None, &broken, Fault::Dropped, &in_a_majority(3, &broken)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_connected_majority_commits_however_the_links_of_the_leader_fail() {
    let patterns = [vec![(1, 0), (2, 0)], vec![(0, 1), (0, 2)], vec![(0, 1), (2, 0)], vec![(0, 1)], vec![(1, 0)]];
    for fault in FAULTS {
        for broken in patterns.clone().map(Pattern::from_iter) {
            try_pattern(3, None, &broken, fault, &in_a_majority(3, &broken)).await;
        }
    }
}

/// Draws a pattern that leaves one majority connected, and breaks two thirds of the other links.
fn drawn(size: usize, seed: u64) -> Pattern {
    let mut state = seed;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(state >> 33).unwrap() % bound
    };

    let mut majority: Vec<usize> = (0..size).collect();
    while majority.len() > size / 2 + 1 {
        majority.remove(below(majority.len()));
    }
    let mut broken = links_of(size);
    broken.retain(|(from, to)| !(majority.contains(from) && majority.contains(to)) && below(3) > 0);
    broken.into_iter().collect()
}

#[tokio::test(start_paused = true)]
async fn a_connected_majority_commits_in_seeded_patterns_of_five_regions() {
    for (seed, fault) in (0..20).zip(FAULTS.into_iter().cycle()) {
        let broken = drawn(5, seed);
        try_pattern(5, None, &broken, fault, &in_a_majority(5, &broken)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_connected_majority_commits_in_seeded_patterns_with_a_witness() {
    for (seed, fault) in (100..110).zip(FAULTS.into_iter().cycle()) {
        let broken = drawn(3, seed);
        try_pattern(3, Some(2), &broken, fault, &in_a_majority(3, &broken)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_majority_that_is_connected_through_one_member_replaces_a_leader_that_it_cannot_call() {
    let working = [(0, 1), (0, 2), (0, 3), (1, 2), (2, 1), (1, 3), (3, 1)];
    let broken = links_of(5).into_iter().filter(|link| !working.contains(link)).collect();
    try_pattern(5, None, &broken, Fault::Dropped, &[1, 2, 3].into()).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_stays_while_no_other_member_would_do_better() {
    let broken = [(1, 0), (2, 0), (1, 2), (2, 1)].into();
    try_pattern(3, None, &broken, Fault::Dropped, &[0].into()).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_answers_every_probe_and_cannot_commit_is_replaced() {
    let (cluster, nodes) = start(3, None).await;
    let [leader, first, second] = nodes[..] else { panic!("another size") };
    // Longer than a heartbeat may take, and shorter than a probe may.
    for follower in [first, second] {
        cluster.slow_down_between(leader, follower, Duration::from_millis(560));
    }

    let followers = [first, second];
    cluster.leader_among(&followers).await;
    assert_eq!(commit(&cluster, &followers).await, [true; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_link_that_drops_only_jumbo_frames_is_found_and_relayed() {
    let (cluster, nodes) = start(3, None).await;
    let [leader, follower, _] = nodes[..] else { panic!("another size") };
    cluster.pass_only(leader, follower, Sizes { request_max: 8_500, ..Sizes::ANY });

    cluster.node(leader).propose(command_of(12_000, leader, 1)).await.unwrap();
    cluster.same_state(&nodes).await;
    sleep(IDLE + TARGET).await;

    let relayed = cluster.node(leader).status().peers.into_iter().filter(|peer| peer.relayed && peer.reachable);
    assert_eq!(relayed.count(), 1);
    cluster.node(follower).propose(command_of(12_000, follower, 2)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_answers_every_probe_and_gets_no_entry_reports_that() {
    let (cluster, nodes) = start(3, None).await;
    let [leader, follower, relay] = nodes[..] else { panic!("another size") };
    for caller in [leader, relay] {
        cluster.pass_only(caller, follower, Sizes { request_max: 11_000, ..Sizes::ANY });
    }

    cluster.node(leader).propose(command_of(30_000, leader, 1)).await.unwrap();
    let is_left_behind = || cluster.node(follower).commit_obstacle().filter(|obstacle| obstacle.is_left_behind);
    eventually("the follower reports that it is left behind", is_left_behind).await;

    cluster.heal();
    eventually("the obstacle ends", || cluster.node(follower).commit_obstacle().is_none().then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_applied_an_entry_of_its_first_leader_reports_no_obstacle() {
    for round_trip in [1, 10, 100].map(Duration::from_millis) {
        let mut cluster = Cluster::of(3);
        cluster.default_times = true;
        cluster.slow_down(round_trip);
        // The first nodes go without a leader for longer than an election may take.
        for index in 0..3 {
            sleep(IDLE).await;
            cluster.start_node(index).await;
        }

        let began = Instant::now();
        let mut checks = 0;
        while began.elapsed() < IDLE {
            for node in (0..3).map(|index| cluster.node(index)).filter(|node| node.status().applied > 0) {
                assert_eq!(node.commit_obstacle(), None, "after {:?} at {round_trip:?}", began.elapsed());
                checks += 1;
            }
            sleep(Duration::from_millis(5)).await;
        }
        assert!(checks > 0, "the cluster was not bootstrapped");
    }
}

#[tokio::test(start_paused = true)]
async fn flapping_links_cause_one_election_at_most() {
    let one_link = [vec![(0, 1)], vec![(1, 0)], vec![(0, 1), (1, 0)], vec![(1, 2), (2, 1)]];
    let of_leader = [vec![(1, 0), (2, 0)], vec![(0, 1), (0, 2)]];
    let cases = one_link.iter().map(|links| (links, 0)).chain(of_leader.iter().map(|links| (links, 1)));
    for (links, allowed) in cases {
        let (cluster, nodes) = start(3, None).await;
        let mut leaders = BTreeSet::new();
        for period in [500, 1_500, 3_000, 6_000, 2_000, 6_000, 6_000].map(Duration::from_millis) {
            for (from, to) in links {
                cluster.cut_calls(nodes[*from], nodes[*to]);
            }
            sleep(period).await;
            cluster.heal();
            sleep(period).await;
            leaders.insert((cluster.leader_among(&nodes).await, highest_term(&cluster, &nodes)));
        }

        assert!(leaders.len() <= 1 + allowed, "{links:?}: {leaders:?}");
        assert_eq!(commit(&cluster, &nodes).await, [true; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_can_be_called_only_for_moments_is_replaced() {
    let (cluster, nodes) = start(3, None).await;
    let [leader, first, second] = nodes[..] else { panic!("another size") };
    for _ in 0..4 {
        cluster.cut_calls(first, leader);
        cluster.cut_calls(second, leader);
        sleep(Duration::from_secs(4)).await;
        cluster.heal();
        sleep(Duration::from_millis(500)).await;
    }

    assert_ne!(cluster.leader_among(&nodes).await, leader);
}

#[tokio::test(start_paused = true)]
async fn large_entries_on_slow_links_to_all_followers_cause_no_election() {
    let (cluster, nodes) = start(3, None).await;
    let leader = nodes[0];
    let term = highest_term(&cluster, &nodes);
    for follower in &nodes[1..] {
        cluster.limit(*follower, 100 * 1024);
    }

    // Each entry is a message of its own, and arrives within an election timeout. Probes wait behind all of them.
    let node = cluster.node(leader);
    let last = node.applied_index() + 10;
    let proposals = (1..=10).map(|number| async move {
        sleep(Duration::from_millis(10) * u32::from(number)).await;
        node.propose(command_of(50 * 1024, leader, number)).await.unwrap();
    });
    let is_unanswered = || node.status().peers.iter().all(|peer| !peer.reachable).then_some(());
    tokio::join!(join_all(proposals), eventually("no probe is answered", is_unanswered));
    let has_all = |index: &usize| cluster.node(*index).applied_index() >= last;
    eventually("all have the entries", || nodes.iter().all(has_all).then_some(())).await;

    assert_eq!(highest_term(&cluster, &nodes), term);
}

/// Starts a cluster with a short log, stops a follower, and lets the others purge what it lacks. Returns the leader, that
/// follower and the third node.
async fn leave_one_behind() -> (Cluster, [usize; 3]) {
    let mut cluster = Cluster::new();
    cluster.snapshot_log_entries = 32;
    cluster.start_founders().await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let away = (leader + 1) % 3;
    let third = (leader + 2) % 3;

    cluster.kill(away).await;
    for key in 1..=100 {
        cluster.register(leader, key).await;
    }
    cluster.purged(&[leader, third], 50).await;
    cluster.start_node(away).await;
    (cluster, [leader, away, third])
}

#[tokio::test(start_paused = true)]
async fn a_member_without_a_link_to_the_leader_gets_a_snapshot_through_a_relay() {
    let (cluster, [leader, away, _]) = leave_one_behind().await;
    cluster.refuse_calls(leader, away);
    cluster.refuse_calls(away, leader);

    cluster.same_state(&[0, 1, 2]).await;
    cluster.register(away, 1).await;
    assert_eq!(cluster.leader_among(&[0, 1, 2]).await, leader);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_does_not_wait_for_a_leader_that_cannot_call_it() {
    let (cluster, [_, away, _]) = leave_one_behind().await;
    cluster.disconnect(away);

    let caught_up = tokio::time::timeout(TIMEOUT, cluster.node(away).catch_up(Duration::from_secs(3))).await;
    assert_eq!(caught_up.unwrap(), Err(ControlLogError::NoMajority { sent: false }));
}
