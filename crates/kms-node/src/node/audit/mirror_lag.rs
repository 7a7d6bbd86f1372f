//! How far the mirrors of this Region's audit log are behind. The one that is furthest ahead counts.

use super::mirror_time::MirrorTime;
use crate::node::process::beat;
use kms_control::ControlNode;
use kms_core::control::{ControlBody, RecoveryBody};
use kms_files::files;
use kms_service::ControlLog as _;
use kms_types::{RegionName, Timestamp};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// A file that shows that the log has a mirror. Without it, a restart would hide a mirror that has died. It is empty once a
/// mirror has reported.
const MARK: &str = "mirrored";
/// The content of that file while only the control log shows that the cluster has a mirror.
const AWAITED: &[u8] = b"awaited\n";
/// An empty file that outlasts the other one. If it is alone, an operator has given up the mirrors.
const HAD_MARK: &str = "mirror-known";
/// Time between two comparisons with the control log.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);

/// A mirror that is further behind is taken to be down, and no removal of records waits for it.
const FOLLOWING_LAG_MAX: Duration = Duration::from_secs(30);
/// Longest wait for a mirror before records are removed, and the time between two checks.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const CATCH_UP_POLL: Duration = Duration::from_millis(50);

/// The reports of the mirrors.
#[derive(Debug)]
pub(crate) struct MirrorLag {
    mark: PathBuf,
    /// `None` if the log has no mirror.
    progress: Mutex<Option<Progress>>,
    /// The last record that a mirror has reported as stored.
    stored: AtomicU64,
    /// Whether the log expects a mirror that has yet to report.
    is_awaited: AtomicBool,
    complete_to: MirrorTime,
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
            is_awaited: AtomicBool::new(std::fs::read(&mark).is_ok_and(|content| content == AWAITED)),
            mark,
            stored: AtomicU64::new(0),
            complete_to: MirrorTime::read(audit_directory),
        }
    }

    /// Returns the time since a mirror last had the whole log; `None` if the log has no mirror.
    pub(crate) fn lag(&self) -> Option<Duration> {
        self.progress.lock().map(|progress| progress.complete_to.elapsed())
    }

    /// Returns whether the log expects a mirror, and none has come in the time that a running one needs.
    pub(crate) fn is_overdue(&self) -> bool {
        self.is_awaited.load(Ordering::Relaxed) && self.lag().is_some_and(|lag| lag > FOLLOWING_LAG_MAX)
    }

    /// Returns the time before which a mirror has every record, also across restarts; `None` if none has confirmed one.
    pub(crate) fn complete_to(&self) -> Option<Timestamp> {
        self.complete_to.get()
    }

    /// Returns whether the log has a mirror, which may not have found the node yet after its start.
    pub(crate) fn may_be_connecting(&self, uptime: Duration, day: Duration) -> bool {
        self.lag().is_some() && uptime < FOLLOWING_LAG_MAX.min(day)
    }

    /// Keeps on record in the control log whether this log has a mirror, until shutdown. A log on a new disk learns from there
    /// that it should have one.
    pub(crate) async fn record(self: Arc<Self>, region: RegionName, control: ControlNode, shutdown: CancellationToken) {
        let mut has_had_mark = self.mark.with_file_name(HAD_MARK).exists();
        let rounds = async {
            loop {
                beat::next(RECORD_INTERVAL).await;
                let (recorded, cluster_has_mirror) = {
                    let state = control.state();
                    let own = state.region(&region);
                    (
                        own.map(|entry| entry.recovery.is_mirrored),
                        state.regions().any(|entry| entry.recovery.is_mirrored),
                    )
                };
                let Some(recorded) = recorded else { continue };

                if cluster_has_mirror && !has_had_mark {
                    self.await_mirror().await;
                }
                let is_mirrored = self.lag().is_some();
                if is_mirrored && !has_had_mark {
                    has_had_mark = store(self.mark.with_file_name(HAD_MARK), &[]).await;
                }

                let report = ControlBody::Recovery(RecoveryBody::ReportMirror(is_mirrored));
                if is_mirrored != recorded
                    && let Err(error) = control.propose(report).await
                {
                    tracing::debug!(%error, "the audit log's mirror is not on record yet; this will be retried");
                }
            }
        };
        shutdown.run_until_cancelled(rounds).await;
    }

    /// Begins to count the lag of a mirror that has yet to report, unless one has.
    async fn await_mirror(&self) {
        {
            let mut progress = self.progress.lock();
            if progress.is_some() {
                return;
            }
            *progress = Some(Progress::since(Instant::now()));
            self.is_awaited.store(true, Ordering::Relaxed);
        }
        store(self.mark.clone(), AWAITED).await;
        // A mirror may have reported meanwhile.
        if !self.is_awaited.load(Ordering::Relaxed) {
            store(self.mark.clone(), &[]).await;
        }
    }

    /// Gives a running mirror the time to fetch the records up to `sequence` before they are removed. Blocks.
    pub(super) fn let_catch_up(&self, sequence: u64, continues: &dyn Fn() -> bool) {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while self.stored.load(Ordering::Relaxed) < sequence
            && !self.is_awaited.load(Ordering::Relaxed)
            && self.lag().is_some_and(|lag| lag < FOLLOWING_LAG_MAX)
            && Instant::now() < deadline
            && continues()
        {
            std::thread::sleep(CATCH_UP_POLL);
        }
    }

    /// Processes the report of a mirror that has stored the records up to `stored`, while the log ends with `head`.
    pub(crate) async fn report(&self, stored: u64, head: u64, wall_clock: Timestamp) {
        let (now, is_first) = (Instant::now(), self.progress.lock().is_none());
        let confirmed = self.progress.lock().get_or_insert(Progress::since(now)).report(stored, head, now);
        if stored <= head {
            self.stored.fetch_max(stored, Ordering::Relaxed);
        }
        let was_awaited = self.is_awaited.swap(false, Ordering::Relaxed);
        if is_first || was_awaited {
            store(self.mark.clone(), &[]).await;
        }

        if let Some(confirmed) = confirmed {
            let age_ms = u64::try_from(now.duration_since(confirmed).as_millis()).unwrap_or(u64::MAX);
            self.complete_to.set(Timestamp::from_millis(wall_clock.millis().saturating_sub(age_ms))).await;
        }
    }
}

