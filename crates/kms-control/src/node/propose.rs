//! Proposals and read barriers from any Region. The leader carries them out, here or in another Region.
//!
//! A proposal is repeated with the same ID until its outcome is known or the deadline has passed, across elections. It
//! takes effect once, because the control state keeps the latest outcomes by ID.

use super::{ControlNode, Inner, LocalRefusal};
use crate::links::CallError;
use crate::types::LogId;
use crate::wire::log_id_from_pb;
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use kms_core::control::{ControlBody, ControlCommand, ControlOutcome, ProposalId, Refusal, RestoreMaterial};
use kms_proto::control_codec::{decode_outcome, encode_readable};
use kms_proto::peer::v1 as pb;
use kms_service::{
    Committed, ControlLog, ControlLogError, KeyRoom, PeerError, Peers, PortFuture, ReplicaAccess, ReplicaReport,
};
use kms_types::{AccountId, AliasName, KeyId, KeyMaterialId, KeyState, NameEpoch, RegionName};
use openraft::async_runtime::WatchReceiver;
use std::time::Duration;
use tokio::time::Instant;

/// Pause before a leader that could not answer is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(25);

/// Pause before a Region is asked again for a replica. Most have it some milliseconds after the commit.
const REPLICA_PAUSE: Duration = Duration::from_millis(10);

/// Location of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Leader {
    Here,
    At(RegionName),
}

/// Where the outcome of a proposal comes from.
#[derive(Clone, Copy)]
enum Source {
    /// The leader's answer, with the index of the entry.
    Leader(u64),
    /// This node's state, with the index of its last entry.
    OwnState(u64),
}

/// Why an attempt ended without an answer.
enum Miss {
    /// Try again, perhaps at the Region named.
    Retry(Option<RegionName>),
    Stopped,
}

impl ControlLog for ControlNode {
    fn propose(&self, body: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>> {
        self.propose_as((self.inner.ports.draw_proposal_id)(), body)
    }

    fn propose_as(&self, id: ProposalId, body: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>> {
        Box::pin(async move {
            self.inner.check_state()?;
            self.inner.propose_as(id, body).await
        })
    }

    fn read_barrier(&self, deadline: Duration) -> PortFuture<'_, Result<u64, ControlLogError>> {
        Box::pin(async move {
            let index = self.inner.read_barrier(deadline).await?;
            self.inner.check_state()?;
            Ok(index)
        })
    }
}

impl Peers for ControlNode {
    fn replica_report<'a>(
        &'a self,
        region: &'a RegionName,
        key_id: &'a KeyId,
        deadline: Duration,
    ) -> PortFuture<'a, Result<ReplicaReport, PeerError>> {
        Box::pin(self.inner.replica_report(region, key_id, None, deadline))
    }

    fn reserve_replica<'a>(
        &'a self,
        region: &'a RegionName,
        key_id: &'a KeyId,
        account: AccountId,
        deadline: Duration,
    ) -> PortFuture<'a, Result<Option<KeyRoom>, PeerError>> {
        Box::pin(async move { Ok(self.inner.replica_report(region, key_id, Some(account), deadline).await?.room) })
    }

    fn await_replica<'a>(
        &'a self,
        region: &'a RegionName,
        key_id: &'a KeyId,
        deadline: Duration,
    ) -> PortFuture<'a, ()> {
        Box::pin(self.inner.await_replica(region, key_id, deadline))
    }

    fn confirm_restore<'a>(
        &'a self,
        holder: &'a RegionName,
        request: &'a RestoreMaterial,
    ) -> PortFuture<'a, Result<Committed, PeerError>> {
        Box::pin(self.inner.ask_holder(holder, request))
    }
}

impl Inner {
    pub(super) async fn propose(&self, body: ControlBody) -> Result<Committed, ControlLogError> {
        self.propose_as((self.ports.draw_proposal_id)(), body).await
    }

