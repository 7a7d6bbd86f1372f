//! Supervises background work. A node that has lost a task would still answer, but might never revoke an access key or
//! install material again. So it ends, and its service manager starts it again.

use crate::error::{FaultKind, NodeError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::cell::OnceCell;
use std::panic::AssertUnwindSafe;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The first background work of a node that has died.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deaths(watch::Sender<Option<String>>);

impl Deaths {
    fn report(&self, what: String) {
        self.0.send_modify(|first| {
            first.get_or_insert(what);
        });
    }

    /// Waits for a death, and returns the error with which the node ends.
    pub(crate) async fn first(&self) -> NodeError {
        let mut deaths = self.0.subscribe();
        let what = deaths.wait_for(Option::is_some).await.ok().and_then(|first| first.clone()).unwrap_or_default();
        NodeError::new(FaultKind::Internal, format!("{what}, and the node cannot work without it; see the log"))
    }

    /// Also watches the work that libraries start: threads, such as the audit log's writer, and the tasks of openraft.
    /// A panic in any other task of tokio concerns one request, or is reported by the task's owner.
    pub(crate) fn watch_libraries(&self) {
        thread_local!(static PANICKED: OnceCell<ReportAtExit> = const { OnceCell::new() });
        let (deaths, log) = (self.clone(), std::panic::take_hook());
        std::panic::set_hook(Box::new(move |panic| {
            log(panic);
            let thread = std::thread::current();
            let name = thread.name().unwrap_or_default();
            if !name.starts_with("tokio") {
                // The thread may catch the panic and continue.
                let report = || ReportAtExit(deaths.clone(), format!("the thread {name} has ended after a panic"));
                let _is_exiting = PANICKED.try_with(|panicked| {
                    panicked.get_or_init(report);
                });
            } else if panic.location().is_some_and(|at| RAFT_SOURCES.iter().any(|path| at.file().contains(path))) {
                deaths.report("a task of the control log has panicked".to_owned());
            }
        }));
    }
}

/// The code that runs in openraft's tasks. openraft does not notice the end of those that replicate.
const RAFT_SOURCES: [&str; 2] = ["openraft", "kms-control/src/network"];

/// Reports the end of the thread that holds it.
struct ReportAtExit(Deaths, String);

impl Drop for ReportAtExit {
    fn drop(&mut self) {
        self.0.report(std::mem::take(&mut self.1));
    }
}

/// Tasks that are stopped together.
#[derive(Debug)]
pub(crate) struct Tasks {
    running: JoinSet<()>,
    stop: CancellationToken,
    deaths: Deaths,
    runtime: Handle,
}

impl Tasks {
    /// Creates tasks that run on the current runtime.
    pub(crate) fn new(deaths: &Deaths) -> Self {
        Self::on(Handle::current(), deaths)
    }

    /// Creates tasks that run on `runtime`.
    pub(crate) fn on(runtime: Handle, deaths: &Deaths) -> Self {
        Self { running: JoinSet::new(), stop: CancellationToken::new(), deaths: deaths.clone(), runtime }
    }

    /// Returns the token that asks these tasks to end.
    pub(crate) fn stop_token(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Starts a task that runs until it is asked to end. The node ends if the task returns earlier or panics.
    pub(crate) fn spawn(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.supervise(name, false, task.boxed());
    }

    /// Starts a task that returns when its work is done. The node ends if the task panics.
    pub(crate) fn spawn_finite(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.supervise(name, true, task.boxed());
    }

    // Boxed, because tokio's code for a task is compiled again for each type of future.
    fn supervise(&mut self, name: &'static str, is_finite: bool, task: BoxFuture<'static, ()>) {
        let (stop, deaths) = (self.stop.clone(), self.deaths.clone());
        let supervised = async move {
            match AssertUnwindSafe(task).catch_unwind().await {
                Ok(()) if is_finite || stop.is_cancelled() => {}
                Ok(()) => deaths.report(format!("the task `{name}` has ended")),
                Err(_panic) => deaths.report(format!("the task `{name}` has panicked")),
            }
        };
        self.running.spawn_on(supervised, &self.runtime);
    }

    /// Asks the tasks to end, and waits for them.
    pub(crate) async fn stop(&mut self) {
        self.stop.cancel();
        while self.running.join_next().await.is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn death_after(start: impl FnOnce(&mut Tasks)) -> Option<String> {
        let deaths = Deaths::default();
        let mut tasks = Tasks::new(&deaths);
        start(&mut tasks);
        tokio::task::yield_now().await;
        tasks.stop().await;
        let error = deaths.first().now_or_never()?;
        assert_eq!(error.kind(), FaultKind::Internal);
        error.to_string().split(',').next().map(str::to_owned)
    }

    #[tokio::test]
    async fn a_task_that_panics_or_returns_early_ends_the_node() {
        let panicked = death_after(|tasks| tasks.spawn_finite("a", async { panic!("on purpose") })).await;
        assert_eq!(panicked.as_deref(), Some("the task `a` has panicked"));
        assert_eq!(death_after(|tasks| tasks.spawn("b", async {})).await.as_deref(), Some("the task `b` has ended"));
        assert_eq!(death_after(|tasks| tasks.spawn_finite("c", async {})).await, None);
        assert_eq!(death_after(|tasks| tasks.spawn("d", tasks.stop_token().cancelled_owned())).await, None);
    }

    #[test]
    fn a_thread_that_a_panic_ends_ends_the_node() {
        let deaths = Deaths::default();
        deaths.watch_libraries();
        let thread = std::thread::Builder::new().name("writer".into()).spawn(|| panic!("on purpose"));
        drop(thread.unwrap().join().unwrap_err());
        // Other tests of this process panic on purpose too, so the first death may be theirs.
        assert!(deaths.first().now_or_never().unwrap().to_string().contains("has ended after a panic"));
    }
}
