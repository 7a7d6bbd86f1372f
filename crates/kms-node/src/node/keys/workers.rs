//! Threads for work that takes long, such as drawing RSA keys: few, so that the data path keeps processors to itself,
//! and with a short queue, so that no work waits longer than its client.

use kms_service::{NotBegun, PortFuture, Work, WorkKind, Workers};
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// How much work may wait for each thread. The longest, an RSA key of 4096 bits, takes a second or a few.
const WAITING_PER_THREAD_MAX: usize = 8;

#[derive(Debug)]
pub(crate) struct WorkerThreads {
    rsa_keys: Queue,
    attestations: Queue,
}

impl WorkerThreads {
    /// Creates one thread of each kind for every two processors. Work that waits longer than `timeout` is refused.
    pub(crate) fn new(timeout: Duration) -> Self {
        let threads = std::thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2);
        Self { rsa_keys: Queue::new(threads, timeout), attestations: Queue::new(threads, timeout) }
    }
}

impl Workers for WorkerThreads {
    fn run(&self, kind: WorkKind, work: Work) -> PortFuture<'_, Result<(), NotBegun>> {
        let queue = match kind {
            WorkKind::RsaKey => &self.rsa_keys,
            WorkKind::Attestation => &self.attestations,
        };
        Box::pin(queue.run(work))
    }
}

/// Work of one kind.
#[derive(Debug)]
struct Queue {
    /// Permits in the queue, one for each piece of work that is not yet done.
    permits: Semaphore,
    threads: Arc<Semaphore>,
    timeout: Duration,
}

impl Queue {
    fn new(threads: usize, timeout: Duration) -> Self {
        let permits = Semaphore::new(threads * (1 + WAITING_PER_THREAD_MAX));
        Self { permits, threads: Arc::new(Semaphore::new(threads)), timeout }
    }

    async fn run(&self, work: Work) -> Result<(), NotBegun> {
        let _permit = self.permits.try_acquire().map_err(|_none| NotBegun::QueueFull)?;
        let thread = tokio::time::timeout(self.timeout, Arc::clone(&self.threads).acquire_owned()).await;
        let Ok(Ok(thread)) = thread else { return Err(NotBegun::Late) };
        // The work continues if its caller disconnects, and occupies its thread until it ends.
        let done = spawn_blocking(move || {
            let _thread = thread;
            work();
        });
        if done.await.is_err() {
            tracing::error!("work of a worker thread panicked");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use std::sync::mpsc::{Sender, channel};

    const LONG: Duration = Duration::from_secs(3_600);

    /// Returns work that ends when the sender is dropped.
    fn held_up() -> (Sender<()>, Work) {
        let (gate, closed) = channel::<()>();
        (gate, Box::new(move || assert!(closed.recv().is_err())))
    }

    #[tokio::test]
    async fn work_beyond_the_queue_is_refused_until_some_is_done() {
        let queue = Queue::new(2, LONG);
        let (gates, works): (Vec<_>, Vec<_>) = (0..2 * (1 + WAITING_PER_THREAD_MAX)).map(|_| held_up()).unzip();
        let all = join_all(works.into_iter().map(|work| queue.run(work)));
        let rest = async {
            assert_eq!(queue.run(Box::new(|| ())).await, Err(NotBegun::QueueFull));
            drop(gates);
        };
        let (done, ()) = tokio::join!(all, rest);
        assert!(done.iter().all(Result::is_ok));
        assert_eq!(queue.run(Box::new(|| ())).await, Ok(()));
    }

    #[tokio::test]
    async fn work_that_waits_too_long_is_never_begun_and_other_kinds_go_on() {
        let workers = WorkerThreads::new(Duration::from_millis(1));
        let threads = workers.rsa_keys.threads.available_permits();
        let (gates, works): (Vec<_>, Vec<_>) = (0..threads).map(|_| held_up()).unzip();
        let all = join_all(works.into_iter().map(|work| workers.run(WorkKind::RsaKey, work)));
        let rest = async {
            let late = workers.run(WorkKind::RsaKey, Box::new(|| unreachable!("begun"))).await;
            assert_eq!(late, Err(NotBegun::Late));
            assert_eq!(workers.run(WorkKind::Attestation, Box::new(|| ())).await, Ok(()));
            drop(gates);
        };
        let (done, ()) = tokio::join!(all, rest);
        assert!(done.iter().all(Result::is_ok));
    }

    #[tokio::test]
    async fn a_thread_stays_taken_when_the_caller_has_gone() {
        let queue = Queue::new(1, Duration::from_millis(1));
        let (gate, work) = held_up();
        tokio::time::timeout(Duration::from_millis(1), queue.run(work)).await.unwrap_err();
        assert_eq!(queue.run(Box::new(|| ())).await, Err(NotBegun::Late));
        drop(gate);
        let patient = Queue { timeout: LONG, ..queue };
        assert_eq!(patient.run(Box::new(|| ())).await, Ok(()));
    }

    #[tokio::test]
    async fn a_panic_costs_no_thread() {
        let queue = Queue::new(1, LONG);
        for _ in 0..3 {
            assert_eq!(queue.run(Box::new(|| panic!("on purpose"))).await, Ok(()));
        }
    }
}
