//! A member with an older copy of its store, or with a state that differs from the others', undoes no change.

use crate::harness::{Cluster, ELECTION_MAX, REGIONS, TIMEOUT, eventually, region, registered};
use futures::FutureExt as _;
use kms_control::{ControlRole, Doubt, PeerProbe};
use kms_core::control::{ControlBody, ControlOutcome, FormatLevel, OperatorBody, ProposalId};
use kms_proto::peer::v1 as pb;
use kms_service::{ControlLog, ControlLogError};
use kms_store::{Keyspace, MemoryStore, Store, WriteBatch};
use kms_types::CertificateId;
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

/// A backup of a stopped node's store.
fn copy_of(cluster: &Cluster, index: usize) -> Arc<MemoryStore> {
    Arc::new(cluster.stores[index].crash())
}

async fn start_with_markers() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.directories = Some(REGIONS.map(|_| tempfile::tempdir().unwrap()).into());
    cluster.start_founders().await;
    cluster
}

/// Restores an older copy as from a backup: the marker beside the store is a new file.
async fn restore(cluster: &mut Cluster, index: usize, copy: &MemoryStore) {
    cluster.stores[index] = Arc::new(copy.crash());
    if let Some(directories) = &mut cluster.directories {
        directories[index] = tempfile::tempdir().unwrap();
    }
    cluster.start_node(index).await;
}

