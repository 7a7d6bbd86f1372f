//! The peer service. Every call is first checked against the Region in the caller's certificate.

mod append;
mod refill;
mod relay;
mod snapshots;

use crate::config::Member;
use crate::links::{MESSAGE_BYTES_MAX, ProcessId, outdated};
use crate::node::{Inner, LocalRefusal, Unconfirmed};
use crate::ports::{PeerRegion, RevokedPeer};
use crate::types::{TypeConfig, Vote};
use crate::wire;
use kms_core::control::{ControlBody, ControlCommand, MEMBERS_MAX, MembershipBody, RecoveryBody, RegionRole};
use kms_proto::FormatError;
use kms_proto::control_codec::{decode_command, encode_outcome};
use kms_proto::peer::v1 as pb;
use kms_proto::peer::v1::peer_server::{self, Peer};
use kms_proto::rpc::{self, Messages};
use kms_types::{AccountId, KeyId, RegionName};
use openraft::errors::{Fatal, RaftError};
use std::future::Future;
use std::sync::Arc;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Request, Response, Status, Streaming};

/// Raft's calls and streams at one time. openraft makes a few per peer, so only a faulty peer reaches this limit.
const RAFT_CALLS_MAX: usize = 256;
/// Proposals and reads of other Regions at one time. Further ones are refused, and the Region repeats them.
const CLIENT_CALLS_MAX: usize = 2_048;
/// Tunnels of other Regions at one time: one for calls and one for snapshots, from any member to any other.
const TUNNELS_MAX: usize = 2 * MEMBERS_MAX * MEMBERS_MAX;

/// Answers the peers of one node.
pub(crate) struct PeerService {
    inner: Arc<Inner>,
    raft_calls: Arc<Semaphore>,
    client_calls: Semaphore,
    tunnels: Arc<Semaphore>,
}

impl PeerService {
    pub(crate) fn server(inner: &Arc<Inner>) -> rpc::Service {
        let service = Self {
            inner: Arc::clone(inner),
            raft_calls: Arc::new(Semaphore::new(RAFT_CALLS_MAX)),
            client_calls: Semaphore::new(CLIENT_CALLS_MAX),
            tunnels: Arc::new(Semaphore::new(TUNNELS_MAX)),
        };
        peer_server::serve(Arc::new(service)).message_bytes_max(MESSAGE_BYTES_MAX)
    }

    /// Returns the calling member.
    fn caller<T>(&self, request: &Request<T>) -> Result<Member, Status> {
        self.inner.members.peer_in(self.kept_region(request)?).ok_or_else(no_member)
    }

    /// Returns the Region of a node that takes part in Raft. A former member does until Raft's membership no longer
    /// includes it.
    fn raft_caller<T>(&self, request: &Request<T>) -> Result<RegionName, Status> {
        let region = self.kept_region(request)?;
        let known = self.inner.members.peer_in(region).is_some() || self.inner.is_in_raft(region);
        known.then(|| region.clone()).ok_or_else(no_member)
    }

