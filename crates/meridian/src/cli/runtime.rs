//! The runtimes on which commands wait for the network. Their threads end before the process does.
//!
//! At the exit, AWS-LC frees its source of entropy. A thread that then begins a TLS handshake, such as with a slow
//! Region, aborts a command that has succeeded.

use futures::FutureExt as _;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// How long the end of a command waits for the shared runtime, whose name lookups may hang.
const SHUTDOWN_DEADLINE: Duration = Duration::from_millis(500);

static SHARED: Mutex<Option<tokio::runtime::Runtime>> = Mutex::new(None);

/// Passes futures to tokio as trait objects. Otherwise its schedulers are compiled again for each command.
#[derive(Clone, Debug)]
pub(super) struct Runtime {
    handle: Handle,
    /// A server's runtime, which ends with the last clone.
    _owned: Option<Arc<tokio::runtime::Runtime>>,
}

impl Runtime {
    /// Returns the handle with which a library runs its calls.
    pub(super) fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Runs a future to its end. The future may call this function again.
    pub(super) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        tokio::task::block_in_place(|| self.handle.block_on(future.boxed_local()))
    }
}

/// Returns the shared runtime. There is one, because a connection belongs to the runtime that has made it.
pub(super) fn runtime() -> anyhow::Result<Runtime> {
    let mut shared = SHARED.lock();
    let running = shared.take().map_or_else(tokio::runtime::Runtime::new, Ok)?;
    Ok(Runtime { handle: shared.insert(running).handle().clone(), _owned: None })
}

/// Ends the shared runtime.
pub(super) fn shut_down() {
    let running = SHARED.lock().take();
    running.into_iter().for_each(|running| running.shutdown_timeout(SHUTDOWN_DEADLINE));
}

/// Creates a runtime for a server, whose tasks must all be dropped before the process ends.
pub(super) fn server_runtime() -> anyhow::Result<Runtime> {
    let owned = tokio::runtime::Runtime::new()?;
    Ok(Runtime { handle: owned.handle().clone(), _owned: Some(Arc::new(owned)) })
}
