//! The runtimes that keep callers' work away from the cluster's. Raft, operators' calls, the operations port and
//! background tasks stay on the runtime that has started the node. The kernel shares the processors among the threads of
//! all runtimes, so a long queue of tasks on one delays none on another.

use std::io;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};

/// Longest wait for the blocking work of a runtime that ends, such as the generation of an RSA key.
const STOP_DEADLINE: Duration = Duration::from_secs(5);
/// Nice value of threads for slow cryptography. A thread that serves requests gets three times their share of a processor.
const SLOW_WORK_NICE: i32 = 5;

/// A runtime that async code can own.
#[derive(Debug)]
pub(crate) struct SideRuntime {
    runtime: Option<Runtime>,
    handle: Handle,
}

// The names of all threads begin with `tokio`, by which `Deaths::watch_libraries` knows that a panic ends only one task.
impl SideRuntime {
    /// Starts the runtime for callers' connections and requests, with one thread for each processor.
    pub(crate) fn for_callers() -> io::Result<Self> {
        Self::start(Builder::new_multi_thread().thread_name("tokio-callers").enable_all())
    }

    /// Starts the runtime for the handshakes of the gRPC port. Only their end shows whether a caller or a Region connects.
    pub(crate) fn for_handshakes() -> io::Result<Self> {
        Self::start(Builder::new_multi_thread().worker_threads(1).thread_name("tokio-handshake").enable_all())
    }

    /// Starts a runtime that only runs blocking work, on threads that yield the processors to all others.
    pub(crate) fn for_slow_work(threads: usize) -> io::Result<Self> {
        let lower_priority = || {
            if let Err(error) = kms_platform::lower_thread_priority(SLOW_WORK_NICE) {
                tracing::debug!(%error, "a worker thread keeps the usual priority");
            }
        };
        let mut builder = Builder::new_current_thread();
        Self::start(
            builder.max_blocking_threads(threads).thread_name("tokio-key-pairs").on_thread_start(lower_priority),
        )
    }

    fn start(builder: &mut Builder) -> io::Result<Self> {
        let runtime = builder.build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Returns the handle that starts tasks on this runtime.
    pub(crate) const fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Drops all tasks, and waits for the threads to end.
    pub(crate) async fn stop(mut self) {
        let Some(runtime) = self.runtime.take() else { return };
        if let Err(error) = tokio::task::spawn_blocking(move || runtime.shutdown_timeout(STOP_DEADLINE)).await {
            tracing::warn!(%error, "a runtime could not be stopped");
        }
    }
}

impl Drop for SideRuntime {
    fn drop(&mut self) {
        // A plain drop would block, which tokio refuses within async code.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_threads_for_slow_work_have_a_lower_priority() {
        let priority = || rustix::process::getpriority_process(None).unwrap();
        let usual = priority();
        let slow = SideRuntime::for_slow_work(1).unwrap();

        assert_eq!(slow.handle().spawn_blocking(priority).await.unwrap(), (usual + SLOW_WORK_NICE).min(19));
        assert_eq!(priority(), usual);
    }
}
