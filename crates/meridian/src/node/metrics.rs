//! Metrics: names, units and where they are recorded.

mod calls;
mod exposition;
mod gauge;
mod material;
mod process;
mod replication;
mod uses;

use super::beat;
pub(crate) use calls::CallMetrics;
use exposition::{Exposition, Kind};
use gauge::{gauge, gauge_of_region};
use kms_audit::{Day, LogState, WriterStatus};
use kms_aws::{ApiOperation, Outcome};
use kms_control::{ControlRole, ControlStatus};
use kms_core::control::FormatLevel;
use metrics::{Counter, Histogram};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use std::collections::HashMap;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Seconds; from well below a symmetric request to a slow control-log commit.
const LATENCY_BUCKETS: [f64; 14] =
    [0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0];

/// Installs the process's recorder.
///
/// # Errors
/// Fails when a recorder was installed before.
pub(crate) fn install() -> anyhow::Result<PrometheusHandle> {
    Ok(PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &LATENCY_BUCKETS)?
        .install_recorder()?)
}

/// Time between two rounds of [`upkeep`]; a busy node records some megabytes meanwhile.
pub(crate) const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Sums up recorded times in each `interval` until shutdown. The recorder keeps every single one until then, also while
/// nothing reads `/metrics`.
pub(crate) async fn upkeep(interval: Duration, sum_up: impl Fn(), shutdown: CancellationToken) {
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = beat::next(interval) => sum_up(),
        }
    }
}

/// Counters of requests, looked up once: recording a success takes no lock of the registry.
pub(crate) struct RequestMetrics {
    successes: HashMap<ApiOperation, (Counter, Histogram)>,
}

impl std::fmt::Debug for RequestMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RequestMetrics")
    }
}

impl RequestMetrics {
    /// Registers the counters of every operation; after [`install`].
    pub(crate) fn new() -> Self {
        metrics::describe_counter!("meridian_requests_total", "Requests by operation and outcome code");
        metrics::describe_histogram!("meridian_request_seconds", "Time from the head of a request to its answer");
        let handles = |operation: ApiOperation| {
            let name = operation.name();
            let counter = metrics::counter!("meridian_requests_total", "operation" => name, "outcome" => "Success");
            (operation, (counter, metrics::histogram!("meridian_request_seconds", "operation" => name)))
        };
        Self { successes: ApiOperation::all().map(handles).collect() }
    }

    /// Records one answered request.
    pub(crate) fn record(&self, outcome: &Outcome, elapsed: Duration) {
        let handles = outcome.operation.and_then(|operation| self.successes.get(&operation));
        if let Some((_, latency)) = handles {
            latency.record(elapsed.as_secs_f64());
        }
        match (handles, outcome.code) {
            (Some((count, _)), None) => count.increment(1),
            (_, code) => {
                let operation = outcome.operation.map_or("Unknown", ApiOperation::name);
                let code = code.unwrap_or("Unknown");
                metrics::counter!("meridian_requests_total", "operation" => operation, "outcome" => code).increment(1);
            }
        }
    }
}

/// Sets the gauges from the node's state; called when metrics are read. Returns the series of single keys, which come
/// and go, as text.
pub(crate) fn observe(node: &super::handles::Handles) -> String {
    observe_control_log(&node.control.status());
    observe_audit(&node.audit.status());
    let lease = node.identity.identities.lease();
    gauge(
        "meridian_identity_confirmed_age_seconds",
        "Seconds since the directory of principals was confirmed with a majority; -1 before the first time",
        lease.age().map_or(-1.0, |age| age.as_secs_f64()),
    );
    gauge("meridian_identity_lease_holds", "1 while principals of the directory are accepted", lease.holds());
    let (keys, multi_region, staged) = node.service.published().read(|regional, control| {
        let staged = control.key_sets().filter(|set| set.staged().is_some()).count();
        (regional.key_count(), control.key_sets().filter(|s| s.is_held_by(node.service.region())).count(), staged)
    });
    gauge("meridian_keys", "Keys of this Region", keys);
    gauge("meridian_multi_region_keys", "Multi-Region keys of this Region", multi_region);
    gauge("meridian_rotations_staged", "Rotations in progress among the keys of this Region", staged);
    gauge("meridian_pending_steps", "Keys that are not synchronised with the control state yet", node.pending.len());
    gauge(
        "meridian_store_failed",
        "1 once the store has failed or does not read back, until a restart",
        node.store_trouble.text().is_some(),
    );
    gauge(
        "meridian_backup_age_seconds",
        "Time since the last complete backup of this Region was made; -1 if there is none",
        node.backups.last().map_or(-1.0, |made| node.clock.now().since(made).as_secs_f64()),
    );
    gauge(
        "meridian_single_region_keys",
        "Keys that exist in this Region only, and in its backups",
        keys.saturating_sub(multi_region),
    );
    gauge(
        "meridian_format_level",
        "Format level of the control log that is in force",
        u64::from(node.control.state().format_level().0),
    );
    gauge(
        "meridian_readable_format_level",
        "Highest format level that this version reads; higher than the one in force until an upgrade is finished",
        u64::from(FormatLevel::LATEST.0),
    );
    material::observe(node);
    let mut series = Exposition::default();
    observe_damaged_days(&node.audit.damaged_days(), &mut series);
    replication::observe(node, &mut series);
    uses::observe(node, &mut series);
    process::observe(&mut series);
    series.into_text()
}

