//! `meridian.cluster.v1.Recovery`: what this Region has after the loss of a majority, and the survivors' new group.

use super::blocking::on_own_thread;
use super::copies::{Survey, texts};
use super::pages;
use super::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_control::{GiveUpError, LogPosition, SurveyedMember};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::recovery_server::Recovery;
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Debug)]
pub(crate) struct RecoveryService {
    handles: Arc<Handles>,
}

impl RecoveryService {
    /// Answers for a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }
}

/// Returns a page of the keys whose primary Region is lost, or of whose material no survivor has a usable copy.
fn affected_keys(survey: &Survey, lost: &BTreeSet<RegionName>, after: Option<KeyId>) -> (Vec<pb::AffectedKey>, bool) {
    let affected = survey.copies().after_loss_of(lost);
    let described =
        affected.iter().filter(|(set, _)| Some(set.key_id) > after).map(|(set, usable_in)| pb::AffectedKey {
            key_id: set.key_id.to_string(),
            account: set.account.to_string(),
            primary_region: set.primary.to_string(),
            living_regions: texts(usable_in),
            disabled_regions: texts(usable_in.iter().filter(|region| survey.copies().is_disabled(set, region))),
        });
    pages::fill(described, usize::MAX, pages::PAGE_BYTES_MAX)
}

impl Recovery for RecoveryService {
    async fn survey(&self, request: Request<pb::SurveyRequest>) -> Result<Response<pb::SurveyResponse>, Status> {
        let request = request.into_inner();
        let lost =
            request.lost_regions.iter().map(|region| RegionName::parse(region)).collect::<Result<BTreeSet<_>, _>>();
        let lost = lost.map_err(|_invalid| Status::invalid_argument("lost_regions: not a Region name"))?;
        let after = match request.after_key_id.as_str() {
            "" => None,
            id => Some(KeyId::parse(id).map_err(|_invalid| Status::invalid_argument("after_key_id is not a key ID"))?),
        };
        let control = &self.handles.control;
        let survey = control.survey().map_err(|error| Status::internal(error.to_string()))?;
        let (affected_keys, truncated) = if request.with_keys || !lost.is_empty() {
            let copies = Survey::take(&self.handles, &BTreeSet::new()).await;
            on_own_thread(move || affected_keys(&copies, &lost, after)).await?
        } else {
            (Vec::new(), false)
        };
        Ok(Response::new(pb::SurveyResponse {
            region: self.handles.service.region().to_string(),
            node_id: self.handles.member.node_id,
            group_epoch: survey.group_epoch,
            last: survey.last.map(position),
            applied_index: control.applied_index(),
            doubt_reason: control.doubt().map(|doubt| doubt.to_string()).unwrap_or_default(),
            members: survey.members.into_iter().map(member).collect(),
            leads: survey.leads,
            given_up: survey.given_up.into_iter().collect(),
            affected_keys,
            truncated,
        }))
    }

    async fn give_up(&self, request: Request<pb::GiveUpRequest>) -> Result<Response<pb::GiveUpResponse>, Status> {
        let control = &self.handles.control;
        let asked = request.get_ref();
        let members = control.survey().map(|survey| survey.members).unwrap_or_default();
        let name = |node_id: &u64| {
            let known = members.iter().find(|member| member.node_id == *node_id);
            known.map_or_else(|| format!("node {node_id}"), |member| member.region.to_string())
        };
        let shown = Elements::new()
            .number(Member::EPOCH, asked.expected_epoch)
            .texts(Member::WITHOUT_REGIONS, asked.node_ids.iter().map(name));
        let give_up = async |request: pb::GiveUpRequest, _| {
            // Before the call, because a change of the directory that waits for a leader may be committed first.
            let (hold, revision) = (control.hold_proposals(), control.state().identities().revision());
            let given_up = control.give_up(request.node_ids.into_iter().collect(), request.expected_epoch).await;
            if matches!(given_up, Ok(_) | Err(GiveUpError::NotFormedYet)) {
                self.handles.member.review.went_back_to(revision, hold);
            }
            if given_up.is_ok() {
                self.handles.member.review.record_going_back(&self.handles.control).await;
            }
            given_up.map(|group_epoch| pb::GiveUpResponse { group_epoch }).map_err(|error| refusal(&error))
        };
        let answered = |answer: &pb::GiveUpResponse| Elements::new().number(Member::EPOCH, answer.group_epoch);
        Call::change("GiveUpMembers", shown).make_and_show(&self.handles, request, give_up, answered).await
    }
}

fn refusal(error: &GiveUpError) -> Status {
    let text = error.to_string();
    match error {
        GiveUpError::AnotherEpoch { .. }
        | GiveUpError::NotLost(_)
        | GiveUpError::Refused(_)
        | GiveUpError::Silent(_)
        | GiveUpError::InDoubt(_) => Status::failed_precondition(text),
        GiveUpError::Passing(_) | GiveUpError::NotFormedYet => Status::unavailable(text),
        GiveUpError::Stopped | GiveUpError::Failed(_) => Status::internal(text),
    }
}

fn member(member: SurveyedMember) -> pb::SurveyedMember {
    pb::SurveyedMember {
        node_id: member.node_id,
        region: member.region.to_string(),
        reached: member.is_reached,
        last_known: member.last_known.map(position),
        last_seen_ms: member.last_seen.map(Timestamp::millis),
    }
}

fn position(position: LogPosition) -> pb::LogPosition {
    pb::LogPosition { term: position.term, leader: position.leader, index: position.index }
}
