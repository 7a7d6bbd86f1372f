//! `ListHeldDates` and `ResolveHeldDates`: the dates that a copy of the data directory has left.

use crate::grpc::recording::Call;
use crate::grpc::status;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_core::regional::{Resolution, ScheduledDestruction};
use kms_proto::cluster::v1 as pb;
use kms_types::{KeyId, KeyMaterialId, Timestamp};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Most dates in one call, so that its audit record names them all.
const DATES_MAX: usize = 100;

pub(super) fn list(handles: &Handles, request: &pb::ListHeldDatesRequest) -> Result<pb::ListHeldDatesResponse, Status> {
    let published = handles.service.published();
    if published.may_be_behind() {
        return Err(Status::unavailable(
            "the Region has not reached a majority since its start. Until then it destroys nothing, and it is unknown \
             which deletions it will suspend",
        ));
    }
    let after = request.after.as_ref().map(parse).transpose()?;
    let mut dates: Vec<_> =
        published.read(|regional, _| regional.held_dates(after).take(DATES_MAX + 1).map(encode).collect());
    let truncated = dates.len() > DATES_MAX;
    dates.truncate(DATES_MAX);
    Ok(pb::ListHeldDatesResponse { dates, truncated })
}

pub(super) async fn resolve(
    handles: &Arc<Handles>,
    request: Request<pb::ResolveHeldDatesRequest>,
) -> Result<Response<pb::ResolveHeldDatesResponse>, Status> {
    let asked = request.get_ref();
    let (name, resolution) =
        if asked.apply { ("ApplyHeldDates", Resolution::Apply) } else { ("DiscardHeldDates", Resolution::Discard) };
    let shown = asked.dates.iter().take(DATES_MAX).filter_map(|date| parse(date).ok()).map(|date| {
        let key = Elements::new().text(Member::KEY_ID, date.key_id.to_string());
        date.material_id.iter().fold(key, |key, id| key.text(Member::KEY_MATERIAL_ID, id.to_string()))
    });
    let shown = Elements::new().objects(Member::DATES, shown);
    let resolve = async |asked: pb::ResolveHeldDatesRequest| {
        crate::grpc::status::check_count("dates", asked.dates.len(), DATES_MAX)?;
        let dates = asked.dates.iter().map(parse).collect::<Result<_, _>>()?;
        handles.service.resolve_suspensions(dates, resolution).await.map_err(|error| status::from_kms(&error))?;
        Ok(pb::ResolveHeldDatesResponse {})
    };
    Call::change(name, shown).make(handles, request, resolve).await
}

fn encode(date: &ScheduledDestruction) -> pb::HeldDate {
    let material_id = date.material_id.map(|id| id.to_string()).unwrap_or_default();
    pb::HeldDate { key_id: date.key_id.to_string(), material_id, at_ms: date.at.map(Timestamp::millis) }
}

fn parse(date: &pb::HeldDate) -> Result<ScheduledDestruction, Status> {
    let key_id = KeyId::parse(&date.key_id).map_err(|_invalid| Status::invalid_argument("key_id is not a key ID"))?;
    let material_id =
        Some(&date.material_id).filter(|id| !id.is_empty()).map(|id| KeyMaterialId::parse(id)).transpose();
    let material_id = material_id.map_err(|_invalid| Status::invalid_argument("material_id is not a material ID"))?;
    Ok(ScheduledDestruction { key_id, material_id, at: date.at_ms.map(Timestamp::from_millis) })
}
