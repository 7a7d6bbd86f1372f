//! A leader that has returned to a snapshot with memory writes new entries under the IDs of those that it has forgotten.
//! No node takes one for the other.

use crate::harness::{Cluster, ELECTION_MAX, eventually, proposal_id, region};
use futures::future::join_all;
use kms_core::control::{ControlBody, ControlCommand, FormatLevel, OperatorBody};
use kms_proto::control_codec::encode_command;
use kms_proto::peer::v1 as pb;
use kms_service::ControlLog;
use kms_types::{CertificateId, Timestamp};
use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

/// Serial numbers that the forgotten entries revoke, and those that the new ones do.
const FORGOTTEN: [&str; 4] = ["a1", "a2", "a3", "a4"];
const NEW: [&str; 6] = ["b1", "b2", "b3", "b4", "b5", "b6"];

fn revocation(serial: &str) -> ControlBody {
    ControlBody::Operators(OperatorBody::RevokeSerial(CertificateId::parse(serial).unwrap()))
}

/// Whether the followers have learnt that the forgotten entries are committed.
#[derive(Clone, Copy, PartialEq)]
enum Forgotten {
    Applied,
    OnlyStored,
}

/// Gives the followers entries in the leader's name, while the leader is cut off and writes `new` other ones. Returns the
/// leader and the followers.
async fn fork(cluster: &Cluster, forgotten: Forgotten, new: usize) -> [usize; 3] {
    let has_level = || (cluster.node(0).state().format_level() == FormatLevel::LATEST).then_some(());
    eventually("the latest level", has_level).await;
    eventually("the initial members are recorded", || (cluster.node(0).members().len() == 3).then_some(())).await;
    // Each node has then seen the others' positions.
    tokio::time::sleep(ELECTION_MAX).await;
    cluster.same_state(&[0, 1, 2]).await;
    let leader = cluster.leader_among(&[0, 1, 2]).await;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let status = cluster.node(leader).status();

    cluster.isolate(leader);
    let proposals = NEW[..new].iter().map(|serial| cluster.node(leader).propose(revocation(serial)));
    tokio::time::timeout(Duration::from_millis(50), join_all(proposals)).await.unwrap_err();
    assert_eq!(cluster.node(leader).status().last_log, status.last_log + new as u64);

    let node_id = leader as u64 + 1;
    let id = |offset| Some(pb::LogId { term: status.term, node_id, index: status.last_log + offset });
    let entries = (1..).zip(FORGOTTEN).map(|(offset, serial)| {
        let command = ControlCommand {
            proposal_id: proposal_id(9, offset),
            region: region(leader),
            at: Timestamp::from_millis(1),
            body: revocation(serial),
        };
        pb::Entry { log_id: id(offset), payload: Some(pb::entry::Payload::Command(encode_command(&command).into())) }
    });
    let request = pb::AppendEntriesRequest {
        vote: Some(pb::Vote { term: status.term, node_id, committed: true }),
        prev_log_id: id(0),
        entries: entries.collect(),
        leader_commit: id(if forgotten == Forgotten::Applied { FORGOTTEN.len() as u64 } else { 0 }),
        ..Default::default()
    };
    for follower in followers {
        let answers =
            cluster.client_as(leader, follower).append_entries(futures::stream::iter([request.clone()])).await;
        let answer = answers.unwrap().into_inner().message().await.unwrap().unwrap();
        assert_matches!(answer.result, Some(pb::append_entries_response::Result::Success(_)), "{answer:?}");
    }
    [leader, followers[0], followers[1]]
}

/// Waits until these nodes have the forgotten revocations. None may have a new one at any time.
async fn have_only_the_forgotten(cluster: &Cluster, indices: &[usize]) {
    let forgotten: BTreeSet<CertificateId> = FORGOTTEN.map(|serial| CertificateId::parse(serial).unwrap()).into();
    let has_all = |index: &usize| {
        let revoked = cluster.node(*index).state().operators().revoked_serials.keys().cloned().collect::<BTreeSet<_>>();
        assert!(revoked.is_subset(&forgotten), "node {index} has applied an entry that was never committed");
        revoked == forgotten
    };
    eventually("the forgotten entries", || {
        (indices.iter().copied().filter(has_all).count() == indices.len()).then_some(())
    })
    .await;

    cluster.register(indices[0], 1).await;
    cluster.same_state(indices).await;
    assert!(indices.iter().all(|index| cluster.node(*index).rewinds() == 0));
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_drops_its_new_entries_also_without_a_third_node() {
    for new in [2, FORGOTTEN.len()] {
        let mut cluster = Cluster::start().await;
        let [leader, survivor, dead] = fork(&cluster, Forgotten::Applied, new).await;
        cluster.kill(dead).await;
        cluster.heal();
        have_only_the_forgotten(&cluster, &[leader, survivor]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn followers_confirm_no_new_entry_under_the_id_of_one_that_they_have_only_stored() {
    for new in [2, NEW.len()] {
        let cluster = Cluster::start().await;
        let nodes = fork(&cluster, Forgotten::OnlyStored, new).await;
        cluster.heal();
        have_only_the_forgotten(&cluster, &nodes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_longer_log_of_new_entries_wins_no_election() {
    let mut cluster = Cluster::start().await;
    let [leader, survivor, away] = fork(&cluster, Forgotten::Applied, NEW.len()).await;
    for index in [away, leader] {
        cluster.kill(index).await;
    }
    cluster.start_node(leader).await;
    cluster.heal();

    tokio::time::sleep(ELECTION_MAX * 5).await;
    assert_ne!(cluster.node(leader).status().role, kms_control::ControlRole::Leader);
    cluster.start_node(away).await;
    have_only_the_forgotten(&cluster, &[leader, survivor, away]).await;
}