/// Writes a mark, and returns whether that has succeeded.
async fn store(mark: PathBuf, content: &'static [u8]) -> bool {
    let written = tokio::task::spawn_blocking(move || files::replace(&mark, content, 0o600)).await;
    let is_stored = matches!(written, Ok(Ok(())));
    if !is_stored {
        tracing::warn!("cannot store that the audit log has a mirror; after a restart its absence is not reported");
    }
    is_stored
}

impl Progress {
    const fn since(complete_to: Instant) -> Self {
        Self { complete_to, awaited: None }
    }

    /// Processes a report, and returns the time that it confirms, if any.
    fn report(&mut self, stored: u64, head: u64, now: Instant) -> Option<Instant> {
        // The mirror has not noticed yet that this is another log.
        if stored > head {
            return None;
        }

        let reached = self.awaited.filter(|(_, sequence)| *sequence <= stored).map(|(time, _)| time);
        let confirmed = if stored == head { Some(now) } else { reached };
        if let Some(time) = confirmed {
            *self = Self::since(time);
        }
        self.awaited.get_or_insert((now, head.saturating_add(u64::from(stored == head))));
        confirmed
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
    async fn an_expected_mirror_has_a_lag_and_stays_awaited_until_it_reports() {
        let directory = tempfile::tempdir().unwrap();
        let is_awaited = |lag: &MirrorLag| lag.lag().map(|_| lag.is_awaited.load(Ordering::Relaxed));
        MirrorLag::new(directory.path()).await_mirror().await;

        let restarted = MirrorLag::new(directory.path());
        assert_eq!(is_awaited(&restarted), Some(true));
        restarted.report(1, 1, Timestamp::default()).await;
        restarted.await_mirror().await;
        assert_eq!([&restarted, &MirrorLag::new(directory.path())].map(is_awaited), [Some(false); 2]);
    }

    #[tokio::test]
    async fn a_mirror_that_reports_but_makes_no_progress_does_not_count() {
        let directory = tempfile::tempdir().unwrap();
        let lag = MirrorLag::new(directory.path());
        lag.report(5, 5, Timestamp::from_millis(1_000)).await;
        lag.report(5, 9, Timestamp::from_millis(2_000)).await;
        lag.report(5, 20, Timestamp::from_millis(3_000)).await;
        assert_eq!(lag.complete_to(), Some(Timestamp::from_millis(1_000)));
    }

    #[tokio::test]
    async fn a_restart_does_not_forget_that_there_is_a_mirror() {
        let directory = tempfile::tempdir().unwrap();
        let first = MirrorLag::new(directory.path());
        assert_eq!(first.lag(), None);
        first.report(1, 1, Timestamp::default()).await;
        assert!(first.lag().is_some() && MirrorLag::new(directory.path()).lag().is_some());
    }
}
