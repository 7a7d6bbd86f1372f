//! Archives or deletes the old segments of the audit log, as `[audit]` says.

use super::RegionAudit;
use crate::config::OldSegments;
use kms_audit::{
    ArchiveError, ArchivePlace, Day, Destination, DiskVolume, Moved, Pulse, ServiceEvent, Tree, remember_mounts,
};
use kms_control::ControlNode;
use kms_types::{Timestamp, with_causes};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Time between two checks whether a segment has closed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Longest time between two rounds. Segments also grow old without requests, and a failure may pass.
const ROUND_INTERVAL: Duration = Duration::from_secs(30);
/// How long a mirror's failure outweighs reports without one, which may come from a second mirror.
const MIRROR_PRECEDENCE: Duration = Duration::from_secs(10);
/// Most characters of a mirror's failure that are shown.
const MIRROR_CHARS_MAX: usize = 500;

/// Why the node or its mirror does not remove old segments.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    own: Mutex<Option<String>>,
    /// With the time of the report.
    of_mirror: Mutex<Option<(Instant, String)>>,
}

impl Failures {
    pub(crate) fn own(&self) -> Option<String> {
        self.own.lock().clone()
    }

    pub(crate) fn of_mirror(&self) -> Option<String> {
        self.of_mirror.lock().as_ref().map(|(_, cause)| cause.clone())
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.own.lock().is_some() || self.of_mirror.lock().is_some()
    }

    /// Processes a mirror's report. `cause` is empty if its retention works.
    pub(crate) fn report_mirror(&self, cause: &str) {
        let mut of_mirror = self.of_mirror.lock();
        if cause.is_empty() {
            of_mirror.take_if(|(reported, _)| reported.elapsed() >= MIRROR_PRECEDENCE);
        } else {
            let shown = cause.chars().filter(|character| !character.is_control()).take(MIRROR_CHARS_MAX);
            *of_mirror = Some((Instant::now(), shown.collect()));
        }
    }
}

/// Runs a round whenever a segment has closed, until shutdown.
pub(crate) async fn run(
    audit: Arc<RegionAudit>,
    control: ControlNode,
    old_segments: OldSegments,
    shutdown: CancellationToken,
) {
    if let OldSegments::MoveTo(archive) = &old_segments {
        remember_mounts(archive);
    }

    let mut last_round = None;
    let mut last_day = None;
    while shutdown.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
        let now = audit.upkeep_time();
        let open = audit.log.open_segment();
        if last_round.is_some_and(|(segment, at): (_, Instant)| segment == open && at.elapsed() < ROUND_INTERVAL) {
            continue;
        }
        last_round = Some((open, Instant::now()));
        let today = Day::of(audit.clock.now());
        let is_new_day = last_day.replace(today).is_some_and(|last| last < today);

        let round = Round {
            audit: Arc::clone(&audit),
            control: control.clone(),
            old_segments: old_segments.clone(),
            pulse: Arc::default(),
            shutdown: shutdown.clone(),
        };
        // An archive that hangs must not delay the node's stop.
        shutdown.run_until_cancelled(round.run(now, is_new_day.then_some(today))).await;
    }
}

/// One attempt to remove every segment that is old.
#[derive(Clone)]
struct Round {
    audit: Arc<RegionAudit>,
    control: ControlNode,
    old_segments: OldSegments,
    pulse: Arc<Pulse>,
    shutdown: CancellationToken,
}

impl Round {
    /// Runs the round, and reports its failure. A slow archive delays it. One that hangs is a failure until it answers.
    async fn run(self, now: Timestamp, new_day: Option<Day>) {
        let failures = &self.audit.retention;
        let round = self.clone();
        let mut work = spawn_blocking(move || round.remove_all(now, new_day));

        let mut was_stalled = false;
        let outcome = loop {
            if let Ok(outcome) = timeout(POLL_INTERVAL, &mut work).await {
                break outcome;
            }
            let is_stalled = self.pulse.silence() >= Pulse::STALLED;
            match (std::mem::replace(&mut was_stalled, is_stalled), is_stalled) {
                (false, true) => self.report(&ArchiveError::Stalled).await,
                (true, false) => *failures.own.lock() = None,
                _ => {}
            }
        };

        match outcome {
            // An operator's archiving is in progress, or the node stops.
            Ok(Err(ArchiveError::Busy | ArchiveError::Stopped)) => {}
            Ok(Ok(())) => *failures.own.lock() = None,
            Ok(Err(error)) => self.report(&error).await,
            Err(panic) => self.report(&panic).await,
        }
    }

    /// Blocks.
    fn remove_all(&self, now: Timestamp, new_day: Option<Day>) -> Result<(), ArchiveError> {
        let log = &self.audit.log;
        // Also without retention, because an operator's archiving must work on a full disk.
        if let Err(error) = log.keep_space_for_notes() {
            tracing::debug!(error = with_causes(&error), "no space is kept for the next note of removed audit records");
        }
        new_day.map(|today| log.close_misdated_segment(today)).transpose()?;

        let continues = || {
            self.pulse.beat();
            !self.shutdown.is_cancelled()
        };
        loop {
            let moved = match &self.old_segments {
                OldSegments::Stay => None,
                OldSegments::Expire => log.remove_old(Destination::Expiry, now, &continues)?,
                OldSegments::MoveTo(archive) => {
                    remember_mounts(archive);
                    let to: Arc<dyn Tree> = Arc::new(DiskVolume::new(archive.clone()));
                    let keys = self.audit.archive_keys(&self.control.state());
                    let place = ArchivePlace { to: &to, place: &archive.display().to_string(), keys: &keys };
                    log.remove_old(Destination::Archive(place), now, &continues)?
                }
            };
            let Some(Moved { signed, first, .. }) = moved else { return Ok(()) };

            let last = signed.note.days.last().map(|day| day.last.sequence);
            if signed.note.has_expired() {
                tracing::info!(first, last, "old audit records have expired");
            } else {
                tracing::info!(first, last, folder = signed.note.place, "old audit records are archived");
            }
        }
    }

    /// Logs a failure, and records the first one of a series.
    async fn report(&self, error: &(dyn std::error::Error + Sync + 'static)) {
        let cause = match &self.old_segments {
            OldSegments::MoveTo(archive) => format!("audit.archive_to {}: {}", archive.display(), with_causes(error)),
            OldSegments::Stay | OldSegments::Expire => with_causes(error),
        };
        tracing::error!(cause, "old audit records are not removed, so the audit log keeps growing");

        let text = format!("Old audit records are not removed: {cause}");
        if self.audit.retention.own.lock().replace(cause).is_some() {
            return;
        }
        if let Err(error) = self.audit.report(ServiceEvent::ReportFault { component: "AuditLog", text: &text }).await {
            tracing::warn!(%error, "the failed removal of old audit records could not be recorded");
        }
    }
}
