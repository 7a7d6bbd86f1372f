//! The time in which all keys leave a frozen or dead Region and return to it, and what a client notices meanwhile.

use meridian_tests::requests::{Requests, member};
use meridian_tests::{Cluster, ClusterOptions, EU, US, eventually_within};
use std::iter::repeat_n;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const CONNECTIONS: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(600);

/// Prints the time of each command, from its start to its end.
pub(crate) async fn measure(count: usize, latency: u64) {
    let latency = latency.to_string();
    let cluster = Cluster::start_with(ClusterOptions::with(&["--latency", &latency]));
    // The keys are made without latency, which is faster. The timeouts of elections stay as they are.
    cluster.chaos(&["latency", "0"]).await;
    let key_id = replicated_keys(&cluster, count).await;
    cluster.chaos(&["latency", &latency]).await;
    println!("| before | command | time | Encrypt calls | longest call |\n| --- | --- | --- | --- | --- |");
    for (fault, option) in [("pause", "--from"), ("resume", "--back-to"), ("kill", "--from"), ("restart", "--back-to")]
    {
        cluster.chaos(&[fault, US]).await;
        let body = format!(r#"{{"KeyId":"{key_id}","Plaintext":"dGV4dA=="}}"#);
        let (load, is_done) = (Requests::new(&cluster, EU, "Encrypt", repeat_n(body, 100)), AtomicBool::new(false));
        std::thread::scope(|scope| {
            // A failed request ends the tool.
            let rounds = std::iter::from_fn(|| (!is_done.load(Ordering::Relaxed)).then(|| load.times()));
            let client = scope.spawn(|| rounds.flatten().collect::<Vec<_>>());
            let began = Instant::now();
            let answer = cluster.cli(&["promote", option, US, "--yes", "--output", "json"]);
            let took = began.elapsed();
            is_done.store(true, Ordering::Relaxed);
            assert_eq!(answer.done().json()["result"]["moved"], count);
            let times = client.join().expect("every request succeeds");
            let (calls, longest) = (times.len(), times.iter().max().expect("a call"));
            println!("| {fault} | `promote {option}` | {took:.1?} | {calls} | {longest:.0?} |");
        });
    }
}

/// Creates keys with one replica each, and returns the ID of one.
async fn replicated_keys(cluster: &Cluster, count: usize) -> String {
    let bodies = repeat_n(r#"{"MultiRegion":true}"#.to_owned(), count);
    let created = Requests::new(cluster, US, "CreateKey", bodies).send(CONNECTIONS);
    let mut key_ids: Vec<String> = created.iter().map(|key| member(key, "KeyId").expect("a key ID")).collect();
    let replicas = key_ids.iter().map(|key_id| format!(r#"{{"KeyId":"{key_id}","ReplicaRegion":"{EU}"}}"#));
    Requests::new(cluster, US, "ReplicateKey", replicas).send(CONNECTIONS);
    let are_ready = || async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let plan = cluster.cli_async(&["promote", "--from", US, "--plan"]).await;
        plan.stdout.contains(&format!("{EU}, {count}:")).then_some(())
    };
    eventually_within(TIMEOUT, "all replicas are ready", are_ready).await;
    key_ids.pop().expect("a key")
}
