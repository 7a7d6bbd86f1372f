//! The time in which all keys leave a frozen Region, and return to it, at a round trip of 100 ms.

use crate::requests::{Requests, member};
use meridian_tests::{Cluster, ClusterOptions, EU, US, eventually_within};
use std::iter::repeat_n;
use std::time::{Duration, Instant};

const CONNECTIONS: usize = 32;
const PATIENCE: Duration = Duration::from_secs(600);

/// Prints the time of each command, from its start to its end, with its last line.
pub(crate) async fn measure(count: usize) {
    let cluster = Cluster::start_with(ClusterOptions::with(&["--latency", "50"]));
    // The keys are made without latency, which is faster. The timeouts of elections stay those for 50 ms.
    cluster.chaos(&["latency", "0"]).await;
    let bodies = repeat_n(r#"{"MultiRegion":true}"#.to_owned(), count);
    let created = Requests::new(&cluster, US, "CreateKey", bodies).send(CONNECTIONS);
    let replica = |key: &String| format!(r#"{{"KeyId":"{}","ReplicaRegion":"{EU}"}}"#, member(key, "KeyId").unwrap());
    Requests::new(&cluster, US, "ReplicateKey", created.iter().map(replica)).send(CONNECTIONS);
    let are_ready = || async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster
            .cli_async(&["promote", "--from", US, "--plan"])
            .await
            .stdout
            .contains(&format!("{EU}, {count}:"))
            .then_some(())
    };
    eventually_within(PATIENCE, "all replicas are ready", are_ready).await;
    cluster.chaos(&["latency", "50"]).await;
    for (fault, option) in [("pause", "--from"), ("resume", "--back-to")] {
        cluster.chaos(&[fault, US]).await;
        let began = Instant::now();
        let done = cluster.cli_async(&["promote", option, US, "--yes"]).await;
        println!("promote {option}: {:.1?}: {}", began.elapsed(), done.stdout.lines().last().unwrap_or(&done.stderr));
    }
}