    /// Returns the calling Region, unless its version is too old, or its node was given up after the loss of a majority.
    fn kept_region<'a, T>(&self, request: &'a Request<T>) -> Result<&'a RegionName, Status> {
        let region = self.certified(request)?;
        self.check_version(region, request)?;
        if self.inner.is_given_up(region) {
            return Err(Status::permission_denied("this member was given up after the loss of a majority"));
        }
        Ok(region)
    }

    /// Refuses a caller whose version does not read the floor.
    fn check_version<T>(&self, region: &RegionName, request: &Request<T>) -> Result<ProcessId, Status> {
        if self.inner.links.is_outdated(region) {
            return Err(outdated());
        }
        ProcessId::of_caller(request)
    }

    /// Returns the Region in the caller's certificate, unless it belongs to another bootstrap.
    fn certified<'a, T>(&self, request: &'a Request<T>) -> Result<&'a RegionName, Status> {
        let region = request.extensions().get::<PeerRegion>().map(|PeerRegion(region)| region);
        let region = region.ok_or_else(|| Status::permission_denied("no Region's certificate"))?;
        self.inner.bootstrap_id.check(region, request)?;
        Ok(region)
    }

    /// Checks that the vote in a Raft message names a node of the calling Region, and that the message is for this
    /// node. Returns that Region.
    fn check_ballot<T>(&self, request: &Request<T>, vote: &Vote, to_node_id: u64) -> Result<RegionName, Status> {
        let region = self.raft_caller(request)?;
        check_addressee(&self.inner, to_node_id)?;
        speaks_for_itself(&self.inner, &region, vote)?;
        Ok(region)
    }

    /// Answers a probe with a revoked certificate, if it names a former node of its Region. Records nothing of the caller.
    fn answer_revoked(
        &self,
        peer: &RevokedPeer,
        request: &Request<pb::ProbeRequest>,
    ) -> Result<pb::ProbeResponse, Status> {
        let node_id = request.get_ref().node_id;
        if self.inner.members.is_former(node_id, &peer.region) && self.inner.bootstrap_id.is_shared_by(request)? {
            return Ok(self.inner.notice_to_former(node_id));
        }
        tracing::warn!(region = %peer.region, refusal = peer.refusal, "a revoked certificate was refused");
        Err(Status::permission_denied(peer.refusal.clone()))
    }

    fn not_leader(refusal: LocalRefusal) -> Result<pb::NotLeader, Status> {
        match refusal {
            LocalRefusal::NotLeader(leader) => Ok(pb::NotLeader { leader: leader.map(|region| region.to_string()) }),
            LocalRefusal::Stopped => Err(stopped()),
        }
    }
}

impl Peer for PeerService {
    async fn append_entries(
        &self,
        request: Request<Streaming<pb::AppendEntriesRequest>>,
    ) -> Result<Response<Messages<pb::AppendEntriesResponse>>, Status> {
        let region = self.raft_caller(&request)?;
        self.inner.refuse_clone(&region, ProcessId::of_caller(&request)?, Unconfirmed::Accept).await?;
        self.inner.bootstrap_id.join(&request)?;
        let permit = Arc::clone(&self.raft_calls).try_acquire_owned().map_err(|_none| too_many())?;
        let answers = append::answers(Arc::clone(&self.inner), region, request.into_inner(), permit);
        Ok(Response::new(answers))
    }

    async fn vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        let vote = wire::vote_from_pb(request.get_ref().vote).map_err(malformed)?;
        let region = self.check_ballot(&request, &vote, request.get_ref().to_node_id)?;
        let _permit = permit(&self.raft_calls)?;
        self.inner.refuse_clone(&region, ProcessId::of_caller(&request)?, Unconfirmed::Accept).await?;
        let pre_vote = request.get_ref().pre_vote;
        let ballot = wire::vote_request_from_pb(*request.get_ref()).map_err(malformed)?;
        // A leader that hands over has chosen a member that it reaches, perhaps one that has only just returned.
        if ballot.leadership_transfer_from.is_none() {
            self.inner.check_progress(&vote)?;
        }
        // A node that may have lost votes and entries does not vote.
        self.inner
            .may_vote(&ballot)
            .await
            .map_err(|doubt| Status::unavailable(format!("this node gives no vote: {doubt}")))?;
        if !pre_vote {
            self.inner.bootstrap_id.join(&request)?;
        }
        let response =
            if pre_vote { self.inner.raft.pre_vote(ballot).await } else { self.inner.raft.vote(ballot).await };
        let response = response.map_err(raft_failed)?;

