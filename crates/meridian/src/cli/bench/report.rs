//! The results of the benchmark, as JSON and as tables.

use super::client::{Operation, Protocol};
use super::load::{Pace, Tally};
use crate::output;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// Length of the bar for all requests.
const BAR_COLUMNS: u64 = 50;

/// One operation over one protocol on the three servers.
#[derive(Debug, Serialize)]
pub(super) struct Comparison {
    operation: &'static str,
    protocol: &'static str,
    bytes: u16,
    #[serde(flatten)]
    pace: Pace,
    node: Figures,
    floor: Figures,
    empty: Figures,
}

/// The figures of one server. All but `throttled` are about successful requests.
#[derive(Debug, Serialize)]
struct Figures {
    requests: u64,
    throttled: u64,
    requests_per_second: f64,
    cpu_us_per_request: f64,
    p50_us: u64,
    p90_us: u64,
    p99_us: u64,
    p999_us: u64,
    max_us: u64,
    histogram: Vec<Bucket>,
}

/// The requests that took longer than half of `up_to_us`.
#[derive(Debug, Serialize)]
struct Bucket {
    up_to_us: u64,
    requests: u64,
}

impl Comparison {
    pub(super) fn new(operation: Operation, protocol: Protocol, bytes: u16, pace: Pace, tallies: &[Tally; 3]) -> Self {
        let [node, floor, empty] = tallies.each_ref().map(Figures::of);
        Self { operation: operation.name(), protocol: protocol.name(), bytes, pace, node, floor, empty }
    }
}

impl Figures {
    fn of(tally: &Tally) -> Self {
        let latencies = &tally.latencies;
        let mut buckets = BTreeMap::<u64, u64>::new();
        for value in latencies.iter_recorded() {
            *buckets.entry(value.value_iterated_to().next_power_of_two()).or_default() += value.count_at_value();
        }
        Self {
            requests: latencies.len(),
            throttled: tally.throttled,
            requests_per_second: latencies.len() as f64 / tally.elapsed.as_secs_f64(),
            cpu_us_per_request: tally.cpu.as_secs_f64() * 1e6 / latencies.len() as f64,
            p50_us: latencies.value_at_quantile(0.5),
            p90_us: latencies.value_at_quantile(0.9),
            p99_us: latencies.value_at_quantile(0.99),
            p999_us: latencies.value_at_quantile(0.999),
            max_us: latencies.max(),
            histogram: buckets.into_iter().map(|(up_to_us, requests)| Bucket { up_to_us, requests }).collect(),
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { operation, protocol, bytes, pace, node, floor, empty } = self;
        let rate = pace.rate.map_or_else(|| "closed loop".to_owned(), |rate| format!("{rate} requests/s"));
        writeln!(f, "{operation}, {bytes} B, {protocol}, {rate}, connections: {}\n", pace.connections)?;
        let servers = [("node", node), ("floor", floor), ("empty handler", empty)].map(|(name, it)| {
            let mut row = vec![name.to_owned(), format!("{:.0}", it.requests_per_second), it.throttled.to_string()];
            row.extend([it.p50_us, it.p90_us, it.p99_us, it.p999_us, it.max_us].map(in_millis));
            row.push(format!("{:.1} µs", it.cpu_us_per_request));
            row.push(format!("{:.2}", it.cpu_us_per_request / floor.cpu_us_per_request));
            row
        });
        let header =
            ["SERVER", "REQUESTS/S", "THROTTLED", "P50", "P90", "P99", "P99.9", "MAX", "CPU/REQUEST", "× FLOOR"];
        let fit = output::Fit { optional: &["P90", "MAX", "P99.9"], ..output::Fit::default() };
        writeln!(f, "{}\n", fit.table(&header, servers))?;
        let buckets = node.histogram.iter().map(|bucket| {
            let bar = (0..(bucket.requests * BAR_COLUMNS).div_ceil(node.requests)).map(|_| '#');
            vec![in_millis(bucket.up_to_us), bucket.requests.to_string(), bar.collect()]
        });
        writeln!(f, "{}", output::table(&["NODE, UP TO", "REQUESTS", ""], buckets))
    }
}

fn in_millis(micros: u64) -> String {
    format!("{:.2} ms", micros as f64 / 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn the_table_has_rates_percentiles_and_the_ratio_to_the_floor() {
        let tallies = [3, 2, 1].map(|cpu_ms| {
            let (elapsed, cpu) = (Duration::from_secs(2), Duration::from_millis(cpu_ms));
            let mut tally = Tally { elapsed, cpu, throttled: 7, ..Tally::new().unwrap() };
            tally.latencies.record_n(100, 96).unwrap();
            tally.latencies.record_n(1_000, 4).unwrap();
            tally
        });
        let pace = Pace { connections: 4, rate: None };
        let text = Comparison::new(Operation::Decrypt, Protocol::Grpc, 32, pace, &tallies).to_string();
        let lines: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(lines[3], "node 50 7 0.10 ms 1.00 ms 1.00 ms 1.00 ms 30.0 µs 1.50");
        assert_eq!(lines[8..], [format!("0.13 ms 96 {}", "#".repeat(48)), "1.02 ms 4 ##".to_owned()]);
    }
}
