//! The task driven by the clock: what is due.

use crate::node::process::beat;
use kms_service::Service;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Longest time between two checks, with days of 24 hours.
const TICK_MAX: Duration = Duration::from_secs(1);
/// Shortest time, with days of a second or less.
const TICK_MIN: Duration = Duration::from_millis(20);

/// Does what is due until shutdown, once the audit log's rows of the keys are `compared`. After a crash a row may lack an
/// import, whose expiry would then get no record.
pub(crate) async fn run(service: Arc<Service>, compared: CancellationToken, shutdown: CancellationToken) {
    if shutdown.run_until_cancelled(compared.cancelled()).await.is_none() {
        return;
    }

    let tick = (service.config().day_length.days(1) / 20).clamp(TICK_MIN, TICK_MAX);
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            // What could not be done has been logged and stays due.
            _ = service.do_what_is_due() => {}
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = beat::next(tick) => {}
        }
    }
}
