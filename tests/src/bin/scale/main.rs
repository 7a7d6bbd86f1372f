//! Measures clusters with large states, overloaded ones and idle ones. `docs/sizing.md#measurements` has the results.
#![expect(clippy::print_stdout, reason = "a tool for developers, whose figures go to standard output")]

mod age;
mod backup_folder;
mod churn;
mod control;
mod latency;
mod overload;
mod region;
mod self_restore;

use meridian_tests::{Cluster, http1};
use std::process::ExitCode;

#[tokio::main]
async fn main() -> ExitCode {
    let count = |usual: usize| std::env::args().nth(2).map_or(usual, |count| count.parse().unwrap());
    match std::env::args().nth(1).as_deref() {
        Some("keys") => region::keys(count(1_000_000)).await,
        Some("versions") => region::versions(count(10_000)).await,
        Some("grants") => region::grants(count(100_000)).await,
        Some("age") => age::compare(count(1_000_000)).await,
        Some("churn") => churn::measure(count(100_000)).await,
        Some("principals") => control::principals(count(10_000)).await,
        Some("absence") => control::absence(count(100_000)).await,
        Some("lost-disk") => control::lost_disk(count(400)).await,
        Some("overload") => overload::compare(count(4_000)).await,
        Some("backup-folder") => backup_folder::compare(count(4_000)).await,
        Some("self-restore") => self_restore::measure(count(100_000)).await,
        Some("latency") => latency::compare().await,
        Some("changes") => control::changes().await,
        Some("idle") => control::idle().await,
        _ => {
            println!(
                "usage: scale keys|versions|grants|age|churn|principals|absence|lost-disk|overload|backup-folder|self-restore [COUNT]\n       scale latency|changes|idle"
            );
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}

/// Returns the value of a metric without labels.
async fn metric(cluster: &Cluster, region: &str, name: &str) -> f64 {
    let text = String::from_utf8(http1::get(&cluster.operations(region), "/metrics").await.body).unwrap();
    value_in(&text, name)
}

fn value_in(metrics: &str, name: &str) -> f64 {
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap().parse().unwrap()
}

async fn cpu_seconds(cluster: &Cluster, region: &str) -> f64 {
    metric(cluster, region, "process_cpu_seconds_total").await
}

async fn memory_mib(cluster: &Cluster, region: &str) -> f64 {
    metric(cluster, region, "process_resident_memory_bytes").await / f64::from(1 << 20)
}
