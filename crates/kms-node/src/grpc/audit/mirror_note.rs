//! Signs the note with which a mirror removes old records. A mirror has no key that verification trusts, and this way the
//! Region's own log shows who removed what.

use crate::grpc::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{ArchiveNote, Elements, Member};
use kms_proto::cluster::v1::{SignMirrorNoteRequest, SignMirrorNoteResponse};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Longest note, in bytes.
const NOTE_BYTES_MAX: usize = 64 * 1024;

/// Answers with the signed note once the call is recorded.
pub(super) async fn sign(
    handles: &Arc<Handles>,
    request: Request<SignMirrorNoteRequest>,
) -> Result<Response<SignMirrorNoteResponse>, Status> {
    let line = &request.get_ref().note;
    let note = if line.len() <= NOTE_BYTES_MAX { ArchiveNote::parse_line(line) } else { None };
    let shown = note.as_ref().map(shown).unwrap_or_default();

    let sign = async |_| {
        let Some(note) = note.filter(|note| *note.log.cluster() == handles.member.cluster_id) else {
            return Err(Status::invalid_argument("note is not the note of a log of this cluster"));
        };
        let signed = handles.audit.sign_for_mirror(note).map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(SignMirrorNoteResponse { signed_note: signed.to_line() })
    };
    Call::change("SignMirrorNote", shown).make(handles, request, sign).await
}

/// Returns the parameters for the record: the log, the range of its records, and their destination unless they expire.
fn shown(note: &ArchiveNote) -> Elements<'static> {
    let first = note.days.iter().map(|day| day.first).min().unwrap_or_default();
    let last = note.days.iter().map(|day| day.last.sequence).max().unwrap_or_default();
    let shown = Elements::new().text(Member::REGION, note.log.region().to_string());
    let shown = shown.number(Member::FIRST_SEQUENCE, first).number(Member::LAST_SEQUENCE, last);

    if note.has_expired() { shown } else { shown.text(Member::DIRECTORY, note.place.clone()) }
}
