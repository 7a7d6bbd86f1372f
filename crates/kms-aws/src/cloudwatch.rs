//! CloudWatch on the same endpoint: the figures of this Region's keys, in the namespace `AWS/KMS`.
//!
//! CloudWatch has three protocols, and each SDK chooses one of them. `wire.rs` reads all of them into one form and writes
//! the responses.

mod error;
mod figures;
mod get_metric_data;
mod get_metric_statistics;
mod list_metrics;
mod metrics;
mod parameters;
mod wire;

pub use error::CloudWatchFault;
pub use figures::{FiguresFault, KeyFigures, KnownMetrics};
pub use wire::CloudWatchProtocol;
pub(crate) use wire::{named_in, rpc_operation};

use bytes::Bytes;
use http::request::Parts;
use kms_audit::Elements;
use kms_service::{Caller, Service};
use kms_types::Timestamp;

/// The service's historical name, which is in targets and paths.
pub(crate) const TARGET_NAME: &str = "GraniteServiceVersion20100801";

/// An operation of CloudWatch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CloudWatchOperation {
    /// Gets the values of several metrics.
    GetMetricData,
    /// Gets the statistics of a metric.
    GetMetricStatistics,
    /// Lists the metrics that have values.
    ListMetrics,
}

/// The Region that answers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Region<'a> {
    pub(crate) service: &'a Service,
    pub(crate) figures: &'a dyn KeyFigures,
    pub(crate) now: Timestamp,
}

impl CloudWatchOperation {
    /// Every operation.
    pub const ALL: [Self; 3] = [Self::GetMetricData, Self::GetMetricStatistics, Self::ListMetrics];

    /// Returns the operation's name in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::GetMetricData => "GetMetricData",
            Self::GetMetricStatistics => "GetMetricStatistics",
            Self::ListMetrics => "ListMetrics",
        }
    }

    /// Returns the operation that a request names.
    ///
    /// # Errors
    /// [`CloudWatchFault::UnknownOperation`] for every other operation of CloudWatch.
    pub(crate) fn of(protocol: CloudWatchProtocol, parts: &Parts, body: &[u8]) -> Result<Self, CloudWatchFault> {
        let name = protocol.operation(parts, body)?;
        let known = Self::ALL.into_iter().find(|operation| operation.name() == name);
        known.ok_or(CloudWatchFault::UnknownOperation(name))
    }

    /// Reads the request, does what it asks for and returns the response body. Stores the recorded part of the request in
    /// `shown` as soon as it is read.
    pub(crate) async fn run(
        self,
        region: Region<'_>,
        caller: &Caller,
        protocol: CloudWatchProtocol,
        parts: &Parts,
        body: &[u8],
        shown: &mut Elements<'static>,
    ) -> Result<Bytes, CloudWatchFault> {
        let request = protocol.read(parts, body)?;
        let answer = match self {
            Self::GetMetricData => get_metric_data::run(region, caller, request, shown).await?,
            Self::GetMetricStatistics => get_metric_statistics::run(region, caller, request, shown).await?,
            Self::ListMetrics => list_metrics::run(region, caller, request, shown).await?,
        };
        Ok(protocol.write(self.name(), &answer, caller.request_id()))
    }
}
