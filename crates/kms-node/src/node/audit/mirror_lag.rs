//! How far the mirrors of this Region's audit log are behind. The one that is furthest ahead counts.

use kms_files::files;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// An empty file that shows that a mirror has reported. Without it, a restart would hide a mirror that has died.
const MARK: &str = "mirrored";

/// A mirror that is further behind is taken to be down, and no removal of records waits for it.
const FOLLOWING_LAG_MAX: Duration = Duration::from_secs(30);
/// Longest wait for a mirror before records are removed, and the time between two checks.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const CATCH_UP_POLL: Duration = Duration::from_millis(50);

/// The reports of the mirrors.
#[derive(Debug)]
pub(crate) struct MirrorLag {
    mark: PathBuf,
    /// `None` if no mirror has ever reported.
    progress: Mutex<Option<Progress>>,
    /// The last record that a mirror has reported as stored.
    stored: AtomicU64,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    /// A mirror has every record from before this time. Until the first report it is the start of the node.
    complete_to: Instant,
    /// The next time that a report can confirm, with the end of the log at that time.
    awaited: Option<(Instant, u64)>,
}

impl MirrorLag {
    pub(super) fn new(audit_directory: &Path) -> Self {
        let mark = audit_directory.join(MARK);
        Self {
            progress: Mutex::new(mark.exists().then(|| Progress::since(Instant::now()))),
            mark,
            stored: AtomicU64::new(0),
        }
    }

    /// Returns the time since a mirror last had the whole log; `None` if no mirror has ever reported.
    pub(crate) fn lag(&self) -> Option<Duration> {
        self.progress.lock().map(|progress| progress.complete_to.elapsed())
    }

    /// Gives a running mirror the time to fetch the records up to `sequence` before they are removed. Blocks.
    pub(super) fn let_catch_up(&self, sequence: u64, continues: &dyn Fn() -> bool) {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while self.stored.load(Ordering::Relaxed) < sequence
            && self.lag().is_some_and(|lag| lag < FOLLOWING_LAG_MAX)
            && Instant::now() < deadline
            && continues()
        {
            std::thread::sleep(CATCH_UP_POLL);
        }
    }

    /// Processes the report of a mirror that has stored the records up to `stored`, while the log ends with `head`.
    pub(crate) async fn report(&self, stored: u64, head: u64) {
        let (now, is_first) = (Instant::now(), self.progress.lock().is_none());
        self.progress.lock().get_or_insert(Progress::since(now)).report(stored, head, now);
        if stored <= head {
            self.stored.fetch_max(stored, Ordering::Relaxed);
        }
        if is_first {
            let mark = self.mark.clone();
            if !matches!(tokio::task::spawn_blocking(move || files::replace(&mark, &[], 0o600)).await, Ok(Ok(()))) {
                tracing::warn!(
                    "cannot store that the audit log has a mirror; after a restart its absence is not reported"
                );
            }
        }
    }
}

impl Progress {
    const fn since(complete_to: Instant) -> Self {
        Self { complete_to, awaited: None }
    }

    fn report(&mut self, stored: u64, head: u64, now: Instant) {
        // The mirror has not noticed yet that this is another log.
        if stored > head {
            return;
        }
        if stored == head {
            *self = Self::since(now);
        } else if let Some((time, _)) = self.awaited.filter(|(_, sequence)| *sequence <= stored) {
            *self = Self::since(time);
        }
        self.awaited.get_or_insert((now, head.saturating_add(u64::from(stored == head))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_counts_once_the_mirror_has_every_record_before_it() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut progress = Progress::since(start);
        for (second, stored, head, complete_to) in
            [(1, 5, 100, 0), (2, 99, 200, 0), (3, 100, 300, 1), (4, 900, 300, 1), (5, 300, 300, 5), (6, 300, 400, 5)]
        {
            progress.report(stored, head, at(second));
            assert_eq!(progress.complete_to, at(complete_to), "second {second}");
        }
    }

    #[tokio::test]
    async fn a_restart_does_not_forget_that_there_is_a_mirror() {
        let directory = tempfile::tempdir().unwrap();
        let first = MirrorLag::new(directory.path());
        assert_eq!(first.lag(), None);
        first.report(1, 1).await;
        assert!(first.lag().is_some() && MirrorLag::new(directory.path()).lag().is_some());
    }
}
