//! Keeps the control log's record of destroyed single-Region keys up to date. Destructions wait in the store until a
//! majority can be reached.

use super::beat;
use kms_service::{ComparedDestructions, Progress, Service};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(5);

pub(super) async fn run(service: Arc<Service>, shutdown: CancellationToken) {
    let mut compared = ComparedDestructions::default();
    loop {
        let reporting = async {
            service.report_destroyed().await?;
            service.withdraw_destructions(&mut compared).await
        };
        let reported = tokio::select! {
            () = shutdown.cancelled() => return,
            reported = reporting => reported,
        };
        let wait = match reported {
            Ok(Progress::Quiet | Progress::Waiting) => INTERVAL,
            Err(error) => {
                tracing::warn!(%error, "destroyed keys could not be reported to the other Regions; this will be retried");
                PAUSE
            }
        };
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = beat::next(wait) => {}
        }
    }
}
