//! Registers families of metrics with the registry of this process, and writes them in Prometheus' text form.
#![expect(clippy::expect_used, reason = "names and labels are constants")]

use prometheus::core::Collector;
use prometheus::{GaugeVec, HistogramOpts, HistogramVec, IntCounterVec, Opts, TextEncoder};

/// Seconds; from well below a symmetric request to a slow commit of the control log.
const LATENCY_BUCKETS: [f64; 14] =
    [0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0];

pub(crate) fn counters(name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    registered(IntCounterVec::new(Opts::new(name, help), labels))
}

pub(crate) fn gauges(name: &str, help: &str, labels: &[&str]) -> GaugeVec {
    registered(GaugeVec::new(Opts::new(name, help), labels))
}

/// Registers histograms of times in seconds.
pub(crate) fn latencies(name: &str, help: &str, labels: &[&str]) -> HistogramVec {
    registered(HistogramVec::new(HistogramOpts::new(name, help).buckets(LATENCY_BUCKETS.into()), labels))
}

/// Returns all registered series.
pub(crate) fn text() -> String {
    TextEncoder.encode_to_string(&prometheus::gather()).expect("gathered families have a name and a series")
}

fn registered<F: Collector + Clone + 'static>(family: prometheus::Result<F>) -> F {
    let family = family.expect("a valid family");
    match prometheus::register(Box::new(family.clone())) {
        // A restore test runs one node after another in its process, and serves no metrics.
        Err(prometheus::Error::AlreadyReg) => {}
        outcome => outcome.expect("a family that agrees with the registry"),
    }
    family
}