    async fn propose_as(&self, proposal_id: ProposalId, body: ControlBody) -> Result<Committed, ControlLogError> {
        let until = Instant::now() + self.config.propose_deadline();
        if !self.shared.state().admits(&body) {
            self.until_begun(until).await?;
            if !self.shared.state().admits(&body) {
                return Err(ControlLogError::EarlierVersions);
            }
        }

        let Ok(permit) = tokio::time::timeout_at(until, self.permits.acquire()).await else {
            return Err(ControlLogError::NoMajority { sent: false });
        };
        let _permit = permit.map_err(|_closed| ControlLogError::Stopped)?;
        let clock = &self.ports.clock;
        let at = if body.needs_passed_date() { clock.earliest() } else { clock.now() };
        let command = ControlCommand { proposal_id, region: self.config.region.clone(), at, body };
        let command = match encode_readable(&command) {
            Ok(command) => command,
            Err(error) => {
                tracing::error!(%error, "a command is not proposed, because no Region could read it");
                return Ok(Committed { outcome: ControlOutcome::Refused(Refusal::Malformed), index: None });
            }
        };
        let (mut attempts, applied) = (0_u32, self.applied_index());
        let committed = self.with_leader(until, |leader| {
            // An earlier attempt may have succeeded.
            if attempts > 0
                && let Some((outcome, state_index)) = self.own_outcome(&proposal_id)
            {
                return Box::pin(std::future::ready(Ok((outcome, Source::OwnState(state_index)))));
            }
            attempts = attempts.saturating_add(1);
            let attempt = self.propose_at(leader, command.clone());
            Box::pin(attempt.map_ok(|(outcome, index)| (outcome, Source::Leader(index))))
        });
        let (outcome, source) = match committed.await {
            Ok(committed) => committed,
            Err(error) => return self.outcome_after_deadline(proposal_id, error, attempts > 0),
        };

        // The outcome is certain. Wait until this Region has applied its own change, and the observer has heard of it.
        let own_change = async {
            // Only a leader's index can show that the log has diverged.
            let (index, applied_before) = match source {
                Source::Leader(index) => (index, applied),
                Source::OwnState(index) => (index, 0),
            };
            self.check_index(index, applied_before)?;
            self.applied_at_least(index, until).await
        };
        own_change.await.map_err(|stopped| match stopped {
            ControlLogError::NoMajority { .. } => ControlLogError::NoMajority { sent: true },
            other @ (ControlLogError::Stopped | ControlLogError::EarlierVersions) => other,
        })?;

        // An earlier attempt may have an entry before this one in the log, and that entry took effect.
        let index = match source {
            Source::Leader(index) if attempts == 1 => Some(index),
            Source::Leader(_) | Source::OwnState(_) => None,
        };
        Ok(Committed { outcome, index })
    }

    /// Returns the outcome of a proposal if this node's state has it, with the index of that state. The state changes
    /// before the observer is called, so callers see the change only once that index counts as applied.
    fn own_outcome(&self, proposal_id: &ProposalId) -> Option<(ControlOutcome, u64)> {
        let (state, index) = self.shared.state_at_index();
        Some((state.recent().find(proposal_id)?.clone(), index))
    }

    /// Proposes once at the leader in a Region, and returns the outcome with its index. A node whose log has diverged
    /// cannot wait for its own change.
    pub(super) async fn propose_once(&self, leader: &RegionName, body: ControlBody) -> Option<(ControlOutcome, u64)> {
        let (proposal_id, at) = ((self.ports.draw_proposal_id)(), self.ports.clock.now());
        match encode_readable(&ControlCommand { proposal_id, region: self.config.region.clone(), at, body }) {
            Ok(command) => self.propose_at(Leader::At(leader.clone()), command).await.ok(),
            Err(_) => Some((ControlOutcome::Refused(Refusal::Malformed), 0)),
        }
    }

    /// Returns the outcome after the deadline, if it is known by then.
    fn outcome_after_deadline(
        &self,
        proposal_id: ProposalId,
        error: ControlLogError,
        sent: bool,
    ) -> Result<Committed, ControlLogError> {
        let applied = self.own_outcome(&proposal_id).filter(|(_, state_index)| self.applied_index() >= *state_index);
        match (applied, error) {
            (Some((outcome, _)), _) => Ok(Committed { outcome, index: None }),
            (None, ControlLogError::NoMajority { .. }) => Err(ControlLogError::NoMajority { sent }),
            (None, other @ (ControlLogError::Stopped | ControlLogError::EarlierVersions)) => Err(other),
        }
    }

    pub(super) async fn read_barrier(&self, deadline: Duration) -> Result<u64, ControlLogError> {
        let until = Instant::now() + deadline;
        let index = self.committed_index(until).await?;
        self.applied_at_least(index, until).await?;
        Ok(index)
    }

    /// Asks the leader for the index up to which entries are committed.
    pub(super) async fn committed_index(&self, until: Instant) -> Result<u64, ControlLogError> {
        let (applied, applied_entry) = (self.applied_index(), self.applied_entry());
        let (index, entry) = self.with_leader(until, |leader| Box::pin(self.read_index_at(leader))).await?;
        if let Some((entry, applied_entry)) = entry.zip(applied_entry) {
            let checked = tokio::time::timeout_at(until, self.check_entry(&entry, &applied_entry)).await;
            checked.unwrap_or(Err(ControlLogError::NoMajority { sent: false }))?;
        }
        self.check_index(index, applied)?;
        Ok(index)
    }

