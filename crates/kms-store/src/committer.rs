//! The committer: one thread that makes one sync serve all concurrent waiters (group commit).
//!
//! A callback runs only after a sync that began after the callback was queued. Between two syncs, the thread cleans the
//! database.

use std::{
    fmt::Display,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
        mpsc::{Receiver, SendError, SyncSender, TryRecvError, sync_channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use crate::{Corruption, DurableCallback, StoreError};

/// Waiters that may queue while a sync runs. Further callers block in `on_durable`, which slows them to the disk's
/// pace.
const WAITERS_MAX: usize = 4096;
/// A disk that needs longer for one barrier is treated as failed.
const BARRIER_DEADLINE: Duration = Duration::from_secs(60);

/// Owns the committer thread. Dropping it serves the queued waiters first.
#[derive(Debug)]
pub(crate) struct Committer {
    queue: Option<SyncSender<DurableCallback>>,
    thread: Option<JoinHandle<()>>,
    state: Arc<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Why the store has stopped.
    failure: OnceLock<Arc<str>>,
    barriers: AtomicU64,
}

impl Committer {
    /// Starts the thread. `sync` makes everything written so far durable. `clean` runs after each sync, and returns
    /// whether it needs another one even without a waiter. Fails if the thread cannot be started.
    pub(crate) fn start(
        sync: impl FnMut() -> Result<(), StoreError> + Send + 'static,
        clean: impl FnMut() -> Result<bool, StoreError> + Send + 'static,
    ) -> Result<Self, StoreError> {
        let (queue, waiters) = sync_channel(WAITERS_MAX);
        let state = Arc::new(State::default());
        let thread = thread::Builder::new()
            .name("store-committer".into())
            .spawn({
                let state = Arc::clone(&state);
                move || run(&waiters, sync, clean, &state)
            })
            .map_err(|source| StoreError::io("start its committer thread", source))?;
        Ok(Self { queue: Some(queue), thread: Some(thread), state })
    }

    /// Queues a waiter for the next barrier; blocks while the queue is full.
    pub(crate) fn on_durable(&self, callback: DurableCallback) {
        let Some(queue) = &self.queue else {
            return callback(Err(StoreError::Closed));
        };
        if let Err(SendError(callback)) = queue.send(callback) {
            self.state.poison(&"its committer thread has ended");
            callback(self.check());
        }
    }

    /// Blocks until the next barrier is complete. Fails after 60 seconds.
    pub(crate) fn barrier(&self) -> Result<(), StoreError> {
        let (done, outcome) = sync_channel(1);
        self.on_durable(Box::new(move |result| {
            // The receiver is gone if the deadline has passed.
            drop(done.send(result));
        }));
        outcome
            .recv_timeout(BARRIER_DEADLINE)
            .unwrap_or(Err(StoreError::BarrierTimeout { seconds: BARRIER_DEADLINE.as_secs() }))
    }

    /// Stops the store: every later barrier fails.
    pub(crate) fn poison(&self, cause: &StoreError) {
        self.state.poison(cause);
    }

    /// Fails if the store has stopped.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        self.state.check()
    }

    /// Barriers carried out since the store was opened.
    pub(crate) fn barriers_total(&self) -> u64 {
        self.state.barriers.load(Ordering::Relaxed)
    }

    /// Serves the queued waiters and ends the thread.
    pub(crate) fn stop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            // The last owner may be a callback, which runs on the committer thread: a thread can't join itself.
            if thread.thread().id() != thread::current().id() && thread.join().is_err() {
                tracing::error!("the committer thread of the store panicked");
            }
        }
    }
}

impl Drop for Committer {
    fn drop(&mut self) {
        self.stop();
    }
}

fn run(
    waiters: &Receiver<DurableCallback>,
    mut sync: impl FnMut() -> Result<(), StoreError>,
    mut clean: impl FnMut() -> Result<bool, StoreError>,
    state: &State,
) {
    let mut is_cleaning = false;
    loop {
        let next = if is_cleaning { waiters.try_recv() } else { waiters.recv().map_err(TryRecvError::from) };
        let first = match next {
            Ok(first) => Some(first),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => return,
        };
        let group: Vec<DurableCallback> = first.into_iter().chain(waiters.try_iter().take(WAITERS_MAX)).collect();
        let outcome = state.unless_stopped(&mut sync);
        state.barriers.fetch_add(u64::from(!group.is_empty()), Ordering::Relaxed);
        for callback in group {
            if catch_unwind(AssertUnwindSafe(|| callback(outcome.clone()))).is_err() {
                state.poison(&"a callback panicked");
            }
        }
        is_cleaning = state.unless_stopped(&mut clean).unwrap_or(false);
    }
}

