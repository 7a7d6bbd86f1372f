//! Keeps the control log's record of destroyed single-Region keys up to date. Destructions wait in the store until a
//! majority can be reached. Also drops old tombstones.

use crate::node::process::beat;
use kms_service::{Progress, Service};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(5);
/// Time between two searches for old tombstones, which read all of them, a page with each check.
const SEARCH_INTERVAL: Duration = Duration::from_secs(3_600);

pub(crate) async fn run(service: Arc<Service>, shutdown: CancellationToken) {
    let (mut searched, mut read) = (Instant::now(), None);
    loop {
        let reporting = async {
            if searched.elapsed() >= SEARCH_INTERVAL && service.drop_old_tombstones(&mut read).await? == Progress::Quiet
            {
                searched = Instant::now();
            }
            service.report_destroyed().await
        };
        let reported = tokio::select! {
            () = shutdown.cancelled() => return,
            reported = reporting => reported,
        };
        let wait = match reported {
            Ok(Progress::Quiet | Progress::Waiting) => INTERVAL,
            Err(error) => {
                tracing::warn!(%error, "the records of destroyed keys could not be updated; this will be retried");
                PAUSE
            }
        };
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = beat::next(wait) => {}
        }
    }
}
