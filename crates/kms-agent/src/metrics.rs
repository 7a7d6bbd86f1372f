//! The agent's metrics. docs/agent.md describes them.
#![expect(clippy::expect_used, reason = "names and labels are constants, and each family is registered once")]

use crate::health::Condition;
use crate::region::Region;
use crate::status::Status;
use kms_types::RegionName;
use prometheus::core::Collector;
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};

#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    attempts: IntCounterVec,
    changes: IntCounter,
    usable: IntGaugeVec,
    sessions: IntGauge,
    uses: IntGauge,
    without_failover: IntGauge,
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let opts = |name: &str, help: &str| Opts::new(name, help).namespace("meridian_agent");
        let valid = "a valid family";
        let requests = IntCounterVec::new(opts("requests_total", "Requests of the program."), &["outcome"]);
        let attempts = IntCounterVec::new(opts("attempts_total", "Finished attempts."), &["region", "outcome"]);
        let changes = IntCounter::with_opts(opts("region_changes_total", "Changes of the Region that serves."));
        let usable = IntGaugeVec::new(opts("region_usable", "1 if the Region answers in time."), &["region"]);
        let sessions = IntGauge::with_opts(opts("sessions", "Sessions whose requests can fail over."));
        let uses = IntGauge::with_opts(opts("uses", "Uses of keys that the agent has seen."));
        let without_failover =
            IntGauge::with_opts(opts("uses_without_failover", "Uses of keys that cannot fail over."));
        let metrics = Self {
            registry: Registry::new(),
            requests: requests.expect(valid),
            attempts: attempts.expect(valid),
            changes: changes.expect(valid),
            usable: usable.expect(valid),
            sessions: sessions.expect(valid),
            uses: uses.expect(valid),
            without_failover: without_failover.expect(valid),
        };
        let families: [Box<dyn Collector>; 7] = [
            Box::new(metrics.requests.clone()),
            Box::new(metrics.attempts.clone()),
            Box::new(metrics.changes.clone()),
            Box::new(metrics.usable.clone()),
            Box::new(metrics.sessions.clone()),
            Box::new(metrics.uses.clone()),
            Box::new(metrics.without_failover.clone()),
        ];
        families.into_iter().for_each(|family| metrics.registry.register(family).expect("a new name"));
        // A rate misses the first increase of a series that did not exist before.
        ["own_region", "failover", "error"]
            .into_iter()
            .for_each(|it| metrics.requests.with_label_values(&[it]).reset());
        metrics
    }

    pub(crate) fn count_request(&self, outcome: &str) {
        self.requests.with_label_values(&[outcome]).inc();
    }

    pub(crate) fn count_attempt(&self, region: &RegionName, is_ok: bool) {
        self.attempts.with_label_values(&[region.as_str(), if is_ok { "ok" } else { "error" }]).inc();
    }

    pub(crate) fn count_change(&self) {
        self.changes.inc();
    }

    /// Returns all series in Prometheus' text form.
    pub(crate) fn text(&self, regions: &[Region], sessions: usize, status: &Status) -> String {
        for region in regions {
            let is_usable = region.condition() == Condition::Usable;
            self.usable.with_label_values(&[region.name().as_str()]).set(is_usable.into());
        }
        let counts = [
            (&self.sessions, sessions),
            (&self.uses, status.uses.len()),
            (&self.without_failover, status.without_failover()),
        ];
        for (gauge, count) in counts {
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        TextEncoder.encode_to_string(&self.registry.gather()).expect("gathered families have a name and a series")
    }
}
