//! Three control nodes in one process, while nodes and links fail.

use crate::harness::{
    Cluster, ELECTION_MAX, TIMEOUT, access, create_key, eventually, late_key, material_of, proposal_id, region,
    register, registered,
};
use kms_control::ControlRole;
use kms_core::control::{
    ControlBody, ControlCommand, ControlOutcome, FormatLevel, OperatorBody, RecoveryBody, Refusal,
};
use kms_proto::control_codec::{FORMAT_LEVEL_PREFIX, decode_outcome, encode_command};
use kms_proto::peer::v1 as pb;
use kms_service::{ControlLog, ControlLogError, PeerError, Peers};
use kms_store::{Keyspace, MemoryStore, Store as _, WriteBatch};
use kms_types::{CertificateId, KeyId, KeyState, RegionName, Timestamp};
use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Code;

#[tokio::test(start_paused = true)]
async fn every_node_proposes_and_all_apply_the_same() {
    let cluster = Cluster::start().await;
    for (index, number) in [(0, 10), (1, 11), (2, 12)] {
        cluster.register(index, 1).await;
        let outcome = cluster.node(index).propose(create_key(index, number)).await.map(|committed| committed.outcome);
        assert_eq!(outcome, Ok(ControlOutcome::Done));
        // The proposer reads its own change as soon as it has the answer.
        let key_id = KeyId::multi_region([number; 16]);
        assert_eq!(cluster.node(index).state().key_set(&key_id).unwrap().primary, region(index));
    }
    let state = cluster.same_state(&[0, 1, 2]).await;
    assert_eq!((state.regions().count(), state.key_sets().count()), (3, 3));
    for index in [0, 1, 2] {
        let observer = &cluster.observers[index];
        // The leader may still record the initial members, which changes the state again.
        let has_all = || (observer.seen().state == *cluster.node(index).state()).then_some(());
        eventually("the observer has heard all", has_all).await;
    }
}

