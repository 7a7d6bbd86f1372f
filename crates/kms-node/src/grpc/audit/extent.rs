//! Tells a reader which records the log has, and converts ranges and holes for the wire.

use super::reader::{off_thread, position};
use crate::node::audit::checkpoints::without_journal;
use crate::node::handles::Handles;
use kms_audit::{Extent, Holder as _, Hole, LostEnd, Removed, Run, Sequences};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::describe_audit_log_response as described;
use kms_types::Timestamp;
use std::sync::Arc;
use tonic::Status;

/// Most notes in an answer, which must stay below the limit of a message.
const REMOVED_MAX: usize = 5_000;

/// Answers DescribeAuditLog.
pub(super) async fn describe(
    handles: &Handles,
    asked: pb::DescribeAuditLogRequest,
) -> Result<pb::DescribeAuditLogResponse, Status> {
    let log = Arc::clone(&handles.audit);
    let known = without_journal(&handles.control.state(), &handles.member.cluster_id);

    let read = off_thread(move || {
        // The head comes first, so that the files have its record.
        let head = log.status().head;
        let files = log.files()?;
        if let Some(sequence) = asked.hash_of {
            let hash = files.hash_of(sequence)?.map(|hash| hash.to_string()).unwrap_or_default();
            return Ok(pb::DescribeAuditLogResponse { hash, ..Default::default() });
        }

        // Unreadable notes must not hide the records. The reader then knows no cause for the gap before them.
        let notes = files.notes().unwrap_or_default();
        let from = asked.from_ms.map(Timestamp::from_millis);
        let extent = Extent::of(&files, &notes, &known.breaks_of(files.log()), from)?;
        let stored_day = log.open_day().map(|day| day.to_string()).unwrap_or_default();
        Ok(pb::DescribeAuditLogResponse { stored: Some(position(head)), stored_day, ..message(extent) })
    });
    read.await.map_err(|error| Status::internal(format!("the audit log cannot be read: {error}")))
}

fn message(Extent { runs, removed, losses, has_damage, .. }: Extent) -> pb::DescribeAuditLogResponse {
    let run = |run: Run| described::Run {
        before: Some(position(run.before)),
        last: Some(position(run.last)),
        first_time_ms: run.first_time.millis(),
        last_time_ms: run.last_time.millis(),
    };
    let note = |removed: Removed| described::Removed {
        before: Some(position(removed.before)),
        last: Some(position(removed.last)),
        day: removed.day.to_string(),
        time_ms: removed.time.millis(),
        archive: removed.archive,
    };
    let loss = |LostEnd { time, sequence }| described::Loss { time_ms: time.millis(), sequence };

    let skipped = removed.len().saturating_sub(REMOVED_MAX);
    pb::DescribeAuditLogResponse {
        runs: runs.into_iter().map(run).collect(),
        removed: removed.into_iter().skip(skipped).map(note).collect(),
        losses: losses.into_iter().map(loss).collect(),
        has_damage,
        ..Default::default()
    }
}

pub(super) const fn range(asked: &pb::AuditRange) -> Sequences {
    Sequences { first: asked.first, last: asked.last }
}

pub(super) fn hole(Hole { records, after, before, is_damage }: Hole) -> pb::AuditHole {
    pb::AuditHole {
        records: Some(pb::AuditRange { first: records.first, last: records.last }),
        after_ms: after.map(Timestamp::millis),
        before_ms: before.map(Timestamp::millis),
        is_damage,
    }
}
