//! Measures a failover: the time from `kill -9` of a Region that leads and is the primary Region of a key until
//! `meridian promote --yes` has made another Region the primary one.
//!
//! ```text
//! cargo build --release
//! cargo run --release -p meridian-tests --features slow --bin failover -- [--runs 50] [--latency 50]
//! ```
//! With `--keys 10000` it measures instead how all keys leave a Region. `--latency` is the one-way latency between Regions in milliseconds. The time includes the start of the command. Run
//! it on a machine without other work.
#![expect(clippy::print_stdout, reason = "a tool for developers, whose figures go to standard output")]

mod departure;

use meridian_tests::{Cluster, ClusterOptions, REGIONS, eventually, keys};
use rustix::process::{Pid, Signal, kill_process};
use std::time::{Duration, Instant};

/// Time with a healthy cluster before each kill, so that the point within a heartbeat is a random one.
const CALM: Duration = Duration::from_millis(700);

/// The times of one failover.
#[derive(Clone, Copy, Debug)]
struct Run {
    /// From the kill to the end of the command.
    whole: Duration,
    /// From the request's arrival to the committed promotion, as the Region reports it.
    promotion: Duration,
}

fn main() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    let (runs, latency) = (argument("--runs").unwrap_or(50), argument("--latency").unwrap_or(50));
    match argument("--keys") {
        Some(keys) => runtime.block_on(departure::measure(keys.try_into().expect("a count"), latency)),
        None => runtime.block_on(measure(runs, latency)),
    }
}

fn argument(name: &str) -> Option<u64> {
    let mut arguments = std::env::args().skip_while(|argument| argument != name);
    arguments.next()?;
    arguments.next().map(|value| value.parse().unwrap_or_else(|_| panic!("{name} takes a number")))
}

async fn measure(runs: u64, latency: u64) {
    let cluster = Cluster::start_with(ClusterOptions::with(&["--latency", &latency.to_string()]));
    let clients = REGIONS.map(|region| cluster.direct(region));
    let key_id = keys::create_primary(&clients[0]).await;
    for replica in &clients[1..] {
        keys::replicate(&clients[0], replica, &key_id).await;
    }
    let mut times = Vec::new();
    for number in 1..=runs {
        let run = fail_over(&cluster, &key_id).await;
        println!("run {number}: {} ms, of which the promotion took {} ms", millis(run.whole), millis(run.promotion));
        times.push(run);
    }
    println!("\n{runs} failovers with {} ms between Regions\n\n| time | median | p99 | longest |", latency * 2);
    println!("| --- | --- | --- | --- |");
    report("from the kill to the end of `promote --yes`", times.iter().map(|run| run.whole));
    report("of which in the Region", times.iter().map(|run| run.promotion));
}

/// Kills the leader, which is the primary Region too, and promotes another Region. Brings the killed one back.
async fn fail_over(cluster: &Cluster, key_id: &str) -> Run {
    let leader = healthy_leader(cluster).await;
    let described = cluster.cli_async(&["keys", "describe", key_id, "--output", "json"]).await.done().json();
    if described["key"]["primary_region"] != leader.as_str() {
        drop(cluster.cli_async(&["promote", key_id, "--to", &leader, "--yes"]).await.done());
    }
    let next = REGIONS.into_iter().find(|region| *region != leader).expect("three Regions");
    let process = Pid::from_raw(cluster.pid(&leader).expect("the Region runs")).expect("a process number");
    tokio::time::sleep(CALM).await;
    assert_eq!(healthy_leader(cluster).await, leader, "the leader changed without a reason");

    let killed = Instant::now();
    kill_process(process, Signal::KILL).expect("the node is alive");
    let answer = cluster.cli_async(&["promote", key_id, "--to", next, "--yes", "--output", "json"]).await.done();
    let whole = killed.elapsed();
    let promotion = answer.json()["result"]["duration_ms"].as_u64().expect("a time");
    cluster.chaos(&["restart", &leader]).await;
    Run { whole, promotion: Duration::from_millis(promotion) }
}

/// Waits until `meridian status` has no complaint, and returns the Region that leads.
async fn healthy_leader(cluster: &Cluster) -> String {
    eventually("the cluster is healthy", || async { (cluster.cli_async(&["status"]).await.code == 0).then_some(()) })
        .await;
    cluster.leader().await
}

fn report(name: &str, times: impl Iterator<Item = Duration>) {
    let mut times: Vec<Duration> = times.collect();
    times.sort_unstable();
    let percentile = |percent: usize| times.get((times.len() * percent).div_ceil(100).saturating_sub(1)).copied();
    let [median, p99, longest] = [50, 99, 100].map(|percent| millis(percentile(percent).expect("a run")));
    println!("| {name} | {median} ms | {p99} ms | {longest} ms |");
}

fn millis(time: Duration) -> u128 {
    time.as_millis()
}
