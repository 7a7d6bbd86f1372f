//! Archives or deletes the old pieces of the audit log, as `[audit]` says.

use super::RegionAudit;
use crate::config::OldPieces;
use kms_audit::{ArchiveError, Destination, DiskVolume, Moved, ServiceEvent, separate_folder};
use kms_files::files;
use kms_types::{Timestamp, with_causes};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Time between two checks whether a piece has closed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Longest time between two rounds. Pieces also grow old without requests, and a failure may pass.
const ROUND_INTERVAL: Duration = Duration::from_secs(30);

/// Runs a round whenever a piece has closed, until shutdown.
pub(crate) async fn run(audit: Arc<RegionAudit>, old_pieces: OldPieces, shutdown: CancellationToken) {
    let mut last_round = None;
    while shutdown.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
        let Some(now) = audit.upkeep_time() else { continue };
        let open = audit.log.open_piece();
        if last_round.is_some_and(|(piece, at): (_, Instant)| piece == open && at.elapsed() < ROUND_INTERVAL) {
            continue;
        }
        last_round = Some((open, Instant::now()));

        let round = spawn_blocking({
            let audit = Arc::clone(&audit);
            let old_pieces = old_pieces.clone();
            let shutdown = shutdown.clone();
            move || remove_all(&audit, &old_pieces, now, &|| !shutdown.is_cancelled())
        });
        // An archive that hangs must not delay the node's stop.
        match shutdown.run_until_cancelled(round).await {
            None | Some(Ok(Err(ArchiveError::Stopped))) => return,
            // An operator's archiving is in progress.
            Some(Ok(Err(ArchiveError::Busy))) => {}
            Some(Ok(Ok(()))) => audit.is_retention_failing.store(false, Ordering::Relaxed),
            Some(Ok(Err(error))) => report(&audit, &explained(&old_pieces, &error)).await,
            Some(Err(panic)) => report(&audit, &panic.to_string()).await,
        }
    }
}

/// Removes every piece that is old now. Blocks.
fn remove_all(
    audit: &RegionAudit,
    old_pieces: &OldPieces,
    now: Timestamp,
    continues: &dyn Fn() -> bool,
) -> Result<(), ArchiveError> {
    // Also without retention, because an operator's archiving must work on a full disk.
    if let Err(error) = audit.log.keep_space_for_notes() {
        tracing::debug!(error = with_causes(&error), "no space is kept for the next note of removed audit records");
    }

    loop {
        let moved = match old_pieces {
            OldPieces::Stay => None,
            OldPieces::Expire => audit.log.remove_old(Destination::Expiry, now, continues)?,
            OldPieces::MoveTo(archive) => move_some(audit, archive, now, continues)?,
        };
        let Some(Moved { signed, first }) = moved else { return Ok(()) };

        let last = signed.note.days.last().map(|day| day.last.sequence);
        if signed.note.has_expired() {
            tracing::info!(first, last, "old audit records have expired");
        } else {
            tracing::info!(first, last, folder = signed.note.place, "old audit records are archived");
        }
    }
}

/// Moves some old pieces to the archive. If a former log of this Region has their names there, they get a folder of their
/// own, and so do all later ones.
fn move_some(
    audit: &RegionAudit,
    archive: &Path,
    now: Timestamp,
    continues: &dyn Fn() -> bool,
) -> Result<Option<Moved>, ArchiveError> {
    let move_to = |folder: &Path| {
        let to = DiskVolume::new(folder.to_owned());
        audit.log.remove_old(Destination::Archive { to: &to, place: &folder.display().to_string() }, now, continues)
    };

    let notes = kms_audit::archive_notes(&audit.volume(), &audit.name);
    let notes = notes.map_err(ArchiveError::failed("read the notes of removed pieces"))?;
    let latest = notes.iter().rfind(|signed| Path::new(&signed.note.place).starts_with(archive));
    let folder = latest.map(|signed| signed.folder_in(archive)).filter(|folder| folder.is_dir());

    match move_to(folder.as_deref().unwrap_or(archive)) {
        Err(ArchiveError::Occupied(_)) => {
            let folder = separate_folder(archive, &audit.name, now);
            let created = files::create_private_directory(&folder).and_then(|()| files::sync_parent(&folder));
            created.map_err(ArchiveError::failed("create a folder in the archive"))?;
            move_to(&folder)
        }
        other => other,
    }
}

fn explained(old_pieces: &OldPieces, error: &ArchiveError) -> String {
    match old_pieces {
        OldPieces::MoveTo(archive) => format!("audit.archive_to {}: {}", archive.display(), with_causes(error)),
        OldPieces::Stay | OldPieces::Expire => with_causes(error),
    }
}

/// Logs a failure, and records the first one of a series.
async fn report(audit: &RegionAudit, cause: &str) {
    tracing::error!(cause, "old audit records are not removed, so the audit log keeps growing");
    if audit.is_retention_failing.swap(true, Ordering::Relaxed) {
        return;
    }

    let text = format!("Old audit records are not removed: {cause}");
    if let Err(error) = audit.report(ServiceEvent::ReportFault { component: "AuditLog", text: &text }).await {
        tracing::warn!(%error, "the failed removal of old audit records could not be recorded");
    }
}
