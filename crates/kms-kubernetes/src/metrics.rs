//! The plugin's metrics. docs/integrations.md#kubernetes-secrets describes them.
#![expect(clippy::expect_used, reason = "names and labels are constants, and each family is registered once")]

use kms_types::RegionName;
use prometheus::core::Collector;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};
use std::time::Duration;

/// Seconds; from a Region on the same network to the API server's timeout.
const BUCKETS: [f64; 9] = [0.002_5, 0.005, 0.01, 0.025, 0.1, 0.25, 0.5, 1.0, 3.0];

#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    durations: HistogramVec,
    attempts: IntCounterVec,
    usable: IntGaugeVec,
    material_version: IntGauge,
    certificate_expires: IntGauge,
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let registry = Registry::new();
        let opts = |name: &str, help: &str| Opts::new(name, help).namespace("meridian_kubernetes");
        let counters = |name, help, label| IntCounterVec::new(opts(name, help), &[label, "outcome"]);
        let gauge = |name, help| registered(&registry, IntGauge::with_opts(opts(name, help)));
        let durations = HistogramOpts::from(opts("request_duration_seconds", "Duration of the API server's calls."));
        let usable = opts("region_usable", "1 if the Region's last probe succeeded with the newest key material.");
        Self {
            requests: registered(&registry, counters("requests_total", "Calls of the API server.", "method")),
            durations: registered(&registry, HistogramVec::new(durations.buckets(BUCKETS.into()), &["method"])),
            attempts: registered(&registry, counters("attempts_total", "Finished attempts in a Region.", "region")),
            usable: registered(&registry, IntGaugeVec::new(usable, &["region"])),
            material_version: gauge("key_material_version", "Version of the key material in key_id."),
            certificate_expires: gauge("certificate_expires_seconds", "Time until the certificate expires."),
            registry,
        }
    }

    pub(crate) fn count_request(&self, method: &str, is_ok: bool, duration: Duration) {
        self.requests.with_label_values(&[method, outcome(is_ok)]).inc();
        self.durations.with_label_values(&[method]).observe(duration.as_secs_f64());
    }

    pub(crate) fn count_attempt(&self, region: &RegionName, is_ok: bool) {
        self.attempts.with_label_values(&[region.as_str(), outcome(is_ok)]).inc();
    }

    pub(crate) fn set_usable(&self, region: &RegionName, is_usable: bool) {
        self.usable.with_label_values(&[region.as_str()]).set(is_usable.into());
    }

    pub(crate) fn set_material_version(&self, version: u32) {
        self.material_version.set(version.into());
    }

    /// Returns all series in Prometheus' text form.
    pub(crate) fn text(&self, certificate_expires_seconds: i64) -> String {
        self.certificate_expires.set(certificate_expires_seconds);
        TextEncoder.encode_to_string(&self.registry.gather()).expect("gathered families have a name and a series")
    }
}

const fn outcome(is_ok: bool) -> &'static str {
    if is_ok { "ok" } else { "error" }
}

fn registered<F: Collector + Clone + 'static>(registry: &Registry, family: prometheus::Result<F>) -> F {
    let family = family.expect("a valid family");
    registry.register(Box::new(family.clone())).expect("a new name");
    family
}
