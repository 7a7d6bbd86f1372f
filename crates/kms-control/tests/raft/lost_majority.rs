//! Survivors of a majority that is lost permanently form a new group, with everything that they had.

use crate::harness::{Cluster, eventually, region, registered};
use kms_control::GiveUpError;
use kms_core::control::MemberStanding;
use kms_service::{ControlLog, ControlLogError};
use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

/// Returns the node numbers of the nodes with these indices.
fn numbers(indices: &[usize]) -> BTreeSet<u64> {
    indices.iter().map(|index| *index as u64 + 1).collect()
}

/// Gives up members as an operator does, who repeats a request that was refused only for the moment.
async fn give_up(cluster: &Cluster, at: usize, lost: &[usize]) -> u64 {
    loop {
        let epoch = cluster.node(at).survey().unwrap().group_epoch;
        match cluster.node(at).give_up(numbers(lost), epoch).await {
            Ok(epoch) => return epoch,
            Err(GiveUpError::Passing(_) | GiveUpError::NotFormedYet) => {}
            // A restarted node has continued an earlier request since the survey.
            Err(GiveUpError::AnotherEpoch { current }) if current == epoch + 1 => {}
            Err(error) => panic!("{error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Checks that the group consists of these nodes and knows the others as lost.
async fn assert_group(cluster: &Cluster, survivors: &[usize], lost: &[usize], epoch: u64) {
    let state = cluster.same_state(survivors).await;
    assert_eq!(state.group_epoch(), epoch);
    for (indices, standing) in [(survivors, MemberStanding::Present), (lost, MemberStanding::Lost)] {
        for node_id in numbers(indices) {
            assert_eq!(state.member(node_id).unwrap().standing, standing, "node {node_id}");
        }
    }
    for index in survivors {
        let settled = || {
            let survey = cluster.node(*index).survey().unwrap();
            let voters: BTreeSet<u64> = survey.members.iter().map(|member| member.node_id).collect();
            (voters == numbers(survivors) && survey.given_up.is_empty()).then_some(())
        };
        eventually("the lost members have no vote", settled).await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_survivor_of_three_continues_with_all_that_it_had() {
    for survivor_led in [true, false] {
        let mut cluster = Cluster::start().await;
        for key in 1..=20 {
            cluster.register(usize::from(key % 3), key).await;
        }
        let leader = cluster.leader_among(&[0, 1, 2]).await;
        let survivor = if survivor_led { leader } else { (leader + 1) % 3 };
        let before = cluster.same_state(&[0, 1, 2]).await;
        let lost: Vec<usize> = (0..3).filter(|index| *index != survivor).collect();
        for index in &lost {
            cluster.kill(*index).await;
        }
        let stuck = cluster.node(survivor).read_barrier(Duration::from_millis(700)).await;
        assert_eq!(stuck, Err(ControlLogError::NoMajority { sent: false }));

        assert_eq!(give_up(&cluster, survivor, &lost).await, 1);
        cluster.register(survivor, 30).await;
        assert_group(&cluster, &[survivor], &lost, 1).await;
        let state = cluster.node(survivor).state();
        for index in &lost {
            assert_eq!(registered(&state, *index), registered(&before, *index), "what was acknowledged is kept");
        }
        assert_eq!(cluster.node(survivor).give_up(numbers(&lost), 0).await.unwrap(), 1, "repeated without effect");

        cluster.kill(survivor).await;
        cluster.start_node(survivor).await;
        cluster.register(survivor, 31).await;
        assert_group(&cluster, &[survivor], &lost, 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_survivors_the_one_with_the_furthest_log_leads_and_both_may_be_lost_later() {
    let mut cluster = Cluster::start_of(5).await;
    cluster.register(0, 1).await;
    cluster.isolate(4);
    cluster.leader_among(&[0, 1, 2, 3]).await;
    cluster.register(0, 2).await;
    cluster.same_state(&[0, 1, 2, 3]).await;
    for index in [0, 1, 2] {
        cluster.kill(index).await;
    }
    let silent = cluster.node(3).give_up(numbers(&[0, 1, 2]), 0).await.unwrap_err().to_string();
    assert!(silent.contains("ca-central-1 does not answer"), "{silent}");
    cluster.heal();
    let reaches = |from: usize, to: usize| cluster.node(from).survey().unwrap().members[to].is_reached;
    eventually("the survivors reach each other", || (reaches(3, 4) && reaches(4, 3)).then_some(())).await;
    let behind = cluster.node(4).give_up(numbers(&[0, 1, 2]), 0).await.unwrap_err().to_string();
    assert!(behind.contains("eu-north-1 must lead"), "{behind}");

    assert_eq!(give_up(&cluster, 3, &[0, 1, 2]).await, 1);
    cluster.register(4, 3).await;
    assert_group(&cluster, &[3, 4], &[0, 1, 2], 1).await;
    assert_eq!(registered(&cluster.node(4).state(), 0), 2, "only the other survivor had this change");

    cluster.kill(3).await;
    assert_eq!(give_up(&cluster, 4, &[3]).await, 2);
    cluster.register(4, 4).await;
    assert_group(&cluster, &[4], &[0, 1, 2, 3], 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_crashes_in_between_continues() {
    for declared in [false, true] {
        let mut cluster = Cluster::start().await;
        cluster.register(2, 1).await;
        cluster.same_state(&[0, 1, 2]).await;
        for index in [0, 1] {
            cluster.kill(index).await;
        }
        let node = cluster.node(2).clone();
        let interrupted = tokio::spawn(async move { node.give_up(numbers(&[0, 1]), 0).await });
        let begun = || {
            let survey = cluster.node(2).survey().unwrap();
            (survey.group_epoch == 1 || !declared && !survey.given_up.is_empty()).then_some(())
        };
        eventually("the members are given up", begun).await;
        cluster.kill(2).await;
        drop(interrupted.await.unwrap());
        cluster.start_node(2).await;
        assert_eq!(give_up(&cluster, 2, &[0, 1]).await, 1, "declared once");
        cluster.register(2, 2).await;
        assert_group(&cluster, &[2], &[0, 1], 1).await;
    }
}

/// On one thread, Raft's task runs before the survey only if the start waits for it.
#[tokio::test]
async fn a_node_knows_the_voters_as_soon_as_it_has_started() {
    let mut cluster = Cluster::start().await;
    cluster.register(2, 1).await;
    cluster.kill(2).await;
    let node = cluster.try_start(2).await.unwrap();
    assert_eq!(node.survey().unwrap().members.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_recovery_ends_when_the_members_are_back() {
    let mut cluster = Cluster::start().await;
    cluster.register(2, 1).await;
    cluster.kill(2).await;
    // As after a crash immediately after the decision was stored.
    let row = [1_u64, 2].map(u64::to_be_bytes).concat();
    kms_store::Store::put_durably(&*cluster.stores[2], kms_store::Keyspace::Node, b"raft/given-up", &row).unwrap();
    cluster.start_node(2).await;
    let given_up = || cluster.node(2).survey().unwrap().given_up.is_empty().then_some(());
    eventually("no member is given up", given_up).await;
    cluster.leader_among(&[0, 1, 2]).await;
    cluster.register(2, 2).await;
    assert_eq!(cluster.same_state(&[0, 1, 2]).await.group_epoch(), 0);
}

#[tokio::test(start_paused = true)]
async fn nobody_is_given_up_while_a_majority_lives() {
    let mut cluster = Cluster::start().await;
    cluster.register(0, 1).await;
    cluster.kill(2).await;
    let refused = async |lost: &[usize], epoch| cluster.node(0).give_up(numbers(lost), epoch).await.unwrap_err();
    for (lost, reason) in [
        (&[2][..], "a majority of the members is alive"),
        (&[1, 2][..], "eu-west-1 answers"),
        (&[0, 2][..], "us-east-1 answers"),
        (&[2, 3][..], "node 4 does not vote"),
        (&[][..], "a majority of the members is alive"),
    ] {
        let refusal = refused(lost, 0).await.to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }
    assert_matches!(refused(&[2], 7).await, GiveUpError::AnotherEpoch { current: 0 });
    cluster.start_node(2).await;
    cluster.register(2, 2).await;
    let state = cluster.same_state(&[0, 1, 2]).await;
    assert_eq!(state.group_epoch(), 0);
    assert!(state.region(&region(2)).is_some());
}

#[tokio::test(start_paused = true)]
async fn members_with_empty_disks_are_filled_and_not_given_up() {
    for both_return in [true, false] {
        let mut cluster = Cluster::start().await;
        cluster.register(0, 7).await;
        cluster.same_state(&[0, 1, 2]).await;
        let leader = cluster.leader_among(&[0, 1, 2]).await;
        let (survivor, other) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.isolate(survivor);
        for index in [leader, other] {
            cluster.lose_disk(index).await;
        }
        let (living, lost) =
            if both_return { (vec![survivor, leader, other], vec![]) } else { (vec![survivor, leader], vec![other]) };
        for index in &living[1..] {
            cluster.start_node(*index).await;
        }
        cluster.heal();
        let stuck = cluster.node(survivor).read_barrier(Duration::from_millis(700)).await;
        assert_eq!(stuck, Err(ControlLogError::NoMajority { sent: false }));

        assert_eq!(give_up(&cluster, survivor, &lost).await, u64::from(!both_return));
        assert_eq!(registered(&*cluster.same_state(&living).await, 0), 7);
        eventually("all vote", || living.iter().all(|index| cluster.node(*index).is_undoubted()).then_some(())).await;
        cluster.register(leader, 8).await;
    }
}