fn observe_damaged_days(days: &[Day], series: &mut Exposition) {
    const NAME: &str = "meridian_audit_damaged_day";
    series.family(NAME, Kind::Gauge, "1 for each closed day whose compressed file was found damaged since the start");
    days.iter().for_each(|day| series.sample(NAME, &[("day", &day.to_string())], 1));
}

fn observe_control_log(status: &ControlStatus) {
    gauge("meridian_raft_term", "Raft term", status.term);
    gauge("meridian_raft_is_leader", "1 while this Region leads the control log", status.role == ControlRole::Leader);
    gauge("meridian_raft_last_log_index", "Last index in this Region's log", status.last_log);
    gauge("meridian_raft_committed_index", "Last index known to be committed", status.committed);
    gauge("meridian_raft_applied_index", "Last index applied in this Region", status.applied);
    gauge("meridian_raft_snapshot_index", "Last index in the latest snapshot", status.snapshot);
    gauge(
        "meridian_store_doubtful",
        "1 while this Region distrusts its store and gives no vote",
        status.doubt.is_some(),
    );
    for peer in &status.peers {
        let region = peer.region.as_str();
        gauge_of_region(
            "meridian_peer_reachable",
            "1 while the Region answers this Region's probes",
            region,
            peer.reachable,
        );
        gauge_of_region(
            "meridian_peer_applied_index",
            "Last index that the Region reported as applied",
            region,
            peer.applied.unwrap_or_default(),
        );
        if let Some(clocks) = peer.clocks {
            gauge_of_region(
                "meridian_peer_clock_ahead_seconds",
                "Seconds by which the Region's wall clock is ahead of this Region's; negative when it is behind",
                region,
                clocks.ahead_ms as f64 / 1000.0,
            );
        }
    }
}

fn observe_audit(status: &WriterStatus) {
    gauge(
        "meridian_audit_writing",
        "1 while audit records can be written; 0: requests are refused",
        status.state == LogState::Writing,
    );
    gauge("meridian_audit_refused_requests", "Requests refused since the audit log is in trouble", status.refused);
    gauge(
        "meridian_audit_unrecorded_requests",
        "Requests without a record that no gap record counts",
        status.unrecorded,
    );
    gauge("meridian_audit_queue", "Audit records that wait to become durable", status.waiting);
    gauge("meridian_audit_sequence", "Sequence of the last durable audit record", status.head.sequence);
    gauge("meridian_audit_records_written", "Audit records written since the start", status.records_total);
    gauge(
        "meridian_audit_syncs",
        "Groups of audit records written since the start; each is one sync",
        status.groups_total,
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn recorded_times_are_summed_up_while_nothing_reads_them() {
        let (shutdown, (counted, mut rounds)) = (CancellationToken::new(), tokio::sync::mpsc::unbounded_channel());
        let sum_up = move || counted.send(()).unwrap();
        let running = tokio::spawn(upkeep(Duration::from_millis(1), sum_up, shutdown.clone()));
        for _ in 0..10 {
            tokio::time::timeout(Duration::from_secs(10), rounds.recv()).await.unwrap().unwrap();
        }
        shutdown.cancel();
        running.await.unwrap();
    }
}
