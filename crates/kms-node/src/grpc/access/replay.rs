//! `ReplayCalls`: reads a batch of records, and converts the service's decisions about them.

mod trust;

use crate::grpc::status;
use crate::node::handles::Handles;
use kms_audit::{ReadLine, RecordedCall};
use kms_proto::cluster::v1 as pb;
use kms_service::{KnownCallers, Replay, ReplayResult, Replayed};
use kms_types::Timestamp;
use tonic::Status;

const CALLS_MAX: usize = 1_000;
const SESSIONS_MAX: usize = 5;

pub(super) async fn all(handles: &Handles, request: pb::ReplayCallsRequest) -> Result<pb::ReplayCallsResponse, Status> {
    status::check_count("calls", request.calls.len(), CALLS_MAX)?;
    if !handles.caught_up.is_done() {
        return Err(Status::unavailable("this Region catches up with the control log after its start"));
    }

    let known = &handles.identity.known;
    let file = known.file.load_full();
    let file: Vec<_> = file.all.iter().chain(file.by_certificate.values()).cloned().collect();
    let issuers = known.principals.token_issuers();
    let reported = known.published.read(|_, control| control.fingerprints());
    let mut same_file_in = trust::regions_with_same_file(handles, &reported);
    same_file_in.push(handles.service.region().clone());
    let callers =
        KnownCallers { file: &file, same_file_in: &same_file_in, directory: &known.identities, issuers: &issuers };

    let mut calls = Vec::with_capacity(request.calls.len());
    for call in &request.calls {
        let replay = read(call)?;
        let replayed = handles.service.replay(&callers, &replay).map_err(|error| status::from_kms(&error))?;
        calls.push(message(replayed, trust::of(handles, &reported, &replay)));
        // Requests share this thread.
        tokio::task::yield_now().await;
    }
    Ok(pb::ReplayCallsResponse { calls })
}

fn read(asked: &pb::replay_calls_request::Call) -> Result<Replay, Status> {
    let (ReadLine::KeyUse(call), _) = ReadLine::parse(&asked.record) else {
        return Err(Status::invalid_argument("record: this is not the audit record of a use of keys"));
    };
    status::check_count("session records", asked.session_records.len(), SESSIONS_MAX)?;
    with_sessions(call, &asked.session_records)
}

/// Links a call to the starts of its chain of sessions.
fn with_sessions(call: RecordedCall, records: &[String]) -> Result<Replay, Status> {
    let session_start = match records.split_first().map(|(first, earlier)| (ReadLine::parse(first).0, earlier)) {
        None => None,
        Some((ReadLine::Session(start), earlier)) if Some(start.session_start().access_key_id) == call.access_key() => {
            Some(Box::new(with_sessions(start, earlier)?))
        }
        Some(_) => {
            return Err(Status::invalid_argument("session_records: this is not the start of the caller's session"));
        }
    };

    let began = call.session_began().and_then(|text| text.parse::<jiff::Timestamp>().ok());
    let session_began = began.and_then(|time| u64::try_from(time.as_millisecond()).ok()).map(Timestamp::from_millis);
    Ok(Replay { call, session_began, session_start })
}

fn message(replayed: Replayed, trust: pb::ReplayTrust) -> pb::ReplayedCall {
    let keys = replayed.keys.iter().map(|key| pb::replayed_call::Key {
        key_id: key.key_id.map(|key_id| key_id.to_string()).unwrap_or_default(),
        holders: key.holders.iter().map(ToString::to_string).collect(),
    });
    pb::ReplayedCall {
        result: result(&replayed.result).into(),
        detail: match replayed.result {
            ReplayResult::MissingFact(fact) => fact,
            ReplayResult::KeyState(state) => state.as_str().to_owned(),
            _ => String::new(),
        },
        keys: keys.collect(),
        key_index: u32::try_from(replayed.key_index).unwrap_or_default(),
        tested_context: replayed.tested_context.into_iter().collect(),
        renewal: result(&replayed.renewal).into(),
        trust: Some(trust),
    }
}

const fn result(result: &ReplayResult) -> pb::ReplayResult {
    match result {
        ReplayResult::Served => pb::ReplayResult::Served,
        ReplayResult::MissingFact(_) => pb::ReplayResult::MissingFact,
        ReplayResult::CallerGone => pb::ReplayResult::CallerGone,
        ReplayResult::UnknownCaller => pb::ReplayResult::UnknownCaller,
        ReplayResult::NoKey => pb::ReplayResult::NoKey,
        ReplayResult::OtherAlias => pb::ReplayResult::OtherAlias,
        ReplayResult::KeyState(_) => pb::ReplayResult::KeyState,
        ReplayResult::NoMaterial => pb::ReplayResult::NoMaterial,
        ReplayResult::NoGrant => pb::ReplayResult::NoGrant,
        ReplayResult::KeyPolicy => pb::ReplayResult::KeyPolicy,
        ReplayResult::RegionInPolicy => pb::ReplayResult::RegionInPolicy,
        ReplayResult::TagsOrAliases => pb::ReplayResult::TagsOrAliases,
        ReplayResult::Denied => pb::ReplayResult::Denied,
    }
}
