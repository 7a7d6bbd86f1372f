//! Catching up with the control log after a start.

use super::transfer::FRAME_DEADLINE;
use super::{ControlNode, Inner};
use kms_service::ControlLogError;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// When another member last sent this node a heartbeat, entries, or a part of a snapshot.
#[derive(Debug, Default)]
pub(crate) struct Filled(Mutex<Option<Instant>>);

impl Filled {
    pub(crate) fn note(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Returns after this time if nothing has ever arrived, and otherwise never.
    async fn nothing_within(&self, length: Duration) {
        tokio::time::sleep(length).await;
        if self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some() {
            std::future::pending::<()>().await;
        }
    }

    /// Returns once nothing has arrived for this long, counted from `since`.
    async fn silence(&self, since: Instant, length: Duration) {
        loop {
            let last = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let until = last.map_or(since, |last| last.max(since)) + length;
            if until <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
    }
}

impl ControlNode {
    /// Waits until this Region has applied everything that was committed when it was called, and returns that index.
    /// In a new cluster it also waits for the format level.
    /// Has no deadline while a leader fills this node: a large snapshot over a slow link takes hours.
    ///
    /// # Errors
    /// `NoMajority` when no majority answers within `timeout`, when the leader then does not call this node within twice
    /// that time, or when it stops sending for a minute. `Stopped` when the control log has stopped.
    pub async fn catch_up(&self, timeout: Duration) -> Result<u64, ControlLogError> {
        let inner = &self.inner;
        // Not `timeout`: on a slow link, one message with entries takes longer than several elections.
        let silence = || inner.filled.silence(Instant::now(), FRAME_DEADLINE);
        let no_majority = Err(ControlLogError::NoMajority { sent: false });
        loop {
            let attempt = async {
                let index = inner.committed_at_start(timeout).await?;
                tokio::select! {
                    applied = inner.applied(index) => applied?,
                    () = silence() => return no_majority.clone(),
                    // Heartbeats arrive early on a slow link too. Without one, the leader cannot connect to this node.
                    () = inner.filled.nothing_within(timeout * 2) => return no_majority.clone(),
                }
                inner.until_begun(Instant::now() + timeout).await.map(|()| index)
            };
            tokio::select! {
                outcome = attempt => if !inner.has_diverged() { return outcome },
                () = inner.until_diverged_is(true) => {}
            }
            tokio::select! {
                () = inner.until_diverged_is(false) => {}
                () = silence() => return no_majority,
                () = inner.stop.cancelled() => return Err(ControlLogError::Stopped),
            }
        }
    }
}

impl Inner {
    /// Asks the leader what is committed. Asks again while a snapshot arrives, which may delay the answer.
    async fn committed_at_start(&self, timeout: Duration) -> Result<u64, ControlLogError> {
        loop {
            match self.committed_index(Instant::now() + timeout).await {
                Err(ControlLogError::NoMajority { .. }) if self.transfers.is_under_way() => {}
                answered => return answered,
            }
        }
    }
}
