//! `meridian.cluster.v1.Upgrade`: the format level of the control log, which an operator raises at the end of an upgrade.

use super::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_control::{ControlRole, PeerProbe};
use kms_core::control::{ControlBody, ControlOutcome, FormatLevel};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::upgrade_server::Upgrade;
use kms_service::{ControlLog as _, ControlLogError};
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Debug)]
pub(crate) struct UpgradeService {
    handles: Arc<Handles>,
}

impl UpgradeService {
    /// Answers for a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }

    async fn finish(&self, request: pb::FinishUpgradeRequest) -> Result<pb::FinishUpgradeResponse, Status> {
        let control = &self.handles.control;
        let level = FormatLevel(request.level);
        if level > FormatLevel::LATEST {
            let readable = FormatLevel::LATEST.0;
            let text = format!("the version of this Region reads format level {readable} at most");
            return Err(Status::failed_precondition(text));
        }
        let peers = control.status().peers;
        check_known(&peers, &request.without_regions)?;
        let before = control.state().format_level();
        if level <= before {
            return Ok(pb::FinishUpgradeResponse { level: before.0, raised: false });
        }
        if level < FormatLevel::FLOOR {
            let floor = FormatLevel::FLOOR.0;
            return Err(Status::invalid_argument(format!("this version runs at format level {floor} or later")));
        }

        let obstacles = obstacles(&peers, level, &request.without_regions);
        if !obstacles.is_empty() {
            return Err(Status::failed_precondition(obstacles.join(" ")));
        }
        match control.propose(ControlBody::RaiseFormat(level)).await.map(|committed| committed.outcome) {
            Ok(ControlOutcome::Done) => {
                tracing::warn!(level = level.0, "an operator finished the upgrade");
                Ok(pb::FinishUpgradeResponse { level: level.0, raised: true })
            }
            Ok(ControlOutcome::Refused(refusal)) => Err(Status::failed_precondition(refusal.to_string())),
            Err(error @ ControlLogError::NoMajority { .. }) => Err(Status::unavailable(error.to_string())),
            Err(error) => Err(Status::internal(error.to_string())),
        }
    }
}

impl Upgrade for UpgradeService {
    async fn describe_upgrade(
        &self,
        request: Request<pb::DescribeUpgradeRequest>,
    ) -> Result<Response<pb::DescribeUpgradeResponse>, Status> {
        let without = request.into_inner().without_regions;
        let control = &self.handles.control;
        let (peers, level) = (control.status().peers, control.state().format_level());
        check_known(&peers, &without)?;
        let next =
            |level: FormatLevel| pb::NextFormatLevel { level: level.0, switches_on: level.switches_on().to_owned() };
        let member = |peer: &PeerProbe| pb::MemberFormat {
            region: peer.region.to_string(),
            reachable: peer.reachable,
            readable_level: peer.format_level.map(|level| level.0),
        };
        Ok(Response::new(pb::DescribeUpgradeResponse {
            region: self.handles.service.region().to_string(),
            level: level.0,
            next_levels: level.next_levels().map(next).collect(),
            members: peers.iter().map(member).collect(),
            obstacles: if level < FormatLevel::LATEST {
                obstacles(&peers, FormatLevel::LATEST, &without)
            } else {
                Vec::new()
            },
        }))
    }

    async fn finish_upgrade(
        &self,
        request: Request<pb::FinishUpgradeRequest>,
    ) -> Result<Response<pb::FinishUpgradeResponse>, Status> {
        let asked = request.get_ref();
        let shown = Elements::new()
            .number(Member::FORMAT_LEVEL, asked.level.into())
            .texts(Member::WITHOUT_REGIONS, asked.without_regions.clone());
        Call::change("FinishUpgrade", shown).make(&self.handles, request, |request| self.finish(request)).await
    }
}

/// Refuses names that no other member has.
fn check_known(peers: &[PeerProbe], regions: &[String]) -> Result<(), Status> {
    match regions.iter().find(|region| !peers.iter().any(|peer| peer.region.as_str() == **region)) {
        Some(unknown) => Err(Status::invalid_argument(format!("{unknown} is none of the other Regions"))),
        None => Ok(()),
    }
}

/// Explains which members keep the level from being raised. Those in `without` do not have to answer, but a leader
/// proposes only a level that it reads.
fn obstacles(peers: &[PeerProbe], level: FormatLevel, without: &[String]) -> Vec<String> {
    let counts = |peer: &&PeerProbe| {
        let leads = peer.reachable && peer.role == Some(ControlRole::Leader);
        leads || !without.iter().any(|region| *region == peer.region.as_str())
    };
    peers.iter().filter(counts).filter_map(|peer| obstacle(peer, level)).collect()
}

fn obstacle(peer: &PeerProbe, level: FormatLevel) -> Option<String> {
    let region = &peer.region;
    match peer.format_level {
        Some(reads) if reads < level => {
            Some(format!("{region} runs a version that reads format level {} at most: update it.", reads.0))
        }
        Some(_) if peer.reachable => None,
        Some(_) | None => Some(format!("{region} does not answer, so its version is not known.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_types::RegionName;

    fn peer(region: &str, reachable: bool, format_level: Option<u32>) -> PeerProbe {
        PeerProbe {
            region: RegionName::parse(region).unwrap(),
            node_id: 1,
            voter: true,
            reachable,
            relayed: false,
            role: None,
            round_trip: None,
            applied: None,
            last_seen: None,
            format_level: format_level.map(FormatLevel),
            missing_material: None,
            joining: false,
            connected: Vec::new(),
            clocks: None,
        }
    }

    #[test]
    fn every_member_must_answer_and_read_the_level_unless_it_is_excluded() {
        let peers = [
            peer("us-east-1", true, Some(5)),
            peer("eu-west-1", true, Some(4)),
            peer("eu-west-2", false, Some(5)),
            peer("eu-west-3", false, None),
        ];
        let named = |level: u32, without: &[&str]| -> Vec<String> {
            let without: Vec<String> = without.iter().map(|&region| region.to_owned()).collect();
            let sentences = obstacles(&peers, FormatLevel(level), &without);
            sentences.iter().filter_map(|sentence| Some(sentence.split_once(' ')?.0.to_owned())).collect()
        };
        assert_eq!(named(5, &[]), ["eu-west-1", "eu-west-2", "eu-west-3"]);
        assert_eq!(named(4, &[]), ["eu-west-2", "eu-west-3"]);
        assert_eq!(named(5, &["eu-west-2", "eu-west-3", "eu-west-1"]), [""; 0]);
        check_known(&peers, &["eu-west-2".to_owned()]).unwrap();
        check_known(&peers, &["eu-west-9".to_owned()]).unwrap_err();
    }

    #[test]
    fn an_excluded_leader_must_still_read_the_level() {
        let leader = [PeerProbe { role: Some(ControlRole::Leader), ..peer("eu-west-1", true, Some(4)) }];
        let without = ["eu-west-1".to_owned()];
        let expected = "eu-west-1 runs a version that reads format level 4 at most: update it.";
        assert_eq!(obstacles(&leader, FormatLevel(5), &without), [expected]);
        assert_eq!(obstacles(&leader, FormatLevel(4), &without), [""; 0]);
    }
}