/// Checks that no leader is elected for as long as two elections take, and that the node in doubt refuses its vote.
async fn nobody_is_elected(cluster: &Cluster, doubtful: usize, other: usize) {
    let ballot = pb::VoteRequest {
        vote: Some(pb::Vote { term: 1_000, node_id: other as u64 + 1, committed: false }),
        last_log_id: Some(pb::LogId { term: 1, node_id: 1, index: 3 }),
        ..pb::VoteRequest::default()
    };
    let refused = cluster.client_as(other, doubtful).vote(ballot).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    let until = tokio::time::Instant::now() + ELECTION_MAX * 2;
    while tokio::time::Instant::now() < until {
        for index in [doubtful, other] {
            assert_ne!(cluster.node(index).status().role, ControlRole::Leader, "{} was elected", region(index));
        }
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
}

fn key_of(cluster: &Cluster, at: usize, of: usize) -> u8 {
    registered(&cluster.node(at).state(), of)
}

#[tokio::test(start_paused = true)]
async fn a_restored_directory_does_not_outvote_what_was_acknowledged() {
    let mut cluster = start_with_markers().await;
    cluster.register(0, 1).await;
    cluster.kill(1).await;
    let backup = copy_of(&cluster, 1);
    cluster.start_node(1).await;
    cluster.leader_among(&[0, 1, 2]).await;
    assert_eq!(cluster.node(1).doubt(), None, "a restart is no reason for a doubt");
    // The third Region has not seen this change, nor that the second acknowledged it.
    cluster.kill(2).await;
    cluster.leader_among(&[0, 1]).await;
    cluster.register(0, 2).await;
    cluster.kill(0).await;
    cluster.kill(1).await;
    restore(&mut cluster, 1, &backup).await;
    cluster.start_node(2).await;
    assert_eq!(cluster.node(1).doubt(), Some(Doubt::OlderStore));
    nobody_is_elected(&cluster, 1, 2).await;
    cluster.start_node(0).await;
    cluster.leader_among(&[0, 1, 2]).await;
    cluster.same_state(&[0, 1, 2]).await;
    assert_eq!(key_of(&cluster, 1, 0), 2);
    eventually("the restored node votes again", || cluster.node(1).is_undoubted().then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_disk_is_recognised_by_what_others_have_seen() {
    let mut cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let (restored, observer) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.kill(restored).await;
    let backup = copy_of(&cluster, restored);
    cluster.start_node(restored).await;
    for key in 2..5 {
        cluster.register(restored, key).await;
    }
    let (applied, node_id) = (cluster.node(restored).applied_index(), restored as u64 + 1);
    let seen = |peer: &PeerProbe| peer.node_id == node_id && peer.applied >= Some(applied);
    let has_seen = || cluster.node(observer).status().peers.iter().any(seen).then_some(());
    eventually("one node has seen the other", has_seen).await;
    cluster.kill(leader).await;
    cluster.kill(restored).await;
    // The marker does not show it, because the whole disk is the old one.
    restore(&mut cluster, restored, &backup).await;
    eventually("the doubt", || (cluster.node(restored).doubt() == Some(Doubt::OlderStore)).then_some(())).await;
    nobody_is_elected(&cluster, restored, observer).await;
    cluster.start_node(leader).await;
    cluster.leader_among(&[0, 1, 2]).await;
    cluster.same_state(&[0, 1, 2]).await;
    assert_eq!(key_of(&cluster, restored, restored), 4);
    eventually("the restored node votes again", || cluster.node(restored).is_undoubted().then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn with_all_others_there_one_restored_member_holds_nothing_up() {
    let mut cluster = start_with_markers().await;
    cluster.register(0, 1).await;
    cluster.kill(1).await;
    let backup = copy_of(&cluster, 1);
    for index in [0, 2] {
        cluster.kill(index).await;
    }
    restore(&mut cluster, 1, &backup).await;
    cluster.start_node(0).await;
    cluster.start_node(2).await;
    cluster.leader_among(&[0, 1, 2]).await;
    cluster.register(1, 2).await;
    eventually("the restored node votes again", || cluster.node(1).is_undoubted().then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_restored_as_a_whole_starts_once_an_operator_accepts_it() {
    let mut cluster = start_with_markers().await;
    cluster.register(0, 1).await;
    cluster.same_state(&[0, 1, 2]).await;
    let backups: Vec<_> = [0, 1, 2].map(|index| copy_of(&cluster, index)).into();
    cluster.register(0, 2).await;
    for index in [0, 1, 2] {
        cluster.kill(index).await;
    }
    for index in [0, 1, 2] {
        restore(&mut cluster, index, &backups[index]).await;
    }
    for index in [0, 1, 2] {
        assert_eq!(cluster.node(index).doubt(), Some(Doubt::OlderStore));
    }
    nobody_is_elected(&cluster, 1, 2).await;
    for index in [0, 1, 2] {
        assert!(cluster.node(index).accept_store().await.unwrap());
        assert!(!cluster.node(index).accept_store().await.unwrap(), "there is nothing left to accept");
    }
    cluster.leader_among(&[0, 1, 2]).await;
    cluster.register(1, 3).await;
    cluster.same_state(&[0, 1, 2]).await;
    assert_eq!(key_of(&cluster, 2, 0), 1, "the change after the backup is gone");
    // The acceptance lasts.
    cluster.kill(0).await;
    cluster.start_node(0).await;
    cluster.leader_among(&[0, 1, 2]).await;
    assert_eq!(cluster.node(0).doubt(), None);
    // A new disk lacks the accepted incarnation, which the others remember.
    let seen = || cluster.node(1).status().peers.iter().all(|peer| peer.reachable && !peer.joining).then_some(());
    eventually("the others have seen the accepted store", seen).await;
    cluster.lose_disk(0).await;
    cluster.start_node(0).await;
    eventually("the new disk is filled", || cluster.node(0).is_undoubted().then_some(())).await;
}

/// Lets the third node get `entries` more than the copies of the others have, after `elections`, and a revocation. Then
/// stops it, and starts the others from their copies. Returns the last index that the third node has applied.
async fn leave_the_third_ahead(cluster: &mut Cluster, elections: usize, entries: u8) -> u64 {
    eventually("the latest level", || (cluster.node(0).state().format_level() == FormatLevel::LATEST).then_some(()))
        .await;
    cluster.register(0, 1).await;
    cluster.same_state(&[0, 1, 2]).await;
    let copies = [0, 1].map(|index| copy_of(cluster, index));
    for _ in 0..elections {
        let leader = cluster.leader_among(&[0, 1, 2]).await;
        cluster.kill(leader).await;
        cluster.start_node(leader).await;
    }
    for key in 0..entries {
        cluster.register(2, 100 + key).await;
    }
    let revocation = ControlBody::Operators(OperatorBody::RevokeSerial(CertificateId::parse("7a").unwrap()));
    assert_eq!(cluster.node(2).propose(revocation).await.unwrap().outcome, ControlOutcome::Done);
    let applied = cluster.node(2).read_barrier(TIMEOUT).await.unwrap();
    cluster.stores[2].barrier().unwrap();
    for index in [2, 1, 0] {
        cluster.kill(index).await;
    }
    for index in [0, 1] {
        restore(cluster, index, &copies[index]).await;
    }
    applied
}

/// Starts the third node, which must return its revocation and follow the others, also after a restart.
async fn the_third_follows(cluster: &mut Cluster) {
    cluster.leader_among(&[0, 1]).await;
    cluster.register(0, 2).await;
    cluster.start_node(2).await;
    cluster.node(2).catch_up(TIMEOUT).await.unwrap();
    assert_eq!(key_of(cluster, 2, 0), 2, "no read succeeds on the diverged state");
    assert_eq!(cluster.node(2).state().operators().revoked_serials.len(), 1);
    assert!(cluster.node(2).state().region(&region(2)).is_none() && cluster.node(2).rewinds() == 1);
    eventually("the third node votes again", || cluster.node(2).is_undoubted().then_some(())).await;
    assert_eq!(cluster.observers[2].seen().diverged, [true, false]);
    assert!(cluster.node(2).stopped().now_or_never().is_none());
    cluster.register(2, 3).await;
    cluster.kill(2).await;
    cluster.start_node(2).await;
    cluster.same_state(&[0, 1, 2]).await;
    eventually("the third node votes after a restart", || cluster.node(2).is_undoubted().then_some(())).await;
    // Its log counts for a majority.
    cluster.kill(0).await;
    cluster.register(1, 4).await;
    cluster.same_state(&[1, 2]).await;
    assert_eq!((key_of(cluster, 2, 0), key_of(cluster, 2, 1), key_of(cluster, 1, 2)), (2, 4, 3));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_with_later_terms_follows_the_accepted_copies() {
    for (elections, entries) in [(3, 30), (0, 1)] {
        let mut cluster = start_with_markers().await;
        leave_the_third_ahead(&mut cluster, elections, entries).await;
        for index in [0, 1] {
            assert!(cluster.node(index).accept_store().await.unwrap());
        }
        the_third_follows(&mut cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_read_succeeds_on_a_diverged_log_that_is_as_long_as_the_leaders() {
    let mut cluster = start_with_markers().await;
    eventually("the initial members are recorded", || (cluster.node(0).members().len() == 3).then_some(())).await;
    let length = leave_the_third_ahead(&mut cluster, 0, 10).await;
    for index in [0, 1] {
        assert!(cluster.node(index).accept_store().await.unwrap());
    }
    while cluster.node(0).read_barrier(TIMEOUT).await.unwrap() < length {
        cluster.register(0, 2).await;
    }
    cluster.start_node(2).await;
    // Without the leader's messages, only its answer shows the difference.
    for index in [0, 1] {
        cluster.cut_calls(index, 2);
    }
    let read = cluster.node(2).read_barrier(Duration::from_secs(3)).await;
    assert!(read.is_err() || key_of(&cluster, 2, 0) == 2, "{read:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_ahead_of_restored_disk_images_follows_them_without_a_command() {
    let mut cluster = Cluster::new();
    // The third node has a snapshot of entries that the others never get.
    cluster.snapshot_log_entries = 16;
    cluster.start_founders().await;
    leave_the_third_ahead(&mut cluster, 0, 40).await;
    the_third_follows(&mut cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_a_longer_log_undoes_no_revocation() {
    let mut cluster = start_with_markers().await;
    cluster.snapshot_log_entries = 16;
    leave_the_third_ahead(&mut cluster, 0, 1).await;
    for index in [0, 1] {
        assert!(cluster.node(index).accept_store().await.unwrap());
    }
    cluster.leader_among(&[0, 1]).await;
    let past_the_third = cluster.node(0).applied_index() + 10;
    for key in 10..110 {
        cluster.register(0, key).await;
    }
    cluster.purged(&[0, 1], past_the_third).await;
    the_third_follows(&mut cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_diverged_node_gives_no_vote_and_keeps_its_state_until_a_leader_answers() {
    let mut cluster = Cluster::start().await;
    cluster.register(2, 7).await;
    for index in [0, 1] {
        cluster.kill(index).await;
    }
    let vote = Some(pb::Vote { term: 500, node_id: 1, committed: true });
    let leader_commit = Some(pb::LogId { term: 500, node_id: 1, index: 1 });
    let heartbeat = pb::AppendEntriesRequest { vote, leader_commit, ..Default::default() };
    let answers = cluster.client_as(0, 2).append_entries(futures::stream::iter([heartbeat])).await;
    assert_eq!(answers.unwrap().into_inner().message().await.unwrap_err().code(), Code::Unavailable);
    assert_eq!(cluster.node(2).doubt(), Some(Doubt::Diverged));
    let vote = Some(pb::Vote { term: 501, node_id: 1, committed: false });
    let ballot = pb::VoteRequest { vote, last_log_id: leader_commit, ..Default::default() };
    assert_eq!(cluster.client_as(0, 2).vote(ballot).await.unwrap_err().code(), Code::Unavailable);
    assert_eq!(
        cluster.node(2).propose(crate::harness::register(8)).await,
        Err(ControlLogError::NoMajority { sent: false })
    );
    assert_eq!(key_of(&cluster, 2, 2), 7);
    for index in [0, 1] {
        cluster.start_node(index).await;
    }
    eventually("the node votes again", || cluster.node(2).is_undoubted().then_some(())).await;
    cluster.register(2, 9).await;
}

/// Sends what a leader sends after it has returned to a snapshot with memory: another entry under the ID of an applied one.
async fn contradict(cluster: &Cluster, leader: usize, follower: usize) {
    let status = cluster.node(follower).status();
    let (term, node_id) = (status.term, leader as u64 + 1);
    let id = |index| Some(pb::LogId { term, node_id, index });
    let request = pb::AppendEntriesRequest {
        vote: Some(pb::Vote { term, node_id, committed: true }),
        prev_log_id: id(status.applied - 1),
        entries: vec![pb::Entry { log_id: id(status.applied), payload: Some(pb::entry::Payload::Blank(pb::Blank {})) }],
        ..Default::default()
    };

    let answers = cluster.client_as(leader, follower).append_entries(futures::stream::iter([request])).await;
    assert_eq!(answers.unwrap().into_inner().message().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn followers_keep_their_log_and_depose_a_leader_that_has_gone_back_within_its_term() {
    let cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    cluster.same_state(&[0, 1, 2]).await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let [first, second] = [(leader + 1) % 3, (leader + 2) % 3];

    contradict(&cluster, leader, first).await;
    let read = cluster.node(first).read_barrier(TIMEOUT).await;
    assert!(read.is_err(), "the leader still has a majority, but its answer does not count");
    contradict(&cluster, leader, second).await;

    cluster.leader_among(&[first, second]).await;
    cluster.register(first, 2).await;
    cluster.same_state(&[0, 1, 2]).await;
    for follower in [first, second] {
        assert_eq!(cluster.observers[follower].seen().diverged, [false; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_follows_a_majority_that_has_gone_back_and_repeated_its_term() {
    let mut cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    cluster.same_state(&[0, 1, 2]).await;
    let copies = [0, 1].map(|index| copy_of(&cluster, index));
    cluster.kill(2).await;

    let mut terms = Vec::new();
    for (key, entries) in [(2, 3), (3, 9)] {
        for index in [0, 1] {
            cluster.kill(index).await;
        }
        for index in [0, 1] {
            restore(&mut cluster, index, &copies[index]).await;
        }
        // Without calls of its own, the second node cannot win.
        cluster.cut_calls(1, 0);
        assert_eq!(cluster.leader_among(&[0, 1]).await, 0);
        cluster.heal();
        terms.push(cluster.node(0).status().term);

        for _ in 0..entries {
            cluster.register(0, key).await;
        }
        cluster.start_node(2).await;
        assert_eq!(registered(&*cluster.same_state(&[0, 1, 2]).await, 0), key);
        eventually("the third node votes", || cluster.node(2).is_undoubted().then_some(())).await;
        cluster.stores[2].barrier().unwrap();
        cluster.kill(2).await;
    }
    assert_eq!(terms[0], terms[1]);
}

#[tokio::test(start_paused = true)]
async fn the_vote_that_a_founder_never_stores_is_no_evidence_of_an_older_store() {
    let mut cluster = Cluster::new();
    cluster.start_node(1).await;
    let mut founder = cluster.client_as(0, 1);
    founder.probe(pb::ProbeRequest { founding: true, ..pb::ProbeRequest::default() }).await.unwrap();
    assert!(cluster.node(1).is_undoubted());
    let seen = |term| {
        let vote = Some(pb::Vote { term, node_id: 2, committed: true });
        let position = pb::Position { incarnation: 0, vote, last: Some(pb::LogId { term: 0, node_id: 2, index: 0 }) };
        pb::ProbeRequest { seen: Some(position), ..pb::ProbeRequest::default() }
    };
    founder.probe(seen(0)).await.unwrap();
    assert_eq!((cluster.node(1).doubt(), cluster.node(1).is_copy().unwrap()), (None, false));
    founder.probe(seen(1)).await.unwrap();
    assert_eq!((cluster.node(1).doubt(), cluster.node(1).is_copy().unwrap()), (Some(Doubt::OlderStore), true));
}

/// A node with a new disk, the lease and a recovery all judge by this position what the cluster may have committed.
#[tokio::test(start_paused = true)]
async fn a_node_reports_its_last_entry_after_it_has_voted() {
    let mut cluster = Cluster::start().await;
    cluster.register(1, 7).await;
    let applied = cluster.node(1).applied_index();
    for index in 0..3 {
        cluster.kill(index).await;
    }
    cluster.start_node(1).await;
    cluster.node(1).asked().await;
    let mut candidate = cluster.client_as(0, 1);
    let node_id = cluster.member(0).node_id;
    let ballot = pb::VoteRequest {
        vote: Some(pb::Vote { term: 1_000, node_id, committed: false }),
        last_log_id: Some(pb::LogId { term: 999, node_id, index: 1_000 }),
        ..pb::VoteRequest::default()
    };
    assert!(candidate.vote(ballot).await.unwrap().into_inner().granted);
    let position = candidate.probe(pb::ProbeRequest::default()).await.unwrap().into_inner().position.unwrap();
    assert_eq!(position.vote.unwrap().term, 1_000);
    assert!(position.last.is_some_and(|last| last.index >= applied), "{position:?} lacks the entry {applied}");
}

/// Changes a row of the state in the store, as a fault of disk or memory would.
fn damage(store: &MemoryStore) {
    let key = [&[0x10][..], region(0).as_str().as_bytes()].concat();
    assert!(store.get(Keyspace::Control, &key).unwrap().is_some());
    let mut batch = WriteBatch::new();
    batch.remove(key);
    store.write(Keyspace::Control, batch).unwrap();
    store.barrier().unwrap();
}

async fn a_differing_state_is_replaced(damaged_leads: bool) {
    let mut cluster = Cluster::start().await;
    for index in [0, 1, 2] {
        cluster.register(index, 1).await;
    }
    cluster.same_state(&[0, 1, 2]).await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let damaged = if damaged_leads { leader } else { (leader + 1) % 3 };
    for index in [0, 1, 2] {
        cluster.stores[index].barrier().unwrap();
        cluster.kill(index).await;
    }
    damage(&cluster.stores[damaged]);
    let others: Vec<usize> = [0, 1, 2].into_iter().filter(|index| *index != damaged).collect();
    // One of the others comes last, so that the damaged one may be elected.
    cluster.start_node(damaged).await;
    cluster.start_node(others[0]).await;
    cluster.leader_among(&[damaged, others[0]]).await;
    let undecided = || cluster.node(others[0]).status().state_fault.filter(|fault| !fault.decided);
    let fault = eventually("a fault of two", undecided).await;
    assert_eq!(fault.regions, [region(damaged), region(others[0])].into());
    assert_eq!(cluster.node(damaged).doubt(), None, "no member doubts its store without a majority");
    cluster.start_node(others[1]).await;
    let state = cluster.same_state(&[0, 1, 2]).await;
    assert!(state.region(&region(0)).is_some());
    let settled = || {
        let well = |index| {
            let node = cluster.node(index);
            node.is_undoubted() && node.status().state_fault.is_none()
        };
        [0, 1, 2].into_iter().all(well).then_some(())
    };
    eventually("no fault is left", settled).await;
    cluster.leader_among(&[0, 1, 2]).await;
    cluster.register(damaged, 9).await;
    cluster.same_state(&[0, 1, 2]).await;
    let heard = || (cluster.observers[damaged].seen().state == *cluster.node(damaged).state()).then_some(());
    eventually("the observer has the new state", heard).await;
    // Its store is repaired as well.
    cluster.kill(damaged).await;
    cluster.start_node(damaged).await;
    cluster.same_state(&[0, 1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_state_that_differs_from_the_majority_is_replaced() {
    a_differing_state_is_replaced(false).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_state_differs_stops_leading() {
    a_differing_state_is_replaced(true).await;
}

#[tokio::test(start_paused = true)]
async fn a_region_whose_state_differs_makes_no_shared_change() {
    let mut cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    cluster.same_state(&[0, 1, 2]).await;
    // A state is visible before its rows are written.
    cluster.node(2).read_barrier(TIMEOUT).await.unwrap();
    cluster.stores[2].barrier().unwrap();
    cluster.kill(2).await;
    damage(&cluster.stores[2]);
    cluster.start_node(2).await;
    // Cut off from the others after the comparison, it cannot be filled.
    // The doubt may have come and gone between two polls. The node has then replaced the state with which it started.
    let is_noticed =
        || cluster.node(2).doubt() == Some(Doubt::StateDiffers) || cluster.observers[2].seen().replaced > 1;
    let doubt = || is_noticed().then(|| cluster.isolate(2));
    eventually("the doubt", doubt).await;
    if cluster.node(2).doubt().is_some() {
        let refused = cluster.node(2).propose(crate::harness::register(2)).await;
        assert_eq!(refused, Err(ControlLogError::NoMajority { sent: false }));
        let repeatable = cluster.node(2).propose_as(ProposalId([7; 16]), crate::harness::register(2)).now_or_never();
        assert_eq!(repeatable, Some(refused));
    }
    cluster.heal();
    cluster.same_state(&[0, 1, 2]).await;
    // The node compares its new state with the others before it trusts it.
    eventually("the doubt ends", || cluster.node(2).doubt().is_none().then_some(())).await;
    cluster.node(2).read_barrier(TIMEOUT).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_hold_commits_only_the_record_of_going_back() {
    let cluster = start_with_markers().await;
    let holds = [0, 1, 2].map(|index| cluster.node(index).hold_proposals());
    let held = cluster.node(1).propose(crate::harness::register(9));
    tokio::pin!(held);
    tokio::time::timeout(ELECTION_MAX, &mut held).await.unwrap_err();
    let raise = kms_core::control::ControlBody::RaiseFormat(kms_core::control::FormatLevel::LATEST);
    drop(holds);
    held.await.unwrap();
    cluster.node(1).propose(raise).await.unwrap();
    let _holds = [0, 1, 2].map(|index| cluster.node(index).hold_proposals());
    cluster.node(1).propose(kms_core::control::identity::Revision::default().end_epoch()).await.unwrap();
}
