//! The changes that this console makes. They continue when the browser leaves the page.

use crate::parts::Badge;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const RUNNING_MAX: usize = 4;
/// How long every page shows the result of the last change.
const RESULT_SHOWN: Duration = Duration::from_secs(8);

/// One change, as pages show it.
#[derive(Clone, Debug)]
pub(crate) struct Activity {
    pub(crate) title: String,
    pub(crate) badge: Badge,
    /// Its progress, its result or its error.
    pub(crate) text: String,
    pub(crate) ended: Option<Instant>,
}

/// Lets a change report its progress.
#[derive(Clone)]
pub(crate) struct Progress(Arc<Mutex<Activity>>);

#[derive(Default)]
pub(crate) struct Activities {
    recent: Mutex<Vec<Progress>>,
    /// The last move of a Region's keys.
    last_move: Mutex<Option<Progress>>,
}

impl Progress {
    pub(crate) fn report(&self, text: String) {
        self.0.lock().text = text;
    }

    fn now(&self) -> Activity {
        self.0.lock().clone()
    }

    fn is_running(&self) -> bool {
        self.0.lock().ended.is_none()
    }
}

impl Activities {
    /// Starts a change, unless too many are in progress. Only one at a time may be a move.
    pub(crate) fn start(
        &self,
        title: String,
        is_move: bool,
        work: impl FnOnce(Progress) -> BoxFuture<'static, Result<String, String>>,
    ) -> Result<(), &'static str> {
        let (mut recent, mut last_move) = (self.recent.lock(), self.last_move.lock());
        recent.retain(Progress::is_running);
        if recent.len() >= RUNNING_MAX || (is_move && last_move.as_ref().is_some_and(Progress::is_running)) {
            return Err("Other changes are in progress. Wait until they have ended.");
        }
        let activity = Activity { title, badge: Badge::unknown("running"), text: String::new(), ended: None };
        let progress = Progress(Arc::new(Mutex::new(activity)));
        recent.push(progress.clone());
        if is_move {
            *last_move = Some(progress.clone());
        }
        let work = work(progress.clone());
        drop(tokio::spawn(async move {
            let (badge, text) = match work.await {
                Ok(text) => (Badge::good("done"), text),
                Err(text) => (Badge::bad("failed"), text),
            };
            let mut activity = progress.0.lock();
            (activity.badge, activity.text, activity.ended) = (badge, text, Some(Instant::now()));
        }));
        Ok(())
    }

    /// Returns the changes that are in progress or have just ended.
    pub(crate) fn shown(&self) -> Vec<Activity> {
        let is_shown = |activity: &Activity| activity.ended.is_none_or(|ended| ended.elapsed() < RESULT_SHOWN);
        self.recent.lock().iter().map(Progress::now).filter(is_shown).collect()
    }

    pub(crate) fn last_move(&self) -> Option<Activity> {
        self.last_move.lock().as_ref().map(Progress::now)
    }
}
