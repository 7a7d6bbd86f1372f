//! Runs work that blocks on tokio's threads for such work.

use std::any::Any;
use tokio::task::{JoinError, JoinHandle};

type Untyped = Box<dyn Any + Send>;

/// Starts `work` at once, like [`tokio::task::spawn_blocking`]. That function compiles tokio's code for a task twice
/// for each closure; this one shares a single instance.
pub(crate) fn spawn<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> + Send + 'static {
    typed(spawn_untyped(Box::new(move || Box::new(work()))))
}

fn spawn_untyped(work: Box<dyn FnOnce() -> Untyped + Send>) -> JoinHandle<Untyped> {
    tokio::task::spawn_blocking(work)
}

#[expect(clippy::expect_used, reason = "`spawn` names the type that its work returns")]
async fn typed<T: 'static>(task: JoinHandle<Untyped>) -> Result<T, JoinError> {
    Ok(*task.await?.downcast().expect("the result of the work"))
}
