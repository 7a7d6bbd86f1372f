//! Moves records of the log to a directory of this machine.

use crate::grpc::recording::Recording;
use crate::node::audit::RegionAudit;
use kms_audit::{ArchiveError, CheckpointCopy, Day, Elements, Member, Moved, Pulse};
use kms_proto::cluster::v1 as pb;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Messages that wait for the caller.
pub(super) const MESSAGES_WAITING: usize = 16;
/// Time between two checks whether the move makes progress.
const PULSE_INTERVAL: Duration = Duration::from_secs(1);

/// The move that an operator requests.
pub(super) struct Move {
    directory: String,
    before: Day,
}

/// Returns the parameters of an archiving for its record.
pub(super) fn shown(asked: &pb::ArchiveAuditRequest) -> Elements<'static> {
    let shown = Elements::new().text(Member::DIRECTORY, asked.directory.clone());
    shown.text(Member::BEFORE_DAY, asked.before_day.clone())
}

impl Move {
    pub(super) fn parse(asked: &pb::ArchiveAuditRequest) -> Result<Self, Status> {
        let before =
            Day::parse(&asked.before_day).ok_or_else(|| Status::invalid_argument("before_day is not a day"))?;
        if !Path::new(&asked.directory).is_absolute() {
            return Err(Status::invalid_argument("directory is not an absolute path"));
        }
        Ok(Self { directory: asked.directory.clone(), before })
    }

    /// Moves the days, and records the call before it sends the last message. Stops when the caller disconnects, and
    /// fails when the folder hangs.
    pub(super) async fn run(
        self,
        audit: Arc<RegionAudit>,
        keys: CheckpointCopy,
        mut recording: Recording,
        messages: &Sender<Result<pb::ArchiveAuditProgress, Status>>,
        shutdown: CancellationToken,
    ) {
        // A thread that hangs must not keep the stream open.
        let progress = messages.downgrade();
        let log = Arc::clone(&audit);
        let pulse = Arc::new(Pulse::default());
        let beating = Arc::clone(&pulse);
        let mut moving = spawn_blocking(move || {
            let continues = || {
                beating.beat();
                progress.upgrade().is_some_and(|progress| !progress.is_closed()) && !shutdown.is_cancelled()
            };
            let copied = |day: Day| {
                let message = pb::ArchiveAuditProgress { copied_day: day.to_string(), ..Default::default() };
                // A caller that reads slowly misses some days.
                if let Some(progress) = progress.upgrade() {
                    progress.try_send(Ok(message)).unwrap_or_default();
                }
            };
            log.archive(&self.directory, &keys, self.before, &continues, &copied)
        });

        let moved = loop {
            match timeout(PULSE_INTERVAL, &mut moving).await {
                Ok(moved) => break moved,
                Err(_elapsed) if pulse.silence() >= Pulse::STALLED => break Ok(Err(ArchiveError::Stalled)),
                Err(_elapsed) => {}
            }
        };
        let outcome = match moved {
            Ok(Ok(moved)) => {
                audit.await_space().await;
                let archived = moved.as_ref().and_then(summary);
                recording.answered(archived.as_ref().map(elements).unwrap_or_default());
                Ok(pb::ArchiveAuditProgress { copied_day: String::new(), archived })
            }
            Ok(Err(error)) => Err(refused(&error)),
            Err(error) => Err(Status::internal(format!("the archiving ended: {error}"))),
        };
        let answer = recording.finish(outcome).await.map(tonic::Response::into_inner);
        // Fails when the caller has disconnected.
        messages.send(answer).await.unwrap_or_default();
    }
}

fn summary(moved: &Moved) -> Option<pb::ArchivedAudit> {
    let last = moved.signed.note.days.last()?;
    Some(pb::ArchivedAudit {
        first_day: moved.first_day.to_string(),
        last_day: last.day.to_string(),
        first_sequence: moved.first,
        last_sequence: last.last.sequence,
        last_hash: last.last.hash.to_string(),
    })
}

fn elements(archived: &pb::ArchivedAudit) -> Elements<'static> {
    let elements = Elements::new().number(Member::FIRST_SEQUENCE, archived.first_sequence);
    elements.number(Member::LAST_SEQUENCE, archived.last_sequence)
}

fn refused(error: &ArchiveError) -> Status {
    match error {
        ArchiveError::Busy | ArchiveError::Stalled => Status::aborted(error.to_string()),
        ArchiveError::Stopped => Status::cancelled(error.to_string()),
        ArchiveError::LongPlace(_) => Status::invalid_argument(error.to_string()),
        ArchiveError::SameFolder | ArchiveError::Occupied(_) | ArchiveError::Emptied(_) => {
            Status::failed_precondition(error.to_string())
        }
        ArchiveError::Signer(_) => Status::internal(error.to_string()),
        ArchiveError::Io { source, .. } => Status::failed_precondition(format!("{error}: {source}")),
    }
}
