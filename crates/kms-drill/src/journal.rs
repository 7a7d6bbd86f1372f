//! The course of a run for people: each step with its time, reported when it happens and kept for the report.

use crate::verdict::{millis, seconds};
use parking_lot::Mutex;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Shows the course of a run to a person.
pub trait Watcher: Send + Sync {
    /// Shows a line that stays.
    fn say(&self, text: &str);

    /// Shows a line of progress, which the next line replaces. An empty text removes it.
    fn show(&self, _text: &str) {}
}

/// A step of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Step {
    /// Its time since the beginning.
    pub at_ms: u64,
    /// One or two words, for the timeline.
    pub name: String,
    /// What happened, as a sentence.
    pub text: String,
}

/// The steps so far. Times count from the beginning of the load.
pub struct Journal {
    began: Mutex<Instant>,
    steps: Mutex<Vec<Step>>,
    watcher: Arc<dyn Watcher>,
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Journal").field("steps", &self.steps).finish_non_exhaustive()
    }
}

impl Journal {
    /// Creates a journal without steps.
    pub fn new(watcher: Arc<dyn Watcher>) -> Self {
        Self { began: Mutex::new(Instant::now()), steps: Mutex::default(), watcher }
    }

    /// Begins to count times now.
    pub fn begin(&self) {
        *self.began.lock() = Instant::now();
    }

    /// Returns the time since the beginning.
    pub fn now(&self) -> Duration {
        self.began.lock().elapsed()
    }

    /// Records a step that happens now.
    pub fn step(&self, name: &str, text: impl Into<String>) {
        self.step_at(self.now(), name, text);
    }

    /// Records a step that happened at this time.
    pub fn step_at(&self, at: Duration, name: &str, text: impl Into<String>) {
        let (name, text) = (name.to_owned(), text.into());
        self.say(&format!("{:>9}  {text}", seconds(at)));
        self.steps.lock().push(Step { at_ms: millis(at), name, text });
    }

    /// Shows a message that is no step, such as a request to the operator.
    pub fn say(&self, text: &str) {
        self.end();
        self.watcher.say(text);
    }

    /// Shows the present state in the line of progress.
    pub fn show(&self, text: &str) {
        self.watcher.show(&format!("{:>9}  {text}", seconds(self.now())));
    }

    /// Removes the line of progress.
    pub fn end(&self) {
        self.watcher.show("");
    }

    /// Returns a time of the run in milliseconds since 1970.
    pub fn wall_clock_ms(&self, at: Duration) -> u64 {
        kms_client::watch::now_ms().saturating_sub(millis(self.now())).saturating_add(millis(at))
    }

    /// Returns the steps in the order of their times.
    pub fn steps(&self) -> Vec<Step> {
        let mut steps = self.steps.lock().clone();
        steps.sort_by_key(|step| step.at_ms);
        steps
    }
}