async fn level_becomes(cluster: &Cluster, level: FormatLevel) {
    let has = |index: usize| cluster.node(index).state().format_level() == level;
    eventually(&format!("level {}", level.0), || (0..3).all(has).then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_gets_the_latest_format_level() {
    let mut cluster = Cluster::start().await;
    level_becomes(&cluster, FormatLevel::LATEST).await;
    // The level is part of the state, so a member has it again after a restart.
    cluster.kill(1).await;
    cluster.start_node(1).await;
    level_becomes(&cluster, FormatLevel::LATEST).await;
}

#[tokio::test(start_paused = true)]
async fn an_old_cluster_accepts_no_change_until_an_operator_raises_its_level() {
    let mut cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    cluster.same_state(&[0, 1, 2]).await;

    // Leaves the stores as the first release would have written them: without a level.
    for index in 0..3 {
        cluster.stores[index].barrier().unwrap();
        cluster.kill(index).await;
        let mut batch = WriteBatch::new();
        batch.remove(&[FORMAT_LEVEL_PREFIX][..]);
        cluster.stores[index].write_durably(Keyspace::Control, batch).unwrap();
    }
    for index in 0..3 {
        cluster.start_node(index).await;
    }
    cluster.leader_among(&[0, 1, 2]).await;

    // Several times the pause after which the leader of a new cluster would raise the level.
    tokio::time::sleep(Duration::from_secs(1)).await;
    level_becomes(&cluster, FormatLevel::FIRST).await;
    assert_eq!(cluster.node(0).propose(create_key(0, 10)).await, Err(ControlLogError::EarlierVersions));

    let raised = cluster.node(1).propose(ControlBody::RaiseFormat(FormatLevel::LATEST)).await;
    assert_eq!(raised.unwrap().outcome, ControlOutcome::Done);
    level_becomes(&cluster, FormatLevel::LATEST).await;
    assert_eq!(cluster.node(0).propose(create_key(0, 10)).await.unwrap().outcome, ControlOutcome::Done);
}

#[tokio::test(start_paused = true)]
async fn a_peer_from_before_the_previous_release_is_refused() {
    let cluster = Cluster::start().await;
    cluster.register(0, 1).await;

    // Such a peer does not name its process. Its log is empty, so it fits every bootstrap.
    let mut client = cluster.bare_client_as(1, 0).with_header("meridian-founding", "empty".parse().unwrap());
    let probe = pb::ProbeRequest { node_id: 2, ..Default::default() };
    let refusals =
        [client.probe(probe).await.unwrap_err(), client.read_index(pb::ReadIndexRequest::default()).await.unwrap_err()];
    for refusal in refusals {
        assert!(refusal.message().contains("migrate its data directory"), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn members_report_the_keys_that_lack_material_there() {
    let cluster = Cluster::start().await;
    let reported = eventually("all peers have reported", || {
        let peers = cluster.node(0).status().peers;
        peers.into_iter().map(|peer| peer.missing_material).collect::<Option<Vec<_>>>()
    });
    // The Regions of this cluster report two keys each and name one, so the second may be any key.
    for missing in reported.await {
        assert_eq!((missing.count, missing.keys.len()), (2, 1));
        assert!(
            missing.may_include(&KeyId::multi_region([9; 16])) && missing.may_include(&KeyId::multi_region([1; 16]))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_an_outcome() {
    let cluster = Cluster::start().await;
    let outcome = cluster.node(1).propose(create_key(1, 1)).await.map(|committed| committed.outcome);
    assert_eq!(outcome, Ok(ControlOutcome::Refused(Refusal::RegionUnknown)));
}

#[tokio::test(start_paused = true)]
async fn another_node_leads_after_the_leader_was_killed() {
    let mut cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    let old = cluster.leader_among(&[0, 1, 2]).await;
    let rest: Vec<usize> = (0..3).filter(|index| *index != old).collect();
    cluster.kill(old).await;
    let killed = Instant::now();
    // Proposed while there is no leader; waits for the election.
    cluster.register(rest[1], 2).await;
    let outage = killed.elapsed();
    assert!(outage < ELECTION_MAX + Duration::from_secs(3), "{outage:?}");
    cluster.start_node(old).await;
    cluster.register(old, 3).await;
    cluster.same_state(&[0, 1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_in_a_black_hole_is_replaced_and_follows_when_it_returns() {
    let cluster = Cluster::start().await;
    let old = cluster.leader_among(&[0, 1, 2]).await;
    let rest: Vec<usize> = (0..3).filter(|index| *index != old).collect();
    cluster.isolate(old);
    cluster.leader_among(&rest).await;
    cluster.register(rest[0], 1).await;
    let peers = eventually("peers of the lost node are noticed", || {
        let peers = cluster.node(old).status().peers;
        peers.iter().all(|peer| !peer.reachable).then_some(peers)
    });
    assert_eq!(peers.await.len(), 2);
    // The old leader commits nothing without the others.
    let barrier = cluster.node(old).read_barrier(Duration::from_millis(700)).await;
    assert_eq!(barrier, Err(ControlLogError::NoMajority { sent: false }));
    cluster.heal();
    cluster.leader_among(&[0, 1, 2]).await;
    cluster.register(old, 2).await;
    cluster.same_state(&[0, 1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_link_to_the_leader_proposes_and_reads_while_a_third_reaches_both() {
    for both_ways in [true, false] {
        let cluster = Cluster::start().await;
        let leader = cluster.leader_among(&[0, 1, 2]).await;
        let (follower, third) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.register(follower, 1).await;
        if both_ways {
            cluster.cut(leader, follower);
        } else {
            cluster.cut_calls(follower, leader);
        }
        cluster.register(follower, 2).await;
        let state = cluster.node(follower).state();
        assert_eq!(registered(&state, follower), 2, "it sees its own change");
        cluster.node(follower).read_barrier(TIMEOUT).await.unwrap();
        assert_eq!(cluster.leader_among(&[0, 1, 2]).await, leader, "a relay needs no election");
        cluster.register(third, 3).await;
        cluster.same_state(&[0, 1, 2]).await;
        cluster.heal();
        cluster.register(follower, 4).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_keeps_its_place_while_a_follower_is_dead() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let (dead, third) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.kill(dead).await;
    let term = cluster.node(leader).status().term;
    let connected = |index: usize| {
        let peers = cluster.node(index).status().peers;
        peers.iter().find(|peer| peer.region == region(leader + third - index)).map(|peer| peer.connected.len())
    };
    eventually("both know that the third is dead", || {
        (connected(leader) == Some(1) && connected(third) == Some(1)).then_some(())
    })
    .await;
    // More than the time after which a leader is refused.
    let until = Instant::now() + ELECTION_MAX * 2;
    while Instant::now() < until {
        cluster.register(third, 1).await;
    }
    assert_eq!(cluster.node(leader).status().term, term);
}

#[tokio::test(start_paused = true)]
async fn a_leader_keeps_its_place_while_large_entries_fill_a_slow_link() {
    const ENTRIES: u8 = 16;
    let mut cluster = Cluster::new();
    cluster.default_times = true;
    cluster.start_founders().await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let slow = (leader + 1) % 3;
    cluster.register(leader, 0).await;
    cluster.same_state(&[0, 1, 2]).await;
    cluster.kill(slow).await;
    cluster.limit(slow, 100 * 1024);
    cluster.start_node(slow).await;
    let reached = |cluster: &Cluster| cluster.node(slow).applied_index() == cluster.node(leader).applied_index();
    eventually("the slow member is back", || reached(&cluster).then_some(())).await;
    let term = cluster.node(leader).status().term;
    for number in 1..=ENTRIES {
        let ControlBody::CreateKeySet(mut key) = create_key(leader, number) else { panic!("another command") };
        key.first.as_mut().unwrap().1.bytes = vec![number; 64 * 1024];
        cluster.node(leader).propose(ControlBody::CreateKeySet(key)).await.unwrap();
    }
    // The link needs ten seconds for the entries, and probes wait behind them.
    let unanswered = || {
        let peers = cluster.node(leader).status().peers;
        peers.iter().any(|peer| peer.region == region(slow) && !peer.reachable).then_some(())
    };
    eventually("a probe without an answer", unanswered).await;
    eventually("the slow member has all entries", || reached(&cluster).then_some(())).await;
    assert_eq!(cluster.node(leader).status().term, term, "another leader was elected");
}

#[tokio::test(start_paused = true)]
async fn one_proposal_after_another_costs_the_leader_one_round_trip_each() {
    const ROUND_TRIP: Duration = Duration::from_millis(60);
    const PROPOSALS: u8 = 20;
    let mut cluster = Cluster::new();
    cluster.slow_down(ROUND_TRIP);
    cluster.start_founders().await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    cluster.register(leader, 0).await;
    let mut fastest = Duration::MAX;
    for key in 1..=PROPOSALS {
        let started = Instant::now();
        cluster.register(leader, key).await;
        fastest = fastest.min(started.elapsed());
    }
    // The delay is a lower bound: were two round trips needed, not one proposal could be done before both were over,
    // however busy or idle the machine.
    assert!(fastest >= ROUND_TRIP, "the links are not slow: {fastest:?}");
    assert!(fastest < ROUND_TRIP * 2, "{fastest:?} for the fastest of {PROPOSALS}");
}

#[tokio::test(start_paused = true)]
async fn read_barrier_needs_a_majority_and_sees_everything_committed() {
    let mut cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    for index in [0, 1, 2] {
        let barrier = cluster.node(index).read_barrier(TIMEOUT).await.unwrap();
        assert!(cluster.node(index).applied_index() >= barrier);
        assert!(cluster.node(index).state().region(&region(0)).is_some());
    }
    cluster.kill(1).await;
    cluster.kill(2).await;
    let barrier = cluster.node(0).read_barrier(Duration::from_millis(500)).await;
    assert_eq!(barrier, Err(ControlLogError::NoMajority { sent: false }));
    // Without the others there is nothing to catch up with, so a start does not wait for them.
    let started = Instant::now();
    assert_eq!(cluster.node(0).catch_up(ELECTION_MAX).await, Err(ControlLogError::NoMajority { sent: false }));
    assert!(started.elapsed() < TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_away_catches_up_from_a_snapshot() {
    let mut cluster = Cluster::new();
    cluster.snapshot_log_entries = 32;
    cluster.start_founders().await;
    cluster.register(0, 0).await;
    cluster.kill(2).await;
    for key in 1..=150 {
        cluster.register(0, key).await;
    }
    cluster.purged(&[0, 1], 100).await;
    cluster.start_node(2).await;
    let state = cluster.same_state(&[0, 1, 2]).await;
    assert_eq!(registered(&state, 0), 150);
    // Once at its start, and at least once by the snapshot.
    assert!(cluster.observers[2].seen().replaced >= 2);
    cluster.register(2, 200).await;
    // What it installed is what it has after a crash.
    cluster.kill(2).await;
    cluster.start_node(2).await;
    cluster.same_state(&[0, 1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_over_a_slow_link_that_breaks_is_continued_and_delays_nothing_else() {
    const KEYS: u8 = 64;
    let mut cluster = Cluster::new();
    cluster.snapshot_log_entries = 32;
    cluster.start_founders().await;
    cluster.register(0, 0).await;
    cluster.kill(2).await;
    for number in 1..=KEYS {
        let ControlBody::CreateKeySet(mut key) = create_key(0, number) else { panic!("another command") };
        key.first.as_mut().unwrap().1.bytes = vec![number; 50_000];
        let created = cluster.node(0).propose(ControlBody::CreateKeySet(key)).await.unwrap();
        assert_eq!(created.outcome, ControlOutcome::Done);
    }
    // At least 50 keys, hence 2.5 MB: 5 s over this link.
    let leader = cluster.leader_among(&[0, 1]).await;
    eventually("a snapshot", || (cluster.node(leader).status().snapshot > 60).then_some(())).await;
    cluster.purged(&[leader], 50).await;
    cluster.limit(2, 500_000);
    cluster.start_node(2).await;
    let committed = cluster.node(leader).applied_index();
    let returned = cluster.node(2).clone();
    // Shorter than the transfer: only silence ends the wait.
    let caught_up = tokio::spawn(async move { returned.catch_up(ELECTION_MAX * 3).await });
    let reachable = |cluster: &Cluster| {
        cluster.node(leader).status().peers.iter().any(|peer| peer.region == region(2) && peer.reachable)
    };
    // On the snapshot's own connection, a probe would wait for longer than its deadline.
    let progress = eventually("an answer in the second half of the transfer", || {
        let progress = cluster.node(2).status().receiving?;
        let halfway = progress.received > progress.total / 2 && progress.received < progress.total;
        (halfway && reachable(&cluster)).then_some(progress)
    });
    let progress = progress.await;
    assert!(progress.total > 2_500_000);
    assert!(!caught_up.is_finished(), "a node has not caught up while its snapshot arrives");
    cluster.disconnect(2);
    eventually("the connection is broken", || (!reachable(&cluster)).then_some(())).await;
    assert!(cluster.node(2).status().receiving.unwrap().received >= progress.received);
    cluster.heal();
    assert!(caught_up.await.unwrap().unwrap() >= committed);
    assert!(cluster.node(2).applied_index() >= committed);
    cluster.same_state(&[0, 1, 2]).await;
    eventually("the transfer is over", || cluster.node(2).status().receiving.is_none().then_some(())).await;
    let (carried, once) = (cluster.carried(2), progress.total);
    assert!(carried < once + progress.received / 2, "{carried} bytes for a snapshot of {once}: it began again");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_proposal_takes_effect_once() {
    let cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    cluster.register(1, 1).await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let proposer = if leader == 0 { 1 } else { 0 };
    let command = |number| ControlCommand {
        proposal_id: proposal_id(9, number),
        region: region(proposer),
        at: Timestamp::from_millis(1),
        body: create_key(proposer, 77),
    };
    let (first, second) = (encode_command(&command(1)), encode_command(&command(2)));
    let mut outcomes = Vec::new();
    for bytes in [&first, &first, &second] {
        let request = pb::ProposeRequest { command: bytes.clone().into(), node_id: proposer as u64 + 1 };
        let answer = cluster.client_as(proposer, leader).propose(request).await.unwrap().into_inner();
        let Some(pb::propose_response::Result::Committed(done)) = answer.result else { panic!("{answer:?}") };
        outcomes.push(decode_outcome(&done.outcome).unwrap());
    }
    let again = ControlOutcome::Refused(Refusal::KeyExists);
    assert_eq!(outcomes, [ControlOutcome::Done, ControlOutcome::Done, again]);
}

/// A node's state has an outcome before its observer has published the change. The clock runs, because the observer blocks.
#[tokio::test(flavor = "multi_thread")]
async fn a_proposal_without_an_answer_returns_only_after_the_observer_has_its_change() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let (follower, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let (node, id) = (cluster.node(follower), proposal_id(9, 1));

    let stall = cluster.observers[follower].stall();
    let is_in_state = || node.state().recent().find(&id).map(drop);
    tokio::select! {
        early = node.propose_as(id, register(7)) => panic!("the leader's answer was enough: {early:?}"),
        () = eventually("the outcome in the follower's state", is_in_state) => {}
    }

    // The first attempt fails, and the second finds the outcome.
    cluster.refuse_calls(follower, leader);
    cluster.refuse_calls(follower, third);
    let repeated = tokio::time::timeout(Duration::from_millis(500), node.propose_as(id, register(7))).await;
    assert_matches!(repeated, Err(_));

    // The first attempt lasts until the deadline.
    cluster.cut_calls(follower, leader);
    cluster.cut_calls(follower, third);
    assert_eq!(node.propose_as(id, register(7)).await, Err(ControlLogError::NoMajority { sent: true }));

    drop(stall);
    cluster.heal();
    assert_eq!(node.propose_as(id, register(7)).await.unwrap().outcome, ControlOutcome::Done);
    assert_eq!(registered(&cluster.observers[follower].seen().state, follower), 7);
}

#[tokio::test(start_paused = true)]
async fn a_region_speaks_for_itself_only() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let (caller, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut client = cluster.client_as(caller, leader);
    let command = ControlCommand {
        proposal_id: proposal_id(9, 1),
        region: region(other),
        at: Timestamp::from_millis(1),
        body: crate::harness::register(9),
    };
    let request = pb::ProposeRequest { command: encode_command(&command).into(), node_id: caller as u64 + 1 };
    assert_eq!(client.propose(request).await.unwrap_err().code(), Code::PermissionDenied);
    // Nor may it confirm its own new keys.
    let trust = RecoveryBody::TrustKeys {
        region: region(caller),
        sealing_public_key: vec![7; 32],
        signing_public_key: Vec::new(),
    };
    let command = ControlCommand {
        proposal_id: proposal_id(9, 2),
        region: region(caller),
        at: Timestamp::from_millis(1),
        body: ControlBody::Recovery(trust),
    };
    let request = pb::ProposeRequest { command: encode_command(&command).into(), node_id: caller as u64 + 1 };
    assert_eq!(client.propose(request).await.unwrap_err().code(), Code::PermissionDenied);
    let vote = Some(pb::Vote { term: 1_000, node_id: other as u64 + 1, committed: false });
    let ballot = pb::VoteRequest { vote, ..pb::VoteRequest::default() };
    assert_eq!(client.vote(ballot).await.unwrap_err().code(), Code::PermissionDenied);
    let append = pb::AppendEntriesRequest { vote, ..pb::AppendEntriesRequest::default() };
    let mut answers = client.append_entries(tokio_stream::iter([append])).await.unwrap().into_inner();
    assert_eq!(answers.message().await.unwrap_err().code(), Code::PermissionDenied);
    let garbage = pb::ProposeRequest { command: vec![0xff; 32].into(), node_id: caller as u64 + 1 };
    assert_eq!(client.propose(garbage).await.unwrap_err().code(), Code::InvalidArgument);
    assert!(cluster.node(leader).state().region(&region(other)).is_none());
    assert_eq!(cluster.node(leader).status().role, ControlRole::Leader);
}

#[tokio::test(start_paused = true)]
async fn the_bootstrap_node_with_a_lost_disk_joins_instead_of_bootstrapping_again() {
    let mut cluster = Cluster::start().await;
    cluster.register(1, 1).await;
    cluster.lose_disk(0).await;
    cluster.start_node(0).await;
    cluster.leader_among(&[0, 1, 2]).await;
    let state = cluster.same_state(&[0, 1, 2]).await;
    assert!(state.region(&region(1)).is_some());
    cluster.register(0, 2).await;
}

/// With its vote a node reports the end of its log, and the new leader relies on that. After a lost disk it is wrong.
#[tokio::test(start_paused = true)]
async fn a_node_that_loses_its_disk_after_its_vote_is_filled() {
    let mut cluster = Cluster::start().await;
    for number in 1..=20 {
        cluster.register(0, number).await;
    }
    cluster.same_state(&[0, 1, 2]).await;
    let former = cluster.leader_among(&[0, 1, 2]).await;
    cluster.kill(former).await;
    let others: Vec<usize> = (0..3).filter(|index| *index != former).collect();
    let leader = cluster.leader_among(&others).await;
    let voter = others.into_iter().find(|index| *index != leader).unwrap();
    cluster.start_node(former).await;
    cluster.register(former, 21).await;
    cluster.lose_disk(voter).await;
    cluster.start_node(voter).await;
    cluster.same_state(&[0, 1, 2]).await;
    cluster.register(voter, 22).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_new_disk_gives_no_vote_until_it_has_caught_up() {
    let mut cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    cluster.kill(0).await;
    cluster.kill(1).await;
    cluster.stores[2] = {
        cluster.kill(2).await;
        Arc::new(MemoryStore::new())
    };
    cluster.start_node(2).await;
    // Node 1 and a node with an empty store must not elect a leader: node 0 may have more entries.
    let ballot = pb::VoteRequest {
        vote: Some(pb::Vote { term: 1_000, node_id: 2, committed: false }),
        last_log_id: Some(pb::LogId { term: 1, node_id: 1, index: 3 }),
        ..pb::VoteRequest::default()
    };
    let refused = cluster.client_as(1, 2).vote(ballot).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    // Once all are back it catches up, and then its vote counts.
    cluster.start_node(0).await;
    cluster.start_node(1).await;
    cluster.leader_among(&[0, 1, 2]).await;
    cluster.register(2, 2).await;
}

#[tokio::test(start_paused = true)]
async fn everything_acknowledged_survives_a_power_cut_everywhere() {
    let mut cluster = Cluster::start().await;
    for key in 1..=20 {
        cluster.register(usize::from(key % 3), key).await;
    }
    for index in [0, 1, 2] {
        cluster.kill(index).await;
    }
    for index in [0, 1, 2] {
        cluster.start_node(index).await;
    }
    cluster.leader_among(&[0, 1, 2]).await;
    for index in [0, 1, 2] {
        cluster.node(index).read_barrier(TIMEOUT).await.unwrap();
        let state = cluster.node(index).state();
        let keys = [0, 1, 2].map(|of| registered(&state, of));
        assert_eq!(keys, [18, 19, 20]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_applied_revocation_survives_a_power_cut_without_a_majority() {
    let mut cluster = Cluster::start().await;
    level_becomes(&cluster, FormatLevel::LATEST).await;
    let serial = CertificateId::parse("0123").unwrap();
    let revocation = ControlBody::Operators(OperatorBody::RevokeSerial(serial.clone()));
    assert_eq!(cluster.node(1).propose(revocation).await.unwrap().outcome, ControlOutcome::Done);
    for index in [1, 0, 2] {
        cluster.kill(index).await;
    }
    cluster.start_node(1).await;
    assert!(cluster.node(1).state().operators().revoked_serials.contains_key(&serial));
}

#[tokio::test(start_paused = true)]
async fn replica_reports_come_from_the_region_asked() {
    let mut cluster = Cluster::start().await;
    let key_id = KeyId::multi_region([1; 16]);
    for asked in [0, 1, 2] {
        cluster.register(asked, 1).await;
        let report = cluster.node(0).replica_report(&region(asked), &key_id, TIMEOUT).await.unwrap();
        assert_eq!(report.materials, [material_of(&region(asked))]);
        assert_eq!(report.access, Some(access()));
        assert!(report.applied_index > 0, "the control log fills in how far the Region has applied it");
    }
    let stranger = RegionName::parse("sa-east-1").unwrap();
    let unknown = cluster.node(0).replica_report(&stranger, &key_id, TIMEOUT).await;
    assert_eq!(unknown, Err(PeerError::Unknown(stranger)));
    cluster.kill(2).await;
    let dead = cluster.node(0).replica_report(&region(2), &key_id, Duration::from_secs(1)).await;
    assert_eq!(dead, Err(PeerError::Unreachable(region(2))));
}

#[tokio::test(start_paused = true)]
async fn a_place_for_a_replica_is_reserved_in_the_region_asked() {
    let cluster = Cluster::start().await;
    let key_id = KeyId::multi_region([1; 16]);
    let account = kms_types::AccountId::parse("111122223333").unwrap();
    let room = cluster.node(0).reserve_replica(&region(1), &key_id, account, TIMEOUT).await;
    assert_eq!(room, Ok(Some(kms_service::KeyRoom { count: 111_122_223_333, quota: 7 })));
}

#[tokio::test(start_paused = true)]
async fn a_replica_is_awaited_until_its_region_has_it_and_not_where_the_region_is_away() {
    let mut cluster = Cluster::start().await;
    let node = cluster.node(0);
    node.await_replica(&region(1), &late_key(), TIMEOUT).await;
    let report = node.replica_report(&region(1), &late_key(), TIMEOUT).await.unwrap();
    assert_eq!(report.state, Some(KeyState::Enabled));
    cluster.kill(2).await;
    // Far longer than the test may take.
    let deadline = Duration::from_secs(3_600);
    tokio::time::timeout(TIMEOUT, cluster.node(0).await_replica(&region(2), &late_key(), deadline)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_store_of_another_node_is_refused() {
    let mut cluster = Cluster::start().await;
    cluster.kill(0).await;
    let store = Arc::clone(&cluster.stores[0]);
    cluster.kill(1).await;
    cluster.stores[1] = store;
    let refused = cluster.try_start(1).await;
    assert_matches!(refused, Err(kms_control::ControlError::ForeignStore { .. }));
}

#[tokio::test(start_paused = true)]
async fn an_idle_cluster_keeps_its_leader_and_replaces_a_failed_one() {
    // A cluster is idle after 10 s. From then on, openraft's timer is paused on all members.
    const QUIET: Duration = Duration::from_secs(15);
    let cluster = Cluster::start().await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let (term, started) = (cluster.node(leader).status().term, Instant::now());
    eventually("the quiet time has passed", || {
        assert_eq!([0, 1, 2].map(|index| cluster.node(index).status().term), [term; 3]);
        (started.elapsed() > QUIET).then_some(())
    })
    .await;
    cluster.isolate(leader);
    let next = cluster.leader_among(&[(leader + 1) % 3, (leader + 2) % 3]).await;
    cluster.register(next, 1).await;
    cluster.heal();
    cluster.register(leader, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_command_that_cannot_be_read_never_enters_the_log() {
    let cluster = Cluster::start().await;
    for index in 0..3 {
        let unreadable = cluster.node(index).propose(ControlBody::RaiseFormat(FormatLevel(0))).await.unwrap();
        let malformed = ControlOutcome::Refused(kms_core::control::Refusal::Malformed);
        assert_eq!((unreadable.outcome, unreadable.index), (malformed, None));
        let next = cluster.node(index).propose(ControlBody::RaiseFormat(FormatLevel::FIRST)).await.unwrap();
        assert_eq!(next.outcome, ControlOutcome::Done);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_lacks_a_committed_entry_is_not_confirmed_by_a_majority_without_a_leader() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let (behind, ahead) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.register(leader, 1).await;
    cluster.same_state(&[0, 1, 2]).await;
    eventually("the member votes", || cluster.node(behind).is_undoubted().then_some(())).await;
    cluster.isolate(behind);
    cluster.register(leader, 2).await;
    cluster.kill(leader).await;
    // The member that is behind can ask the other one, but gets no entries from it.
    cluster.heal();
    cluster.cut_calls(ahead, behind);
    let reaches = || cluster.node(behind).status().peers.iter().any(|peer| peer.reachable).then_some(());
    eventually("a majority answers", reaches).await;
    let refused = cluster.node(behind).confirm_current(Duration::from_secs(2)).await;
    assert_matches!(refused, Err(ControlLogError::NoMajority { .. }));
    assert_eq!(registered(&cluster.node(behind).state(), leader), 1);

    cluster.heal();
    cluster.node(behind).confirm_current(TIMEOUT).await.unwrap();
    assert_eq!(registered(&cluster.node(behind).state(), leader), 2);
}
