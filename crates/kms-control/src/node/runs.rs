//! openraft's instance in this node. It is started a second time only after the log has diverged, because openraft
//! cannot take back a commit.

use super::Raft;
use std::ops::Deref;
use std::sync::OnceLock;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// One instance, with the tasks that end with it.
pub(super) struct Run {
    pub(super) raft: Raft,
    pub(super) stop: CancellationToken,
    /// The node's tasks and openraft's state machine.
    pub(super) tasks: TaskTracker,
    next: OnceLock<Box<Self>>,
}

impl Run {
    pub(super) const fn new(raft: Raft, stop: CancellationToken, tasks: TaskTracker) -> Self {
        Self { raft, stop, tasks, next: OnceLock::new() }
    }

    /// Stops the instance, and waits until its tasks have ended and no entry is being applied.
    pub(super) async fn end(&self) {
        self.stop.cancel();
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "the control log did not shut down cleanly");
        }
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// All instances since the node's start; dereferences to the latest. Those that have ended are kept, so that callers
/// need no lock.
pub(crate) struct Runs {
    first: Run,
    /// Held while one instance is replaced with the next.
    pub(super) restarting: tokio::sync::Mutex<()>,
}

impl Runs {
    pub(super) fn new(first: Run) -> Self {
        Self { first, restarting: tokio::sync::Mutex::default() }
    }

    pub(super) fn latest(&self) -> &Run {
        self.all().last().unwrap_or(&self.first)
    }

    pub(super) fn count(&self) -> usize {
        self.all().count()
    }

    /// Makes an instance the latest. The caller holds `restarting`.
    pub(super) fn push(&self, run: Run) {
        self.latest().next.get_or_init(|| Box::new(run));
    }

    fn all(&self) -> impl Iterator<Item = &Run> {
        std::iter::successors(Some(&self.first), |run| run.next.get().map(AsRef::as_ref))
    }
}

impl Deref for Runs {
    type Target = Raft;

    fn deref(&self) -> &Raft {
        &self.latest().raft
    }
}
