//! The order in which a node stops. Each step still has what it needs: requests wait for background tasks, and both wait
//! for the control log, whose leader reaches this node through the gRPC server.

use super::tasks::Tasks;
use crate::config::Limits;
use crate::listen::Stopping;
use crate::node::backups::reporter::Reporter;
use kms_control::ControlNode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Time in addition to the grace period, so that a listener can report the requests that it cuts off.
const MARGIN: Duration = Duration::from_secs(1);
/// Longest wait for a majority that records the position of the last changes.
const REPORT_DEADLINE: Duration = Duration::from_secs(1);

/// The tasks of a node, in the order in which they are stopped.
#[derive(Debug)]
pub(crate) struct Running {
    /// Reports the Region's position after the last request.
    pub(crate) reporter: Arc<Reporter>,
    /// The listener of the AWS API.
    pub(crate) api: Tasks,
    /// Background work, and the operations port.
    pub(crate) background: Tasks,
    /// The gRPC server.
    pub(crate) grpc: Tasks,
}

impl Running {
    /// Stops all tasks. A node that `has_failed` does not wait for load balancers.
    pub(crate) async fn stop(mut self, control: &ControlNode, stopping: &Stopping, limits: &Limits, has_failed: bool) {
        stopping.announce();
        if !has_failed && !limits.shutdown_drain.is_zero() {
            tracing::info!(
                seconds = limits.shutdown_drain.as_secs_f64(),
                "not ready; still serving for the drain time"
            );
            tokio::time::sleep(limits.shutdown_drain).await;
        }
        let longest = limits.shutdown_grace + MARGIN;
        let calls = timeout(limits.shutdown_grace, stopping.finish_calls());
        let (requests, calls) = tokio::join!(timeout(longest, self.api.stop()), calls);
        if requests.is_err() || calls.is_err() {
            tracing::warn!("some requests did not end in time");
        }
        if !has_failed {
            self.reporter.finish(REPORT_DEADLINE).await;
        }
        control.resign().await;
        let rest = async {
            self.background.stop().await;
            control.leave().await;
            self.grpc.stop().await;
        };
        if timeout(longest, rest).await.is_err() {
            tracing::warn!("some tasks did not end in time");
        }
    }
}
