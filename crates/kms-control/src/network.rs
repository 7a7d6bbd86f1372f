//! Raft's messages to a peer, over the peer service.

mod append;
mod common_log;
mod given_up;
mod heartbeats;
mod snapshots;

use crate::config::ControlConfig;
use crate::links::{CallError, Link, Links, within};
use crate::log_store::LogStore;
use crate::state_machine::SnapshotData;
use crate::types::{MemberNode, TypeConfig, Vote};
use crate::wire;
use common_log::CommonLog;
use futures::{Stream, StreamExt};
use heartbeats::Heartbeats;
use kms_proto::FormatError;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

pub(crate) use given_up::GivenUp;

/// Creates openraft's clients.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    node_id: u64,
    links: Links,
    given_up: GivenUp,
    common: CommonLog,
    call_deadline: Duration,
}

impl Network {
    pub(crate) fn new(config: &ControlConfig, links: Links, given_up: GivenUp, log: LogStore) -> Self {
        let common = CommonLog::new(log);
        Self { node_id: config.node_id, links, given_up, common, call_deadline: config.call_deadline() }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, _node: &MemberNode) -> PeerNetwork {
        PeerNetwork {
            node_id: self.node_id,
            target,
            links: self.links.clone(),
            given_up: self.given_up.clone(),
            common: self.common.clone(),
            call_deadline: self.call_deadline,
            heartbeats: Heartbeats::default(),
        }
    }
}

/// Raft's client for one peer.
#[derive(Debug)]
pub(crate) struct PeerNetwork {
    node_id: u64,
    target: u64,
    links: Links,
    given_up: GivenUp,
    common: CommonLog,
    call_deadline: Duration,
    heartbeats: Heartbeats,
}

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

impl PeerNetwork {
    /// Returns whether the peer is given up, so that nothing is sent to it.
    fn is_given_up(&self) -> bool {
        self.given_up.includes(self.target)
    }

    /// Returns the link to the peer now. Raft may know a new member before the control state names it.
    fn link(&self) -> Result<Link, Unreachable<TypeConfig>> {
        self.links
            .for_raft(self.target)
            .ok_or_else(|| Unreachable::from_string("this node does not know the member yet"))
    }

    fn failed(&self, action: RPCTypes, error: CallError) -> RPCError<TypeConfig> {
        match error {
            CallError::Deadline(timeout) => {
                RPCError::Timeout(Timeout { action, id: self.node_id, target: self.target, timeout })
            }
            CallError::Unreachable(_) | CallError::Refused(_) => RPCError::Unreachable(Unreachable::new(&error)),
        }
    }

    async fn ask_vote(&self, rpc: VoteRequest<TypeConfig>, pre_vote: bool) -> RpcResult<VoteResponse<TypeConfig>> {
        if self.given_up.assumes_vote(self.target) {
            return Ok(given_up::grant(&rpc));
        }
        let mut client = self.link()?.client();
        let ballot = wire::vote_request_to_pb(&rpc, pre_vote, self.target);
        let answer = within(self.call_deadline, client.vote(ballot)).await;
        let mut answer = answer.map_err(|error| self.failed(RPCTypes::Vote, error))?;
        let sha256 = answer.last_entry_sha256.take();
        let answer = wire::vote_response_from_pb(answer).map_err(malformed)?;

        if let Some((last, sha256)) = answer.last_log_id.zip(sha256.as_deref())
            && answer.vote_granted
            && self.common.is_behind(self.target, &last, sha256)
        {
            return Err(Unreachable::from_string("the voter has another entry with the same ID").into());
        }
        if !pre_vote {
            self.common.voted(self.target, &rpc.vote, &answer, sha256.as_deref());
        }
        Ok(answer)
    }
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let mut answers = self.stream_append(futures::stream::iter([rpc]), option).await?;
        let no_answer = || RPCError::Network(NetworkError::from_string("the peer did not answer"));
        answers.next().await.ok_or_else(no_answer)?
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        // openraft waits for the end of this call, and sends no other heartbeat meanwhile. Our own deadline bounds that.
        Box::pin(async move {
            if self.is_given_up() {
                let answers = given_up::confirm(self.given_up.clone(), self.target, input).map(Ok);
                return Ok(Box::pin(answers) as BoxStream<'s, _>);
            }
            let link = self.link()?;
            let mut input = input.peekable();
            // openraft passes a heartbeat as a stream of one request.
            let is_single = input.size_hint() == (1, Some(1));
            let heartbeat = Pin::new(&mut input).next_if(|request| request.entries.is_empty());
            let answers = if is_single && let Some(heartbeat) = heartbeat.await {
                futures::stream::iter([self.heartbeats.send(&link, heartbeat, self.call_deadline).await]).left_stream()
            } else {
                let (common, target) = (self.common.clone(), self.target);
                let is_known = move |request: &_| common.covers(target, request);
                let encode = self.common.encoder(target);
                let answers = append::stream_append(&link, input, self.call_deadline, is_known, encode).await;
                answers.map_err(|error| self.failed(RPCTypes::AppendEntries, error))?.right_stream()
            };
            let this = &*self;
            let answers = answers.map(move |answer| {
                if matches!(answer, Ok(Err(_))) {
                    this.common.forget(this.target);
                }
                answer.map_err(|error| this.failed(RPCTypes::AppendEntries, error))
            });
            Ok(Box::pin(answers) as BoxStream<'s, _>)
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<TypeConfig>, _option: RPCOption) -> RpcResult<VoteResponse<TypeConfig>> {
        self.ask_vote(rpc, false).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.ask_vote(rpc, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::alias::SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        if self.is_given_up() {
            return Ok(SnapshotResponse::new(vote));
        }
        let link = self.link()?;
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = snapshots::send(link, vote, snapshot.meta, snapshot.snapshot) => match sent {
                Ok(answer) => {
                    let vote = wire::vote_from_pb(answer.vote).map_err(|error| NetworkError::new(&error))?;
                    Ok(SnapshotResponse::new(vote))
                }
                Err(error) => Err(self.failed(RPCTypes::InstallSnapshot, error).into()),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        if self.is_given_up() {
            return Err(RPCError::Unreachable(Unreachable::from_string("this member was given up")));
        }
        let mut client = self.link()?.client();
        let answer = within(self.call_deadline, client.transfer_leader(wire::transfer_to_pb(&req))).await;
        let answer = answer.map_err(|error| self.failed(RPCTypes::TransferLeader, error))?;
        if answer.refused {
            let vote = *req.from_leader();
            return Ok(Err(TransferLeaderError::VoteChanged { expected: vote, actual: vote }));
        }
        Ok(Ok(()))
    }
}

fn malformed(error: FormatError) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(&error))
}
