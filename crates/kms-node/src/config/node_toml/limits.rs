//! `[limits]`: bounds on what clients may ask for at once.

use super::Checker;
use serde::Deserialize;
use std::time::Duration;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawLimits {
    pub(super) requests_max: Option<u64>,
    pub(super) api_connections_max: Option<u64>,
    pub(super) api_body_bytes_max: Option<u64>,
    pub(super) api_bodies_bytes_max: Option<u64>,
    pub(super) api_first_request_timeout_ms: Option<u64>,
    pub(super) api_idle_timeout_ms: Option<u64>,
    pub(super) api_request_timeout_ms: Option<u64>,
    pub(super) grpc_connections_max: Option<u64>,
    pub(super) grpc_handshakes_max: Option<u64>,
    pub(super) grpc_idle_timeout_ms: Option<u64>,
    pub(super) material_cache_entries: Option<u64>,
    pub(super) store_cache_bytes: Option<u64>,
    pub(super) shutdown_drain_ms: Option<u64>,
    pub(super) shutdown_grace_ms: Option<u64>,
    pub(super) disk_watch_ms: Option<u64>,
}

/// Bounds on what clients may ask for at once.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Requests for cryptography and other reads in work at one time, over both APIs.
    pub requests_max: usize,
    /// Open connections to the AWS KMS API.
    pub(crate) api_connections_max: usize,
    /// Bytes of one request body.
    pub(crate) api_body_bytes_max: usize,
    /// Bytes of all request bodies that are being read or answered.
    pub(crate) api_bodies_bytes_max: usize,
    /// Longest time from accepting a connection to the head of its first request.
    pub(crate) api_first_request_timeout: Duration,
    /// Longest time between two requests on a connection.
    pub(crate) api_idle_timeout: Duration,
    /// Longest time from a request's first byte to its answer.
    pub(crate) api_request_timeout: Duration,
    /// Open connections to the gRPC services.
    pub(crate) grpc_connections_max: usize,
    /// TLS handshakes in progress at one time.
    pub(crate) grpc_handshakes_max: usize,
    /// Longest time between two calls on a gRPC connection of a principal.
    pub(crate) grpc_idle_timeout: Duration,
    /// Unwrapped key materials kept in memory.
    pub(crate) material_cache_entries: usize,
    /// Target size of the store's cache, in bytes as they are on disk. sled can exceed it.
    pub(crate) store_cache_bytes: usize,
    /// Time for which a stopping node is not ready and still serves, so that load balancers notice the stop.
    pub(crate) shutdown_drain: Duration,
    /// Longest time that requests in progress are given at shutdown.
    pub(crate) shutdown_grace: Duration,
    /// Time without a successful sync of the data directory after which the process ends; `None` for no limit.
    pub(crate) disk_watch: Option<Duration>,
}

impl Checker {
    pub(super) fn limits(&mut self, raw: &RawLimits) -> Limits {
        let requests = self.count("limits.requests_max", raw.requests_max, 1_024, 16..=100_000);
        let connections = self.count("limits.api_connections_max", raw.api_connections_max, 4_096, 1..=100_000);
        let body = self.count("limits.api_body_bytes_max", raw.api_body_bytes_max, 1 << 20, 65_536..=16 << 20);
        let bodies = self.count("limits.api_bodies_bytes_max", raw.api_bodies_bytes_max, 64 << 20, 1 << 20..=16 << 30);
        if bodies < body {
            self.problem("limits.api_bodies_bytes_max", "must be at least limits.api_body_bytes_max");
        }
        let grpc_connections = self.count("limits.grpc_connections_max", raw.grpc_connections_max, 1_024, 8..=100_000);
        let materials = raw.material_cache_entries;
        let mut millis =
            |name: &str, value, default, range| self.millis(&format!("limits.{name}"), value, default, range);
        Limits {
            requests_max: requests,
            api_connections_max: connections,
            api_body_bytes_max: body,
            api_bodies_bytes_max: bodies,
            api_first_request_timeout: millis(
                "api_first_request_timeout_ms",
                raw.api_first_request_timeout_ms,
                10_000,
                100..=120_000,
            ),
            api_idle_timeout: millis("api_idle_timeout_ms", raw.api_idle_timeout_ms, 65_000, 100..=3_600_000),
            api_request_timeout: millis("api_request_timeout_ms", raw.api_request_timeout_ms, 10_000, 100..=120_000),
            grpc_idle_timeout: millis("grpc_idle_timeout_ms", raw.grpc_idle_timeout_ms, 300_000, 1_000..=86_400_000),
            shutdown_drain: millis("shutdown_drain_ms", raw.shutdown_drain_ms, 0, 0..=120_000),
            shutdown_grace: millis("shutdown_grace_ms", raw.shutdown_grace_ms, 5_000, 0..=60_000),
            disk_watch: raw
                .disk_watch_ms
                .filter(|ms| *ms > 0)
                .map(|ms| millis("disk_watch_ms", Some(ms), ms, 2_000..=120_000)),
            grpc_connections_max: grpc_connections,
            grpc_handshakes_max: self.count("limits.grpc_handshakes_max", raw.grpc_handshakes_max, 64, 1..=4_096),
            store_cache_bytes: self.count(
                "limits.store_cache_bytes",
                raw.store_cache_bytes,
                8 << 20,
                1 << 20..=64 << 30,
            ),
            material_cache_entries: self.count("limits.material_cache_entries", materials, 100_000, 100..=10_000_000),
        }
    }
}
