//! Counts the requests of the AWS API and the recorded gRPC calls, and measures how long they take.

use crate::metric;
use kms_aws::ApiOperation;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Calls of the gRPC data plane.
const DATA_PLANE: [&str; 5] = ["Decrypt", "Encrypt", "GenerateDataKey", "GenerateRandom", "ReEncrypt"];
/// The label of a request that was refused before its operation was known.
const UNKNOWN: &str = "Unknown";

/// The calls of one protocol by operation and outcome. A process can create it once for each protocol.
#[derive(Debug)]
pub(crate) struct CallMetrics {
    outcomes: IntCounterVec,
    latencies: HistogramVec,
    /// The series of successes by operation. Finding them in their families would take a lock.
    successes: papaya::HashMap<&'static str, (IntCounter, Histogram)>,
    /// The failed calls of all operations.
    errors: AtomicU64,
}

/// The calls since the start.
#[derive(Debug)]
pub(crate) struct Totals {
    pub(crate) calls: u64,
    /// The calls that failed.
    pub(crate) errors: u64,
    /// The time that the calls took together.
    pub(crate) time: Duration,
}

impl CallMetrics {
    pub(crate) fn of_api() -> Self {
        Self::new(
            metric::counters(
                "meridian_requests_total",
                "Requests by operation and outcome code",
                &["operation", "outcome"],
            ),
            metric::latencies(
                "meridian_request_seconds",
                "Time from the head of a request to its answer",
                &["operation"],
            ),
            ApiOperation::all().map(ApiOperation::name),
        )
    }

    pub(crate) fn of_xks() -> Self {
        Self::new(
            metric::counters(
                "meridian_xks_requests_total",
                "Calls of the external key store by operation and outcome code",
                &["operation", "outcome"],
            ),
            metric::latencies(
                "meridian_xks_request_seconds",
                "Time from the head of a call of the external key store to its answer",
                &["operation"],
            ),
            kms_aws::XksOperation::ALL.map(kms_aws::XksOperation::name),
        )
    }

    pub(crate) fn of_grpc() -> Self {
        Self::new(
            metric::counters(
                "meridian_grpc_calls_total",
                "Recorded gRPC calls by operation and outcome code",
                &["operation", "outcome"],
            ),
            metric::latencies(
                "meridian_grpc_call_seconds",
                "Time from a recorded gRPC call to its answer",
                &["operation"],
            ),
            DATA_PLANE,
        )
    }

    /// Creates the series of the `usual` operations at once, so that a rate includes their first call.
    fn new(outcomes: IntCounterVec, latencies: HistogramVec, usual: impl IntoIterator<Item = &'static str>) -> Self {
        let calls = Self { outcomes, latencies, successes: papaya::HashMap::new(), errors: AtomicU64::new(0) };
        for operation in usual {
            calls.successes.pin().insert(operation, calls.series_of(operation));
        }
        calls
    }

    /// Counts one call. `code` is the error code of one that failed.
    pub(crate) fn record(&self, operation: Option<&'static str>, code: Option<&str>, elapsed: Duration) {
        if code.is_some() || operation.is_none() {
            self.errors.fetch_add(1, Ordering::Relaxed);
        }
        let Some(operation) = operation else {
            return self.outcomes.with_label_values(&[UNKNOWN, code.unwrap_or(UNKNOWN)]).inc();
        };
        let series = self.successes.pin();
        let (successes, latency) = series.get_or_insert_with(operation, || self.series_of(operation));
        latency.observe(elapsed.as_secs_f64());
        match code {
            None => successes.inc(),
            Some(code) => self.outcomes.with_label_values(&[operation, code]).inc(),
        }
    }

    /// Counts one request of the AWS API. The agent's checks have an outcome of their own, which no alert counts as an error.
    pub(crate) fn record_outcome(&self, outcome: &kms_aws::Outcome, elapsed: Duration) {
        let operation = outcome.operation.map(kms_aws::ApiOperation::name);
        if outcome.is_failover_check {
            self.outcomes.with_label_values(&[operation.unwrap_or(UNKNOWN), "FailoverCheck"]).inc();
        } else {
            self.record(operation, outcome.code, elapsed);
        }
    }

    /// Adds up the calls of some protocols.
    pub(crate) fn totals(protocols: &[&Self]) -> Totals {
        let (mut calls, mut errors, mut seconds) = (0_u64, 0_u64, 0.0);
        for protocol in protocols {
            errors = errors.saturating_add(protocol.errors.load(Ordering::Relaxed));
            for (successes, latency) in protocol.successes.pin().values() {
                calls = calls.saturating_add(successes.get());
                seconds += latency.get_sample_sum();
            }
        }
        Totals {
            calls: calls.saturating_add(errors),
            errors,
            time: Duration::try_from_secs_f64(seconds).unwrap_or_default(),
        }
    }

    fn series_of(&self, operation: &str) -> (IntCounter, Histogram) {
        (self.outcomes.with_label_values(&[operation, "Success"]), self.latencies.with_label_values(&[operation]))
    }
}
