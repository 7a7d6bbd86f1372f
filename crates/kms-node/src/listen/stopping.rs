//! Whether a node is stopping, and the gRPC calls that it must finish first.

use std::sync::atomic::{AtomicBool, Ordering};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// The gRPC listener cannot simply close like that of the AWS API, because Raft needs it to the end.
#[derive(Debug, Default)]
pub(crate) struct Stopping {
    is_announced: AtomicBool,
    calls: TaskTracker,
}

impl Stopping {
    /// Announces the stop. The node still serves, but is no longer ready.
    pub(crate) fn announce(&self) {
        self.is_announced.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_announced(&self) -> bool {
        self.is_announced.load(Ordering::Relaxed)
    }

    /// Counts a call as in progress until the returned value is dropped. Returns `None` if the call must be refused.
    pub(crate) fn begin_call(&self) -> Option<TaskTrackerToken> {
        // The token comes first, so that `finish_calls` misses no admitted call.
        let token = self.calls.token();
        (!self.calls.is_closed()).then_some(token)
    }

    /// Refuses further calls, and waits for those in progress.
    pub(crate) async fn finish_calls(&self) {
        self.calls.close();
        self.calls.wait().await;
    }
}
