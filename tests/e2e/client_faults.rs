//! Faults between clients and a Region, and faults that end automatically.

use meridian_tests::http1::RawRequest;
use meridian_tests::sigv4::Signer;
use meridian_tests::{AP, Cluster, EU, US, eventually};
use serde_json::Value;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Returns the status and the error code of a call.
async fn call(address: &str, region: &str, operation: &str) -> (u16, String) {
    let request = RawRequest::signed(address, &Signer::administrator(region), operation, "{}");
    let answer = request.send(address).await;
    (answer.status, answer.json()["__type"].as_str().unwrap_or_default().to_owned())
}

/// Sends CreateKey, and returns the connection.
async fn begin_creation(address: &str) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.unwrap();
    let request = RawRequest::signed(address, &Signer::administrator(US), "CreateKey", "{}");
    socket.write_all(&request.bytes()).await.unwrap();
    socket
}

async fn is_closed_without_an_answer(mut socket: TcpStream) -> bool {
    let read = tokio::time::timeout(Duration::from_secs(60), socket.read(&mut [0; 1])).await;
    matches!(read, Ok(Ok(0) | Err(_)))
}

async fn state(cluster: &Cluster) -> Value {
    cluster.cli_async(&["chaos", "status", "--output", "json"]).await.done().json()
}

#[tokio::test]
async fn faults_strike_the_chosen_calls_at_both_ports() {
    let cluster = Cluster::start();
    let keys = async || cluster.direct(US).list_keys().send().await.unwrap().keys().len();
    for address in [cluster.shared_endpoint(), cluster.proxy(US)] {
        let errors: [(&[&str], _, _); 3] = [
            (&["throttle"], 400, "ThrottlingException"),
            (&["fail"], 500, "InternalFailure"),
            (&["fail", "--error", "unavailable"], 503, "ServiceUnavailableException"),
        ];
        for (fault, status, code) in errors {
            cluster.chaos(&[fault, &[US, "--operations", "ListKeys"]].concat()).await;
            assert_eq!(call(&address, US, "ListKeys").await, (status, code.to_owned()));
            assert_eq!(call(&address, US, "ListAliases").await.0, 200);
            assert_eq!(call(&cluster.shared_endpoint(), EU, "ListKeys").await.0, 200);
            cluster.chaos(&["heal"]).await;
        }

        cluster.chaos(&["delay", US, "400"]).await;
        let started = Instant::now();
        assert_eq!(call(&address, US, "ListKeys").await.0, 200);
        assert!(started.elapsed() >= Duration::from_millis(400));
        cluster.chaos(&["heal"]).await;

        let before = keys().await;
        cluster.chaos(&["lose-answers", US]).await;
        assert!(is_closed_without_an_answer(begin_creation(&address).await).await);
        assert_eq!(keys().await, before + 1, "the request has taken effect");
        cluster.chaos(&["heal"]).await;

        cluster.chaos(&["silence", US]).await;
        let mut socket = begin_creation(&address).await;
        tokio::time::timeout(Duration::from_secs(1), socket.read(&mut [0; 1])).await.unwrap_err();
        cluster.chaos(&["heal"]).await;
        assert!(is_closed_without_an_answer(socket).await);
        assert_eq!(keys().await, before + 1, "the request has not reached the Region");
    }

    let pattern = async |seed| {
        cluster.chaos(&["throttle", US, "--share", "50%", "--random-seed", seed]).await;
        let mut statuses = Vec::new();
        for _ in 0..24 {
            statuses.push(call(&cluster.proxy(US), US, "ListKeys").await.0);
        }
        cluster.chaos(&["heal"]).await;
        statuses
    };
    let first = pattern("1").await;
    assert!(first.contains(&200) && first.contains(&400), "{first:?}");
    assert_eq!(pattern("1").await, first);
    assert_ne!(pattern("2").await, first);

    assert_eq!(cluster.cli(&["chaos", "throttle", "mars-north-1"]).code, 1);
    assert_eq!(cluster.cli(&["chaos", "throttle", US, "--operations", "decrypt"]).code, 2);
    cluster.chaos(&["kill", US]).await;
    assert!(is_closed_without_an_answer(begin_creation(&cluster.proxy(US)).await).await);
}

#[tokio::test]
async fn a_timed_fault_ends_and_leaves_the_others_in_force() {
    let cluster = Cluster::start();
    cluster.chaos(&["latency", "3", "--between", US, EU]).await;
    cluster.chaos(&["partition", &format!("{US}|{AP}"), "--for", "1h"]).await;
    let faults: [&[&str]; 7] = [
        &["isolate", AP],
        &["block", US],
        &["latency", "9"],
        &["bandwidth", "500"],
        &["fail", US],
        &["pause", EU],
        &["kill", AP],
    ];
    for fault in faults {
        cluster.chaos(&[fault, &["--for", "500ms"]].concat()).await;
    }
    let state_at_end = eventually("only the long fault remains", || async {
        Some(state(&cluster).await).filter(|state| state["faults"].as_array().unwrap().len() == 1)
    })
    .await;
    assert!(state_at_end["regions"].as_array().unwrap().iter().all(|region| region["state"] == "running"));
    for link in state_at_end["links"].as_array().unwrap() {
        let is = |pair: [&str; 2]| link["between"] == serde_json::json!(pair);
        assert_eq!(link["blocked"], is([US, AP]), "{link}");
        assert_eq!(link["latency_ms"], if is([US, EU]) { 3 } else { 0 }, "{link}");
        assert!(link["bandwidth_kib"].is_null() && link["blocked_from"].is_null(), "{link}");
    }
    assert_eq!(call(&cluster.proxy(US), US, "ListKeys").await.0, 200);

    // A later request for the process cancels the automatic end.
    cluster.chaos(&["pause", EU, "--for", "1h"]).await;
    cluster.chaos(&["kill", EU]).await;
    cluster.chaos(&["pause", AP]).await;
    let healed = cluster.cli(&["chaos", "heal"]).done().stdout;
    let advice =
        format!("`meridian chaos reset --port {}` ends that too.", cluster.shared_endpoint().replace("127.0.0.1:", ""));
    assert_eq!(healed, format!("All links work. Region {AP} is still paused. Region {EU} is still dead. {advice}\n"));
    assert_eq!(state(&cluster).await["faults"], serde_json::json!([]));
}
