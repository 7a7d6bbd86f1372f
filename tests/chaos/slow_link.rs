//! A Region that was away needs megabytes of control state over a slow link that breaks meanwhile. It continues from
//! where the transfer stopped, is ready only afterwards, and causes no election.

use crate::{alone, channel};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::cluster_client::ClusterClient;
use kms_proto::cluster::v1::identity_client::IdentityClient;
use meridian_tests::{Cluster, REGIONS, eventually, eventually_within, http1};
use serde_json::json;
use std::time::Duration;

/// Entries of the control log between two snapshots: few, so that the log alone does not reach back far enough.
const SNAPSHOT_LOG_ENTRIES: u32 = 100;
/// Longer than a busy machine holds up a heartbeat, and shorter than one would wait behind the transfer.
const ELECTION_MIN_MS: u32 = 3_000;
const ELECTION_MAX_MS: u32 = 6_000;
/// Bandwidth of the links to the Region. The transfer takes about ten seconds.
const KIB_PER_SECOND: &str = "300";
/// Longest transfer, with the break.
const TRANSFER: Duration = Duration::from_secs(90);
/// Users with the policies of each: 4 MB.
const USERS: usize = 24;
const POLICIES: usize = 5;
/// Keys that each policy names, in 31 KB. Few large policies take less time than many small ones.
const RESOURCES: usize = 400;

async fn status(cluster: &Cluster, region: &str) -> Option<pb::StatusResponse> {
    let mut client = ClusterClient::new(channel(cluster, region).await?);
    Some(client.status(pb::StatusRequest {}).await.ok()?.into_inner())
}

/// Fills the directory of principals, which is part of the control state.
async fn grow(cluster: &Cluster, region: &str) {
    let keys: Vec<String> =
        (0..RESOURCES).map(|number| format!("arn:aws:kms:us-east-1:111122223333:key/{number:036}")).collect();
    let statement = json!([{ "Effect": "Allow", "Action": "kms:Decrypt", "Resource": keys }]);
    let document = json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
    let mut client = IdentityClient::new(channel(cluster, region).await.unwrap());
    for number in 0..USERS {
        let user = Some(pb::UserName { account: "111122223333".to_owned(), name: format!("user{number}") });
        let create = pb::CreateUserRequest { user: user.clone(), ..pb::CreateUserRequest::default() };
        drop(client.create_user(create).await.unwrap());
        for number in 0..POLICIES {
            let (policy_name, document) = (format!("policy{number}"), document.clone());
            let put = pb::PutPolicyRequest { user: user.clone(), policy_name, document };
            drop(client.put_policy(put).await.unwrap());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_catches_up_over_a_slow_link_that_breaks_while_its_leader_stays() {
    let _alone = alone().await;
    let cluster = Cluster::start();
    let settings = [
        ("snapshot_log_entries", SNAPSHOT_LOG_ENTRIES),
        ("election_timeout_min_ms", ELECTION_MIN_MS),
        ("election_timeout_max_ms", ELECTION_MAX_MS),
    ];
    cluster.set_raft(&settings).await;
    let leader = &cluster.leader().await;
    let away = REGIONS.into_iter().find(|region| region != leader).unwrap();
    cluster.chaos(&["kill", away]).await;
    grow(&cluster, leader).await;
    // A newer snapshot during the transfer would begin it again. The next one is more entries away than follow here.
    let newest = || async {
        let status = status(&cluster, leader).await?;
        (status.snapshot_index + u64::from(SNAPSHOT_LOG_ENTRIES) > status.applied_index).then_some(status)
    };
    let before = eventually("the leader has its newest snapshot", newest).await;
    cluster.purged(leader).await;
    for other in REGIONS.into_iter().filter(|region| *region != away) {
        cluster.chaos(&["bandwidth", KIB_PER_SECOND, "--between", other, away]).await;
    }

    let half_arrived = || async {
        let status = status(&cluster, away).await?;
        let (received, total) = (status.snapshot_received_bytes?, status.snapshot_total_bytes?);
        (received > total / 2 && status.leader_region == *leader).then_some(received)
    };
    let reached = |expected: bool| {
        let cluster = &cluster;
        move || async move {
            let peers = status(cluster, leader).await?.peers;
            peers.iter().any(|peer| peer.region == away && peer.reachable == expected).then_some(())
        }
    };
    let break_link = async {
        let halfway = "half of the state has arrived, and heartbeats do too";
        let received = eventually_within(TRANSFER, halfway, half_arrived).await;
        reached(true)().await.expect("the leader reaches the Region during the transfer");
        cluster.chaos(&["isolate", away]).await;
        eventually("the leader misses the Region", reached(false)).await;
        cluster.chaos(&["heal"]).await;
        received
    };
    // The command gives up before a slow transfer ends.
    let restart = ["chaos", "restart", away];
    let (_, received) = tokio::join!(cluster.cli_async(&restart), break_link);
    let ready = || async { (http1::get(&cluster.operations(away), "/readyz").await.status == 200).then_some(()) };
    eventually_within(TRANSFER, "the Region is ready", ready).await;
    let returned = status(&cluster, away).await.unwrap();
    assert!(returned.applied_index >= before.applied_index, "it was ready before it had caught up");

    let log = cluster.log(away);
    let continued = log.lines().find(|line| line.contains("receiving the rest of a snapshot"));
    let continued = continued.expect("the transfer was continued");
    let (_, from) = continued.rsplit_once("received=").expect("the line says from where");
    let from: u64 = from.split_whitespace().next().unwrap().parse().unwrap();
    assert!(from >= received, "{continued}");
    let after = status(&cluster, leader).await.unwrap();
    assert_eq!((after.term, &after.leader_region), (before.term, leader), "another leader was elected");
}