    /// Repeats an attempt at the leader until it succeeds or `until` has passed. An attempt is abandoned as soon as
    /// another leader is known.
    async fn with_leader<'a, T>(
        &'a self,
        until: Instant,
        mut attempt: impl FnMut(Leader) -> BoxFuture<'a, Result<T, Miss>>,
    ) -> Result<T, ControlLogError> {
        let no_majority = ControlLogError::NoMajority { sent: false };
        let mut hint = None;
        loop {
            let known = tokio::time::timeout_at(until, self.leader(hint.take()));
            let leader = match known.await {
                // Raft is about to start again.
                Ok(Err(_)) if self.has_diverged() => return Err(no_majority),
                Ok(leader) => leader?,
                Err(_elapsed) => return Err(no_majority),
            };
            let outcome = tokio::select! {
                outcome = attempt(leader.clone()) => outcome,
                () = self.leader_is_another(&leader) => Err(Miss::Retry(None)),
                () = tokio::time::sleep_until(until) => return Err(no_majority),
                () = self.stop.cancelled() => return Err(ControlLogError::Stopped),
            };
            match outcome {
                Ok(value) => return Ok(value),
                Err(Miss::Stopped) => return Err(ControlLogError::Stopped),
                Err(Miss::Retry(other)) => {
                    hint = other.filter(|region| leader != Leader::At(region.clone()));
                    if hint.is_none() {
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                }
            }
        }
    }

    /// Returns the hinted leader, else the one that this node follows, waiting for one if necessary.
    async fn leader(&self, hint: Option<RegionName>) -> Result<Leader, ControlLogError> {
        if let Some(region) = hint
            && self.links.by_region(&region).is_some()
        {
            return Ok(Leader::At(region));
        }
        let mut metrics = self.raft.metrics();
        loop {
            let (running, leader) = {
                let now = metrics.borrow_watched();
                (now.running_state.is_ok(), now.current_leader)
            };
            if !running || self.stop.is_cancelled() {
                return Err(ControlLogError::Stopped);
            }
            if let Some(leader) = leader.and_then(|id| self.place_of(id)) {
                return Ok(leader);
            }
            if metrics.changed().await.is_err() {
                return Err(ControlLogError::Stopped);
            }
        }
    }

    fn place_of(&self, node_id: u64) -> Option<Leader> {
        if node_id == self.config.node_id { Some(Leader::Here) } else { self.region_of(node_id).map(Leader::At) }
    }

    /// Returns when this node follows another leader than `asked`. While it knows none, `asked` may still answer.
    async fn leader_is_another(&self, asked: &Leader) {
        let mut metrics = self.raft.server_metrics();
        let first = metrics.borrow_watched().current_leader;
        loop {
            let now = metrics.borrow_watched().current_leader;
            // A hint may be newer than what this node knows, so only a change counts.
            if now != first && now.and_then(|id| self.place_of(id)).is_some_and(|place| place != *asked) {
                return;
            }
            if metrics.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    async fn propose_at(&self, leader: Leader, command: Vec<u8>) -> Result<(ControlOutcome, u64), Miss> {
        let (outcome, index) = match leader {
            Leader::Here => self.propose_here(command).await.map_err(Miss::from)?,
            Leader::At(region) => {
                let link = self.links.by_region(&region).ok_or(Miss::Retry(None))?;
                let request = pb::ProposeRequest { command: command.into(), node_id: self.config.node_id };
                let answer = tokio::select! {
                    answer = link.propose(request, self.config.propose_deadline()) => answer?,
                    // On a link that drops packets, the call would wait for its whole deadline.
                    () = self.links.rerouted(link.member.node_id) => return Err(Miss::Retry(None)),
                };
                match answer.result {
                    Some(pb::propose_response::Result::Committed(done)) => (done.outcome.into(), done.index),
                    Some(pb::propose_response::Result::NotLeader(other)) => return Err(Miss::hint(other)),
                    None => return Err(Miss::Retry(None)),
                }
            }
        };
        let outcome = decode_outcome(&outcome).map_err(|error| {
            tracing::error!(%error, "the leader's outcome cannot be read by this version");
            Miss::Retry(None)
        })?;
        Ok((outcome, index))
    }

    /// Returns the index that a read needs, and the entry there if another node names it.
    async fn read_index_at(&self, leader: Leader) -> Result<(u64, Option<LogId>), Miss> {
        match leader {
            Leader::Here => Ok((self.read_index_here().await?.index, None)),
            Leader::At(region) => {
                let link = self.links.by_region(&region).ok_or(Miss::Retry(None))?;
                let answer = link.read_index(self.config.call_deadline() * 2).await?;
                match answer.result {
                    Some(pb::read_index_response::Result::Index(index)) => {
                        Ok((index, answer.entry.map(log_id_from_pb)))
                    }
                    Some(pb::read_index_response::Result::NotLeader(other)) => Err(Miss::hint(other)),
                    None => Err(Miss::Retry(None)),
                }
            }
        }
    }

    pub(super) async fn applied_at_least(&self, index: u64, until: Instant) -> Result<(), ControlLogError> {
        let applied = tokio::time::timeout_at(until, self.applied(index));
        applied.await.unwrap_or(Err(ControlLogError::NoMajority { sent: false }))
    }

    /// Waits without a deadline until this node has applied the entry at `index`.
    pub(super) async fn applied(&self, index: u64) -> Result<(), ControlLogError> {
        let mut applied = self.shared.applied_index();
        tokio::select! {
            reached = applied.wait_for(|applied| index == 0 || *applied >= Some(index)) => {
                reached.map(drop).map_err(|_gone| ControlLogError::Stopped)
            }
            () = self.stop.cancelled() => Err(ControlLogError::Stopped),
        }
    }

    async fn replica_report(
        &self,
        region: &RegionName,
        key_id: &KeyId,
        reserve_for: Option<AccountId>,
        deadline: Duration,
    ) -> Result<ReplicaReport, PeerError> {
        if *region == self.config.region {
            return Ok(self.own_report(key_id, reserve_for));
        }
        let link = self.links.by_region(region).ok_or_else(|| PeerError::Unknown(region.clone()))?;
        let unreachable = || PeerError::Unreachable(region.clone());
        let answer = link.replica_report(key_id, reserve_for, deadline).await.map_err(|error| {
            tracing::debug!(%region, %error, "no replica report");
            unreachable()
        })?;
        report_from_pb(answer).ok_or_else(unreachable)
    }

    async fn await_replica(&self, region: &RegionName, key_id: &KeyId, deadline: Duration) {
        let until = Instant::now() + deadline;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            match self.replica_report(region, key_id, None, left).await {
                Ok(report) if report.state.is_none() && left > REPLICA_PAUSE => {
                    tokio::time::sleep(REPLICA_PAUSE).await;
                }
                Ok(_) | Err(_) => return,
            }
        }
    }
}

impl Inner {
    /// Describes this Region's replica, with the index up to which it has applied the log. The index is read first, so
    /// that the report includes it. With an account, the Region also holds a place for the replica in its quota.
    pub(crate) fn own_report(&self, key_id: &KeyId, reserve_for: Option<AccountId>) -> ReplicaReport {
        let applied_index = self.shared.applied_index().borrow().unwrap_or_default();
        let mut report = ReplicaReport { applied_index, ..self.ports.local.report(key_id) };
        if let Some(account) = reserve_for {
            report.room = Some(self.ports.local.reserve(*key_id, account));
        }
        report
    }
}

const KEY_STATES: [KeyState; 8] = [
    KeyState::Creating,
    KeyState::Enabled,
    KeyState::Disabled,
    KeyState::PendingDeletion,
    KeyState::PendingImport,
    KeyState::PendingReplicaDeletion,
    KeyState::Unavailable,
    KeyState::Updating,
];

/// Reads a report; `None` when it holds a value that this version does not know, because it proves nothing then.
fn report_from_pb(answer: pb::ReplicaReportResponse) -> Option<ReplicaReport> {
    let state = match answer.state {
        Some(name) => Some(KEY_STATES.into_iter().find(|state| state.as_str() == name)?),
        None => None,
    };
    let materials = answer.material_ids.iter().map(|id| KeyMaterialId::parse(id).ok()).collect::<Option<Vec<_>>>()?;
    let room = answer.room.map(|room| KeyRoom { count: room.count, quota: room.quota });
    let access = match answer.access {
        Some(access) => Some(access_from_pb(access)?),
        None => None,
    };
    Some(ReplicaReport { state, materials, applied_index: answer.applied_index, room, access })
}

/// Reads what access decisions need; `None` for a malformed alias, because a condition on aliases must not be decided
/// without it.
fn access_from_pb(access: pb::ReplicaAccess) -> Option<ReplicaAccess> {
    let aliases = access.aliases.iter().map(|name| AliasName::parse(name).ok()).collect::<Option<Vec<_>>>()?;
    Some(ReplicaAccess {
        policy: access.policy,
        policy_names: NameEpoch(access.policy_names),
        tags: access.tags,
        aliases,
    })
}

impl Miss {
    fn hint(other: pb::NotLeader) -> Self {
        Self::Retry(other.leader.and_then(|region| RegionName::parse(&region).ok()))
    }
}

impl From<LocalRefusal> for Miss {
    fn from(refusal: LocalRefusal) -> Self {
        match refusal {
            LocalRefusal::NotLeader(other) => Self::Retry(other),
            LocalRefusal::Stopped => Self::Stopped,
        }
    }
}

impl From<CallError> for Miss {
    fn from(error: CallError) -> Self {
        tracing::debug!(%error, "the leader gave no answer");
        Self::Retry(None)
    }
}
