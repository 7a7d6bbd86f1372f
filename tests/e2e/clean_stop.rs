//! SIGTERM: an idle node ends at once and logs no error, and a leader under load loses no request.

use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, eventually, http1};
use serde_json::json;
use std::sync::atomic::{AtomicBool, Ordering};

#[tokio::test(flavor = "multi_thread")]
async fn leaders_and_followers_stop_at_once_and_log_no_error() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    // An idle node must not use its grace period. This one is longer than the harness waits for a stop.
    REGIONS.iter().for_each(|region| cluster.configure(region, "\n[limits]\nshutdown_grace_ms = 60000\n"));
    cluster.start_all().await;
    cluster.until_settled().await;

    // Every Region is stopped twice, so that both leaders and followers are among them.
    for region in [US, EU, AP, US, EU, AP] {
        let log = stops_at_once(&mut cluster, region);
        let complaints: Vec<&str> =
            log.lines().filter(|line| line.contains("WARN") || line.contains("ERROR")).collect();
        assert!(complaints.is_empty(), "{region}: {complaints:#?}");
        cluster.start_again(region).await;
        // A heartbeat from before the node answered would otherwise time out during the next stop.
        cluster.until_settled().await;
    }
    // The last two nodes have no majority, and may log that the others do not answer.
    for region in REGIONS {
        let _log = stops_at_once(&mut cluster, region);
    }
}

/// Stops the node of a Region and returns what it logged while stopping.
fn stops_at_once(cluster: &mut Installed, region: &str) -> String {
    let logged = cluster.log(region).len();
    let status = cluster.stop(region);
    assert!(status.success(), "{region} ended with {status}");
    let log = cluster.log(region);
    let (_, end) = log[logged..].split_once("node stops").unwrap();
    end.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_under_load_drains_finishes_its_requests_and_hands_over() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    REGIONS.iter().for_each(|region| cluster.configure(region, "\n[limits]\nshutdown_drain_ms = 3000\n"));
    cluster.start_all().await;
    let leader = eventually("a Region leads", || leader_among(&cluster, &REGIONS)).await;
    let others: Vec<&str> = REGIONS.into_iter().filter(|region| *region != leader).collect();
    let create = json!({ "MultiRegion": true });

    let is_over = AtomicBool::new(false);
    let load = async {
        while !is_over.load(Ordering::Relaxed) {
            drop(cluster.done(others[0], "CreateKey", &create).await);
        }
    };
    // This request is complete only after the listener has closed. It needs the reconciler and the control log then.
    // Its first half has the whole head.
    let request =
        cluster.request(leader, "CreateKey", &json!({ "MultiRegion": true, "Description": "x".repeat(4_000) }));
    let (api, authority) = (cluster.api(leader), cluster.authority());
    let stop = async {
        cluster.terminate(leader);
        let is_draining =
            || async { (http1::get(&cluster.operations(leader), "/readyz").await.status == 503).then_some(()) };
        eventually("the node is not ready", is_draining).await;
        drop(cluster.done(leader, "CreateKey", &create).await);
        let closed = eventually("the listener closes", || async { tokio::net::TcpStream::connect(&api).await.err() });
        let answer = request.send_tls_in_halves(&api, &authority, async { drop(closed.await) }).await;
        assert_eq!(answer.status, 200, "{answer:?}");
        let handed_over = || async { cluster.log(leader).contains("leadership was handed over").then_some(()) };
        eventually("the leader hands over", handed_over).await;
        is_over.store(true, Ordering::Relaxed);
    };
    tokio::join!(load, stop);
    assert!(cluster.ended(leader).success());
    eventually("another Region leads", || leader_among(&cluster, &others)).await;
}

async fn leader_among<'a>(cluster: &Installed, regions: &[&'a str]) -> Option<&'a str> {
    for region in regions {
        let metrics = http1::get(&cluster.operations(region), "/metrics").await.body;
        if String::from_utf8(metrics).unwrap().contains("\nmeridian_raft_is_leader 1\n") {
            return Some(region);
        }
    }
    None
}
