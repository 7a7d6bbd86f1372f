//! Catching up with the control log after a start, before the Region counts as ready.
//!
//! A Region that was away still has the shared properties from before, so early requests would get outdated answers.
//! Its API therefore opens afterwards. It does not wait for Regions that do not answer, because cryptography is local
//! and without a majority there is nothing to catch up with.

use super::review::{Review, ReviewParts};
use crate::node::keys::missing_material::MissingMaterial;
use kms_core::control::AuditHead;
use kms_service::ControlLogError;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Whether catching up is over.
#[derive(Debug, Default)]
pub(crate) struct CaughtUp {
    had_majority: AtomicBool,
    is_reviewed: AtomicBool,
    is_done: watch::Sender<bool>,
}

impl CaughtUp {
    pub(crate) fn is_done(&self) -> bool {
        *self.is_done.borrow()
    }

    /// Returns whether the Region has compared its store with the control log, or has found no majority for that.
    pub(crate) fn is_reviewed(&self) -> bool {
        self.is_reviewed.load(Ordering::Acquire)
    }

    /// Returns whether a majority has answered while the Region caught up.
    pub(crate) fn had_majority(&self) -> bool {
        self.had_majority.load(Ordering::Acquire)
    }

    /// Waits until it is over.
    pub(crate) async fn done(&self) {
        // Fails only when the sender is dropped, and it is borrowed.
        let mut done = self.is_done.subscribe();
        let _over = done.wait_for(|done| *done).await;
    }

    /// Waits until everything that was committed when the node started is applied here. Gives up when no majority
    /// answers within `timeout`, or when the leader stops sending what is missing. Otherwise `review` runs before the
    /// API opens. A Region that restores itself then merges its backup folder.
    async fn run(&self, parts: &ReviewParts, timeout: Duration, review: impl Future<Output = ()>) {
        match parts.control.catch_up(timeout).await {
            Ok(index) => {
                tracing::info!(index, "caught up with the control log");
                self.had_majority.store(true, Ordering::Release);
                review.await;
            }
            Err(ControlLogError::Stopped) => return,
            Err(ControlLogError::NoMajority { .. } | ControlLogError::EarlierVersions) => {
                tracing::warn!("no majority of Regions within reach: shared properties may be out of date");
                if matches!(parts.control.is_copy(), Ok(true))
                    && let Err(error) = parts.note_lack().await
                {
                    tracing::error!(%error, "the wait for the backup folder could not be recorded");
                }
            }
        }
        self.is_reviewed.store(true, Ordering::Release);
        if let Some(folder) = &parts.backup_folder {
            folder.merged().await;
        }
        self.is_done.send_replace(true);
    }
}

/// Catches up and reviews the store, until shutdown. See [`Review::attempt`] for `signed`.
pub(crate) async fn run(
    caught_up: Arc<CaughtUp>,
    review: Arc<Review>,
    missing: Arc<MissingMaterial>,
    parts: ReviewParts,
    signed: Option<Vec<AuditHead>>,
    timeout: Duration,
    stop: CancellationToken,
) {
    // A control state that has gone back has earlier checkpoints than the store remembers. They prove no copy.
    let signed = || signed.as_deref().filter(|_| parts.control.rewinds() == 0);
    let work = async {
        caught_up.run(&parts, timeout, async { review.attempt(&parts, signed()).await }).await;
        tokio::join!(missing.await_first_try(&parts.pending, &stop), review.run(&parts, signed(), timeout));
    };
    stop.run_until_cancelled(work).await;
}