        let last_entry_sha256 = response.last_log_id.and_then(|last| self.inner.log.sha256_of(&last)).map(Into::into);
        Ok(Response::new(pb::VoteResponse { last_entry_sha256, ..wire::vote_response_to_pb(&response) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        let vote = wire::vote_from_pb(request.get_ref().from_leader).map_err(malformed)?;
        // Every voter gets this message, and it names the next leader.
        let region = self.check_ballot(&request, &vote, 0)?;
        self.inner.refuse_clone(&region, ProcessId::of_caller(&request)?, Unconfirmed::Accept).await?;
        if !self.inner.joining.is_done() {
            return Err(not_joined());
        }
        let _permit = permit(&self.raft_calls)?;
        let transfer = wire::transfer_from_pb(request.into_inner()).map_err(malformed)?;
        let outcome = self.inner.raft.handle_transfer_leader(transfer).await.map_err(|fatal| fatal_status(&fatal))?;
        Ok(Response::new(pb::TransferLeaderResponse { refused: outcome.is_err() }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<pb::InstallSnapshotRequest>>,
    ) -> Result<Response<pb::InstallSnapshotResponse>, Status> {
        let region = self.raft_caller(&request)?;
        let _permit = permit(&self.raft_calls)?;
        self.inner.refuse_clone(&region, ProcessId::of_caller(&request)?, Unconfirmed::Accept).await?;
        self.inner.bootstrap_id.join(&request)?;
        let vote = snapshots::receive(&self.inner, &region, request.into_inner()).await?;
        Ok(Response::new(pb::InstallSnapshotResponse { vote: Some(wire::vote_to_pb(&vote)) }))
    }

    async fn snapshot_progress(
        &self,
        request: Request<pb::SnapshotHeader>,
    ) -> Result<Response<pb::SnapshotProgressResponse>, Status> {
        let region = self.raft_caller(&request)?;
        let _permit = permit(&self.raft_calls)?;
        let received_bytes = snapshots::progress(&self.inner, &region, request.into_inner()).await?;
        Ok(Response::new(pb::SnapshotProgressResponse { received_bytes }))
    }

    async fn propose(&self, request: Request<pb::ProposeRequest>) -> Result<Response<pb::ProposeResponse>, Status> {
        let Member { region, node_id, role, .. } = self.caller(&request)?;
        let _permit = permit(&self.client_calls)?;
        self.inner.refuse_clone(&region, ProcessId::of_caller(&request)?, Unconfirmed::Refuse).await?;
        let pb::ProposeRequest { command: bytes, node_id: proposer } = request.into_inner();
        if proposer != node_id {
            tracing::warn!(%region, proposer, node_id, "a former node of a Region proposed a change");
            return Err(Status::permission_denied("another node serves the Region now"));
        }
        let command = decode_command(&bytes).map_err(malformed)?;
        if command.region != region {
            tracing::warn!(%region, claimed = %command.region, "a Region proposed in the name of another one");
            return Err(Status::permission_denied("a Region may only propose in its own name"));
        }
        if confirms_itself(&command) {
            tracing::warn!(%region, "a Region tried to confirm its own new keys");
            return Err(Status::permission_denied("another Region must confirm new keys"));
        }
        // The leader of a new group proposes this itself.
        if role == RegionRole::Witness
            && matches!(command.body, ControlBody::Membership(MembershipBody::DeclareLost { .. }))
        {
            tracing::warn!(%region, "a witness that does not lead tried to declare members lost");
            return Err(Status::permission_denied("a witness declares members lost only as the leader"));
        }
        let result = match self.within_deadline(self.inner.propose_here(bytes.into())).await? {
            Ok((outcome, index)) => {
                pb::propose_response::Result::Committed(pb::Committed { outcome: outcome.into(), index })
            }
            Err(refusal) => pb::propose_response::Result::NotLeader(Self::not_leader(refusal)?),
        };
        Ok(Response::new(pb::ProposeResponse { result: Some(result) }))
    }

    async fn confirm_restore(
        &self,
        request: Request<pb::ConfirmRestoreRequest>,
    ) -> Result<Response<pb::Committed>, Status> {
        let Member { region, .. } = self.caller(&request)?;
        let _permit = permit(&self.client_calls)?;
        self.inner.refuse_clone(&region, ProcessId::of_caller(&request)?, Unconfirmed::Refuse).await?;
        let command = decode_command(&request.get_ref().command).map_err(malformed)?;
        let committed = self.inner.confirm(&region, command.body).await;
        let committed = committed.map_err(|error| Status::unavailable(error.to_string()))?;
        let outcome = encode_outcome(&committed.outcome).into();
        Ok(Response::new(pb::Committed { outcome, index: committed.index.unwrap_or_default() }))
    }

    async fn read_index(
        &self,
        request: Request<pb::ReadIndexRequest>,
    ) -> Result<Response<pb::ReadIndexResponse>, Status> {
        let Member { region, .. } = self.caller(&request)?;
        let _permit = permit(&self.client_calls)?;
        self.inner.refuse_clone(&region, ProcessId::of_caller(&request)?, Unconfirmed::Accept).await?;
        let (result, entry) = match self.within_deadline(self.inner.read_index_here()).await? {
            Ok(entry) => (pb::read_index_response::Result::Index(entry.index), Some(wire::log_id_to_pb(&entry))),
            Err(refusal) => (pb::read_index_response::Result::NotLeader(Self::not_leader(refusal)?), None),
        };
        Ok(Response::new(pb::ReadIndexResponse { result: Some(result), entry }))
    }

    async fn replica_report(
        &self,
        request: Request<pb::ReplicaReportRequest>,
    ) -> Result<Response<pb::ReplicaReportResponse>, Status> {
        let caller = self.caller(&request)?;
        let key_id =
            KeyId::parse(&request.get_ref().key_id).map_err(|invalid| Status::invalid_argument(invalid.to_string()))?;
        let reserve_for = request.get_ref().reserve_for_account.as_deref().map(AccountId::parse).transpose();
        let reserve_for = reserve_for.map_err(|invalid| Status::invalid_argument(invalid.to_string()))?;
        if reserve_for.is_some() && caller.role == RegionRole::Witness {
            return Err(Status::permission_denied("a witness has no key to replicate"));
        }

        let report = self.inner.own_report(&key_id, reserve_for);
        Ok(Response::new(pb::ReplicaReportResponse {
            state: report.state.map(|state| state.as_str().to_owned()),
            material_ids: report.materials.iter().map(ToString::to_string).collect(),
            applied_index: report.applied_index,
            room: report.room.map(|room| pb::KeyRoom { count: room.count, quota: room.quota }),
            access: report.access.map(|access| pb::ReplicaAccess {
                policy: access.policy,
                policy_names: access.policy_names.0,
                tags: access.tags,
                aliases: access.aliases.iter().map(ToString::to_string).collect(),
            }),
        }))
    }

    async fn inventory(
        &self,
        request: Request<pb::InventoryRequest>,
    ) -> Result<Response<pb::InventoryResponse>, Status> {
        self.caller(&request)?;
        let asked = request.get_ref();
        check_addressee(&self.inner, asked.to_node_id)?;
        let after = (!asked.after_key_id.is_empty()).then(|| KeyId::parse(&asked.after_key_id)).transpose();
        let after = after.map_err(|invalid| Status::invalid_argument(invalid.to_string()))?;
        let page = self.inner.ports.local.inventory(after, asked.with_single_region);
        Ok(Response::new(crate::node::inventory::page_to_pb(page)))
    }

    async fn set_closed(
        &self,
        request: Request<pb::SetClosedRequest>,
    ) -> Result<Response<pb::SetClosedResponse>, Status> {
        let Member { region, .. } = self.caller(&request)?;
        check_addressee(&self.inner, request.get_ref().to_node_id)?;
        self.inner.refuse_clone(&region, ProcessId::of_caller(&request)?, Unconfirmed::Accept).await?;
        self.inner.ports.local.set_closed(request.get_ref().closed).await;
        Ok(Response::new(pb::SetClosedResponse {}))
    }

    async fn probe(&self, request: Request<pb::ProbeRequest>) -> Result<Response<pb::ProbeResponse>, Status> {
        if let Some(peer) = request.extensions().get::<RevokedPeer>() {
            return self.answer_revoked(peer, &request).map(Response::new);
        }
        let region = self.certified(&request)?;
        let node_id = request.get_ref().node_id;
        self.inner.take_introduction(region, request.get_ref());
        if !self.inner.is_node_of(node_id, region) {
            // A former member learns that with any version.
            if self.inner.members.is_former(node_id, region) {
                return Ok(Response::new(self.inner.answer_former(node_id, request.get_ref().applied_index)));
            }
            self.check_version(region, &request)?;
            return Err(no_member());
        }
        self.inner.note_prober(region, self.check_version(region, &request)?);
        let answer = self.inner.answer_probe(node_id, request.into_inner()).await;
        Ok(Response::new(answer.map_err(|error| Status::unavailable(error.to_string()))?))
    }

    async fn fetch_state(
        &self,
        request: Request<pb::FetchStateRequest>,
    ) -> Result<Response<Messages<pb::InstallSnapshotRequest>>, Status> {
        self.caller(&request)?;
        let permit = Arc::clone(&self.raft_calls).try_acquire_owned().map_err(|_none| too_many())?;
        let parts = refill::parts(&self.inner, request.into_inner(), permit).await?;
        Ok(Response::new(parts))
    }

    async fn relay(
        &self,
        request: Request<Streaming<pb::RelayRequest>>,
    ) -> Result<Response<Messages<pb::RelayResponse>>, Status> {
        self.caller(&request)?;
        let permit = Arc::clone(&self.tunnels).try_acquire_owned().map_err(|_none| too_many())?;
        Ok(Response::new(relay::connect(&self.inner, request.into_inner(), permit).await?))
    }
}

impl PeerService {
    async fn within_deadline<T>(&self, work: impl Future<Output = T>) -> Result<T, Status> {
        let deadline = self.inner.config.propose_deadline();
        let elapsed = || Status::deadline_exceeded("no majority within the deadline; the outcome is unknown");
        tokio::time::timeout(deadline, work).await.map_err(|_elapsed| elapsed())
    }
}

/// Returns whether a command confirms the proposing Region's own new keys. A stolen certificate must not be enough to
/// have all keys sealed to its holder.
fn confirms_itself(command: &ControlCommand) -> bool {
    matches!(
        &command.body,
        ControlBody::Recovery(RecoveryBody::TrustKeys { region, .. }) if *region == command.region
    )
}

fn no_member() -> Status {
    Status::permission_denied("the Region is no other member of this cluster")
}

/// Refuses a message for another node. A new node may have the address of the one that it replaced.
fn check_addressee(inner: &Inner, to_node_id: u64) -> Result<(), Status> {
    if to_node_id == 0 || to_node_id == inner.config.node_id {
        return Ok(());
    }
    Err(Status::failed_precondition(format!("this is node {}, not {to_node_id}", inner.config.node_id)))
}

fn speaks_for_itself(inner: &Inner, region: &RegionName, vote: &Vote) -> Result<(), Status> {
    let claimed = vote.leader_id.node_id;
    if inner.is_node_of(claimed, region) {
        return Ok(());
    }
    tracing::warn!(%region, claimed, "a Region sent a Raft message of another node");
    Err(Status::permission_denied("a Region may only send messages of its own node"))
}

fn permit(calls: &Semaphore) -> Result<SemaphorePermit<'_>, Status> {
    calls.try_acquire().map_err(|_none| too_many())
}

fn too_many() -> Status {
    Status::resource_exhausted("too many calls of peers at one time")
}

fn not_joined() -> Status {
    Status::unavailable("this node takes no part in elections yet")
}

fn malformed(error: FormatError) -> Status {
    Status::invalid_argument(error.to_string())
}

fn stopped() -> Status {
    Status::unavailable("the control log of this Region has stopped")
}

fn fatal_status(fatal: &Fatal<TypeConfig>) -> Status {
    tracing::debug!(%fatal, "a peer called a stopped control log");
    stopped()
}

fn raft_failed(error: RaftError<TypeConfig>) -> Status {
    match error {
        RaftError::Fatal(fatal) => fatal_status(&fatal),
        RaftError::APIError(never) => match never {},
    }
}
