//! Threads for work that takes long, such as generating and using RSA keys. Callers are queued fairly, and the queues
//! are short, so that no work waits longer than its client.

use crate::node::process::runtimes::SideRuntime;
use kms_service::{CallerName, FairQueue, NotBegun, PortFuture, QueueLimits, Work, WorkKind, Workers};
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// How much work may wait for each thread. The longest, an RSA key of 4096 bits, takes a second or a few.
const WAITING_PER_THREAD_MAX: usize = 8;
/// The same for uses of key pairs. The longest, a signature with such a key, takes about 7 ms.
const USES_WAITING_PER_THREAD_MAX: usize = 128;

#[derive(Debug)]
pub(crate) struct WorkerThreads {
    rsa_keys: Queue,
    attestations: Queue,
    key_pairs: Queue,
    key_pair_threads: SideRuntime,
}

impl WorkerThreads {
    /// Creates the threads. Work that waits longer than `timeout` is refused.
    ///
    /// Uses of key pairs can take every processor that is idle, at a low priority. At that priority an RSA key could miss
    /// its deadline, so the other kinds have the usual one, and one thread each for every two processors.
    pub(crate) fn new(timeout: Duration) -> std::io::Result<Self> {
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        let half = processors.div_ceil(2);
        Ok(Self {
            rsa_keys: Queue::new(half, WAITING_PER_THREAD_MAX, timeout),
            attestations: Queue::new(half, WAITING_PER_THREAD_MAX, timeout),
            key_pairs: Queue::new(processors, USES_WAITING_PER_THREAD_MAX, timeout),
            key_pair_threads: SideRuntime::for_slow_work(processors)?,
        })
    }
}

impl Workers for WorkerThreads {
    fn run(&self, caller: CallerName, kind: WorkKind, work: Work) -> PortFuture<'_, Result<(), NotBegun>> {
        let (queue, threads) = match kind {
            WorkKind::RsaKey => (&self.rsa_keys, Handle::current()),
            WorkKind::Attestation => (&self.attestations, Handle::current()),
            WorkKind::KeyPair => (&self.key_pairs, self.key_pair_threads.handle().clone()),
        };
        Box::pin(queue.run(caller, threads, work))
    }
}

/// Work of one kind.
#[derive(Debug)]
struct Queue {
    /// One slot for each thread.
    slots: Arc<FairQueue>,
    timeout: Duration,
}

impl Queue {
    fn new(threads: usize, waiting_per_thread: usize, timeout: Duration) -> Self {
        let limits = QueueLimits { shared: threads, reserved: 0, waiting: threads * waiting_per_thread };
        Self { slots: FairQueue::new(limits), timeout }
    }

    async fn run(&self, caller: CallerName, threads: Handle, work: Work) -> Result<(), NotBegun> {
        let slot = tokio::time::timeout(self.timeout, self.slots.slot(caller)).await;
        let slot = slot.map_err(|_elapsed| NotBegun::Late)?.ok_or(NotBegun::QueueFull)?;

        // The work continues if its caller disconnects, and occupies its thread until it ends.
        let done = threads.spawn_blocking(move || {
            let _slot = slot;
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

    fn caller(account: &str) -> CallerName {
        let account = kms_types::AccountId::parse(account).unwrap();
        CallerName { account, principal: format!("arn:aws:iam::{account}:user/app").into() }
    }

    fn job() -> CallerName {
        caller("444455556666")
    }

    /// Returns work that ends when the sender is dropped.
    fn held_up() -> (Sender<()>, Work) {
        let (gate, closed) = channel::<()>();
        (gate, Box::new(move || assert!(closed.recv().is_err())))
    }

    #[tokio::test]
    async fn work_beyond_the_queue_is_refused_until_some_is_done() {
        let queue = Queue::new(2, WAITING_PER_THREAD_MAX, LONG);
        let (gates, works): (Vec<_>, Vec<_>) = (0..2 * (1 + WAITING_PER_THREAD_MAX)).map(|_| held_up()).unzip();
        let all = join_all(works.into_iter().map(|work| queue.run(job(), Handle::current(), work)));
        let rest = async {
            assert_eq!(queue.run(job(), Handle::current(), Box::new(|| ())).await, Err(NotBegun::QueueFull));
            drop(gates);
        };
        let (done, ()) = tokio::join!(all, rest);
        assert!(done.iter().all(Result::is_ok));
        assert_eq!(queue.run(job(), Handle::current(), Box::new(|| ())).await, Ok(()));
    }

    #[tokio::test]
    async fn another_account_takes_a_place_of_the_one_that_fills_the_queue() {
        let queue = Queue::new(1, 2, LONG);
        let (gates, works): (Vec<_>, Vec<_>) = (0..3).map(|_| held_up()).unzip();
        let jobs = join_all(works.into_iter().map(|work| queue.run(job(), Handle::current(), work)));
        let shop = queue.run(caller("777788889999"), Handle::current(), Box::new(|| ()));

        // The gates open only after all four have been polled, in this order.
        let (jobs, shop, ()) = tokio::join!(jobs, shop, async { drop(gates) });
        assert_eq!((jobs, shop), (vec![Ok(()), Ok(()), Err(NotBegun::QueueFull)], Ok(())));
    }

    #[tokio::test]
    async fn work_that_waits_too_long_is_never_begun_and_other_kinds_go_on() {
        let workers = WorkerThreads::new(Duration::from_millis(1)).unwrap();
        let threads = std::thread::available_parallelism().unwrap().get().div_ceil(2);
        let (gates, works): (Vec<_>, Vec<_>) = (0..threads).map(|_| held_up()).unzip();
        let all = join_all(works.into_iter().map(|work| workers.run(job(), WorkKind::RsaKey, work)));
        let rest = async {
            let late = workers.run(job(), WorkKind::RsaKey, Box::new(|| unreachable!("begun"))).await;
            assert_eq!(late, Err(NotBegun::Late));
            assert_eq!(workers.run(job(), WorkKind::Attestation, Box::new(|| ())).await, Ok(()));
            assert_eq!(workers.run(job(), WorkKind::KeyPair, Box::new(|| ())).await, Ok(()));
            drop(gates);
        };
        let (done, ()) = tokio::join!(all, rest);
        assert!(done.iter().all(Result::is_ok));
    }

    #[tokio::test]
    async fn a_thread_stays_taken_when_the_caller_has_gone() {
        let queue = Queue::new(1, WAITING_PER_THREAD_MAX, Duration::from_millis(1));
        let (gate, work) = held_up();
        tokio::time::timeout(Duration::from_millis(1), queue.run(job(), Handle::current(), work)).await.unwrap_err();
        assert_eq!(queue.run(job(), Handle::current(), Box::new(|| ())).await, Err(NotBegun::Late));
        drop(gate);
        let patient = Queue { timeout: LONG, ..queue };
        assert_eq!(patient.run(job(), Handle::current(), Box::new(|| ())).await, Ok(()));
    }

    #[tokio::test]
    async fn a_panic_costs_no_thread() {
        let queue = Queue::new(1, WAITING_PER_THREAD_MAX, LONG);
        for _ in 0..3 {
            assert_eq!(queue.run(job(), Handle::current(), Box::new(|| panic!("on purpose"))).await, Ok(()));
        }
    }
}