impl State {
    /// Stops the store. Only the first cause is kept, because later failures follow from it.
    fn poison(&self, cause: &dyn Display) {
        if self.failure.set(cause.to_string().into()).is_ok() {
            tracing::error!(error = %cause, "the store has stopped");
        }
    }

    fn check(&self) -> Result<(), StoreError> {
        self.failure.get().map_or(Ok(()), |cause| Err(StoreError::Poisoned { cause: Arc::clone(cause) }))
    }

    /// Runs a step on the disk, and stops the store if it fails.
    fn unless_stopped<T>(&self, step: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
        self.check()?;
        // sled panics on some I/O errors. Without this the thread would end and its waiters would never be answered.
        let outcome = catch_unwind(AssertUnwindSafe(step)).unwrap_or(Err(StoreError::corrupt(Corruption::Database)));
        outcome.inspect_err(|error| self.poison(error))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::{io, sync::mpsc};

    use super::*;

    fn device_error() -> StoreError {
        StoreError::io("sync the database file", io::Error::from_raw_os_error(5))
    }

    fn names_the_device_error(outcome: Result<(), StoreError>) -> bool {
        outcome.is_err_and(|it| matches!(it, StoreError::Poisoned { .. }) && it.to_string().ends_with("(os error 5)"))
    }

    #[test]
    fn a_failed_sync_reaches_its_waiters_and_stops_the_store() {
        let mut outcomes = vec![Ok(()), Err(device_error()), Ok(())].into_iter();
        let committer = Committer::start(move || outcomes.next().unwrap(), || Ok(false)).unwrap();
        committer.barrier().unwrap();
        committer.check().unwrap();
        assert_matches!(committer.barrier(), Err(StoreError::Io { .. }));
        committer.poison(&StoreError::Closed);
        assert!(names_the_device_error(committer.check()), "the first cause stays");
        assert!(names_the_device_error(committer.barrier()), "a later success must not clear it");
    }

    #[test]
    fn a_failure_while_cleaning_stops_the_store() {
        let committer = Committer::start(|| Ok(()), || Err(device_error())).unwrap();
        committer.barrier().unwrap();
        assert!(names_the_device_error(committer.barrier()));
    }

    #[test]
    fn a_panicking_sync_answers_its_waiters() {
        let committer = Committer::start(|| panic!("as sled does"), || Ok(false)).unwrap();
        assert_matches!(committer.barrier(), Err(StoreError::Corrupt { .. }));
        assert_matches!(committer.barrier(), Err(StoreError::Poisoned { .. }));
    }

    #[test]
    fn waiters_that_gather_during_a_sync_share_the_next_one() {
        let (entered, sync_entered) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let committer = Committer::start(
            move || {
                entered.send(()).unwrap();
                released.recv().unwrap();
                Ok(())
            },
            || Ok(false),
        )
        .unwrap();
        let (done, answers) = mpsc::channel();
        let queue = |name: u32| {
            let done = done.clone();
            committer.on_durable(Box::new(move |outcome| done.send((name, outcome.is_ok())).unwrap()));
        };
        queue(0);
        sync_entered.recv().unwrap();
        (1..=100).for_each(queue);
        release.send(()).unwrap();
        release.send(()).unwrap();
        let order: Vec<_> = answers.iter().take(101).collect();
        assert_eq!(order, (0..=100).map(|name| (name, true)).collect::<Vec<_>>());
        assert_eq!(committer.barriers_total(), 2);
    }

    #[test]
    fn stopping_answers_everyone_who_waits() {
        let (done, answers) = mpsc::channel();
        let mut committer = Committer::start(|| Ok(()), || Ok(true)).unwrap();
        for _ in 0..10 {
            let done = done.clone();
            committer.on_durable(Box::new(move |outcome| done.send(outcome.is_ok()).unwrap()));
        }
        committer.stop();
        assert_eq!(answers.try_iter().filter(|ok| *ok).count(), 10);
        assert_matches!(committer.barrier(), Err(StoreError::Closed));
    }
}
